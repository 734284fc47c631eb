package stream

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Position is the place of an event in its stream. It grows with each event of the stream, whatever its key.
type Position uint64

const (
	// Start is the position before the first event that is kept.
	Start Position = 0
	// Now is the position after all events that there are when somebody begins to read there.
	Now = Position(wire.NoEvent)
)

// Stream is a declared stream whose events are values of type E.
type Stream[E any] struct{ name string }

// Of declares a stream. The name is unique in the cluster: up to 64 letters, digits, hyphens and underscores.
func Of[E any](name string) Stream[E] { return Stream[E]{name} }

// On returns the stream at c. Its only key is "".
func (s Stream[E]) On(c grains.Caller) Topic[E] { return topicOf[E](c, s.name, "", nil) }

// Family is a stream whose events belong to keys.
type Family[K comparable, E any] struct {
	name    string
	keys    wire.KeyCodec[K]
	problem error
}

// By gives the events of a declared stream keys. K is a string, an int64, a [16]byte, a type made of one of them, or a
// struct of them, as the keys of grains are.
func By[K comparable, E any](s Stream[E]) Family[K, E] {
	keys, err := wire.KeyCodecFor[K]()
	return Family[K, E]{s.name, keys, err}
}

// At returns the events of a key at c.
func (f Family[K, E]) At(c grains.Caller, k K) Topic[E] {
	if f.problem != nil {
		return topicOf[E](c, f.name, "", f.problem)
	}
	return topicOf[E](c, f.name, f.keys.Text(k), nil)
}

// Topic is the events of one key, at the grain, client or silo that it was asked for with.
type Topic[E any] struct {
	ref     wire.Ref // to the grain that publishes for clients
	engine  wire.Engine
	problem error
}

func topicOf[E any](c grains.Caller, name, key string, problem error) Topic[E] {
	if problem == nil {
		problem = checkName(name)
	}
	if problem == nil {
		problem = checkKey(key)
	}
	return Topic[E]{wire.NewRef(c, name, key), wire.Of(c), problem}
}

// String is the name of the stream and the text of the key.
func (t Topic[E]) String() string { return t.ref.String() }

// Event is an event as [Topic.Events] yields it.
type Event[E any] struct {
	Value E
	At    Position
	Time  time.Time // when it was stored
}

// Publish stores an event, and returns when it is as durable as the silos' Config.Streams promises: on disk with
// NATS whose sync_interval is always. Delivery comes later. Publish tries again until ctx ends, or for 30
// seconds if ctx has no end. An event that had to be sent twice is stored once.
//
// Inside an atomic block the event is published after the commit, and not at all if the block has no effect.
//
// Errors: grains.ErrUnknown if it was sent and nobody has said that it was stored; *grains.Invalid for a name or a key
// that cannot be; grains.ErrTooLarge.
func (t Topic[E]) Publish(ctx context.Context, e E) error { return t.PublishOnce(ctx, "", e) }

// PublishOnce is Publish for an event that the caller has a name for, such as the number of an order. If two events of a
// stream with one name are published within two minutes, the first is stored. The name has up to 128 bytes.
func (t Topic[E]) PublishOnce(ctx context.Context, id string, e E) error {
	if len(id) > maxID {
		return &grains.Invalid{What: "the name of an event", Value: strconv.Quote(id[:20] + "…"), Reason: fmt.Sprintf("it has more than %d bytes", maxID), Example: `"order-17"`}
	}
	codec, err := t.codec()
	if err != nil {
		return err
	}
	made := event{ID: id, Data: codec.Append(nil, e)}
	if wire.BlockOf(ctx) != nil {
		return wire.Post(ctx, t.ref, &publishLater, made)
	}
	if made.ID == "" {
		made.ID = newID()
	}
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, publishTimeout)
		defer cancel()
	}
	if log := wire.EventsOf(t.engine); log != nil {
		_, err = appendTo(ctx, log, t.ref.GrainID(), made)
		return err
	}
	_, err = wire.Call(ctx, t.ref, &publish, made)
	return err
}

const (
	publishTimeout = 30 * time.Second
	maxID          = 128
)

// newID is a name that no other event has.
func newID() string {
	return strconv.FormatUint(rand.Uint64(), 36) + strconv.FormatUint(rand.Uint64(), 36)
}

// Events yields the events after a position, and waits for more until ctx ends or the loop is left. An error ends the
// sequence. Go on after the last event that you have seen:
//
//	for e, err := range Sales.At(c, shop).Events(ctx, last) {
//		if err != nil {
//			return err
//		}
//		last = e.At
//	}
//
// If an event cannot be decoded, the error comes with its position in At: go on after that to skip it.
//
// Do not use it in a turn of a grain, which would not end: see [Subscribe].
func (t Topic[E]) Events(ctx context.Context, after Position) iter.Seq2[Event[E], error] {
	return func(yield func(Event[E], error) bool) {
		codec, err := t.codec()
		if err != nil {
			yield(Event[E]{}, err)
			return
		}
		id := t.ref.GrainID()
		events := wire.Stream(ctx, t.ref, &read, uint64(after))
		if log := wire.EventsOf(t.engine); log != nil {
			events = log.Read(ctx, wire.EventQuery{Stream: id.Kind(), Key: id.Key(), After: uint64(after)})
		}
		for e, err := range events {
			made := Event[E]{At: Position(e.Position), Time: e.Time}
			if err == nil {
				made.Value, err = codec.Decode(e.Data)
			}
			if err != nil {
				yield(Event[E]{At: made.At}, fmt.Errorf("stream %s: %w", t, err))
				return
			}
			if !yield(made, nil) {
				return
			}
		}
		if err := ctx.Err(); err != nil {
			yield(Event[E]{}, fmt.Errorf("stream %s: %w", t, err))
		}
	}
}

// codec is what the node at hand was given for the stream.
func (t Topic[E]) codec() (wire.Codec[E], error) {
	if t.problem != nil {
		return wire.Codec[E]{}, t.problem
	}
	return codecAt[E](t.engine, t.ref.GrainID().Kind())
}

func codecAt[E any](e wire.Engine, name string) (none wire.Codec[E], err error) {
	k, ok := e.Hosted(name)
	if !ok || k.Events() == nil {
		return none, fmt.Errorf("stream %s: %w: add the Shared() of its package to this node's Config.Grains", name, wire.ErrNoSuchKind)
	}
	codec, ok := k.Events().Codec.(wire.Codec[E])
	if !ok {
		var v E
		return none, fmt.Errorf("stream %s: %w: it is used with events of type %T, and this node was given it with another: two declarations share the name", name, wire.ErrNoSuchKind, v)
	}
	return codec, nil
}
