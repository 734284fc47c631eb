package variable

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Here is what texts and lists share. Their operations are deltas with final names: see crdt.Pen.

// sequence is a text or a list. V is a string or an element, and C what a watcher is told.
type sequence[L, V, C any] interface {
	crdt.Lattice[L]
	Len() int
	Shape() crdt.Shape[V]
	Reach(draft L) crdt.Reach
	Signed(crdt.Signature) L
	JoinTrace(delta L, each func(C)) L
	Changes(to L) []C
}

func newSequence[L sequence[L, V, C], V, C any](codec wire.Codec[L]) *drafts[L] {
	l := newDrafts(codec)
	l.sequences, l.closeGaps = true, nil
	l.operations.(*operator[L, L, L]).observes = func(draft L) bool { return len(draft.Shape().Deleted) > 0 }
	return l
}

// edit sends the delta that prepare makes. That gets the replica's own state, and must not change it.
func edit[L crdt.Lattice[L]](ctx context.Context, h base, prepare func(state L, as *crdt.Minter) (L, error)) error {
	var delta L
	var bad error
	as := h.pen(ctx).Draft()
	if err := read(current(ctx), h, func(state L) { delta, bad = prepare(state, as) }); err != nil {
		return unread(err)
	}
	if bad != nil {
		return fmt.Errorf("variable %s: %w", h.id, bad)
	}
	return send(ctx, h, delta)
}

// current has an atomic block run again if the state that an edit reads is old. Otherwise an edit that finds nothing to do
// there, or fails, would not follow the blocks before it.
func current(ctx context.Context) context.Context {
	if wire.BlockOf(ctx) == nil {
		return ctx
	}
	return wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Validated = true })
}

// unread is the error of an edit whose read has failed.
func unread(err error) error {
	if errors.Is(err, wire.ErrUnknown) {
		return fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}
	return err
}

// send repeats an edit once if its answer is lost. The caller could not: a new edit has new names.
func send[L crdt.Lattice[L]](ctx context.Context, h base, delta L) error {
	l, err := lattice[*drafts[L]](h)
	if err != nil || delta.IsEmpty() {
		return err
	}
	op := l.ops.Append(nil, delta)
	err = h.mutate(ctx, l.values, op)
	if errors.Is(err, wire.ErrUnknown) && wire.BlockOf(ctx) == nil && h.engine.Mutate(ctx, h.id, op) == nil {
		return nil
	}
	return err
}

// A probe is an edit that inserts one placeholder. A replica prepares it, so that its state stays there. The writer then puts
// its own names and contents in.

// probed returns the shape of a probe, with n new ids in place of the placeholder's, and without contents.
func probed[L sequence[L, V, C], V, C any](ctx context.Context, h base, q question, arguments []int, probe func(L) (L, error), n int) (s crdt.Shape[V], first crdt.Dot, _ crdt.Signature, _ error) {
	l, err := lattice[*drafts[L]](h)
	if err != nil {
		return s, first, crdt.Signature{}, err
	}
	var bad error
	delta, err := ask(current(ctx), h, q, encodedInts(arguments...), func(state L) (delta L) {
		delta, bad = probe(state)
		return delta
	}, l.states.Decode)
	switch s = delta.Shape(); {
	case err != nil:
		return s, first, crdt.Signature{}, unread(err)
	case bad != nil:
		return s, first, crdt.Signature{}, fmt.Errorf("variable %s: %w", h.id, bad)
	case len(s.Places) != 1:
		return s, first, crdt.Signature{}, fmt.Errorf("variable %s: %w: an answer with %d places", h.id, wire.ErrDecode, len(s.Places))
	}
	first, signature := h.pen(ctx).Take(n)
	s.Places[0].Run = crdt.Run{Actor: first.Actor, From: first.Counter, To: first.Counter + uint64(n) - 1}
	s.Places, s.Contents = s.Places[:min(n, 1)], nil
	return s, first, signature, nil
}

func encodedInts(all ...int) func(any) [][]byte {
	return func(any) (arguments [][]byte) {
		for _, n := range all {
			arguments = append(arguments, lengths.Append(nil, n))
		}
		return arguments
	}
}

// showsChange says that the handle is at a refusal. Its state lacks what the change follows, so nothing in it has a position.
func (h base) showsChange() bool {
	r, ok := h.engine.(interface{ ShowsChange() bool })
	return ok && r.ShowsChange()
}

func joinChanges[L sequence[L, V, C], V, C any](state, delta L) (all []C, changed bool) {
	state.JoinTrace(delta, func(c C) { all = append(all, c) })
	return all, len(all) > 0
}

func watchSequence[L sequence[L, V, C], V, C any](ctx context.Context, h base, at *Cursor) iter.Seq2[[]C, error] {
	return watchWith(ctx, h, at, joinChanges[L, V, C], func(l watchable[L], c *Cursor, whole L) (L, []C, bool) {
		changes := c.copy.(interface{ state() L }).state().Changes(whole)
		c.copy = &object[L, L]{l.(*drafts[L]), whole}
		return whole, changes, len(changes) > 0
	})
}
