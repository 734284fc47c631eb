package grains

import (
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Observer marks an interface whose methods grains call without waiting, for example to notify a client of events.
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
// A reference is data: it can be an argument, a part of a [State], or a key of a map. Its methods return at once. Calls arrive at
// most once, in the order in which one silo makes them. The observer runs one call at a time, and an observer of a grain runs
// them in the grain's turns. Up to 1,024 calls, or 4 MiB, wait for an observer, on each silo that calls it and on the node that
// hosts it. Any further call is dropped: the method returns [ErrOverloaded], or the silo counts it in Stats.Observers.
//
// A call that is made inside a transaction is sent after the commit, and not at all if the transaction aborts. So a method need not
// know whether its caller is in one. Until then, the silo's later calls of that observer wait behind it. If the silo cannot learn
// the outcome, it drops the call, counts it and logs a warning.
//
// An observer ends with stop, with its client or silo, and with the activation of its grain. Then the methods return
// [ErrObserverGone], soon after the end or, if its node does not answer, after 10 seconds. [Observers] manages a set of
// observers.
type Observer interface{}

// ErrObserverGone is the error of calling an observer that has ended. Forget the reference.
var ErrObserverGone = wire.ErrObserverGone

// ObserverCounts counts the outcomes of the calls that a silo has made to observers. Its fields are:
//   - [wire.ObserverCounts.Delivered] counts calls that are queued at the observer, or have run there.
//   - [wire.ObserverCounts.Dropped] counts calls that were lost, because the observer was slow or gone, or because the outcome of
//     their transaction was unknown.
//   - [wire.ObserverCounts.Gone] counts observers that were found to be gone.
type ObserverCounts = wire.ObserverCounts

// Observers is a set of subscribed observers, held as references of type R. The zero value is an empty set. Keep it in a field of
// a grain, or in a [State] if subscriptions are to outlive a move of the grain:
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

// Subscription is one entry of [Observers].
type Subscription[R comparable] struct {
	Ref R
	// Until is the time at which the subscription expires. If it is zero, the subscription lasts until the observer is gone.
	Until time.Time
}

// Add subscribes an observer for the duration ttl, or renews its subscription. If ttl is 0, the subscription lasts until the
// observer is gone. With a TTL, a client that was cut off is eventually forgotten, and is subscribed again when it renews.
func (o *Observers[R]) Add(ref R, ttl time.Duration) {
	s := Subscription[R]{Ref: ref}
	if ttl > 0 {
		s.Until = time.Now().Add(ttl)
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

// Notify calls send with each observer. send should call a method of the observer, which returns without waiting. Notify drops
// the observers that are gone or have not renewed, and returns how many it dropped. It ignores other errors from send: the
// observer just misses this call.
func (o *Observers[R]) Notify(send func(R) error) (dropped int) {
	before := len(o.All)
	now := time.Now()
	o.All = slices.DeleteFunc(o.All, func(s Subscription[R]) bool {
		return !s.Until.IsZero() && now.After(s.Until) || errors.Is(send(s.Ref), ErrObserverGone)
	})

	return before - len(o.All)
}
