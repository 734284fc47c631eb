package dataflow

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The process of a Bind has one long run. Two goroutines watch the view and the set, and track the elements in which the two
// differ (difference). The run's own goroutine checks those elements against the view, and writes them to the set. It repeats a
// write whose effect is not visible after bindRetryDelay.

// Bind declares a process that keeps a set equal to the output of a node. The output is then stored and replicated like any
// variable. Bind owns the set: it undoes what others write there. It costs O(change), and holds a copy of both the view and the
// set on its silo. It never writes an older output of the node than it has written before, on any silo. While some variables of the
// node's sources are unreachable, the set keeps its last value.
//
// The set also keeps its last value while an operator has failed. In both cases the silo logs the error.
func Bind[E comparable](name string, n flow.Node[E], dest variable.Var[*variable.SetHandle[E]]) Rule {
	r := Process(name, func(ctx context.Context, t *Turn) error {
		// Reads through c do not restart the process, and writes through it fail once the process has moved to another silo.
		c := wire.NewPlace(t.engine.(wire.Fenced).Caller())
		view := On(c, n)
		view.requireComplete = true
		return bind(ctx, view, dest.On(c))
	})

	r.kind.Stays = true // the run lasts until the process moves to another silo
	return r
}

const (
	// bindBatchSize is the maximum number of elements in one write.
	bindBatchSize = 1024
	// bindRetryDelay is how long to wait before repeating a write whose effect is not visible, because a concurrent write may
	// have won.
	bindRetryDelay = time.Second
)

// difference tracks the elements in which a view and a set differ.
type difference[E comparable] struct {
	mu          sync.Mutex
	balance     map[E]int     // +1 if only the view has the element, -1 if only the set has it
	unwritten   map[E]bool    // the elements of balance that have not been written yet
	initialized [2]bool       // whether the first change of the view (0) and of the set (1) has arrived
	changed     chan struct{} // capacity 1, because one pending signal is enough
}

// add records a change of the view (side 0) or of the set (side 1). The balance of the elements in plus rises by one, and the
// balance of those in minus falls by one. So plus holds the elements that the view has gained, or that the set has lost.
func (d *difference[E]) add(side int, plus, minus []E) {
	d.mu.Lock()
	defer d.mu.Unlock()

	adjust := func(elems []E, delta int) {
		for _, e := range elems {
			d.unwritten[e] = true
			d.balance[e] += delta
			if d.balance[e] == 0 {
				delete(d.balance, e)
				delete(d.unwritten, e)
			}
		}
	}

	adjust(plus, +1)
	adjust(minus, -1)
	d.initialized[side] = true

	select {
	case d.changed <- struct{}{}:
	default:
	}
}

// takePending returns the differences that have not been written yet or, if all is true, every difference. It returns nothing
// until both watches have delivered their first change.
func (d *difference[E]) takePending(all bool) (add, remove []E) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if !d.initialized[0] || !d.initialized[1] {
		return nil, nil
	}

	elements := maps.Keys(d.unwritten)
	d.unwritten = map[E]bool{}
	if all {
		elements = maps.Keys(d.balance)
	}

	for e := range elements {
		if d.balance[e] > 0 {
			add = append(add, e)
		} else {
			remove = append(remove, e)
		}
	}

	return add, remove
}

func (d *difference[E]) hasDifferences() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.balance) > 0
}

// bind runs until ctx ends or something fails.
func bind[E comparable](ctx context.Context, view *View[E], set *variable.SetHandle[E]) error {
	var watchers sync.WaitGroup
	defer watchers.Wait()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	d := &difference[E]{balance: map[E]int{}, unwritten: map[E]bool{}, changed: make(chan struct{}, 1)}
	watchers.Go(func() { cancel(forEachChange(view.Watch(ctx), func(c Change[E]) { d.add(0, c.Born, c.Died) })) })
	watchers.Go(func() {
		cancel(forEachChange(set.Watch(ctx, nil), func(c variable.Change[E]) { d.add(1, c.Removed, c.Added) }))
	})

	var retryTimer <-chan time.Time // nil while the view and the set are equal
	for {
		isRetry := false
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-d.changed:
		case <-retryTimer:
			isRetry = true
		}

		add, remove := d.takePending(isRetry)
		add, remove, err := filterByView(ctx, view, add, remove)
		if err != nil {
			return err
		}
		if err := writeAll(ctx, set, add, remove); err != nil {
			return err
		}

		// A difference ends only when the watch of the set shows the write. The timer is reset after a retry or a large write,
		// and is otherwise left running.
		if !d.hasDifferences() {
			retryTimer = nil
		} else if isRetry || retryTimer == nil || len(add)+len(remove) > bindBatchSize {
			retryTimer = time.After(bindRetryDelay)
		}
	}
}

// filterByView keeps only the additions and removals that agree with the current view. The watch lags, and may report changes
// from a time when the view lacked unreachable variables.
func filterByView[E comparable](ctx context.Context, view *View[E], add, remove []E) (_, _ []E, err error) {
	if len(add)+len(remove) > 0 {
		err = view.use(ctx, func(m viewCopy) {
			add = slices.DeleteFunc(add, func(e E) bool { return !m.Contains(e) })
			remove = slices.DeleteFunc(remove, func(e E) bool { return m.Contains(e) })
		})
	}

	return add, remove, err
}

// forEachChange calls f with each change of a watch, and returns the watch's error.
func forEachChange[C any](changes iter.Seq2[C, error], f func(C)) error {
	for c, err := range changes {
		if err != nil {
			return err
		}
		f(c)
	}

	return nil
}

// writeAll applies the additions and removals in one write, or in several if one would be too large.
func writeAll[E comparable](ctx context.Context, set *variable.SetHandle[E], add, remove []E) error {
	n := len(add) + len(remove)
	if n <= bindBatchSize {
		if err := set.Change(ctx, add, remove); n <= 1 || !errors.Is(err, wire.ErrTooLarge) {
			return err
		}
	}

	addSplit, removeSplit := len(add)/2, (len(remove)+1)/2
	if err := writeAll(ctx, set, add[:addSplit], remove[:removeSplit]); err != nil {
		return err
	}

	return writeAll(ctx, set, add[addSplit:], remove[removeSplit:])
}
