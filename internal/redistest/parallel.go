package redistest

import (
	"flag"
	"strconv"
)

// SetDefaultParallelism sets the default of -parallel to n. Tests with servers mostly
// wait, so n may exceed the number of cores. Call it from TestMain.
func SetDefaultParallelism(n int) {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		_ = flag.Set("test.parallel", strconv.Itoa(n))
	}
}
