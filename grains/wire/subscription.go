package wire

import (
	"context"
	"fmt"
	"sync"
)

// A grain may subscribe one of its functions to a stream of events while it is active (package grains/stream). If such a function
// runs out of attempts for an event, the dead letter holds a Redelivery. A retry calls redeliver, a method that every kind has,
// which looks the function up in the silo's Subscriptions.

// Subscriptions holds the subscriptions that the activations of a silo have created at run time. The retry of a dead letter finds
// its function here.
type Subscriptions struct{ all sync.Map }

type subscription struct {
	grain           *Core
	topic, function string
}

// Redelivery is an event that is delivered to a function of a grain again. Topic names the stream and the key whose events the
// function has subscribed to, and At is the event's position in the stream.
//
//pb:options decode=decodeRedelivery 1=Topic 2=Function 3=Data,copy 4=At 5=Large 6=Origin,omitzero
type Redelivery struct {
	Topic, Function string
	Data            []byte
	At              uint64
	Large           bool // the event is too large to be included, so Data must be read from the event log
	Origin          Origin
}

// Add registers f to receive the redeliveries for a topic and a function of g, until remove is called.
func (s *Subscriptions) Add(g Implementation, topic, function string, f func(context.Context, Redelivery) error) (remove func()) {
	key := subscription{g.self(), topic, function}
	s.all.Store(key, &f)
	return func() { s.all.CompareAndDelete(key, &f) }
}

// EventServiceOf returns the event log of a grain's silo, or nil if there is none.
func EventServiceOf(g Implementation) EventService {
	events, _ := EventsOf(engineOf(g)).(EventService)
	return events
}

// Letter returns the part of a dead letter that describes how it is retried.
func (r Redelivery) Letter(g Implementation) Letter {
	return Letter{Grain: g.self().id, Method: r.Function, Number: redeliver.Number, Args: redeliver.Args.Append(nil, r)}
}

// BringsEvents reports whether a method is one through which silos deliver events. Clients must not call these.
func BringsEvents(method uint32) bool { return method == DeliverNumber || method == redeliver.Number }

// redeliver is the method, present in every kind, that retries a Redelivery. Its initializer must not copy another variable, or
// it would be linked into every browser program: see remind.
var redeliver = Method[Redelivery, struct{}]{
	Number: reservedMethods + 16, Name: "ReceiveEvent", Result: Codec[struct{}]{Append: appendNothing, Decode: decodeNothing},
	Args: Codec[Redelivery]{
		Append: func(b []byte, r Redelivery) []byte { return putRedelivery(b, &r) },
		Decode: decodeRedelivery,
	},
	Do: func(ctx context.Context, impl any, r Redelivery) (struct{}, error) {
		g := impl.(Implementation)
		if events := EventServiceOf(g); events != nil {
			if f, ok := events.Subscriptions().all.Load(subscription{g.self(), r.Topic, r.Function}); ok {
				return struct{}{}, (*f.(*func(context.Context, Redelivery) error))(ctx, r)
			}
		}

		return struct{}{}, fmt.Errorf("%s is not subscribed to %s now. Have the grain subscribe, and retry", r.Function, r.Topic)
	},
}
