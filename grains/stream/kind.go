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

// This file makes a declared stream a kind of grains, so that nodes get it with Config.Grains. Each key has a publisher
// grain without state, whose three methods are written by hand. Clients call Publish and Events, because they cannot reach
// the log. An atomic block leaves a durable call of PublishLater, which stores the event after the commit.

// Kind returns the kind of a stream, for generated code.
func Kind[E any](s Stream[E], codec wire.Codec[E]) wire.Kind { return kindOf(s.name, codec, nil) }

// KindBy returns the kind of a stream with keys, for generated code.
func KindBy[K comparable, E any](f Family[K, E], codec wire.Codec[E]) wire.Kind {
	return kindOf(f.name, codec, f.problem)
}

func kindOf[E any](name string, codec wire.Codec[E], problem error) wire.Kind {
	if problem == nil {
		problem = checkName(name)
	}
	publisher := wire.NewKind(name, wire.KindOptions{Sealed: true}, func(*wire.Grain) *publisher { return new(publisher) }, &publish, &publishLater, &read)
	return wire.NewEventKind(publisher, wire.EventKind{Codec: codec, Memory: NewMemory, Renamed: renamed, Problem: problem})
}

// renamed returns the encoded arguments of a publishing call, with rename applied to the event's name. That is how the name
// that a session gives counts for its principal alone. renamed leaves other calls as they are. A name that is too long stays
// too, so that the method refuses it.
func renamed(method uint32, args []byte, rename func(string) string) []byte {
	if method != publish.Number && method != publishLater.Number {
		return args
	}

	e, err := eventCodec.Decode(args)
	if err != nil || e.ID == "" || checkID(e.ID) != nil {
		return args
	}

	e.ID = rename(e.ID)
	return eventCodec.Append(nil, e)
}

// TextCodec is the codec of events that are texts. They stand for themselves, so that programs without protobuf can read
// and write them, as BytesCodec's do. Events of other types are messages of protobuf.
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

// publisher is the grain of one key of a stream. It publishes and reads for clients, which do not reach the log.
type publisher struct{ wire.Grain }

// event is an event that a client publishes.
//
//pb:options decode=decodeEvent
type event struct {
	ID   string `pb:"1"`
	Data []byte `pb:"2,copy"`
	// Age is how long ago an earlier try may have stored it. Silos set it for the events of blocks.
	Age time.Duration `pb:"3,zigzag"`
	// Unique says that the framework has made the ID.
	Unique bool `pb:"4"`
	// Values are those of the durable call. They are added for Admit alone, and never sent or stored in this field.
	Values *wire.Values `pb:"15,put=.Append,get=wire.DecodeValues,type=wire.Values"`
}

var eventCodec = wire.Codec[event]{Append: func(b []byte, v event) []byte { return putEvent(b, &v) }, Decode: decodeEvent}

// publish stores a client's event. It changes nothing of the grain, and an event with the same ID is stored once. So it is
// marked ReadOnly, which lets calls run side by side and be repeated. It gives up replyTime before the caller's deadline.
var publish = wire.Method[event, uint64]{
	Number: 1, Name: "Publish", Traits: wire.Traits{ReadOnly: true}, Args: eventCodec, Result: wire.UintCodec[uint64](),
	Do: func(ctx context.Context, impl any, e event) (uint64, error) {
		storing := ctx
		if end, ok := ctx.Deadline(); ok && time.Until(end) > 5*replyTime {
			var cancel context.CancelFunc
			storing, cancel = context.WithDeadline(ctx, end.Add(-replyTime))
			defer cancel()
		}

		at, err := impl.(*publisher).publish(storing, e)
		if err != nil && storing.Err() != nil && !errors.Is(err, wire.ErrUnknown) { // an earlier copy of this call may have stored it
			err = fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), errLate{})
		}

		return at, err
	},
}

// errLate is an ErrUnknown whose deadline has passed.
type errLate struct{}

func (errLate) Error() string   { return wire.ErrUnknown.Error() }
func (errLate) Unwrap() []error { return []error{wire.ErrUnknown, context.DeadlineExceeded} }

// longestCallKey is a placeholder for the name that a block's event gets after the commit. Admit checks the event's size
// with it.
const longestCallKey = "0123456789abcdef-0123456789abcdef"

// publishLater is the durable call that Publish makes inside an atomic block. Admit refuses a bad key, name or size before
// the commit.
var publishLater = wire.Method[event, struct{}]{
	Number: 2, Name: "PublishLater", Traits: wire.Traits{Durable: true}, Args: eventCodec, Result: wire.EmptyCodec,
	Admit: func(at wire.Engine, to wire.ID, e event) error {
		if err := cmp.Or(checkKey(to.Key()), checkID(e.ID)); err != nil {
			return err
		}

		if log, ok := wire.EventsOf(at).(wire.EventChecker); ok {
			stored := wire.Event{Key: to.Key(), ID: cmp.Or(e.ID, longestCallKey), Data: e.Data, Origin: e.Values.Origin(), Values: e.Values.ForEvent()}
			if err := log.Check(to.Kind(), stored); err != nil {
				return fmt.Errorf("publish to %s: %w", to, err)
			}
		}

		return nil
	},
	Do: func(ctx context.Context, impl any, e event) (struct{}, error) {
		ctx, cancel := bounded(ctx) // then its failure shows, and it is tried again
		defer cancel()

		if e.ID == "" {
			e.ID = grains.CallKey(ctx)
			e.Unique = true
		}

		_, err := impl.(*publisher).publish(ctx, e)
		return struct{}{}, err
	},
}

// read yields the events and marks of one key to a client.
var read = wire.StreamMethod[wire.EventQuery, wire.Event]{
	Number: 3, Name: "Events", Traits: wire.Traits{Stream: true, ReadOnly: true}, Args: queryCodec, Element: storedCodec,
	Do: func(ctx context.Context, impl any, q wire.EventQuery) iter.Seq2[wire.Event, error] {
		return impl.(*publisher).read(ctx, q.After, q.Marks)
	},
}

// queryCodec is what a client says of its query: the grain knows the rest. Clients of earlier releases ask for no marks.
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

func appendTo(ctx context.Context, log wire.EventLog, to wire.ID, e event) (uint64, error) {
	at, err := log.Append(ctx, to.Kind(), wire.Event{Key: to.Key(), ID: e.ID, Data: e.Data, Age: e.Age, Unique: e.Unique})
	if err != nil {
		return 0, fmt.Errorf("publish to %s: %w", to, err)
	}
	return at, nil
}

// read reads the log on a goroutine of its own, so that the method can give up its turn while it waits for events. That
// goroutine stays at most 64 items, or about readAhead bytes, ahead.
func (p *publisher) read(ctx context.Context, after uint64, marks bool) iter.Seq2[wire.Event, error] {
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

		items := make(chan item, 64) // what one batch may hold
		var bytes atomic.Int64       // of items
		taken := make(chan struct{}, 1)
		id := p.GrainID()
		reading, cancel := context.WithCancel(ctx)
		defer cancel()

		go func() {
			defer close(items)

			// A read from now on needs its first MarkPassed, which tells the client its position.
			now := after == wire.NoEvent
			for e, err := range log.Read(reading, wire.EventQuery{Stream: id.Kind(), Key: id.Key(), After: after, Marks: marks}) {
				if e.Mark == wire.MarkPassed && !now { // the events of other keys cause no traffic
					continue
				}

				now = false
				if marks && len(e.Data) > log.MaxMessage() {
					e.Data = nil
					e.Mark = wire.MarkTooLarge
				}

				bytes.Add(int64(len(e.Data)))
				select {
				case items <- item{e, err}:
				case <-reading.Done():
					return
				}

				for bytes.Load() > readAhead {
					select {
					case <-taken:
					case <-reading.Done():
						return
					}
				}
			}
		}()

		for {
			i, ok := grains.Receive(ctx, items)
			bytes.Add(-int64(len(i.Data)))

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

// storedCodec is how events travel to clients: the key is known there.
//
//pb:message StoredEvent wire.Event decode=decodeStoredEvent 1=Position 2=Data,copy 3=Time 4=Mark,cast 5=OrDeleted
var storedCodec = wire.Codec[wire.Event]{Append: func(b []byte, v wire.Event) []byte { return putStoredEvent(b, &v) }, Decode: decodeStoredEvent}
