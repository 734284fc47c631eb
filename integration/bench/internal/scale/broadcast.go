package scale

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file has the part broadcast, in the simulator. It counts the messages and hops that a broadcast needs to reach all
// nodes. Then it crashes 30 % of the nodes, and measures the simulated time until broadcasts reach all survivors without
// delay again.

const (
	// usual bounds the time of a broadcast in a sound overlay. One that takes longer has waited for a repair.
	usual = time.Second
	// patience is how long a broadcast is waited for.
	patience = time.Minute
)

// probe is one broadcast.
type probe struct {
	sent, last    time.Duration // last: of the latest delivery
	reached, hops int
}

// audience is simulated nodes that note what they get.
type audience struct {
	*overlaytest.Cluster
	probes []*probe
}

func newAudience(seed uint64, nodes int) (*audience, error) {
	a := &audience{Cluster: overlaytest.New(sim.New(seed, overlaytest.SimConfig()), overlay.Config{})}
	a.OnEvent = func(_ *overlaytest.Node, e overlay.Event) {
		if d, ok := e.(overlay.Delivered); ok {
			p := a.probes[binary.BigEndian.Uint32(d.Payload)]
			p.reached, p.hops, p.last = p.reached+1, max(p.hops, d.Hops), a.Sim.Now()
		}
	}

	a.Grow(nodes)
	a.Sim.RunFor(30 * time.Second)
	if !a.Connected() {
		return nil, errors.New("the overlay has not formed in 30 s")
	}

	return a, nil
}

func (a *audience) send(from *overlaytest.Node) (*probe, error) {
	p := &probe{sent: a.Sim.Now()}
	a.probes = append(a.probes, p)
	return p, from.Broadcast(overlay.Everybody, binary.BigEndian.AppendUint32(nil, uint32(len(a.probes)-1)))
}

// broadcasts is the worst of what was seen.
type broadcasts struct {
	sent, complete, payloads, hops int
	slowest, repaired              time.Duration
}

// steady lets nodes broadcast one after another, twice each: the first broadcast builds the sender's tree.
func (a *audience) steady(ctx context.Context, senders int, seen *broadcasts) error {
	nodes := a.Nodes()
	for _, i := range a.Sim.Rand().Perm(len(nodes))[:senders] {
		for range 2 {
			before := a.Stats().Payloads
			p, err := a.send(nodes[i])
			err = errors.Join(err, context.Cause(ctx))
			if err != nil {
				return err
			}

			a.Sim.RunUntil(func() bool { return p.reached >= len(nodes) }, patience)
			a.Sim.RunFor(usual / 2) // late copies count too
			seen.sent++

			if p.reached == len(nodes) {
				seen.complete++
			}

			seen.payloads = max(seen.payloads, a.Stats().Payloads-before)
			seen.hops = max(seen.hops, p.hops)
			seen.slowest = max(seen.slowest, p.last-p.sent)
		}
	}

	return nil
}

// massacre kills 30 % of the nodes at once, without a word to the others. Survivors broadcast four times a second for
// 20 s from that moment on. The overlay is repaired when it is whole, and the last broadcast that was held up has reached
// all of them.
func (a *audience) massacre(seen *broadcasts) error {
	ids := a.Sim.Nodes()
	for _, i := range a.Sim.Rand().Perm(len(ids))[:(3*len(ids)+9)/10] {
		a.Sim.Crash(ids[i])
	}

	died := a.Sim.Now()
	survivors := a.Nodes()
	first := len(a.probes)

	var wholeAfter time.Duration
	for range 80 {
		if _, err := a.send(survivors[a.Sim.Rand().IntN(len(survivors))]); err != nil {
			return err
		}

		broken := !a.whole()
		a.Sim.RunFor(time.Second / 4)
		if broken {
			wholeAfter = a.Sim.Now() - died
		}
	}

	seen.repaired = wholeAfter
	for i, p := range a.probes[first:] {
		a.Sim.RunUntil(func() bool { return p.reached >= len(survivors) }, died+patience-a.Sim.Now())
		seen.sent++

		switch {
		case p.reached != len(survivors):
			seen.repaired = patience
			continue
		case i == 0 || p.last-p.sent > usual:
			seen.repaired = max(seen.repaired, p.last-died)
		}

		seen.complete++
	}

	return nil
}

// whole reports whether the survivors are connected, and none has a dead neighbour.
func (a *audience) whole() bool {
	dead := func(p overlay.Peer) bool { return !a.Sim.Up(p.ID) }
	return a.Connected() && !slices.ContainsFunc(a.Nodes(), func(n *overlaytest.Node) bool {
		return slices.ContainsFunc(n.Neighbours(overlay.Everybody), dead)
	})
}

func (b *bench) broadcast(ctx context.Context) error {
	nodes := 1024
	seeds := uint64(5)
	senders := 50
	if b.Short {
		nodes = 128
		seeds = 1
		senders = 5
	}

	section := &report.Section{
		Title:   fmt.Sprintf("Broadcast over HyParView, %d nodes: the worst of %d broadcasts, then 30 %% of the nodes die", nodes, 2*senders),
		Columns: report.Row{"seed", "payloads", "hops", "ms to reach all", "s to repair"},
		Notes: []string{
			"A message takes 1 to 10 ms. Survivors broadcast four times a second from the deaths on.",
			"Repair ends when they are connected, none has a dead neighbour, and no broadcast is held up any more.",
		},
	}

	b.Sections = append(b.Sections, section)
	var all broadcasts
	for seed := uint64(1); seed <= seeds; seed++ {
		b.Say("broadcast: %d nodes, seed %d of %d", nodes, seed, seeds)
		a, err := newAudience(seed, nodes)
		if err != nil {
			return err
		}

		var seen broadcasts
		if err := a.steady(ctx, senders, &seen); err != nil {
			return err
		}
		if err := a.massacre(&seen); err != nil {
			return err
		}

		section.Rows = append(section.Rows, report.Row{seed, seen.payloads, seen.hops, seen.slowest.Milliseconds(), report.Number(seen.repaired.Seconds())})
		all = broadcasts{sent: all.sent + seen.sent, complete: all.complete + seen.complete,
			payloads: max(all.payloads, seen.payloads), hops: max(all.hops, seen.hops), repaired: max(all.repaired, seen.repaired)}
	}

	name := fmt.Sprintf("HyParView, %d nodes: ", nodes)
	b.Exactly(name+"broadcasts that reach all", all.complete, all.sent)
	b.AtMost(name+"most payload messages ÷ (n − 1)", float64(all.payloads)/float64(nodes-1), 1.05)
	b.AtMost(name+"most hops", float64(all.hops), 10)
	b.AtMost(name+"s until complete again after 30 % die", all.repaired.Seconds(), 10)

	return nil
}
