package otherdata

import (
	"testing"

	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
