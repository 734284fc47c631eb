package meshtest_test

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/mesh/meshtest"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

var Visits = variable.GCounter("visits")

// Twenty nodes count one visit each. An application passes its generated function Grains in place of the list.
func Example() {
	ctx := context.Background()
	s := sim.New(1, overlaytest.SimConfig())
	m := meshtest.New(s, mesh.Config{Name: "test", Grains: []grains.Kind{variable.GCounterKind(Visits)}})
	defer m.Close()

	m.Grow(20)
	for _, id := range s.Nodes() {
		if err := Visits.On(m.Node(id)).Add(ctx, 1); err != nil {
			fmt.Println(err)
		}
	}

	s.RunFor(20 * time.Second)
	fmt.Println(Visits.On(m.Node(7)).Value(ctx))
	// Output: 20 <nil>
}
