package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file turns a declared stream into a grain kind, so that nodes get it with Config.Grains. Each key has a stateless
// publisher grain, whose three methods are not generated. Clients call Publish and Events, because they cannot reach the log. A
// transaction stores a durable call of PublishLater, which appends the event after the commit.

// Kind returns the kind of a stream, for generated code.
func Kind[E any](s Stream[E], codec wire.Codec[E]) wire.Kind { return kindOf(s.name, codec, nil) }

// KindBy returns the kind of a stream with keys, for generated code.
func KindBy[K comparable, E any](f Family[K, E], codec wire.Codec[E]) wire.Kind {
	return kindOf(f.name, codec, f.err)
}

func kindOf[E any](name string, codec wire.Codec[E], declErr error) wire.Kind {
	if declErr == nil {
		declErr = checkName(name)
	}

	// Sealed keeps clients from calling the durable method directly, and from using the grain's reminders.
	publisher := wire.NewKind(name, wire.KindOptions{Sealed: true},
		func(*wire.Grain) *publisher { return new(publisher) }, &publishMethod, &publishLaterMethod, &readMethod)
	return wire.NewEventKind(publisher, wire.EventKind{Codec: codec, Memory: NewMemory, Renamed: renameEvent, Problem: declErr})
}

// renameEvent returns the encoded arguments of a publishing call, with rename applied to the event's ID. This is how an ID
// chosen by a session is scoped to its principal. renameEvent leaves other calls unchanged. It also leaves an ID that is too
// long unchanged, so that the method refuses it.
func renameEvent(method uint32, args []byte, rename func(string) string) []byte {
	if method != publishMethod.Number && method != publishLaterMethod.Number {
		return args
	}

	e, err := eventCodec.Decode(args)
	if err != nil || e.ID == "" || checkID(e.ID) != nil {
		return args
	}

	e.ID = rename(e.ID)
	return eventCodec.Append(nil, e)
}

// TextCodec is the codec of events that are strings. They are stored as they are, like those of BytesCodec, so that programs
// without protobuf can read and write them. Events of other types are protobuf messages.
func TextCodec[E ~string]() wire.Codec[E] {
	return wire.Codec[E]{
		Append: func(b []byte, e E) []byte { return append(b, e...) },
		Decode: func(b []byte) (E, error) { return E(b), nil },
	}
}

// BytesCodec is the codec of events that are slices of bytes.
func BytesCodec[E ~[]byte]() wire.Codec[E] {
	return wire.Codec[E]{
		Append: func(b []byte, e E) []byte { return append(b, e...) },
		Decode: func(b []byte) (E, error) { return append(E(nil), b...), nil },
		Clone:  wire.CloneBytes[E],
	}
}

// publisher is the grain of one key of a stream. It publishes and reads for clients, which cannot reach the log.
type publisher struct{ wire.Grain }

// event is an event that a client publishes.
//
//pb:options decode=decodeEvent
type event struct {
	ID   string `pb:"1"`
	Data []byte `pb:"2,copy"`
	// Age is how long ago an earlier attempt may have stored the event. Silos set it for the events of transactions.
	Age time.Duration `pb:"3,zigzag"`
	// Unique reports whether the framework generated the ID.
	Unique bool `pb:"4"`
	// Values are the request values of the durable call. They are added only for publishLaterMethod.Admit, and are never sent or
	// stored in this field.
	Values *wire.Values `pb:"15,put=.Append,get=wire.DecodeValues,type=wire.Values"`
}

var eventCodec = wire.Codec[event]{Append: func(b []byte, v event) []byte { return putEvent(b, &v) }, Decode: decodeEvent}

// publishMethod stores a client's event. It does not change the grain, and events with the same ID are stored only once. So it is
// marked ReadOnly, which lets calls run concurrently and be repeated. It gives up replyTime before the caller's deadline.
var publishMethod = wire.Method[event, uint64]{
	Number: 1, Name: "Publish", Traits: wire.Traits{ReadOnly: true}, Args: eventCodec, Result: wire.UintCodec[uint64](),
	Do: func(ctx context.Context, impl any, e event) (uint64, error) {
		storeCtx := ctx
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) > 5*replyTime {
			var cancel context.CancelFunc
			storeCtx, cancel = context.WithDeadline(ctx, deadline.Add(-replyTime))
			defer cancel()
		}

		position, err := impl.(*publisher).publish(storeCtx, e)
		if err != nil && storeCtx.Err() != nil && !errors.Is(err, wire.ErrUnknown) { // an earlier copy of this call may have stored it
			// WithoutFate strips the part of the text that states whether the call was executed.
			err = fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), errDeadlineInDoubt{})
		}

		return position, err
	},
}

// errDeadlineInDoubt is an ErrUnknown that is also a context.DeadlineExceeded.
type errDeadlineInDoubt struct{}

func (errDeadlineInDoubt) Error() string   { return wire.ErrUnknown.Error() }
func (errDeadlineInDoubt) Unwrap() []error { return []error{wire.ErrUnknown, context.DeadlineExceeded} }

// longestCallKey is a placeholder for the ID that a transaction's event gets after the commit. Admit checks the event's size
// with it.
const longestCallKey = "0123456789abcdef-0123456789abcdef"

// publishLaterMethod is the durable call that Publish makes inside a transaction. Its function Admit refuses a bad key, ID or
// size before the commit.
var publishLaterMethod = wire.Method[event, struct{}]{
	Number: 2, Name: "PublishLater", Traits: wire.Traits{Durable: true}, Args: eventCodec, Result: wire.EmptyCodec,
	Admit: func(engine wire.Engine, topic wire.ID, e event) error {
		if err := cmp.Or(checkKey(topic.Key()), checkID(e.ID)); err != nil {
			return err
		}

		if log, ok := wire.EventsOf(engine).(wire.EventChecker); ok {
			stored := wire.Event{Key: topic.Key(), ID: cmp.Or(e.ID, longestCallKey), Data: e.Data, Origin: e.Values.Origin(), Values: e.Values.ForEvent()}
			if err := log.Check(topic.Kind(), stored); err != nil {
				return fmt.Errorf("publish to %s: %w", topic, err)
			}
		}

		return nil
	},
	Do: func(ctx context.Context, impl any, e event) (struct{}, error) {
		ctx, cancel := withDefaultTimeout(ctx) // with a deadline, a failure becomes visible and the call is retried
		defer cancel()

		if e.ID == "" {
			e.ID = grains.CallKey(ctx)
			e.Unique = true
		}

		_, err := impl.(*publisher).publish(ctx, e)
		return struct{}{}, err
	},
}

// readMethod yields the events and markers (see doc.go) of one key to a client.
var readMethod = wire.StreamMethod[wire.EventQuery, wire.Event]{
	Number: 3, Name: "Events", Traits: wire.Traits{Stream: true, ReadOnly: true}, Args: queryCodec, Element: storedCodec,
	Do: func(ctx context.Context, impl any, q wire.EventQuery) iter.Seq2[wire.Event, error] {
		return impl.(*publisher).read(ctx, q.After, q.Marks)
	},
}

// queryCodec encodes the part of a query that a client sends: the grain knows the rest. Clients of earlier releases do not ask
// for markers.
//
//pb:message Query wire.EventQuery decode=decodeQuery 1=After 2=Marks
var queryCodec = wire.Codec[wire.EventQuery]{Append: func(b []byte, v wire.EventQuery) []byte { return putQuery(b, &v) }, Decode: decodeQuery}

func (p *publisher) log() (wire.EventService, error) {
	if err := checkKey(p.GrainID().Key()); err != nil {
		return nil, err
	}
	if log, ok := wire.EventsOf(wire.Of(p)).(wire.EventService); ok {
		return log, nil
	}

	return nil, fmt.Errorf("the silo has no Config.Streams: %w", wire.ErrUnsupported)
}

func (p *publisher) publish(ctx context.Context, e event) (uint64, error) {
	log, err := p.log()
	err = cmp.Or(err, checkID(e.ID))
	if err != nil {
		return 0, err
	}

	return appendTo(ctx, log, p.GrainID(), e)
}

func appendTo(ctx context.Context, log wire.EventLog, topic wire.ID, e event) (uint64, error) {
	position, err := log.Append(ctx, topic.Kind(), wire.Event{Key: topic.Key(), ID: e.ID, Data: e.Data, Age: e.Age, Unique: e.Unique})
	if err != nil {
		return 0, fmt.Errorf("publish to %s: %w", topic, err)
	}
	return position, nil
}

// read reads the log on a goroutine of its own, so that the method can release its turn while it waits for events. That goroutine
// stays at most 64 items, or about readAhead bytes, ahead.
func (p *publisher) read(ctx context.Context, after uint64, withMarkers bool) iter.Seq2[wire.Event, error] {
	return func(yield func(wire.Event, error) bool) {
		log, err := p.log()
		if err != nil {
			yield(wire.Event{}, err)
			return
		}

		type item struct {
			wire.Event
			err error
		}

		items := make(chan item, 64)   // as many as one batch may hold
		var bufferedBytes atomic.Int64 // the size of the events in items
		taken := make(chan struct{}, 1)
		id := p.GrainID()
		readCtx, cancel := context.WithCancel(ctx)
		defer cancel()

		go func() {
			defer close(items)

			// A read from now on needs its first MarkPassed, which tells the client its position.
			fromNow := after == wire.NoEvent
			for e, err := range log.Read(readCtx, wire.EventQuery{Stream: id.Kind(), Key: id.Key(), After: after, Marks: withMarkers}) {
				if e.Mark == wire.MarkPassed && !fromNow { // events of other keys must not cause traffic to the client
					continue
				}

				fromNow = false
				if withMarkers && len(e.Data) > log.MaxMessage() {
					e.Data = nil
					e.Mark = wire.MarkTooLarge
				}

				bufferedBytes.Add(int64(len(e.Data)))
				select {
				case items <- item{e, err}:
				case <-readCtx.Done():
					return
				}

				for bufferedBytes.Load() > readAhead {
					select {
					case <-taken:
					case <-readCtx.Done():
						return
					}
				}
			}
		}()

		for {
			i, ok := grains.Receive(ctx, items)
			bufferedBytes.Add(-int64(len(i.Data)))

			select {
			case taken <- struct{}{}:
			default:
			}

			if !ok || !yield(i.Event, i.err) || i.err != nil {
				return
			}
		}
	}
}

// storedCodec encodes the events that are sent to clients. It omits the key, which the client knows.
//
//pb:message StoredEvent wire.Event decode=decodeStoredEvent 1=Position 2=Data,copy 3=Time 4=Mark,cast 5=OrDeleted
var storedCodec = wire.Codec[wire.Event]{Append: func(b []byte, v wire.Event) []byte { return putStoredEvent(b, &v) }, Decode: decodeStoredEvent}
