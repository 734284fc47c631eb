package engine

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Some writes begin with a read that decides what they write, as the update of a record does. In a transaction, such a read
// must include all earlier commits, or the write would lose to one of them. The read's question tells which it is, so clients
// by WebSocket and devices need not say it.

// latestLattice is a wire.Lattice that has such writes.
type latestLattice interface {
	NeedsLatest(question []byte) bool
}

// lagPause is the pause before a replica that lags is read again.
const lagPause = 20 * time.Millisecond

// needsLatest reports whether the read under ctx must include all earlier commits.
func (e *Engine) needsLatest(ctx context.Context, variable wire.ID) bool {
	kind := e.Kinds[variable.Kind()].Variable()
	question := wire.QuestionOf(ctx)
	if kind == nil || question == nil {
		return false
	}

	lattice, ok := kind.Lattice.(latestLattice)
	return ok && lattice.NeedsLatest(question.Encode())
}

// readLatest is readChanged at a replica that has every commit from before the attempt. It may call use several times, and
// the last call counts. It dooms the attempt if it finds no such replica in time.
func (e *Engine) readLatest(ctx context.Context, in *link.Branch, variable wire.ID, use func(wire.Object)) (uint64, error) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	abort := func(cause error) error {
		err := fmt.Errorf("variable %v: waiting for earlier commits: %s: %w", variable, wire.WithoutFate(cause.Error()), wire.ErrAborted)
		in.Doom(err)
		return err
	}

	// Ledger 0 has the changes of all variables.
	latest, err := in.Latest(func() (uint64, error) { return e.Blocks.Position(ctx, 0) })
	if err != nil {
		return 0, abort(err)
	}

	for {
		at, err := e.readChanged(ctx, in, variable, max(latest, in.After), use)
		if err != nil || at >= latest {
			return at, err
		}
		if !backoff.Sleep(ctx, lagPause) {
			return 0, abort(fmt.Errorf("its replica is at position %d of %d: %w", at, latest, context.Cause(ctx)))
		}
	}
}
