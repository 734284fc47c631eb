package text

import (
	"context"
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// model runs tests of package crdttest: the laws, and random histories against a plain model of Fugue. The three types share
// the histories. A test that fails prints its seed.
func (r *run) model(ctx context.Context) error {
	types := []string{"Text", "List", "MovableList"}
	each := (r.histories + len(types) - 1) / len(types)
	ran, err := child.Run(ctx, r.Root, "go", "test", "-vet=off", "-count=1", "-v", "-timeout", patience.String(), "./crdt/crdttest",
		"-run", "^Test("+strings.Join(types, "|")+")(Laws|MeansFugue)$", "-histories", fmt.Sprint(each))
	passed := func(test string) (n int) {
		for _, name := range types {
			n += strings.Count(ran.Output, "--- PASS: Test"+name+test+" ")
		}
		return n
	}

	r.Exactly("types that pass crdttest.Laws", passed("Laws"), len(types))
	r.AtLeast("random histories that agree with the model", float64(each*passed("MeansFugue")), float64(r.histories))
	return err
}
