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

// Position is the number of an event in its stream. It increases with each event of the stream, whatever its key.
type Position uint64

const (
	// Start is the position before the first event that is kept.
	Start Position = 0
	// Now is the position after all events that exist when Subscribe is called, or a loop over Events begins.
	Now = Position(wire.NoEvent)
)

// Stream is a declared stream whose events are values of type E.
type Stream[E any] struct{ name string }

// Of declares a stream. The name is unique in the cluster: up to 64 letters, digits, hyphens and underscores.
func Of[E any](name string) Stream[E] { return Stream[E]{name} }

// On returns the stream's topic, as accessed from c. Its only key is "".
func (s Stream[E]) On(c grains.Caller) Topic[E] { return topicOf[E](c, s.name, "", nil) }

// Family is a stream whose events belong to keys.
type Family[K comparable, E any] struct {
	name string
	keys wire.KeyCodec[K]
	err  error
}

// By turns a declared stream into a family, whose events have keys. K is a string, an int64, a [16]byte, a type based on one of
// them, or a struct of them, like the key of a grain.
func By[K comparable, E any](s Stream[E]) Family[K, E] {
	keys, err := wire.KeyCodecFor[K]()
	return Family[K, E]{s.name, keys, err}
}

// At returns the topic of a key, as accessed from c.
func (f Family[K, E]) At(c grains.Caller, k K) Topic[E] {
	if f.err != nil {
		return topicOf[E](c, f.name, "", f.err)
	}
	return topicOf[E](c, f.name, f.keys.Text(k), nil)
}

// Topic is the events of one key, bound to the grain, client or silo that was passed to On or At.
type Topic[E any] struct {
	ref       wire.Ref // to the grain that publishes for clients
	engine    wire.Engine
	onExpired *func(context.Context, Position) error // see OnExpired; a pointer, so that topics can be compared
	err       error
}

func topicOf[E any](c grains.Caller, name, key string, declErr error) Topic[E] {
	if declErr == nil {
		declErr = checkName(name)
	}
	if declErr == nil {
		declErr = checkKey(key)
	}

	return Topic[E]{ref: wire.NewRef(c, name, key), engine: wire.Of(c), err: declErr}
}

// String returns the name of the stream and the text of the key.
func (t Topic[E]) String() string { return t.ref.String() }

// Event is an event as [Topic.Events] yields it.
type Event[E any] struct {
	Value E
	At    Position
	Time  time.Time // when it was stored
}

// Publish stores an event, and returns when it is as durable as the silos' Config.Streams promises: on disk with NATS whose
// sync_interval is always. Delivery comes later. Publish retries until ctx ends, or for 30 seconds if ctx has no deadline. An
// event that had to be sent twice is stored once.
//
// Inside a transaction the event is published after the commit, and not at all if the transaction does not commit.
//
// The request values of ctx ([grains.Value]) are stored with the event, and subscribed grains get them. Loops over [Topic.Events]
// do not. Programs that read the provider directly can see them, so keep secrets out of them.
//
// Errors: grains.ErrUnknown if the event was sent but not acknowledged; *grains.Invalid for an invalid name or key;
// grains.ErrTooLarge if it exceeds Config.MaxMessage or a limit of the provider, also inside a transaction.
//
// If NATS refuses the stream, for example because of a limit of its account, Publish fails at once with that cause.
func (t Topic[E]) Publish(ctx context.Context, e E) error { return t.PublishOnce(ctx, "", e) }

// PublishOnce is Publish with deduplication, for an event that the caller has a name for, such as an order number. If two events
// of a key with the same name are published within two minutes, only the first is stored. The name has up to 128 bytes. A name
// chosen by a device or another session is scoped to its principal.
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

	encoded := event{ID: id, Data: codec.Append(nil, e)}

	// Inside a transaction, store a durable call that publishes the event after the commit.
	if wire.BlockOf(ctx) != nil {
		return wire.Post(ctx, t.ref, &publishLaterMethod, encoded)
	}

	if encoded.ID == "" {
		encoded.ID = newID()
		encoded.Unique = true
	}

	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()

	// Record that the current turn, if any, has a side effect outside of transactions.
	wire.RecordChange(ctx)
	if log := wire.EventsOf(t.engine); log != nil {
		_, err = appendTo(ctx, log, t.ref.GrainID(), encoded)
		return err
	}

	return t.send(ctx, encoded)
}

// send publishes from a client, through the key's publisher grain. The framework repeats a call with the same arguments, so each
// call gets only publishTimeout. The next call reports in Age how long ago an earlier call may have stored the event.
func (t Topic[E]) send(ctx context.Context, e event) error {
	var unknownErr error
	for start := time.Now(); ; e.Age = time.Since(start) {
		attemptCtx, cancel := context.WithTimeout(ctx, publishTimeout)
		_, err := wire.Call(attemptCtx, t.ref, &publishMethod, e)
		cancel()

		if errors.Is(err, wire.ErrUnknown) {
			unknownErr = err
		}

		if err == nil {
			return nil
		}

		// Retry only if this call has reached its own timeout, and ctx has enough time left for another. Once any call may have
		// stored the event, the error must be an ErrUnknown, whatever the last call returns.
		if deadline, _ := ctx.Deadline(); ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) || time.Until(deadline) < 2*replyTime {
			if unknownErr != nil && !errors.Is(err, wire.ErrUnknown) {
				// WithoutFate strips the part of the text that states whether the call was executed.
				return fmt.Errorf("%w; the last attempt: %s", unknownErr, wire.WithoutFate(err.Error()))
			}
			return err
		}

		backoff.Sleep(ctx, initialBackoff)
	}
}

const (
	publishTimeout = 30 * time.Second
	// replyTime is how long before a client's deadline its silo gives up, so that the client learns why.
	replyTime = 200 * time.Millisecond
)

// newID returns a random, unique event ID.
func newID() string {
	return strconv.FormatUint(rand.Uint64(), 36) + strconv.FormatUint(rand.Uint64(), 36)
}

// Events yields the events after a position, and waits for more until ctx ends or the loop is left. An error ends the sequence.
// Resume after the last event that you have seen:
//
//	for e, err := range Sales.At(c, shop).Events(ctx, last) {
//		if err != nil {
//			return err
//		}
//		last = e.At
//	}
//
// If an error comes with a position in At, resume after that position instead. That is the case for an event that cannot be
// decoded or is too large for a client, for [ErrExpired], and for a loop from [Now] that has had no event yet.
//
// ErrExpired means that events have expired while the loop was behind. To learn of events that had expired before it began, see
// [Topic.OnExpired].
//
// Now is the moment when the loop begins, which the caller does not learn. To see all events that follow an action, get a
// position from [Topic.Last] before it.
//
// Do not use it in a turn of a grain, because the turn would never end: see [Subscribe].
func (t Topic[E]) Events(ctx context.Context, after Position) iter.Seq2[Event[E], error] {
	return func(yield func(Event[E], error) bool) {
		codec, err := t.codec()
		if err != nil {
			yield(Event[E]{}, err)
			return
		}

		var resolvedNow Position // the position that Now has resolved to, until the first event
		fromNow := after == Now
		fail := func(position Position, err error) { yield(Event[E]{At: position}, fmt.Errorf("stream %s: %w", t, err)) }

		// An element with a Mark is a marker, and not an event (see doc.go).
		for e, err := range t.read(ctx, after) {
			position := Position(e.Position)
			var value E
			switch {
			case err != nil:
				position = resolvedNow
			case e.Mark == 0 || e.Mark == wire.MarkTooLarge:
				resolvedNow = 0
				value, err = decode(codec, e)
				if err == nil && !yield(Event[E]{value, position, e.Time}, nil) {
					return
				}
			case e.Mark == wire.MarkPassed:
				if fromNow && position != Now {
					resolvedNow = position
				}
				// The remaining markers mean that events have expired.
			case t.onExpired != nil:
				err = (*t.onExpired)(ctx, position)
				position = resolvedNow
			case t.reportsExpiry(e.Mark) && e.OrDeleted:
				err = fmt.Errorf("%w (%s)", ErrExpired, orDeletedText)
			case t.reportsExpiry(e.Mark):
				err = ErrExpired
			}

			fromNow = false
			if err != nil {
				fail(position, err)
				return
			}
		}

		if err := ctx.Err(); err != nil {
			fail(resolvedNow, err)
		}
	}
}

func decode[E any](codec wire.Codec[E], e wire.Event) (zero E, _ error) {
	if e.Mark == wire.MarkTooLarge {
		return zero, fmt.Errorf("event %d exceeds Config.MaxMessage. Resume after it: %w", e.Position, wire.ErrTooLarge)
	}
	return codec.Decode(e.Data)
}

// read yields events and markers.
func (t Topic[E]) read(ctx context.Context, after Position) iter.Seq2[wire.Event, error] {
	id := t.ref.GrainID()
	q := wire.EventQuery{Stream: id.Kind(), Key: id.Key(), After: uint64(after), Marks: true}
	if log := wire.EventsOf(t.engine); log != nil {
		return log.Read(ctx, q)
	}

	return wire.Stream(ctx, t.ref, &readMethod, q)
}

// Last returns the position that [Now] stands for: all events that are published after Last has returned come after it. Last
// waits for the provider until ctx ends, or for 30 seconds if ctx has no deadline.
func (t Topic[E]) Last(ctx context.Context) (Position, error) {
	if _, err := t.codec(); err != nil {
		return 0, err
	}

	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()

	var cause error
	for attempt := 0; ctx.Err() == nil; attempt++ {
		for e, err := range t.read(ctx, Now) {
			switch {
			case err == nil && e.Mark == 0: // a silo of an earlier release sends no markers
				return Position(e.Position - 1), nil
			case err == nil:
				return Position(e.Position), nil
			case errors.Is(err, wire.ErrDenied) || errors.Is(err, wire.ErrUnsupported) || errors.Is(err, wire.ErrNoSuchKind):
				return 0, fmt.Errorf("stream %s: %w", t, err)
			case cause == nil || ctx.Err() == nil:
				cause = err
			}
		}

		backoff.Sleep(ctx, min(backoffAfter(attempt), time.Second))
	}

	if cause != nil {
		return 0, fmt.Errorf("stream %s: its last position is not known: %w: %w", t, cause, ctx.Err())
	}

	return 0, fmt.Errorf("stream %s: its last position is not known, because Config.Streams has not answered: %w", t, ctx.Err())
}

// withDefaultTimeout returns ctx, limited to publishTimeout if it has no deadline.
func withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, hasDeadline := ctx.Deadline(); hasDeadline {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, publishTimeout)
}

// codec returns the codec of the stream's events, from the kinds of the caller's node. It also reports a bad name or key.
func (t Topic[E]) codec() (wire.Codec[E], error) {
	if t.err != nil {
		return wire.Codec[E]{}, t.err
	}
	return codecAt[E](t.engine, t.ref.GrainID().Kind())
}

func codecAt[E any](e wire.Engine, name string) (zero wire.Codec[E], err error) {
	k, ok := e.Hosted(name)
	if !ok || k.Events() == nil {
		return zero, fmt.Errorf("stream %s: %w: add the Shared() of its package to this node's Config.Grains", name, wire.ErrNoSuchKind)
	}

	codec, ok := k.Events().Codec.(wire.Codec[E])
	if !ok {
		var v E
		return zero, fmt.Errorf("stream %s: %w: it is used with events of type %T, and this node was given it with another: two declarations share the name",
			name, wire.ErrNoSuchKind, v)
	}

	return codec, nil
}
