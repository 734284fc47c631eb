package report

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// GoTest runs tests in a directory of the repository. It returns the numbers that they report by testing.T.Attr, and as
// "elapsed" the seconds that they took without the build. Simulated time and other modules are only to be had this way.
func (r *Run) GoTest(ctx context.Context, dir string, args ...string) (map[string]float64, error) {
	ran, failed := child.Run(ctx, filepath.Join(r.Root, dir), "go", append([]string{"test", "-json", "-count=1", "-vet=off", "."}, args...)...)
	figures := map[string]float64{}
	var said strings.Builder
	for line := range strings.Lines(ran.Output) {
		var e struct {
			Action, Test, Key, Value, Output string
			Elapsed                          float64
		}
		if json.Unmarshal([]byte(line), &e) != nil {
			e.Output = line
		}

		said.WriteString(e.Output)
		switch {
		case e.Action == "attr":
			var err error
			figures[e.Key], err = strconv.ParseFloat(e.Value, 64)
			if err != nil {
				return nil, err
			}
		case e.Action == "skip":
			failed = fmt.Errorf("%s was skipped", e.Test)
		case e.Action == "pass" && e.Test == "":
			figures["elapsed"] = e.Elapsed
		}
	}

	if failed != nil {
		return nil, fmt.Errorf("tests of %s: %w\n%s", dir, failed, &said)
	}

	return figures, nil
}
