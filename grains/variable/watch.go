package variable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This is the loop behind every Watch, Await and TextEditor. It runs on the caller's goroutine, and keeps a copy of the variable
// in the Cursor. nextDelta makes a read with a wire.Tail, which waits at the replica for the novelties (the new parts of its
// deltas) after the cursor's position. If the replica does not know that position, it sends the whole state. A step function
// (watch_handles.go) joins the novelty or the state into the copy, and computes what to yield.
//
// In a wire.Tail, Trail identifies one list of recent changes at a replica, and is 0 before the first read. Number is the
// position in that list. A read advances both, and leaves the changes in Novelties, which nextDelta returns one by one. Joining a
// silo's whole state is enough, because states only grow. But a device's state may lose a refused change. So a device sets Reset
// when it returns its whole state, which then replaces the copy.

// Cursor is the position of a Watch. The zero Cursor is at the very beginning. Only one Watch at a time may use it.
//
// Every handle has a method Watch. It yields the current value first, and then each change, in the order in which the nearest
// replica logged them. It never goes backwards. Several changes are merged into one if the reader is more than a megabyte or a
// minute behind, or if another replica takes over. The sequence ends with an error, when ctx ends or when no replica has answered
// for half a minute. A Watch with the same Cursor resumes after the last change that was yielded; nil means a new Cursor.
//
// A silo notifies up to 4,096 watchers on other nodes of a change immediately. Further watchers poll every second. A level or a
// session applies to the current value, and not to the changes after it.
//
// On an edge node, Watch follows the node's visible state. That state is rolled back if the silos refuse a change.
//
// Transactions and dataflow processes cannot watch. In a grain's method that returns an iterator, other calls of the grain run
// while Watch waits.
type Cursor struct {
	variable wire.ID
	tail     wire.Tail
	copy     wire.Object // the variable's state as of the last change; nil before the first
	encoded  []byte      // the copy after UnmarshalBinary, until its type is known
}

// MarshalBinary encodes the cursor for another operating system process. It contains the variable's state.
//
//pb:message Cursor Cursor 1=variable.Kind 2=variable.Key 3=tail.Trail 4=tail.Number 5=encoded,copy
func (c *Cursor) MarshalBinary() ([]byte, error) {
	stored := *c
	stored.tail.Number -= uint64(len(c.tail.Novelties)) // the copy lacks the pending novelties, so they are fetched again
	if c.copy != nil {
		stored.encoded = c.copy.State()
	}

	return putCursor(nil, &stored), nil
}

// UnmarshalBinary decodes what MarshalBinary has returned.
func (c *Cursor) UnmarshalBinary(b []byte) error {
	var next Cursor
	if err := consumeCursor(b, &next); err != nil {
		return fmt.Errorf("variable: this is not a cursor: %w", err)
	}

	*c = next
	return nil
}

const (
	// watchRetryTimeout is how long a watch keeps retrying while no replica answers, and watchRetryDelay is the delay between
	// attempts.
	watchRetryTimeout, watchRetryDelay = 30 * time.Second, 100 * time.Millisecond
	// watchPollInterval is the interval between requests to a replica that has too many watchers to let this one wait.
	watchPollInterval = time.Second
)

// watchable is a lattice whose states are of type L.
type watchable[L any] interface {
	wire.Lattice
	decode(delta []byte) (L, error)
}

func (t *typedLattice[L, O]) decode(delta []byte) (L, error) { return t.states.Decode(delta) }

// openCursor binds the cursor to a variable, and returns the variable's lattice and the cursor's copy of the state.
func openCursor[L any](h base, c *Cursor) (l watchable[L], state L, err error) {
	hosted, err := hostedLattice(h)
	if err != nil {
		return nil, state, err
	}

	l, ok := hosted.(watchable[L])
	if !ok {
		return nil, state, &typeMismatchError{h.id, fmt.Sprintf("%T", state), stateType(hosted)}
	}
	if c.variable.Kind() != "" && c.variable != h.id {
		return nil, state, fmt.Errorf("variable %s: the cursor belongs to %s; use one for each variable", h.id, c.variable)
	}

	c.variable = h.id
	if c.copy == nil {
		o := l.New()
		if len(c.encoded) > 0 {
			if _, err := o.Join(c.encoded); err != nil {
				return nil, state, fmt.Errorf("variable %s: the state in the cursor: %w", h.id, err)
			}
		}

		c.copy = o
		c.encoded = nil
	}

	return l, c.copy.(interface{ state() L }).state(), nil
}

// watch yields the result of step for each delta. step joins the delta into the state, and reports whether a reader would notice.
func watch[L crdt.Lattice[L], V any](ctx context.Context, h base, cursor *Cursor, step func(state, delta L) (V, bool)) iter.Seq2[V, error] {
	return watchWith(ctx, h, cursor, step, func(l watchable[L], c *Cursor, fullState L) (L, V, bool) { return replaceCopy(l, c, fullState, step) })
}

// watchWith is watch with a custom function, reset, in place of replaceCopy.
func watchWith[L crdt.Lattice[L], V any](ctx context.Context, h base, cursor *Cursor,
	step func(state, delta L) (V, bool), reset func(watchable[L], *Cursor, L) (L, V, bool)) iter.Seq2[V, error] {
	return func(yield func(V, error) bool) {
		c := cmp.Or(cursor, new(Cursor))
		l, state, err := openCursor[L](h, c)
		for err == nil {
			first := c.tail.Trail == 0
			var delta L
			delta, err = nextDelta(ctx, h, l, c)
			if err != nil {
				break
			}

			var v V
			var changed bool
			if c.tail.Reset {
				c.tail.Reset = false
				state, v, changed = reset(l, c, delta)
			} else {
				v, changed = step(state, delta)
			}

			if (changed || first) && !yield(v, nil) {
				return
			}
		}

		var zero V
		yield(zero, err)
	}
}

// replaceCopy replaces the cursor's copy with fullState, and returns the difference that a reader notices. It is used when a
// device replaces its visible state: after one of its changes was refused, or has received its final dots from the ledger.
func replaceCopy[L crdt.Lattice[L], V any](l watchable[L], c *Cursor, fullState L, step func(state, delta L) (V, bool)) (state L, v V, changed bool) {
	stateOf := func(o wire.Object) L { return o.(interface{ state() L }).state() }
	old := stateOf(c.copy)

	// A step from the empty state yields the whole value. It is computed for both the old and the new state.
	before, _ := step(stateOf(l.New()), old)
	c.copy = l.New()
	state = stateOf(c.copy)
	v, _ = step(state, fullState)
	switch current := any(&v).(type) {
	case *Change[encoding]:
		*current = diffSets(any(before).(Change[encoding]), *current)
		changed = hasChanges(*current)
	case *int64, *uint64, *bool:
		changed = any(v) != any(before)
	default:
		changed = !old.Equal(state)
	}

	return state, v, changed
}

// nextDelta waits for the next novelty, or for the whole state.
func nextDelta[L crdt.Lattice[L]](ctx context.Context, h base, l watchable[L], c *Cursor) (delta L, err error) {
	if wire.BlockOf(ctx) != nil {
		return delta, fmt.Errorf("variable %s: waiting in a transaction: %w: wait before the transaction", h.id, wire.ErrUnsupported)
	}

	for lastAnswer := time.Now(); ctx.Err() == nil; {
		if pending := c.tail.Novelties; len(pending) > 0 {
			c.tail.Novelties = pending[1:]
			return l.decode(pending[0])
		}

		tail := c.tail
		gotFullState := false
		start := time.Now()
		err := withoutTurn(ctx, func(ctx context.Context) error {
			ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Tail = &tail })
			err := read(ctx, h, func(state L) {
				delta = state.Clone()
				gotFullState = true
			})

			// An answer without changes may have come immediately, from a replica that lets no more watchers wait.
			if err == nil && !gotFullState && len(tail.Novelties) == 0 {
				backoff.Sleep(ctx, watchPollInterval-time.Since(start))
			}

			return err
		})

		switch {
		case err == nil:
			c.tail = tail
			lastAnswer = time.Now()
			if gotFullState {
				return delta, nil
			}
		case ctx.Err() != nil: // the loop ends with that error
		case time.Since(lastAnswer) > watchRetryTimeout || !errors.Is(err, wire.ErrNotExecuted) && !errors.Is(err, wire.ErrUnknown):
			return delta, err
		default:
			backoff.Sleep(ctx, watchRetryDelay)
		}
	}

	return delta, ctx.Err()
}

// withoutTurn calls wait. In a grain's method that returns an iterator, it gives up the turn, so that other calls of the
// grain run meanwhile. wait's context then ends when the grain leaves its silo.
func withoutTurn(ctx context.Context, wait func(context.Context) error) (err error) {
	// Only the context of a method that returns an iterator has a value for StreamKey.
	if ctx.Value(wire.StreamKey{}) == nil {
		return wait(ctx)
	}

	wire.AwaitNext(ctx, func(leaving <-chan struct{}) bool {
		inner, cancel := context.WithCancel(context.WithValue(ctx, wire.StreamKey{}, nil))
		defer cancel()

		done := make(chan error, 1) // capacity one, so that the send never blocks
		go func() { done <- wait(inner) }()

		select {
		case err = <-done:
			return false
		case <-leaving:
			cancel()
			<-done
			err = wire.ErrStreamLost
			return true
		}
	})

	return err
}
