package engine

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Some writes begin with a read that decides what they write, as the update of a struct in a collection does. In a transaction,
// such a read must include all earlier commits, or the write could be overridden by one of those commits. The engine recognizes
// the read by its wire.Question, the request for a part of the state (see wire.QuestionOf), so WebSocket clients and devices need
// not mark it.

// latestLattice is a wire.Lattice some of whose writes begin with a read that must include all earlier commits.
type latestLattice interface {
	NeedsLatest(partialRead []byte) bool
}

// latestReader is a Variables that can search for a replica which has reached a position. The implementations of silos and
// clients can.
type latestReader interface {
	ReadAtLeast(ctx context.Context, variable wire.ID, position uint64, use func(wire.Object)) (at uint64, err error)
}

// needsLatest reports whether the read under ctx must include all earlier commits.
func (e *Engine) needsLatest(ctx context.Context, variable wire.ID) bool {
	kind := e.Kinds[variable.Kind()].Variable()
	partialRead := wire.QuestionOf(ctx)
	if kind == nil || partialRead == nil {
		return false
	}

	lattice, ok := kind.Lattice.(latestLattice)
	return ok && lattice.NeedsLatest(partialRead.Encode())
}

// readLatest is readWithChanges at a replica that has every commit from before the attempt. It marks the attempt as aborted if it
// finds no such replica in time.
func (e *Engine) readLatest(ctx context.Context, branch *link.Branch, variable wire.ID, use func(wire.Object)) (uint64, error) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	abort := func(cause error) error {
		err := fmt.Errorf("variable %v: waiting for earlier commits: %s: %w", variable, wire.WithoutFate(cause.Error()), wire.ErrAborted)
		branch.Doom(err) // marks the attempt as rollback-only
		return err
	}

	// Ledger 0 has the changes of all variables.
	latest, err := branch.Latest(func() (uint64, error) { return e.Blocks.Position(ctx, 0) })
	if err != nil {
		return 0, abort(err)
	}

	read := e.Variables.ReadAt
	if reader, ok := e.Variables.(latestReader); ok {
		read = reader.ReadAtLeast
	}

	position, err := e.readWithChanges(ctx, read, branch, variable, max(latest, branch.After), use)
	if err != nil && ctx.Err() != nil {
		return 0, abort(err)
	}

	return position, err
}
