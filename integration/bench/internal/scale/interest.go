package scale

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/mesh/meshtest"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has the part interest, in the simulator. It checks that a node of a mesh stores and receives little more than
// the variables that it wants. The keys of 10,000 sets have 100 prefixes, called boards. A wide node wants all boards, and a
// narrow node wants one.

//go:generate go tool grainc .

const (
	allSets       = 10_000
	boards        = 100
	interestNodes = 32
	cardWrites    = 3 // of each variable, within a minute
)

var cards = variable.By[string](variable.Set[string]("cards"))

func boardPrefix(board int) string { return fmt.Sprintf("%02d/", board) }

// shares is what each node with one board has and gets, in per cent of the least that a node with all does.
type shares struct{ variables, stored, received []float64 }

// measureShares runs a mesh in which the first nodes want all boards, and each other one the board of its own number.
func measureShares(ctx context.Context, membership overlay.Membership, wide, variables int) (shares, error) {
	s := sim.New(1, overlaytest.SimConfig())
	m := meshtest.New(s, mesh.Config{
		Name: "interest", Grains: []grains.Kind{variable.SetKindBy(cards, wire.StringCodec[string]())}, Overlay: overlay.Config{Membership: membership},
	})
	defer m.Close()

	m.Disks = true
	m.Overlay.Servers = wide

	m.Configure = func(id machine.NodeID, c *mesh.Config) {
		if int(id) > wide {
			c.Interest = []mesh.Interest{mesh.Prefix(cards, boardPrefix(int(id)))}
		}
	}

	m.Grow(interestNodes)
	s.RunFor(5 * time.Second)
	card := func(at machine.NodeID, i int) *variable.SetHandle[string] {
		return cards.At(m.Node(at), fmt.Sprint(boardPrefix(i%boards), i/boards))
	}
	for round := range cardWrites {
		for _, i := range s.Rand().Perm(variables) {
			if err := card(machine.NodeID(1+s.Rand().IntN(wide)), i).Add(ctx, fmt.Sprint("comment ", round)); err != nil {
				return shares{}, err
			}
			s.RunFor(time.Minute / time.Duration(cardWrites*variables))
		}
	}

	s.RunFor(5 * time.Second)
	all := shares{received: make([]float64, interestNodes)}
	for link, count := range s.Counts().ByLink {
		all.received[link.To-1] += float64(count.Bytes)
	}

	for _, id := range s.Nodes() {
		for i := range variables {
			if int(id) > wide && i%boards != int(id) {
				continue
			}
			if n, err := card(id, i).Len(ctx); n != cardWrites {
				return shares{}, fmt.Errorf("%v has %d of %d writes of %v (error: %v)", id, n, cardWrites, card(id, i), err)
			}
		}

		status := m.Node(id).Status()
		all.variables, all.stored = append(all.variables, float64(status.Held+status.Dormant)), append(all.stored, float64(m.Disk(id).Size()))
	}

	percent := func(figures []float64) (narrow []float64) {
		for _, f := range figures[wide:] {
			narrow = append(narrow, 100*f/slices.Min(figures[:wide]))
		}
		return narrow
	}

	return shares{percent(all.variables), percent(all.stored), percent(all.received)}, nil
}

func (b *bench) interest(ctx context.Context) error {
	section := &report.Section{
		Title:   "Nodes that want 1 % of the sets, in per cent of a node that wants all",
		Columns: report.Row{"membership", "sets", "nodes with all", "with 1 %", "stored bytes, worst", "received, median", "received, worst"},
		Notes: []string{
			"Each set gets three elements within a minute. Received bytes are all packets from the first join on, with the overlay's.",
			"The bars are for the worst node. In the last row, some have no neighbour with all, so others forward for them.",
		},
	}

	b.Sections = append(b.Sections, section)
	for _, mix := range []struct {
		membership overlay.Membership
		wide       int
		short      int // sets in a short run. With few, the upkeep of the overlay weighs more than forwarding
	}{{overlay.HyParView, 24, 1000}, {overlay.ClientServer, 4, 1000}, {overlay.HyParView, 4, allSets}} {
		variables := allSets
		if b.Short {
			variables = mix.short
		}

		b.Say("interest: %v, %d of %d nodes want all", mix.membership, mix.wide, interestNodes)
		s, err := measureShares(ctx, mix.membership, mix.wide, variables)
		if err != nil {
			return err
		}

		section.Rows = append(section.Rows, report.Row{mix.membership.String(), variables, mix.wide, len(s.received),
			report.Number(slices.Max(s.stored)), report.Number(stats.Quantile(s.received, 0.5)), report.Number(slices.Max(s.received))})
		name := fmt.Sprintf("interest in 1 %%, %v, %d of %d nodes", mix.membership, len(s.received), interestNodes)
		b.AtMost(name+": % of the variables stored", slices.Max(s.variables), 1)
		b.AtMost(name+": % of the bytes received", slices.Max(s.received), 5)
	}

	return nil
}
