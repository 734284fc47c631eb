package omissions

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/omit"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
)

// broadcast is an overlay in which the last node broadcasts twice: once to build its tree, and once along it.
type broadcast struct {
	config  overlay.Config
	nodes   int
	joining bool          // omissions begin while the overlay forms
	group   overlay.Group // to which all subscribe but node 2
	dies    bool          // the sender, just after its second broadcast
	hook    overlay.Hook  // a planted fault
}

func (b broadcast) scenario() omit.Scenario[overlaytest.Packet] {
	return omit.Scenario[overlaytest.Packet]{Config: overlaytest.SimConfig(), Play: b.play}
}

func (b broadcast) play(r *omit.Run[overlaytest.Packet]) error {
	got := map[string]map[machine.NodeID]int{"first": {}, "second": {}}
	wants := func(id machine.NodeID) bool { return b.group == overlay.Everybody || id != 2 }
	c := overlaytest.New(r.Sim, b.config)
	c.OnStart = func(n *overlaytest.Node) {
		if b.hook != nil {
			must(n.SetHook("planted", b.hook))
		}
		if b.group != overlay.Everybody && wants(n.ID()) {
			must(n.Subscribe(b.group))
		}
	}

	c.OnEvent = func(n *overlaytest.Node, e overlay.Event) {
		switch e := e.(type) {
		case overlay.Up:
			if b.joining {
				r.Reached(n.ID(), fmt.Sprint("a link in group ", e.Group))
			}
		case overlay.Delivered:
			got[string(e.Payload)][n.ID()]++
			r.Reached(n.ID(), string(e.Payload))
		}
	}

	r.Lossy(b.joining)
	c.Grow(b.nodes)
	r.RunFor(3 * time.Second)

	r.Lossy(true)
	sender := c.Node(machine.NodeID(b.nodes))
	must(sender.Broadcast(b.group, []byte("first")))
	r.RunFor(500 * time.Millisecond)
	must(sender.Broadcast(b.group, []byte("second")))

	if b.dies {
		r.Crash(sender.ID())
	}

	r.RunUntil(func() bool {
		return !slices.ContainsFunc(c.Nodes(), func(n *overlaytest.Node) bool {
			return wants(n.ID()) && (got["first"][n.ID()] == 0 || got["second"][n.ID()] == 0)
		})
	}, 20*time.Second)

	r.RunFor(time.Second) // for copies that are on their way

	for _, payload := range []string{"first", "second"} {
		if b.dies && len(got[payload]) == 1 {
			continue // it has died with its sender
		}

		for _, n := range c.Nodes() {
			if times := got[payload][n.ID()]; wants(n.ID()) && times != 1 || !wants(n.ID()) && times != 0 {
				return fmt.Errorf("%v has delivered the %s broadcast %d times", n.ID(), payload, times)
			}
		}
	}

	if !r.RunUntil(c.Connected, 20*time.Second) {
		return errors.New("the overlay stays in parts")
	}

	return nil
}

func TestOverlay(t *testing.T) {
	t.Parallel()
	for _, m := range []overlay.Membership{overlay.HyParView, overlay.FullMesh, overlay.ClientServer, overlay.Static} {
		config := overlay.Config{Membership: m, Active: 3}
		survives(t, m.String(), depths{2, 4, 2}, broadcast{config: config, nodes: 5}.scenario())
		survives(t, m.String()+"-joining", depths{1, 3, 1}, broadcast{config: config, nodes: 5, joining: true}.scenario())
		survives(t, m.String()+"-sender-dies", depths{1, 4, 2}, broadcast{config: config, nodes: 5, dies: true}.scenario())
	}

	survives(t, "group", depths{1, 3, 1}, broadcast{config: overlay.Config{Active: 3}, nodes: 5, joining: true, group: 7}.scenario())
}

func TestOverlayWithPlantedFaults(t *testing.T) {
	t.Parallel()

	mute := func(_ overlay.Direction, _ machine.NodeID, m overlay.Message) overlay.Fault {
		return overlay.Fault{Drop: m.Kind == overlay.KindAnnounce}
	}

	// Without announcements, only the hints of the first broadcast tell a node that it lacks something.
	breaks(t, "no announcements in a star", broadcast{
		config: overlay.Config{Membership: overlay.ClientServer},
		nodes:  5,
		hook:   mute,
	}.scenario(), "0 times", "hint")

	breaks(t, "no announcements with two ways", broadcast{
		config: overlay.Config{Membership: overlay.Static},
		nodes:  5,
		hook:   mute,
	}.scenario(), "0 times", "hint", "hint")
}
