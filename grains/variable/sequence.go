package variable

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Texts and lists are sequences, and this file has what their handles share. The writer gives each inserted character or element
// its final id (crdt.Pen). So an operation is its own delta, and sending it twice is harmless. An edit is made in one of two
// ways. edit reads the state and prepares the delta on it. fetchProbe asks the replica only where the insertion attaches, so that
// the state is not transferred.

// sequence is a text or a list. V is a string or an element, and C is the type of the changes that a watcher receives.
type sequence[L, V, C any] interface {
	crdt.Lattice[L]
	Len() int
	Shape() crdt.Shape[V]
	Reach(draft L) crdt.Reach
	Signed(crdt.Signature) L
	JoinTrace(delta L, report func(C)) L
	Changes(other L) []C
}

// newSequence returns the lattice of a text or a list. Its ids come from id allocators (crdt.Pen) and not from a replica's
// minter, so it has no gaps in its dots to close (crdt.CloseGaps). Only an operation that deletes counts as depending on the state.
func newSequence[L sequence[L, V, C], V, C any](codec wire.Codec[L]) *draftLattice[L] {
	l := newDraftLattice(codec)
	l.hasSequences = true
	l.closeGaps = nil
	l.operations.(*typedOperations[L, L, L]).observes = func(draft L) bool { return len(draft.Shape().Deleted) > 0 }
	return l
}

// edit sends the delta that prepare makes. prepare may get the replica's own state and not a copy, so it must not change it.
func edit[L crdt.Lattice[L]](ctx context.Context, h base, prepare func(state L, minter *crdt.Minter) (L, error)) error {
	var delta L
	var prepareErr error
	minter := h.idAllocator(ctx).Draft()
	if err := read(withValidatedReads(ctx), h, func(state L) { delta, prepareErr = prepare(state, minter) }); err != nil {
		return editReadError(err)
	}
	if prepareErr != nil {
		return fmt.Errorf("variable %s: %w", h.id, prepareErr)
	}

	return sendEdit(ctx, h, delta)
}

// withValidatedReads returns a context whose reads make a transaction run again if they were stale. Otherwise an edit that fails
// on an old state, or finds nothing to do there, would ignore the transactions that have committed before it.
func withValidatedReads(ctx context.Context) context.Context {
	if wire.BlockOf(ctx) == nil {
		return ctx
	}
	return wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Validated = true })
}

// editReadError returns the error of an edit whose read has failed. Nothing was written, so ErrUnknown becomes
// ErrNotExecuted.
func editReadError(err error) error {
	if errors.Is(err, wire.ErrUnknown) {
		// WithoutFate strips the part of the text that states whether the request was executed.
		return fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}
	return err
}

// sendEdit writes the delta of an edit. Outside of transactions it retries the write once if the response is lost. The
// application could not do that safely, because a new edit has new ids.
func sendEdit[L crdt.Lattice[L]](ctx context.Context, h base, delta L) error {
	l, err := latticeOf[*draftLattice[L]](h)
	if err != nil || delta.IsEmpty() {
		return err
	}

	op := l.ops.Append(nil, delta)
	err = sendOperation(ctx, h, l.values, op)
	if errors.Is(err, wire.ErrUnknown) && wire.BlockOf(ctx) == nil && h.engine.Mutate(ctx, h.id, op) == nil {
		return nil
	}

	return err
}

// A probe is an edit that inserts one placeholder. A replica prepares it, so that the state need not be transferred. The writer
// then fills in its own ids and contents.

// fetchProbe gets a probe, either from the replica with the partial read q, or from the function probe if the state is on this
// node. It returns the probe's crdt.Shape without contents, and with n new ids in place of the placeholder's id. It also returns
// the first of these ids, and the signature that the finished delta needs.
func fetchProbe[L sequence[L, V, C], V, C any](ctx context.Context, h base, q readCode, arguments []int,
	probe func(L) (L, error), n int) (shape crdt.Shape[V], first crdt.Dot, _ crdt.Signature, _ error) {
	l, err := latticeOf[*draftLattice[L]](h)
	if err != nil {
		return shape, first, crdt.Signature{}, err
	}

	var probeErr error
	delta, err := ask(withValidatedReads(ctx), h, q, encodedInts(arguments...), func(state L) (delta L) {
		delta, probeErr = probe(state)
		return delta
	}, l.states.Decode)

	shape = delta.Shape()
	switch {
	case err != nil:
		return shape, first, crdt.Signature{}, editReadError(err)
	case probeErr != nil:
		return shape, first, crdt.Signature{}, fmt.Errorf("variable %s: %w", h.id, probeErr)
	case len(shape.Places) != 1:
		return shape, first, crdt.Signature{}, fmt.Errorf("variable %s: %w: the reply has %d positions instead of one", h.id, wire.ErrDecode, len(shape.Places))
	}

	first, signature := h.idAllocator(ctx).Take(n)
	shape.Places[0].Run = crdt.Run{Actor: first.Actor, From: first.Counter, To: first.Counter + uint64(n) - 1}
	shape.Places, shape.Contents = shape.Places[:min(n, 1)], nil // an edit that only deletes inserts no position

	return shape, first, signature, nil
}

func encodedInts(all ...int) func(any) [][]byte {
	return func(any) (arguments [][]byte) {
		for _, n := range all {
			arguments = append(arguments, intCodec.Append(nil, n))
		}
		return arguments
	}
}

// showsRefusedChange reports whether the handle's place is an edge.Refusal. The state there contains only the refused change,
// without the text that it was attached to, so nothing in it has a position.
func (h base) showsRefusedChange() bool {
	r, ok := h.engine.(interface{ ShowsChange() bool })
	return ok && r.ShowsChange()
}

func joinChanges[L sequence[L, V, C], V, C any](state, delta L) (all []C, changed bool) {
	state.JoinTrace(delta, func(c C) { all = append(all, c) })
	return all, len(all) > 0
}

// watchSequence is watch for a text or a list. When a device replaces its visible state, it yields the edits that turn the old
// copy into the new one.
func watchSequence[L sequence[L, V, C], V, C any](ctx context.Context, h base, cursor *Cursor) iter.Seq2[[]C, error] {
	return watchWith(ctx, h, cursor, joinChanges[L, V, C], func(l watchable[L], c *Cursor, fullState L) (L, []C, bool) {
		changes := c.copy.(interface{ state() L }).state().Changes(fullState)
		c.copy = &object[L, L]{l.(*draftLattice[L]), fullState}
		return fullState, changes, len(changes) > 0
	})
}
