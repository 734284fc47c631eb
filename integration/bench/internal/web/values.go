package web

import (
	"context"
	"fmt"
	"regexp"
	"strconv"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

var valuesPassed = regexp.MustCompile(`(\d+) values have passed through TypeScript`)

// values runs grainc's test with 100 random interfaces, or 24 in a short run. Values of each method's arguments and result go
// from Go through JSON and the generated TypeScript back to Go. The test fails at the first whose encoding has changed.
func (r *run) values(ctx context.Context) error {
	out, err := child.Run(ctx, r.Root, "go", "test", "-vet=off", "-count=1", "-v", "-run", "TestRandomInterfaces", "./codegen/grainc",
		"-random.ts", fmt.Sprint("-random.long=", !r.Short))
	passed := 0
	if found := valuesPassed.FindStringSubmatch(out.Output); err == nil && found != nil {
		passed, err = strconv.Atoi(found[1])
	}

	r.Require("random values that come back from TypeScript unchanged", float64(passed), "all", passed > 0)
	return err
}
