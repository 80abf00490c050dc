package engine

import (
	"fmt"
	"strings"
)

// explainWrongType adds advice if an acquire or a force-unlock failed on a key of another
// type. The obvious remedy, a new name, is unsafe if that key is another library's lock.
func (l *Lock) explainWrongType(err error) error {
	if err == nil || l.traits.Lock == nil || !strings.Contains(err.Error(), "WRONGTYPE Operation") {
		return err
	}
	return fmt.Errorf("%w; the key stores other data, or a SET NX lock such as redsync's, "+
		"whose holders a new name alone would not exclude (see docs/recipes.md#migrate-from-another-lock-library)", err)
}
