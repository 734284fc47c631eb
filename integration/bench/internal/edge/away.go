package edge

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file has the part away. A device fetches a million elements and closes. A hundred of them change at the silos, and
// the device opens again. The bytes that it then receives may be at most three times those that have changed. That is
// measured for one set, many sets, a map and a view.

type awayPlan struct {
	elements int // in all
	sets     int // over which they are spread, in one of the cases
	changes  int
	still    time.Duration // without a frame, before counting ends
}

// away counts the bytes for a device that has missed a few changes of much data.
func (b *bench) away(ctx context.Context) error {
	p := b.plan.away
	changed := p.changes * elementSize
	s := b.Section(fmt.Sprintf("a device was away while %d of %d elements changed (%d bytes)", p.changes, p.elements, changed),
		report.Row{"", "bytes received", "bytes sent", "from Open until it shows all", "bytes received at its first visit"},
		"Bytes are those of the session's frames, with the greeting. Those of TLS, HTTP and WebSocket are not counted.")
	for i, c := range []struct {
		name string
		filling
	}{
		{"one set", filling{inSets, 1, p.elements}},
		{fmt.Sprintf("%d sets", p.sets), filling{inSets, p.sets, p.elements / p.sets}},
		{"one map", filling{inMaps, 1, p.elements}},
		{"one view", filling{inView, 1, p.elements}},
	} {
		if i > 0 { // so that the silos hold the data of one case at a time
			fresh, err := startSilos(ctx, b.Dir)
			if err != nil {
				return err
			}

			b.silos.Kill()
			b.silos = fresh
		}

		first, second, err := b.leaveAndReturn(ctx, c.name, c.filling)
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}

		s.Rows = append(s.Rows, report.Row{c.name, second.received, second.sent, report.Nanos(float64(second.took)), first.received})
		b.AtMost("away, "+c.name+": bytes received ÷ bytes changed", float64(second.received)/float64(changed), 3)
		b.Figure("away, "+c.name+": bytes sent", float64(second.sent))
	}

	return nil
}

func (b *bench) leaveAndReturn(ctx context.Context, name string, f filling) (first, second visit, err error) {
	b.Say("%s: the silos are filled", name)
	if err := b.silos.fill(ctx, f); err != nil {
		return first, second, err
	}

	want := f.contents()
	if err := b.silos.await(ctx, want); err != nil {
		return first, second, err
	}

	b.Say("%s: the device fetches all", name)
	first, err = b.visit(ctx, name, want)
	if err != nil {
		return first, second, err
	}

	for i, e := range f.edits(b.plan.away.changes) {
		want.apply(e)
		if _, err := ask(ctx, b.silos.Silos[i%len(b.silos.Silos)], siloRequest{Edit: &e}); err != nil {
			return first, second, err
		}
	}

	if err := b.silos.await(ctx, want); err != nil {
		return first, second, err
	}

	b.Say("%s: the device returns", name)
	second, err = b.visit(ctx, name, want)
	return first, second, err
}

// edits returns n changes of one element each, spread evenly over all. Half of them remove, and the others add. In a map,
// half of those give a key a new value.
func (f filling) edits(n int) (all []edit) {
	total := f.Keys * f.Each
	for i := range n {
		at := (2*i + 1) * total / (2 * n)
		e := edit{Shape: f.Shape, Key: at / f.Each}
		old := element(at)
		fresh := element(total + i)
		switch {
		case i%2 == 0:
			e.Remove = []string{old}
		case f.Shape == inMaps && i%4 == 1:
			e.Remove = []string{old}
			e.Add = []string{old[:keySize] + fresh[keySize:]}
		default:
			e.Add = []string{fresh}
		}

		all = append(all, e)
	}

	return all
}

// visit is what it cost to bring a device up to date.
type visit struct {
	sent, received int64
	took           time.Duration
}

// visit opens a user's node, and closes it when it shows the contents and receives no more.
func (b *bench) visit(ctx context.Context, user string, want contents) (v visit, err error) {
	began := time.Now()
	n, net, err := b.open(ctx, user)
	if err != nil {
		return v, err
	}
	defer func() { err = errors.Join(err, n.Close()) }()

	if err := n.Hold(ctx, want.handles(n)...); err != nil {
		return v, err
	}
	if err := want.await(ctx, n); err != nil {
		return v, err
	}

	v.took = time.Since(began)
	for v.received != net.received.Load() {
		v.received = net.received.Load()
		if err := backoff.Wait(ctx, b.plan.away.still); err != nil {
			return v, err
		}
	}

	v.sent = net.sent.Load()
	return v, nil
}
