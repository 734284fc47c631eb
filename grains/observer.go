package grains

import (
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Observer marks an interface whose methods grains call without waiting: to tell a client what happens.
//
//	// Listener hears what is said in a room.
//	type Listener interface {
//		grains.Observer
//		Said(ctx context.Context, who, text string)
//	}
//
// A method takes a context first and returns nothing. grainc writes the type ListenerRef, a reference with the same
// methods, and a function by which a client, a silo or a grain gets one:
//
//	ref, stop, err := ObserveListener(client, screen{}) // screen implements Listener
//	defer stop()
//	err = GetRoom(client, "lobby").Join(ctx, ref)
//
// A reference is data: it can be an argument, a part of a [State], or a key of a map. Its methods return at once. Calls
// arrive at most once, in the order in which one silo makes them. The observer runs one call at a time, and an observer of a
// grain runs them in the grain's turns. Up to 1,024 calls, or 4 MiB, wait for an observer, on each silo that calls it and
// where it is. One more is dropped: the method returns [ErrOverloaded], or the silo counts it in Stats.Observers.
//
// A call that is made inside a transaction is sent after the commit, and not at all if the transaction aborts. So a method need not
// know whether its caller is in one. Until then, the silo's later calls of that observer wait behind it. If the silo cannot learn
// the outcome, it drops the call, counts it and logs a warning.
//
// An observer ends with stop, with its client or silo, and with the activation of its grain. Then the methods return
// [ErrObserverGone], soon after the end or, if its node does not answer, after 10 seconds. [Observers] keeps many.
type Observer interface{}

// ErrObserverGone is the error of calling an observer that has ended. Forget the reference.
var ErrObserverGone = wire.ErrObserverGone

// ObserverCounts says what became of the calls that a silo has made to observers. Its fields:
//
//	Delivered uint64 // wait at the observer, or have run there
//	Dropped   uint64 // were lost, because the observer was slow or gone, or the outcome of their transaction unknown
//	Gone      uint64 // observers that were found to be gone
type ObserverCounts = wire.ObserverCounts

// Observers are the observers that have subscribed to something, by references of the type R. The zero value has none.
// Keep it in a field of a grain, or in a [State] if subscriptions are to outlive a move of the grain:
//
//	type room struct {
//		grains.Implements[Room]
//		listeners grains.State[grains.Observers[ListenerRef]]
//	}
//
//	func (r *room) Join(ctx context.Context, l ListenerRef) error {
//		r.listeners.Value.Add(l, time.Hour)
//		return r.listeners.Save(ctx)
//	}
//
//	func (r *room) Say(ctx context.Context, who, text string) error {
//		r.listeners.Value.Notify(func(l ListenerRef) error { return l.Said(ctx, who, text) })
//		return nil
//	}
//
// It is not safe for concurrent use. Change it with its methods.
type Observers[R comparable] struct {
	// All is exported because it is stored.
	All []Subscription[R]
}

// Subscription is one of [Observers].
type Subscription[R comparable] struct {
	Ref R
	// Until is when it ends; the zero time: when the observer is gone.
	Until time.Time
}

// Add subscribes an observer for the time keep, or renews its subscription. If keep is 0, the subscription lasts until the
// observer is gone. With a limit, a client that was cut off is forgotten in time, and is subscribed again when it renews.
func (o *Observers[R]) Add(ref R, keep time.Duration) {
	s := Subscription[R]{Ref: ref}
	if keep > 0 {
		s.Until = time.Now().Add(keep)
	}

	if i := o.find(ref); i >= 0 {
		o.All[i] = s
		return
	}

	o.All = append(o.All, s)
}

// Remove ends a subscription, if there is one.
func (o *Observers[R]) Remove(ref R) {
	if i := o.find(ref); i >= 0 {
		o.All = slices.Delete(o.All, i, i+1)
	}
}

// Len returns the number of subscriptions.
func (o *Observers[R]) Len() int { return len(o.All) }

func (o *Observers[R]) find(ref R) int {
	return slices.IndexFunc(o.All, func(s Subscription[R]) bool { return s.Ref == ref })
}

// Notify calls tell with each observer. tell calls a method of the observer, which does not wait. Notify drops the observers
// that are gone or have not renewed, and returns how many. It ignores other errors of tell: the observer misses this call.
func (o *Observers[R]) Notify(tell func(R) error) (dropped int) {
	before := len(o.All)
	now := time.Now()
	o.All = slices.DeleteFunc(o.All, func(s Subscription[R]) bool {
		return !s.Until.IsZero() && now.After(s.Until) || errors.Is(tell(s.Ref), ErrObserverGone)
	})

	return before - len(o.All)
}
