package latch

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/counter"
	"github.com/holdfast-go/holdfast/internal/redistest/scripts"
)

func TestTheTwinGuardFindsTheInnerArguments(t *testing.T) {
	op := counter.GuardTwin(driver{}.op(countDown, "run", "PUBLISH", "receipt", "work"), twin)
	scripts.WantPosition(t, twin, "innerArg", op, countDown.Name)
	scripts.WantPosition(t, twin, "workArg", op, "work")
}
