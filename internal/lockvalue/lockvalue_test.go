package lockvalue

import (
	"testing"

	"github.com/holdfast-go/holdfast/internal/redistest/scripts"
	"github.com/holdfast-go/holdfast/internal/script"
)

func TestTheValueScriptsFindTheArgumentsThatGoBuilds(t *testing.T) {
	inner := script.New("inner", "").WithVariants(script.New("rollback", ""), nil, nil)
	op := script.Op{Script: inner, Keys: []string{"orders"}, Args: []any{"first"}}
	stored := Store(op, "owner", "value", "PUBLISH")
	scripts.WantPosition(t, keep, "innerArg", stored, "inner", "first")
	scripts.WantPosition(t, undo, "innerArg", stored, "inner", "first")
	scripts.WantPosition(t, undo, "rollbackArg", stored, "rollback")
	scripts.WantPosition(t, undo, "requiredArg", stored, "1")
	scripts.WantPosition(t, clearValue, "innerArg", Clear(op), "inner", "first")
}
