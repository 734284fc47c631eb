package scale

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/mesh/meshtest"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

// This file has the part churn, in the simulator. Each node is a phone that shows an advertisement and counts its
// impressions, while phones crash and new ones join. In the end, every phone must have all impressions of the phones that
// are left, and must have withdrawn the advertisement.

const (
	theAd     adcounter.AdID = "wine"
	pageEvery                = 10 * time.Second
	pages                    = 18 // are ordered for each node: three minutes
	churnTime                = 5 * time.Minute
	calmTime                 = 30 * time.Second
)

// campaign is samples/adcounter on nodes that come and go.
type campaign struct {
	*meshtest.Mesh
	sim    *sim.Sim[overlaytest.Packet]
	phones []*phone // that are up
	shown  uint64   // by all
	left   int
	err    error
}

type phone struct {
	id    machine.NodeID
	shown uint64
	actor crdt.Actor // its row in the counter
}

// rows returns the counter with its rows. The sum alone cannot tell whose impressions it lacks.
func (c *campaign) rows(ctx context.Context, p *phone) (counter *crdt.GCounter) {
	n := c.Node(p.id)
	var undecoded error
	unread := wire.Of(n).Read(ctx, adcounter.Counted.At(n, theAd).ID(), func(o wire.Object) { counter, undecoded = crdt.DecodeGCounter(o.State()) })
	c.err = cmp.Or(c.err, unread, undecoded)
	return counter
}

func (c *campaign) show(ctx context.Context, p *phone) {
	var before *crdt.GCounter
	if p.actor == 0 {
		before = c.rows(ctx, p)
	}

	page, err := adcounter.Show(ctx, c.Node(p.id))
	p.shown, c.shown, c.err = p.shown+uint64(len(page)), c.shown+uint64(len(page)), cmp.Or(c.err, err)
	if before != nil {
		for actor := range before.Join(c.rows(ctx, p)).All() {
			p.actor = actor
		}
	}
}

// add starts a phone that knows three others.
func (c *campaign) add(ctx context.Context) {
	var contacts []machine.NodeID
	for range min(3, len(c.phones)) {
		contacts = append(contacts, c.phones[c.sim.Rand().IntN(len(c.phones))].id)
	}

	p := &phone{id: c.Add(contacts...)}
	c.phones = append(c.phones, p)
	env := c.Overlay.Node(p.id).Env
	env.After(time.Duration(env.Rand().Int64N(int64(pageEvery))), func() { env.Every(pageEvery, func() { c.show(ctx, p) }) })
}

// offering counts the phones that have the advertisement in their view.
func (c *campaign) offering(ctx context.Context) (phones int) {
	for _, p := range c.phones {
		offers, err := dataflow.On(c.Node(p.id), adcounter.Offers).Len(ctx)
		phones = phones + offers
		c.err = cmp.Or(c.err, err)
	}

	return phones
}

// lost returns how many impressions of the phones that stay are missing at the phone that lacks most, and the least sum.
func (c *campaign) lost(ctx context.Context) (most, counted uint64) {
	counted = c.shown
	for _, at := range c.phones {
		counter := c.rows(ctx, at)
		lost := uint64(0)
		for _, p := range c.phones {
			lost += p.shown - counter.Row(p.actor)
		}

		most = max(most, lost)
		counted = min(counted, counter.Value())
	}

	return most, counted
}

func (b *bench) churn(ctx context.Context) error {
	size := 1024
	if b.Short {
		size = 32
	}

	b.Say("churn: %d nodes for %v", size, churnTime)
	c := &campaign{sim: sim.New(1, overlaytest.SimConfig())}
	order := uint64(pages * size)
	c.Mesh = meshtest.New(c.sim, mesh.Config{Name: "churn", Grains: adcounter.Grains(), Period: time.Second})
	defer c.Close()

	for range size {
		c.add(ctx)
	}

	c.sim.RunFor(calmTime)
	c.err = cmp.Or(c.err, adcounter.Publish(ctx, c.Node(1), adcounter.Offer{Contract: adcounter.Contract{Ad: theAd}}, order))

	for end := c.sim.Now() + churnTime; c.sim.Now() < end && ctx.Err() == nil; c.left++ {
		c.sim.RunFor(10 * time.Minute / time.Duration(size))
		victim := c.sim.Rand().IntN(size)
		if c.left == size/10 {
			victim = 0
		}

		c.sim.Crash(c.phones[victim].id)
		c.phones = slices.Delete(c.phones, victim, victim+1)
		c.add(ctx)
	}

	c.sim.RunFor(calmTime)
	lost, counted := c.lost(ctx)
	b.Sections = append(b.Sections, &report.Section{
		Title:   fmt.Sprintf("samples/adcounter over HyParView, while 10 %% of the nodes are replaced each minute, for %v", churnTime),
		Columns: report.Row{"nodes", "replaced", "ordered", "shown", "counted", "MB sent"},
		Rows:    []report.Row{{size, c.left, int(order), int(c.shown), int(counted), report.Number(float64(c.sim.Counts().Sent.Bytes) / 1e6)}},
		Notes: []string{
			"Each node shows a page every 10 s and synchronises every second. Nodes crash without a word, and have no disk.",
			"The advertiser, which is the root of the tree, crashes after a minute. All nodes are read 30 s after the last crash.",
		},
	})

	b.AtMost("churn: lost impressions of nodes that stay", float64(lost), 0)
	b.Require("churn: impressions that every node has counted", float64(counted), fmt.Sprintf("≥ %d", order), counted >= order)
	b.Exactly("churn: nodes that have withdrawn the advertisement", size-c.offering(ctx), size)

	return cmp.Or(c.err, context.Cause(ctx))
}
