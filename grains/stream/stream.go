package stream

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Position is the number of an event in its stream. It grows with each event of the stream, whatever its key.
type Position uint64

const (
	// Start is the position before the first event that is kept.
	Start Position = 0
	// Now is the position after all events that there are when Subscribe is called, or a loop over Events begins.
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
	expired *func(context.Context, Position) error // see OnExpired; a pointer, so that topics can be compared
	problem error
}

func topicOf[E any](c grains.Caller, name, key string, problem error) Topic[E] {
	if problem == nil {
		problem = checkName(name)
	}
	if problem == nil {
		problem = checkKey(key)
	}

	return Topic[E]{ref: wire.NewRef(c, name, key), engine: wire.Of(c), problem: problem}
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
// The request values of ctx ([grains.Value]) are stored with the event, and subscribed grains get them. Loops over [Topic.Events]
// do not. Programs that read the provider directly can see them, so keep secrets out of them.
//
// Errors: grains.ErrUnknown if it was sent and nobody has said that it was stored; *grains.Invalid for a name or a key
// that cannot be; grains.ErrTooLarge if it exceeds Config.MaxMessage or a limit of the provider, also inside a block.
//
// If NATS refuses the stream, for example over a limit of its account, Publish fails at once with that cause.
func (t Topic[E]) Publish(ctx context.Context, e E) error { return t.PublishOnce(ctx, "", e) }

// PublishOnce is Publish for an event that the caller has a name for, such as the number of an order. If two events of a
// key with one name are published within two minutes, the first is stored. The name has up to 128 bytes. A name that a
// device or another session gives counts for its principal alone.
//
// A MaxAge below two minutes shortens that time. With NATS, PublishOnce is slower for two minutes after a silo starts,
// because it first reads the names of the key's recent events.
func (t Topic[E]) PublishOnce(ctx context.Context, id string, e E) error {
	if err := checkID(id); err != nil {
		return err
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
		made.Unique = true
	}

	ctx, cancel := bounded(ctx)
	defer cancel()

	wire.RecordChange(ctx)
	if log := wire.EventsOf(t.engine); log != nil {
		_, err = appendTo(ctx, log, t.ref.GrainID(), made)
		return err
	}

	return t.send(ctx, made)
}

// send publishes from a client, through the key's publisher grain. The framework repeats a call with the same arguments, so
// each call gets only publishTimeout. The next call says in Age how long ago an earlier one may have stored the event.
func (t Topic[E]) send(ctx context.Context, e event) error {
	var unknown error
	for began := time.Now(); ; e.Age = time.Since(began) {
		try, cancel := context.WithTimeout(ctx, publishTimeout)
		_, err := wire.Call(try, t.ref, &publish, e)
		cancel()

		if errors.Is(err, wire.ErrUnknown) {
			unknown = err
		}

		if err == nil {
			return nil
		}

		// Go on only if this call has run out of its own time, and ctx has enough left for another. Once any call may have
		// stored the event, the error must say ErrUnknown, whatever the last call says.
		if end, _ := ctx.Deadline(); ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) || time.Until(end) < 2*replyTime {
			if unknown != nil && !errors.Is(err, wire.ErrUnknown) {
				return fmt.Errorf("%w; the last try: %s", unknown, wire.WithoutFate(err.Error()))
			}
			return err
		}

		backoff.Sleep(ctx, firstPause)
	}
}

const (
	publishTimeout = 30 * time.Second
	// replyTime is how long before a client's deadline its silo gives up, so that the client learns why.
	replyTime = 200 * time.Millisecond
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
// If an error comes with a position in At, go on after that instead. It does so for an event that cannot be decoded or is too
// large for a client, for [ErrExpired], and for a loop from [Now] that has had no event yet.
//
// ErrExpired says that events have expired while the loop was behind. To learn of those that had expired
// before it began, see [Topic.OnExpired].
//
// Now is the moment when the loop begins, which the caller does not learn. To see all that follows an action, get a
// position from [Topic.Last] before it.
//
// Do not use it in a turn of a grain, which would not end: see [Subscribe].
func (t Topic[E]) Events(ctx context.Context, after Position) iter.Seq2[Event[E], error] {
	return func(yield func(Event[E], error) bool) {
		codec, err := t.codec()
		if err != nil {
			yield(Event[E]{}, err)
			return
		}

		var now Position // what Now has turned out to be, until the first event
		fromNow := after == Now
		fail := func(at Position, err error) { yield(Event[E]{At: at}, fmt.Errorf("stream %s: %w", t, err)) }
		for e, err := range t.read(ctx, after) {
			at := Position(e.Position)
			var value E
			switch {
			case err != nil:
				at = now
			case e.Mark == 0 || e.Mark == wire.MarkTooLarge:
				now = 0
				value, err = decode(codec, e)
				if err == nil && !yield(Event[E]{value, at, e.Time}, nil) {
					return
				}
			case e.Mark == wire.MarkPassed:
				if fromNow && at != Now {
					now = at
				}
			// The remaining marks say that events have expired.
			case t.expired != nil:
				err = (*t.expired)(ctx, at)
				at = now
			case t.reportsExpiry(e.Mark) && e.OrDeleted:
				err = fmt.Errorf("%w (%s)", ErrExpired, orDeleted)
			case t.reportsExpiry(e.Mark):
				err = ErrExpired
			}

			fromNow = false
			if err != nil {
				fail(at, err)
				return
			}
		}

		if err := ctx.Err(); err != nil {
			fail(now, err)
		}
	}
}

func decode[E any](codec wire.Codec[E], e wire.Event) (none E, _ error) {
	if e.Mark == wire.MarkTooLarge {
		return none, fmt.Errorf("event %d exceeds Config.MaxMessage. Go on after it: %w", e.Position, wire.ErrTooLarge)
	}
	return codec.Decode(e.Data)
}

// read yields events and marks.
func (t Topic[E]) read(ctx context.Context, after Position) iter.Seq2[wire.Event, error] {
	id := t.ref.GrainID()
	q := wire.EventQuery{Stream: id.Kind(), Key: id.Key(), After: uint64(after), Marks: true}
	if log := wire.EventsOf(t.engine); log != nil {
		return log.Read(ctx, q)
	}

	return wire.Stream(ctx, t.ref, &read, q)
}

// Last returns the position that [Now] stands for: all events that are published after Last has returned come after it. Last
// waits for the provider until ctx ends, or for 30 seconds if ctx has no end.
func (t Topic[E]) Last(ctx context.Context) (Position, error) {
	if _, err := t.codec(); err != nil {
		return 0, err
	}

	ctx, cancel := bounded(ctx)
	defer cancel()

	var cause error
	for try := 0; ctx.Err() == nil; try++ {
		for e, err := range t.read(ctx, Now) {
			switch {
			case err == nil && e.Mark == 0: // a silo of an earlier release sends no marks
				return Position(e.Position - 1), nil
			case err == nil:
				return Position(e.Position), nil
			case errors.Is(err, wire.ErrDenied) || errors.Is(err, wire.ErrUnsupported) || errors.Is(err, wire.ErrNoSuchKind):
				return 0, fmt.Errorf("stream %s: %w", t, err)
			case cause == nil || ctx.Err() == nil:
				cause = err
			}
		}

		backoff.Sleep(ctx, min(pauseAfter(try), time.Second))
	}

	if cause != nil {
		return 0, fmt.Errorf("stream %s: its last position is not known: %w: %w", t, cause, ctx.Err())
	}

	return 0, fmt.Errorf("stream %s: its last position is not known, because Config.Streams has not answered: %w", t, ctx.Err())
}

// bounded returns ctx, with the timeout publishTimeout if it has no deadline.
func bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, limited := ctx.Deadline(); limited {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, publishTimeout)
}

// codec returns the codec of the stream's events, from the kinds of the caller's node. It also reports a bad name or key.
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
		return none, fmt.Errorf("stream %s: %w: it is used with events of type %T, and this node was given it with another: two declarations share the name",
			name, wire.ErrNoSuchKind, v)
	}

	return codec, nil
}
