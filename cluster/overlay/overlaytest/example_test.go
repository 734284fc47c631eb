package overlaytest_test

import (
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
)

// A broadcast reaches all nodes that are left after the crash of their contact.
func Example() {
	s := sim.New(1, overlaytest.SimConfig())
	c := overlaytest.New(s, overlay.Config{})
	c.Grow(50)
	s.RunFor(20 * time.Second)

	s.Crash(1)
	err := c.Node(7).Broadcast(overlay.Everybody, []byte("hello"))
	s.RunFor(10 * time.Second)
	fmt.Println(c.Stats().Delivered, err)
	// Output: 49 <nil>
}
