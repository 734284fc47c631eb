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

// The process of a Bind has one long run. Two goroutines watch the view and the set, and keep the elements in which the two
// differ (difference). The run's own goroutine checks those against the view, and writes them to the set. It repeats a write
// whose effect has not shown after bindAgain.

// Bind declares a process that keeps a set equal to the output of a node. The output is then stored and replicated like any
// variable. Bind owns the set: it undoes what others write there. It costs O(change), and holds a copy of both on its silo.
// It never writes an older output of the node than it has written before, on any silo.
// While the node lacks variables that are out of reach, the set keeps its last value.
//
// The set also keeps its last value while an operator has failed. In both cases the silo logs the error.
func Bind[E comparable](name string, n flow.Node[E], to variable.Var[*variable.SetHandle[E]]) Rule {
	r := Process(name, func(ctx context.Context, t *Turn) error {
		c := wire.NewPlace(t.engine.(wire.Fenced).Caller())
		view := On(c, n)
		view.whole = true
		return bind(ctx, view, to.On(c))
	})

	r.kind.Stays = true
	return r
}

const (
	// bindAtOnce is how many elements go into one write.
	bindAtOnce = 1024
	// bindAgain is after how long a write is repeated whose effect has not shown: a concurrent write may have won.
	bindAgain = time.Second
)

// difference is the elements in which a view and a set differ.
type difference[E comparable] struct {
	mu      sync.Mutex
	surplus map[E]int     // +1: in the view alone; -1: in the set alone
	due     map[E]bool    // those of them that were not written yet
	heard   [2]bool       // the first change of the view, and of the set
	changed chan struct{} // one: that there is something is enough
}

// add takes a change of the view (side 0) or of the set (side 1). The surplus of the elements in plus rises by one, and that
// of those in minus falls. So plus is what the view has gained, or what the set has lost.
func (d *difference[E]) add(side int, plus, minus []E) {
	d.mu.Lock()
	defer d.mu.Unlock()

	count := func(all []E, by int) {
		for _, e := range all {
			d.due[e] = true
			d.surplus[e] += by
			if d.surplus[e] == 0 {
				delete(d.surplus, e)
				delete(d.due, e)
			}
		}
	}

	count(plus, +1)
	count(minus, -1)
	d.heard[side] = true

	select {
	case d.changed <- struct{}{}:
	default:
	}
}

// take returns the differences that were not written yet or, with all, every difference. It returns none until both watches
// have told their first change.
func (d *difference[E]) take(all bool) (add, remove []E) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if !d.heard[0] || !d.heard[1] {
		return nil, nil
	}

	elements := maps.Keys(d.due)
	d.due = map[E]bool{}
	if all {
		elements = maps.Keys(d.surplus)
	}

	for e := range elements {
		if d.surplus[e] > 0 {
			add = append(add, e)
		} else {
			remove = append(remove, e)
		}
	}

	return add, remove
}

func (d *difference[E]) remains() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.surplus) > 0
}

// bind runs until ctx ends or something fails.
func bind[E comparable](ctx context.Context, view *View[E], set *variable.SetHandle[E]) error {
	var watchers sync.WaitGroup
	defer watchers.Wait()

	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	d := &difference[E]{surplus: map[E]int{}, due: map[E]bool{}, changed: make(chan struct{}, 1)}
	watchers.Go(func() { fail(each(view.Watch(ctx), func(c Change[E]) { d.add(0, c.Born, c.Died) })) })
	watchers.Go(func() { fail(each(set.Watch(ctx, nil), func(c variable.Change[E]) { d.add(1, c.Removed, c.Added) })) })

	var again <-chan time.Time // nil while the two are equal
	for {
		all := false
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-d.changed:
		case <-again:
			all = true
		}

		add, remove := d.take(all)
		add, remove, err := confirmed(ctx, view, add, remove)
		if err != nil {
			return err
		}
		if err := writeAll(ctx, set, add, remove); err != nil {
			return err
		}

		// A difference ends only when the watch of the set shows the write. The timer is set anew after a repetition or a
		// large write, and is otherwise left running.
		if !d.remains() {
			again = nil
		} else if all || again == nil || len(add)+len(remove) > bindAtOnce {
			again = time.After(bindAgain)
		}
	}
}

// confirmed keeps only the additions and removals that agree with the view as it is now. The watch lags, and may tell of a
// time when the view lacked variables that were out of reach.
func confirmed[E comparable](ctx context.Context, view *View[E], add, remove []E) (_, _ []E, err error) {
	if len(add)+len(remove) > 0 {
		err = view.use(ctx, func(m viewCopy) {
			add = slices.DeleteFunc(add, func(e E) bool { return !m.Contains(e) })
			remove = slices.DeleteFunc(remove, func(e E) bool { return m.Contains(e) })
		})
	}

	return add, remove, err
}

// each calls f with the changes of a watch, and returns its error.
func each[C any](changes iter.Seq2[C, error], f func(C)) error {
	for c, err := range changes {
		if err != nil {
			return err
		}
		f(c)
	}

	return nil
}

// writeAll makes one write, or several if that would be too large.
func writeAll[E comparable](ctx context.Context, set *variable.SetHandle[E], add, remove []E) error {
	n := len(add) + len(remove)
	if n <= bindAtOnce {
		if err := set.Change(ctx, add, remove); n <= 1 || !errors.Is(err, wire.ErrTooLarge) {
			return err
		}
	}

	a, r := len(add)/2, (len(remove)+1)/2
	if err := writeAll(ctx, set, add[:a], remove[:r]); err != nil {
		return err
	}

	return writeAll(ctx, set, add[a:], remove[r:])
}
