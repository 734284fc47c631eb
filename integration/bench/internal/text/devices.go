package text

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bench/internal/text/papers"
	"github.com/martinelli-go/martinelli/integration/bench/internal/text/trace"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// arrival is how long an edit may take to reach a device or a silo.
const arrival = time.Minute

// devices sends the concurrent trace through two devices and three silos. The silo of the first device is killed after a third
// of the edits, and starts again after two thirds.
func (r *run) devices(ctx context.Context) error {
	t, err := r.read(together)
	if err != nil {
		return err
	}

	s, err := r.startSilos(ctx)
	if err != nil {
		return err
	}
	defer s.end()

	w := newWriters()
	id := wire.NewID(papers.Texts.Name, together)
	edits := 0

	for agent := range w.as {
		n, err := s.open(ctx, edge.Config{}, together)
		if err != nil {
			return err
		}
		w.as[agent] = variable.Draft(ctx, n, id)
	}

	w.needs = func(agent int, op *crdt.Text) error { return deliver(ctx, s.devices[1-agent], s.devices[agent], op) }
	w.made = func(agent int, _ trace.Patch, op *crdt.Text) error {
		err := wire.Of(s.devices[agent]).Mutate(ctx, id, op.Append(nil))
		edits++
		switch edits {
		case len(t.Transactions) / 3:
			r.Say("killing a silo after %d edits", edits)
			s.Silos[0].Kill()
		case 2 * len(t.Transactions) / 3:
			r.Say("starting it after %d edits", edits)
			err = errors.Join(err, s.Restart(ctx, 0))
		}

		return err
	}

	began := time.Now()
	if err := w.replay(t); err != nil {
		return fmt.Errorf("after %d edits: %w", edits, err)
	}

	r.Figure(fmt.Sprintf("%s: seconds for %d edits through the silos", together, edits), time.Since(began).Seconds())
	right, err := s.showing(ctx, t.Final)
	r.Exactly(together+": devices and silos with the final text after a kill", right, len(s.devices)+len(s.Silos))

	return err
}

// deliver waits until the silos have brought an operation from one device to the other.
func deliver(ctx context.Context, from, to *edge.Node, op *crdt.Text) error {
	ctx, cancel := context.WithTimeout(ctx, arrival)
	defer cancel()

	for has := false; ; {
		if err := papers.Texts.At(to, together).Read(ctx, func(t *crdt.Text) { has = op.LessOrEqual(t) }); err != nil || has {
			return err
		}
		if err := rig.Flush(ctx, from); err != nil {
			return err
		}
		if !backoff.Sleep(ctx, time.Millisecond) {
			return fmt.Errorf("an edit has not reached the other device, whose status is %+v: %w", to.Status(), ctx.Err())
		}
	}
}

// showing counts the devices and the silos that have a text. It waits for silos that lag.
func (s *silos) showing(ctx context.Context, want string) (right int, _ error) {
	for _, n := range s.devices {
		if err := rig.Flush(ctx, n); err != nil {
			return right, err
		}

		if text, err := papers.Texts.At(n, together).Value(ctx); err != nil {
			return right, err
		} else if text == want {
			right++
		}
	}

	waiting, cancel := context.WithTimeout(ctx, arrival)
	defer cancel()

	for _, p := range s.Silos {
		for again := true; again; again = backoff.Sleep(waiting, 100*time.Millisecond) {
			var text string
			if err := p.AskJSON(ctx, request{Key: together}, &text, arrival); err != nil {
				return right, err
			}

			if text == want {
				right++
				break
			}
		}
	}

	return right, nil
}
