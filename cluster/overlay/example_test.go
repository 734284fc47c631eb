package overlay_test

import (
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
)

// A hook drops the first three payloads that come to one node. The node asks again, and all 20 deliver the broadcast.
func ExampleHook() {
	s := sim.New(1, overlaytest.SimConfig())
	c := overlaytest.New(s, overlay.Config{})
	c.Grow(20)
	s.RunUntil(c.Connected, time.Minute)

	lost := 0
	err := c.Node(7).SetHook("lose", func(d overlay.Direction, _ machine.NodeID, m overlay.Message) overlay.Fault {
		if d == overlay.Incoming && m.Kind == overlay.KindGossip && lost < 3 {
			lost++
			return overlay.Fault{Drop: true}
		}
		return overlay.Fault{}
	})
	if err == nil {
		err = c.Node(1).Broadcast(overlay.Everybody, []byte("hello"))
	}

	s.RunFor(5 * time.Second)
	fmt.Println(c.Stats().Delivered, err)
	// Output: 20 <nil>
}
