package follow

import (
	"context"
	"reflect"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file delivers the changes of a view's copy to the readers that watch it. The copy's owner calls Watchers.Tell, which only
// queues the change for each Watcher. Each reader takes its changes on its own goroutine, in Watcher.Run or with Take. So a slow
// reader does not delay the owner or other readers.
//
// A view is a collection of elements, and a copy is one node's replica of it. A change has the elements that were added (Born)
// and removed (Died), each as a slice of the view's element type in an any. Reset reports that an operator has restarted, so Died
// may have elements that nobody has removed. A frontier records which updates of its sources a copy contains.

// Tapped is a copy of a view from which a second copy can be kept up to date, with the exact frontier of each state.
type Tapped interface {
	// Tap returns the whole copy, as a slice of the element type, and a watcher of the changes after that.
	Tap() (all any, w *Watcher)
	// Drain removes and returns the queued changes of w. Applying them leads to the returned frontier. err is the error that a reader
	// of the copy would get.
	Drain(w *Watcher) (changes []Change, at wire.Frontier, err error)
}

// Watchers is the set of readers that watch one copy. The zero value is empty. The copy's owner calls Add and Tell while holding
// the lock of the copy. No method blocks or calls a callback of the owner or of a reader.
type Watchers struct {
	// Of is the kind of the view, which is used to compare elements. It may be nil if they can be compared with ==.
	Of *wire.NodeKind

	mu  sync.Mutex
	all map[*Watcher]struct{}
}

// Add returns a watcher that receives all changes from now on, until its Stop is called.
func (ws *Watchers) Add() *Watcher {
	w := &Watcher{owner: ws, wake: make(chan struct{}, 1)}
	ws.mu.Lock()
	defer ws.mu.Unlock()

	if ws.all == nil {
		ws.all = map[*Watcher]struct{}{}
	}

	ws.all[w] = struct{}{}
	return w
}

// Tell queues a change for all watchers. restarted reports whether the operator has restarted since the last change.
func (ws *Watchers) Tell(added, removed any, restarted bool) {
	if Len(added)+Len(removed) == 0 {
		return
	}

	ws.mu.Lock()
	defer ws.mu.Unlock()

	for w := range ws.all {
		w.enqueue(Change{added, removed, restarted && Len(removed) > 0})
	}
}

// Wake wakes all watchers, so that they check the copy again.
func (ws *Watchers) Wake() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for w := range ws.all {
		w.notify()
	}
}

// Stop ends the watcher.
func (w *Watcher) Stop() {
	w.owner.mu.Lock()
	defer w.owner.mu.Unlock()
	delete(w.owner.all, w)
}

// Woken returns a channel that receives a value when there may be changes to take, or after Wake.
func (w *Watcher) Woken() <-chan struct{} { return w.wake }

// Run implements wire.Followed.Watch for a reader whose first change is all, the whole copy. It stops the watcher when it
// returns. It calls check before each wait, and returns check's error if there is one. Once stopped is closed, check must return
// an error. stopped may be nil.
func (w *Watcher) Run(ctx context.Context, all any, stopped <-chan struct{}, check func() error, onChange func(added, removed any, reset bool) bool) error {
	defer w.Stop()

	if !onChange(all, nil, false) {
		return nil
	}

	for {
		for _, c := range w.Take() {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if !onChange(c.Born, c.Died, c.Reset) {
				return nil
			}
		}

		if err := check(); err != nil {
			return err
		}

		var waitErr error
		// In a grain method that returns an iterator, AwaitNext lets other calls run during the wait. leaving is closed when the
		// grain is about to leave its silo.
		wire.AwaitNext(ctx, func(leaving <-chan struct{}) bool {
			select {
			case <-ctx.Done():
				waitErr = ctx.Err()
			case <-leaving:
				waitErr = wire.ErrStreamLost
			case <-stopped:
			case <-w.wake:
			}

			return waitErr == wire.ErrStreamLost
		})

		if waitErr != nil {
			return waitErr
		}
	}
}

// Change is a change as watchers receive it. Born and Died are slices of the element type.
type Change struct {
	Born, Died any
	Reset      bool
}

// Watcher holds the changes that one reader has not taken yet. If the reader falls more than maxQueue changes behind, they are
// summed into one change, which omits elements that were added and removed again. So a Watcher then holds no more than the
// difference between two states of the view.
type Watcher struct {
	owner *Watchers
	wake  chan struct{} // capacity 1, because one pending signal is enough

	mu        sync.Mutex
	queue     []Change
	changeSum *changeSum // replaces queue after the queue has overflowed
}

// maxQueue is the maximum number of changes that are queued individually.
const maxQueue = 256

func (w *Watcher) enqueue(c Change) {
	w.mu.Lock()
	switch {
	case w.changeSum != nil:
		w.changeSum.add(c)
	case len(w.queue) >= maxQueue:
		w.changeSum = &changeSum{kind: w.owner.Of, elements: map[any]summedElement{}}
		for _, old := range w.queue {
			w.changeSum.add(old)
		}

		w.changeSum.add(c)
		w.queue = nil
	default:
		w.queue = append(w.queue, c)
	}
	w.mu.Unlock()

	w.notify()
}

func (w *Watcher) notify() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// Take removes and returns the changes that the reader has not received yet.
func (w *Watcher) Take() []Change {
	w.mu.Lock()
	defer w.mu.Unlock()

	queue := w.queue
	if w.changeSum != nil {
		queue = append(queue, w.changeSum.change())
	}

	w.queue = nil
	w.changeSum = nil
	return queue
}

// changeSum is the sum of changes: +1 for each element that was added, and -1 for each that was removed.
type changeSum struct {
	kind      *wire.NodeKind
	elements  map[any]summedElement // by the key of the element
	sliceType reflect.Type
	reset     bool
}

type summedElement struct {
	element any
	sum     int
}

func (n *changeSum) add(c Change) {
	n.addElements(c.Born, +1)
	n.addElements(c.Died, -1)
	n.reset = n.reset || c.Reset
}

func (n *changeSum) addElements(elements any, delta int) {
	v := reflect.ValueOf(elements)
	if !v.IsValid() {
		return
	}

	n.sliceType = v.Type()
	for i := range v.Len() {
		e := v.Index(i).Interface()
		key := e
		if n.kind != nil {
			key = n.kind.Bound.Key(e)
		}

		if sum := n.elements[key].sum + delta; sum == 0 {
			delete(n.elements, key)
		} else {
			n.elements[key] = summedElement{e, sum}
		}
	}
}

func (n *changeSum) change() Change {
	added := reflect.MakeSlice(n.sliceType, 0, 0)
	removed := reflect.MakeSlice(n.sliceType, 0, 0)
	for _, summed := range n.elements {
		if summed.sum > 0 {
			added = reflect.Append(added, reflect.ValueOf(summed.element))
		} else {
			removed = reflect.Append(removed, reflect.ValueOf(summed.element))
		}
	}

	return Change{added.Interface(), removed.Interface(), n.reset && removed.Len() > 0}
}

// Len returns the length of a slice in an any.
func Len(elements any) int {
	v := reflect.ValueOf(elements)
	if !v.IsValid() {
		return 0
	}
	return v.Len()
}
