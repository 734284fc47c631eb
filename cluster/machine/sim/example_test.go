package sim_test

import (
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
)

// A sender that repeats its message gets through when a cut link is restored.
func Example() {
	s := sim.New(1, sim.Config[string]{Loss: 0.1})
	arrived := false
	s.AddNode(1, func(*sim.Env[string]) sim.Handler[string] {
		return sim.HandlerFunc[string](func(machine.NodeID, string) { arrived = true })
	})
	s.AddNode(2, func(env *sim.Env[string]) sim.Handler[string] {
		env.Every(time.Second, func() { env.Send(1, "hello") })
		return sim.HandlerFunc[string](func(machine.NodeID, string) {})
	})

	s.Cut(1, 2)
	s.RunFor(time.Minute)
	fmt.Println("while cut:", arrived)
	s.Mend(1, 2)
	fmt.Println("afterwards:", s.RunUntil(func() bool { return arrived }, time.Minute))
	// Output:
	// while cut: false
	// afterwards: true
}
