package semaphore

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest/scripts"
)

func TestTheTwinGuardFindsTheInnerScript(t *testing.T) {
	scripts.WantPosition(t, twin, "innerArg", guardTwin(inspectOp(inspect, "gpus", "holders", countFree)), inspect.Name)
}
