package follow

import (
	"context"
	"reflect"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file takes the changes of a view's copy to the readers that watch it. The copy's owner calls Watchers.Tell, which
// only queues the change for each Watcher. Each reader takes its changes on its own goroutine, in Watcher.Run or with Take.
// So a slow reader delays nobody.
//
// A view is a collection of elements, and a copy is one node's replica of it. A change has the elements that were added
// (born) and removed (died), each as a slice of the view's element type in an any. Reset says that an operator has started
// again, so Died may have elements that nobody has removed. A frontier says which updates of its sources a copy contains.

// Tapped is a copy from which another copy can be made, with exact frontiers.
type Tapped interface {
	// Tap returns the whole copy, as a slice of the element type, and a watcher of the changes after that.
	Tap() (all any, w *Watcher)
	// Drain takes the changes of w. They lead to the frontier at. err is the error that a reader of the copy would get.
	Drain(w *Watcher) (changes []Change, at wire.Frontier, err error)
}

// Watchers are the readers that watch one copy. The zero value has none. The copy's owner calls Add and Tell under the lock of
// the copy. No method blocks or calls anybody.
type Watchers struct {
	// Of tells elements apart. It may be nil if == does.
	Of *wire.NodeKind

	mu  sync.Mutex
	all map[*Watcher]struct{}
}

// Add returns a watcher of all changes from now on, until its Stop.
func (ws *Watchers) Add() *Watcher {
	w := &Watcher{of: ws, wake: make(chan struct{}, 1)}
	ws.mu.Lock()
	defer ws.mu.Unlock()

	if ws.all == nil {
		ws.all = map[*Watcher]struct{}{}
	}

	ws.all[w] = struct{}{}
	return w
}

// Tell gives a change to all watchers. began says that the operator has started again since the last change.
func (ws *Watchers) Tell(born, died any, began bool) {
	if Len(born)+Len(died) == 0 {
		return
	}

	ws.mu.Lock()
	defer ws.mu.Unlock()

	for w := range ws.all {
		w.put(Change{born, died, began && Len(died) > 0})
	}
}

// Wake has all watchers look at the copy again.
func (ws *Watchers) Wake() {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	for w := range ws.all {
		w.look()
	}
}

// Stop ends the watcher.
func (w *Watcher) Stop() {
	w.of.mu.Lock()
	defer w.of.mu.Unlock()
	delete(w.of.all, w)
}

// Woken has a value when there may be changes to take, or after Wake.
func (w *Watcher) Woken() <-chan struct{} { return w.wake }

// Run is wire.Followed.Watch for a reader that begins with all. It stops the watcher at its end. It calls check before each
// wait, and ends with the error of that. Once stopped is closed, check must return an error. stopped may be nil.
func (w *Watcher) Run(ctx context.Context, all any, stopped <-chan struct{}, check func() error, changed func(born, died any, reset bool) bool) error {
	defer w.Stop()

	if !changed(all, nil, false) {
		return nil
	}

	for {
		for _, c := range w.Take() {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if !changed(c.Born, c.Died, c.Reset) {
				return nil
			}
		}

		if err := check(); err != nil {
			return err
		}

		var ended error
		wire.AwaitNext(ctx, func(leaving <-chan struct{}) bool {
			select {
			case <-ctx.Done():
				ended = ctx.Err()
			case <-leaving:
				ended = wire.ErrStreamLost
			case <-stopped:
			case <-w.wake:
			}

			return ended == wire.ErrStreamLost
		})

		if ended != nil {
			return ended
		}
	}
}

// Change is a change as watchers are told it: slices of the element type.
type Change struct {
	Born, Died any
	Reset      bool
}

// Watcher has the changes that one reader has not taken yet. If the reader falls more than maxQueue changes behind, they are
// summed into one, without the elements that came and left again. So a Watcher then holds no more than the difference
// between two states of the view.
type Watcher struct {
	of   *Watchers
	wake chan struct{} // one: that there is something is enough

	mu        sync.Mutex
	queue     []Change
	changeSum *changeSum // replaces queue when that has overflowed
}

// maxQueue changes are told one by one.
const maxQueue = 256

func (w *Watcher) put(c Change) {
	w.mu.Lock()
	switch {
	case w.changeSum != nil:
		w.changeSum.add(c)
	case len(w.queue) >= maxQueue:
		w.changeSum = &changeSum{kind: w.of.Of, of: map[any]summedElement{}}
		for _, old := range w.queue {
			w.changeSum.add(old)
		}

		w.changeSum.add(c)
		w.queue = nil
	default:
		w.queue = append(w.queue, c)
	}
	w.mu.Unlock()

	w.look()
}

func (w *Watcher) look() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// Take returns the changes that the reader has not been told yet.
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

// changeSum is the sum of changes: +1 for each element that came, -1 for each that left.
type changeSum struct {
	kind  *wire.NodeKind
	of    map[any]summedElement // by the key of the element
	slice reflect.Type
	reset bool
}

type summedElement struct {
	element any
	sum     int
}

func (n *changeSum) add(c Change) {
	n.sum(c.Born, +1)
	n.sum(c.Died, -1)
	n.reset = n.reset || c.Reset
}

func (n *changeSum) sum(elements any, by int) {
	v := reflect.ValueOf(elements)
	if !v.IsValid() {
		return
	}

	n.slice = v.Type()
	for i := range v.Len() {
		e := v.Index(i).Interface()
		key := e
		if n.kind != nil {
			key = n.kind.Bound.Key(e)
		}

		if sum := n.of[key].sum + by; sum == 0 {
			delete(n.of, key)
		} else {
			n.of[key] = summedElement{e, sum}
		}
	}
}

func (n *changeSum) change() Change {
	born := reflect.MakeSlice(n.slice, 0, 0)
	died := reflect.MakeSlice(n.slice, 0, 0)
	for _, one := range n.of {
		if one.sum > 0 {
			born = reflect.Append(born, reflect.ValueOf(one.element))
		} else {
			died = reflect.Append(died, reflect.ValueOf(one.element))
		}
	}

	return Change{born.Interface(), died.Interface(), n.reset && died.Len() > 0}
}

// Len returns the length of a slice in an any.
func Len(elements any) int {
	v := reflect.ValueOf(elements)
	if !v.IsValid() {
		return 0
	}
	return v.Len()
}
