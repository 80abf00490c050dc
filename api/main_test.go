package api

import (
	"log"
	"os"
	"testing"
)

// The tests use paths relative to the module's root.
func TestMain(m *testing.M) {
	if err := os.Chdir(".."); err != nil {
		log.Fatal(err)
	}
	m.Run()
}
