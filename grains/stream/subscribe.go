package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has Subscribe, by which an activation follows one topic. A goroutine reads the topic, and runs each event in a
// turn of the grain by starting a timer that fires at once (inTurn). It repeats an event that fails, and at last stores a
// dead letter; tries.go keeps the count across activations. The end of the file has Handler, with which generated code
// describes methods with //grain:subscribe. deliver.go delivers to those.

// Subscription is what [Subscribe] returns.
type Subscription struct{ end context.CancelFunc }

// Stop ends the subscription. A turn that has begun goes on. Stop may be called more than once and from any goroutine.
func (s *Subscription) Stop() { s.end() }

// Subscribe calls on with each event of a topic after a position, in turns of the grain g, one after the other. Subscribe
// in OnActivate, and begin at the position that the grain has stored:
//
//	func (r *report) OnActivate(ctx context.Context) (err error) {
//		_, err = stream.Subscribe(r, Sales.At(r, "ghent"), r.last.Value, r.onSale)
//		return err
//	}
//
// An event is repeated until on returns nil, or has failed 16 times, which takes about seven minutes. Tries of earlier
// activations count, and the context of a try ends after 24 hours. Then the event becomes a dead letter, and the next one
// follows. So does an event that cannot be decoded. A retry of the letter reaches on if the grain is subscribed then; see
// [Retried]. Until a later event has succeeded, a subscription that would begin with that event skips it. To read again what
// was there before, stop the subscription, and subscribe from an earlier position. The silo logs events that expire unread:
// see [Topic.OnExpired].
//
// From [Now], on gets all events that are published after Subscribe has returned. Subscribe asks the provider for its last
// position then, and fails if that does not answer within 30 seconds.
//
// The subscription ends with the activation. It does not keep the grain in memory, nor bring it back: see
// grains.KeepAlive. A method with the directive //grain:subscribe is called whether or not its grain is in memory.
//
// Tries and their pauses carry over to a later activation if that subscribes with the same function, and gets the event
// again. An activation that begins before the last try is stored makes one more. A crash may lose the first seven
// tries. The retry of a dead letter needs a subscription with the same function too. For tries shorter than 24 hours,
// use context.WithTimeout.
func Subscribe[E any](g grains.Implementation, t Topic[E], after Position, on func(ctx context.Context, e E, at Position) error) (*Subscription, error) {
	codec, err := t.codec()
	if err != nil {
		return nil, err
	}

	life, end := context.WithCancel(context.Background())

	// The timer never ticks: it ends with the activation.
	watch, err := wire.BeginTimer(g, wire.Ticking{Name: "Events", After: time.Duration(1<<63 - 1), Do: func(context.Context) error { return nil }, Ended: end})
	if err != nil {
		end()
		return nil, err
	}

	context.AfterFunc(life, watch.Stop)
	if after == Now {
		after, err = t.Last(life)
		if err != nil {
			end()
			return nil, err
		}
	}

	s := &subscriber[E]{Topic: t, grain: g, life: life, codec: codec, on: on, function: nameOf(on), silo: wire.EventServiceOf(g)}
	if s.silo != nil {
		// Register the subscription, so that the retry of a dead letter finds it. Add and WatchDeletions return what undoes
		// them.
		context.AfterFunc(life, s.silo.Subscriptions().Add(g, t.String(), s.function, s.again))
		id := t.ref.GrainID()
		s.wake = make(chan struct{}, 1)
		context.AfterFunc(life, s.silo.(deleting).WatchDeletions(wire.EventQuery{Stream: id.Kind(), Key: id.Key()}, s.skip))
		s.tries = triesOf(s.silo, g.GrainID(), id, s.function)
	}

	go func() {
		defer s.tries.save()
		defer end()
		s.run(after)
	}()

	return &Subscription{end}, nil
}

// nameOf returns the name of a function or method, without its package and type.
func nameOf(f any) string {
	name := strings.TrimSuffix(runtime.FuncForPC(reflect.ValueOf(f).Pointer()).Name(), "-fm")
	name = name[strings.LastIndexByte(name, '/')+1:]
	if _, method, ok := strings.Cut(name, ")."); ok {
		return method
	}

	return name[strings.IndexByte(name, '.')+1:]
}

func asRetry(ctx context.Context) context.Context {
	return wire.WithWork(ctx, wire.Work{Retried: true})
}

// Retried says whether ctx is that of an event that was a dead letter, and is tried again. It comes after later events, with
// its old position. So a grain that drops what is not after its last position must ask. The event may have had its effect
// already, for example if only a save had failed, so the grain has to know which events it has applied.
//
// The grains that the subscriber calls get the same answer, on any silo. The durable calls, subscribers and sagas that it starts do not.
func Retried(ctx context.Context) bool { return wire.WorkOf(ctx).Retried }

// subscriber is one call of Subscribe.
type subscriber[E any] struct {
	Topic[E]
	grain    grains.Implementation
	life     context.Context
	codec    wire.Codec[E]
	on       func(context.Context, E, Position) error
	function string            // the name of on
	silo     wire.EventService // nil if the grain's silo has no streams, and the topic is a client's
	tries    tries
	deleted  atomic.Uint64 // the events up to here are skipped
	wake     chan struct{} // capacity one: a deletion ends the pause between tries
}

// skip takes note of a deletion. The silo makes one call at a time.
func (s *subscriber[E]) skip(_ string, upTo uint64) {
	s.deleted.Store(max(s.deleted.Load(), upTo))
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// run is the subscription's goroutine. After an error it reads again, from the last position that it has handled.
func (s *subscriber[E]) run(after Position) {
	for tries := 0; s.life.Err() == nil; tries++ {
		for e, err := range s.read(s.life, after) {
			if err != nil {
				s.report(err)
				break
			}

			if !s.take(e) {
				return
			}

			after = Position(e.Position)
			tries = 0
		}

		backoff.Sleep(s.life, pauseAfter(tries))
	}
}

// take handles one event or mark. It returns false if the subscription has ended before that was done.
func (s *subscriber[E]) take(e wire.Event) bool {
	at := Position(e.Position)
	switch {
	case e.Mark == 0 || e.Mark == wire.MarkTooLarge:
		value, err := decode(s.codec, e)
		if err != nil {
			return s.giveUp(e, 0, err)
		}

		return s.tryUntilDone(e, func(ctx context.Context) error {
			if e.Position <= s.deleted.Load() { // the turn before may have deleted it
				return nil
			}
			return s.on(wire.WithOrigin(wire.WithEventValues(ctx, e.Values), e.Origin), value, at)
		})
	// Nothing to do for this mark. The remaining ones say that events have expired.
	case e.Mark == wire.MarkPassed:
	case s.expired != nil:
		for try := 0; s.life.Err() == nil; try++ {
			if _, err := s.inTurn(func(ctx context.Context) error { return (*s.expired)(ctx, at) }); err == nil {
				return true
			}
			backoff.Sleep(s.life, pauseAfter(try))
		}

		return false
	case s.reportsExpiry(e.Mark) && s.silo != nil:
		s.silo.Logger().Error("events have expired before a subscription got them: raise MaxAge or MaxBytes, or use OnExpired",
			slog.String("topic", s.String()), slog.String("function", s.function), slog.Uint64("up to", e.Position))
	}

	return true
}

// tryUntilDone tries an event until it has succeeded or is a dead letter. It returns false if the subscription is over
// before. The stored count reaches mostTries only after the letter is stored, because later activations take that count as
// proof of the letter, and skip the event.
func (s *subscriber[E]) tryUntilDone(e wire.Event, f func(context.Context) error) bool {
	for at := e.Position; !s.tries.skips(at); {
		before := s.tries.of(at)
		if rest := before.rest(); rest > 0 && before.count < mostTries {
			sleep(s.life, rest, s.wake)
		}

		if s.life.Err() != nil {
			return false
		}

		counts, err := s.inTurn(f)
		switch count := before.count + 1; {
		case err == nil:
			s.tries.pass(at)
			return true
		case !counts:
			backoff.Sleep(s.life, firstPause)
		case count < mostTries:
			s.tries.fail(at, count)
		case s.giveUp(e, count, err):
			s.tries.fail(at, count)
			return true
		default: // there is no letter, so the next activation tries again
			s.tries.fail(at, before.count)
			return false
		}
	}

	return true
}

// giveUp stores the dead letter of an event. It returns false if the subscription has ended before the letter was stored.
func (s *subscriber[E]) giveUp(e wire.Event, tries int, cause error) bool {
	if s.silo == nil || e.Mark != 0 { // nothing can store a letter, or the event came without its data
		s.report(cause)
		return true
	}

	again := wire.Redelivery{Topic: s.String(), Function: s.function, Data: e.Data, At: e.Position, Origin: e.Origin}
	if len(e.Data) > s.silo.MaxMessage() {
		again.Data = nil
		again.Large = true
	}

	letter := again.Letter(s.grain)
	name := s.ref.GrainID().Kind()
	once, cancel := context.WithTimeout(s.silo.Life(), noteWithin) // the first try outlasts the activation, which the failure may have ended
	defer cancel()

	deleted := func() bool { return e.Position <= s.deleted.Load() }
	return storeDeadLetter(once, s.silo, letter, name, e, tries, cause, deleted, func(error) { cancel() }) ||
		storeDeadLetter(s.life, s.silo, letter, name, e, tries, cause, deleted, s.report)
}

// again is the retry of a dead letter.
func (s *subscriber[E]) again(ctx context.Context, r wire.Redelivery) (err error) {
	if r.Large {
		r.Data, err = fetch(ctx, s.silo, s.ref.GrainID(), r.At)
		if err != nil {
			return err
		}
	}

	value, err := s.codec.Decode(r.Data)
	if err != nil {
		return err
	}

	return s.on(asRetry(wire.WithOrigin(ctx, r.Origin)), value, Position(r.At))
}

// report has the silo log an error, as that of a turn of the grain.
func (s *subscriber[E]) report(err error) {
	if s.life.Err() == nil {
		_, _ = wire.BeginTimer(s.grain, wire.Ticking{Name: "reading " + s.turnName(), Do: func(context.Context) error { return err }}) // fails if it is gone
	}
}

// turnName has no key, because the names of timers are labels of metrics.
func (s *subscriber[E]) turnName() string { return s.ref.GrainID().Kind() }

// inTurn calls f in a turn of the grain, and waits for it. An error counts as a try unless f has not run, or the silo has
// cut the turn off. The turn and the end of the subscription race for taken: either f never runs, or inTurn waits for its
// result.
func (s *subscriber[E]) inTurn(f func(context.Context) error) (counts bool, _ error) {
	var taken atomic.Bool // by the turn, or by the end of the subscription
	done := make(chan error, 1)
	t, err := wire.BeginTimer(s.grain, wire.Ticking{Name: "event of " + s.turnName(), Do: func(turn context.Context) (err error) {
		if taken.Swap(true) {
			return nil
		}

		err = errPanicked
		defer func() {
			counts = turn.Err() == nil
			done <- err
		}()

		ctx, cancel := context.WithCancelCause(wire.WithCause(turn, 0))
		defer cancel(nil)
		defer time.AfterFunc(wire.DefaultTimeout, func() { cancel(errTimedOut) }).Stop()

		err = f(ctx)
		if err != nil && context.Cause(ctx) == errTimedOut {
			err = fmt.Errorf("%w: %w", errTimedOut, err)
		}

		return err
	}})
	if err != nil {
		return false, err
	}

	select {
	case err = <-done:
	case <-s.life.Done():
		t.Stop()
		if !taken.Swap(true) {
			return false, s.life.Err()
		}
		err = <-done
	}

	return counts, err
}

var (
	errPanicked = errors.New("it has panicked")
	errTimedOut = fmt.Errorf("the try has taken 24 hours: %w", context.DeadlineExceeded)
)

const (
	// mostTries is how often an event is brought to a method that fails. The pauses between double, up to the longest.
	mostTries    = 16
	firstPause   = 100 * time.Millisecond
	longestPause = time.Minute
)

// pauseAfter is how long to wait when a try has failed; they count from 0.
func pauseAfter(try int) time.Duration { return backoff.Doubled(firstPause, try, longestPause) }

// Handler is a method with the directive //grain:subscribe.
type Handler struct {
	stream, method string
	do             func(ctx context.Context, impl any, data []byte, at Position) error
	limits         wire.Limits
}

// Limited returns the handler of a method with the directives timeout or tries, for generated code.
func (h Handler) Limited(l wire.Limits) Handler {
	h.limits = l
	return h
}

func (h Handler) mostTries() int { return cmp.Or(h.limits.Tries, mostTries) }

// grain is the struct of a grain.
type grain interface {
	wire.Implementation
	wire.Place
}

// Handle describes a method that receives the events of a stream without keys, for generated code.
func Handle[G grain, E any](s Stream[E], method string, do func(G, context.Context, E, Position) error) Handler {
	return handle(s.name, method, do)
}

// HandleBy describes a method that receives the events of its grain's key, for generated code.
func HandleBy[K comparable, G grain, E any](f Family[K, E], method string, do func(G, context.Context, E, Position) error) Handler {
	return handle(f.name, method, do)
}

func handle[G grain, E any](stream, method string, do func(G, context.Context, E, Position) error) Handler {
	return Handler{stream: stream, method: method, do: func(ctx context.Context, impl any, data []byte, at Position) error {
		g := impl.(G)
		codec, err := codecAt[E](wire.Of(g), stream)
		if err != nil {
			return err
		}

		e, err := codec.Decode(data)
		if err != nil {
			return fmt.Errorf("event %d of stream %s is no %T: %w", at, stream, e, err)
		}

		return do(g, ctx, e, at)
	}}
}
