package edge

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/integration/bench/internal/edge/things"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file has the part device, which times single operations on a native edge node with a directory. Reads are timed without
// and with changes that wait to be pushed. Writes are timed offline and online, beside a bare append and fsync on the same disk.

type devicePlan struct {
	rounds   int
	writes   int // in each round
	elements int // of the set that is read and written
	pending  int // changes of each variable, while it is read
	reads    int // in each round
}

// open opens the node of a user, with a directory, at the first silo. Its network works.
func (b *bench) open(ctx context.Context, user string) (*edge.Node, *network, error) {
	net, err := newNetwork(b.silos.roots)
	if err != nil {
		return nil, nil, err
	}

	c := deviceConfig(user, b.silos.url(0), net.dial)
	c.Dir = filepath.Join(b.Dir, user)
	n, err := edge.Open(ctx, c)

	return n, net, err
}

// device times the reads and writes of a native node.
func (b *bench) device(ctx context.Context) (err error) {
	f := filling{inSets, 1, b.plan.device.elements}
	if err := b.silos.fill(ctx, f); err != nil {
		return err
	}

	n, net, err := b.open(ctx, "alice")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close()) }()

	if err := f.contents().await(ctx, n); err != nil {
		return err
	}
	if err := b.reads(ctx, n, net); err != nil {
		return err
	}

	return b.writes(ctx, n, net)
}

func (b *bench) reads(ctx context.Context, n *edge.Node, net *network) error {
	p := b.plan.device
	set := things.Sets.At(n, 0)
	counter := things.Counters.At(n, 0)
	probes := elements(p.elements/2, p.elements/2+p.elements) // half of them are in the set
	s := b.Section(fmt.Sprintf("reads on a device; the set has %d elements", p.elements), latencyColumns)
	measure := func(while string) error {
		b.Say("reads, %s", while)
		var contains, value latencies
		for range p.rounds {
			if err := errors.Join(
				contains.time(p.reads, func(i int) error {
					_, err := set.Contains(ctx, probes[i%len(probes)])
					return err
				}),
				value.time(p.reads, func(int) error {
					_, err := counter.Value(ctx)
					return err
				}),
			); err != nil {
				return err
			}
		}

		s.Rows = append(s.Rows, contains.row("Contains, "+while), value.row("Value of a counter, "+while))
		b.Beside(report.Inserts(2), "Contains, "+while+", p99", contains.p99(), 4.3)
		b.Beside(report.Inserts(2), "Value of a counter, "+while+", p99", value.p99(), 4.3)

		return nil
	}

	if err := counter.Add(ctx, 1); err != nil {
		return err
	}
	if err := rig.Flush(ctx, n); err != nil {
		return err
	}
	if err := measure("nothing pending"); err != nil {
		return err
	}
	if err := net.takeOffline(ctx, n); err != nil {
		return err
	}

	for i := range p.pending {
		change := edit{Shape: inSets, Add: []string{element(p.elements + i)}}
		if i%2 == 1 {
			change = edit{Shape: inSets, Remove: []string{element(p.elements - i)}}
		}

		if err := errors.Join(change.write(ctx, n), counter.Add(ctx, 1)); err != nil {
			return err
		}
	}

	return measure(fmt.Sprintf("%d changes pending", n.Status().Pending))
}

// bareSize is about the size of the record of a change with one element.
const bareSize = 130 + elementSize

// writes lets the bare disk, the node offline and the node online take turns.
func (b *bench) writes(ctx context.Context, n *edge.Node, net *network) (err error) {
	p := b.plan.device
	file, err := os.Create(filepath.Join(b.Dir, "bare"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()

	record := make([]byte, bareSize)
	set := things.Sets.At(n, 0)
	next := 2 * p.elements
	add := func(l *latencies) error {
		fresh := elements(next, next+p.writes)
		next += p.writes
		return l.time(p.writes, func(i int) error { return set.Add(ctx, fresh[i]) })
	}

	var bare, offline, online latencies
	for round := range p.rounds {
		b.Say("writes, round %d of %d", round+1, p.rounds)
		for _, step := range []func() error{
			func() error { return net.takeOffline(ctx, n) },
			func() error {
				return bare.time(p.writes, func(int) error {
					_, err := file.Write(record)
					return errors.Join(err, file.Sync())
				})
			},
			func() error { return add(&offline) },
			func() error {
				net.heal()
				return rig.Flush(ctx, n)
			},
			func() error { return add(&online) },
			func() error { return rig.Flush(ctx, n) },
		} {
			if err := step(); err != nil {
				return err
			}
		}
	}

	s := b.Section("writes on a device, one after the other", latencyColumns, "Online, the three silos write to the same disk.")
	s.Rows = []report.Row{bare.row(fmt.Sprintf("bare: append %d bytes, fsync", bareSize)), offline.row("Add, offline"), online.row("Add, online")}
	b.AtMost("a native write, offline ÷ a bare fsync, p99", offline.p99Over(&bare), 33)
	b.AtMost("a native write, online ÷ a bare fsync, p99", online.p99Over(&bare), 33)
	b.Figure("a bare fsync, p99, ms", bare.p99()/1e6)
	b.Figure("a native write, offline, p99, ms", offline.p99()/1e6)

	return nil
}
