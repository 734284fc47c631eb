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

// This file implements Subscribe, by which an activation follows one topic. A goroutine reads the topic, and runs each event in a
// turn of the grain by starting a timer that fires immediately (runInTurn). It retries an event that fails, and finally stores a
// dead letter; attempts.go keeps the count of attempts across activations. The end of the file has Handler, with which generated
// code describes methods with //grain:subscribe. deliver.go delivers events to those methods.

// Subscription is what [Subscribe] returns.
type Subscription struct{ cancel context.CancelFunc }

// Stop ends the subscription. A turn that has begun continues. Stop may be called more than once and from any goroutine.
func (s *Subscription) Stop() { s.cancel() }

// Subscribe calls handler with each event of a topic after a position, in turns of the grain g, one after the other.
// Subscribe in OnActivate, and begin at the position that the grain has stored:
//
//	func (r *report) OnActivate(ctx context.Context) (err error) {
//		_, err = stream.Subscribe(r, Sales.At(r, "ghent"), r.last.Value, r.onSale)
//		return err
//	}
//
// An event is retried until handler returns nil, or has failed 16 times, which takes about seven minutes. Attempts of
// earlier activations count, and the context of an attempt ends after 24 hours. After the last attempt the event becomes a dead
// letter, and the next event follows. An event that cannot be decoded also becomes a dead letter. A retry of the dead letter
// reaches handler if the grain is subscribed at that time; see [Retried]. Until a later event has succeeded, a
// subscription that would begin with that event skips it. To read earlier events again, stop the subscription, and subscribe from
// an earlier position. The silo logs events that expire unread: see [Topic.OnExpired].
//
// From [Now], handler gets all events that are published after Subscribe has returned. Subscribe asks the provider for
// its last position then, and fails if the provider does not answer within 30 seconds.
//
// The subscription ends with the activation. It does not keep the grain in memory, nor reactivate it: see grains.KeepAlive. A
// method with the directive //grain:subscribe is called whether or not its grain is in memory.
//
// Attempt counts and backoff delays carry over to a later activation if it subscribes with the same function, and gets the event
// again. An activation that begins before the last attempt is recorded makes one extra attempt. A crash may lose the count of the
// first seven attempts. The retry of a dead letter needs a subscription with the same function too. To limit an attempt to less
// than 24 hours, use context.WithTimeout.
func Subscribe[E any](g grains.Implementation, t Topic[E], after Position, handler func(ctx context.Context, e E, at Position) error) (*Subscription, error) {
	codec, err := t.codec()
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(context.Background())

	// The timer never ticks: it ends with the activation.
	timer, err := wire.BeginTimer(g, wire.Ticking{
		Name:  "Events",
		After: time.Duration(1<<63 - 1),
		Do:    func(context.Context) error { return nil },
		Ended: cancel,
	})
	if err != nil {
		cancel()
		return nil, err
	}

	context.AfterFunc(ctx, timer.Stop)
	if after == Now {
		after, err = t.Last(ctx)
		if err != nil {
			cancel()
			return nil, err
		}
	}

	s := &subscriber[E]{Topic: t, grain: g, ctx: ctx, codec: codec, handler: handler, function: funcName(handler), silo: wire.EventServiceOf(g)}
	if s.silo != nil {
		// Register the subscription, so that the retry of a dead letter finds it. Add and WatchDeletions return functions that
		// undo the registration.
		context.AfterFunc(ctx, s.silo.Subscriptions().Add(g, t.String(), s.function, s.redeliver))
		id := t.ref.GrainID()
		s.wake = make(chan struct{}, 1)
		context.AfterFunc(ctx, s.silo.(deletionService).WatchDeletions(wire.EventQuery{Stream: id.Kind(), Key: id.Key()}, s.onDeletion))
		s.attempts = newAttemptCounter(s.silo, g.GrainID(), id, s.function)
	}

	go func() {
		defer s.attempts.save()
		defer cancel()
		s.run(after)
	}()

	return &Subscription{cancel}, nil
}

// funcName returns the name of a function or method, without its package and type.
func funcName(f any) string {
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

// Retried reports whether ctx belongs to the retry of a dead letter. Such an event arrives after later events, with its old
// position. So a grain that drops events at or before its last position must check Retried. The event may already have taken
// effect, for example if only a save had failed, so the grain has to know which events it has applied.
//
// The grains that the subscriber calls get the same answer, on any silo. The durable calls, subscribers and sagas that it starts do not.
func Retried(ctx context.Context) bool { return wire.WorkOf(ctx).Retried }

// subscriber is the state of one call of Subscribe.
type subscriber[E any] struct {
	Topic[E]
	grain    grains.Implementation
	ctx      context.Context
	codec    wire.Codec[E]
	handler  func(context.Context, E, Position) error
	function string            // the name of the function in the field handler
	silo     wire.EventService // nil if the grain's silo has no streams, and the topic is a client's
	attempts attemptCounter
	deleted  atomic.Uint64 // the events up to here are skipped
	wake     chan struct{} // capacity one: a deletion ends the delay between attempts
}

// onDeletion records a deletion. The silo makes one call at a time.
func (s *subscriber[E]) onDeletion(_ string, upTo uint64) {
	s.deleted.Store(max(s.deleted.Load(), upTo))
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// run is the subscription's goroutine. After an error it reads again, from the last position that it has handled.
func (s *subscriber[E]) run(after Position) {
	for attempt := 0; s.ctx.Err() == nil; attempt++ {
		for e, err := range s.read(s.ctx, after) {
			if err != nil {
				s.report(err)
				break
			}

			if !s.handle(e) {
				return
			}

			after = Position(e.Position)
			attempt = 0
		}

		backoff.Sleep(s.ctx, backoffAfter(attempt))
	}
}

// handle handles one event or marker (see doc.go). It returns false if the subscription has ended before that was done.
func (s *subscriber[E]) handle(e wire.Event) bool {
	position := Position(e.Position)
	switch {
	case e.Mark == 0 || e.Mark == wire.MarkTooLarge:
		value, err := decode(s.codec, e)
		if err != nil {
			return s.giveUp(e, 0, err)
		}

		return s.deliverWithRetries(e, func(ctx context.Context) error {
			if e.Position <= s.deleted.Load() { // the previous turn may have deleted the event
				return nil
			}
			return s.handler(wire.WithOrigin(wire.WithEventValues(ctx, e.Values), e.Origin), value, position)
		})
		// Nothing to do for this marker. The remaining markers mean that events have expired.
	case e.Mark == wire.MarkPassed:
	case s.onExpired != nil:
		for attempt := 0; s.ctx.Err() == nil; attempt++ {
			if _, err := s.runInTurn(func(ctx context.Context) error { return (*s.onExpired)(ctx, position) }); err == nil {
				return true
			}
			backoff.Sleep(s.ctx, backoffAfter(attempt))
		}

		return false
	case s.reportsExpiry(e.Mark) && s.silo != nil:
		s.silo.Logger().Error("events have expired before a subscription got them: raise MaxAge or MaxBytes, or use OnExpired",
			slog.String("topic", s.String()), slog.String("function", s.function), slog.Uint64("up to", e.Position))
	}

	return true
}

// deliverWithRetries retries an event until it has succeeded or is a dead letter. It returns false if the subscription ends
// first. The stored count reaches defaultMaxAttempts only after the dead letter is stored, because later activations treat that
// count as proof of the dead letter, and skip the event.
func (s *subscriber[E]) deliverWithRetries(e wire.Event, f func(context.Context) error) bool {
	for position := e.Position; !s.attempts.shouldSkip(position); {
		previous := s.attempts.failuresOf(position)
		if delay := previous.remainingBackoff(); delay > 0 && previous.count < defaultMaxAttempts {
			sleep(s.ctx, delay, s.wake)
		}

		if s.ctx.Err() != nil {
			return false
		}

		countsAsAttempt, err := s.runInTurn(f)
		switch count := previous.count + 1; {
		case err == nil:
			s.attempts.recordSuccess(position)
			return true
		case !countsAsAttempt:
			backoff.Sleep(s.ctx, initialBackoff)
		case count < defaultMaxAttempts:
			s.attempts.recordFailure(position, count)
		case s.giveUp(e, count, err):
			s.attempts.recordFailure(position, count)
			return true
		default: // no dead letter was stored, so the next activation tries again
			s.attempts.recordFailure(position, previous.count)
			return false
		}
	}

	return true
}

// giveUp stores the dead letter of an event. It returns false if the subscription has ended before the dead letter was stored.
func (s *subscriber[E]) giveUp(e wire.Event, attempts int, cause error) bool {
	if s.silo == nil || e.Mark != 0 { // nothing can store a dead letter, or the event came without its data
		s.report(cause)
		return true
	}

	redelivery := wire.Redelivery{Topic: s.String(), Function: s.function, Data: e.Data, At: e.Position, Origin: e.Origin}
	if len(e.Data) > s.silo.MaxMessage() {
		redelivery.Data = nil
		redelivery.Large = true
	}

	deadLetter := redelivery.Letter(s.grain)
	name := s.ref.GrainID().Kind()

	// Life returns a context that ends when the silo closes.
	firstCtx, cancel := context.WithTimeout(s.silo.Life(), ledgerTimeout) // the first attempt outlasts the activation, which the failure may have ended
	defer cancel()

	isDeleted := func() bool { return e.Position <= s.deleted.Load() }
	return storeDeadLetter(firstCtx, s.silo, deadLetter, name, e, attempts, cause, isDeleted, func(error) { cancel() }) ||
		storeDeadLetter(s.ctx, s.silo, deadLetter, name, e, attempts, cause, isDeleted, s.report)
}

// redeliver retries a dead letter.
func (s *subscriber[E]) redeliver(ctx context.Context, r wire.Redelivery) (err error) {
	if r.Large {
		r.Data, err = fetchData(ctx, s.silo, s.ref.GrainID(), r.At)
		if err != nil {
			return err
		}
	}

	value, err := s.codec.Decode(r.Data)
	if err != nil {
		return err
	}

	return s.handler(asRetry(wire.WithOrigin(ctx, r.Origin)), value, Position(r.At))
}

// report has the silo log an error, by returning it from a turn of the grain.
func (s *subscriber[E]) report(err error) {
	if s.ctx.Err() == nil {
		// The timer does not run if the activation has ended.
		_, _ = wire.BeginTimer(s.grain, wire.Ticking{Name: "reading " + s.turnName(), Do: func(context.Context) error { return err }})
	}
}

// turnName returns the stream's name without the key, because the names of timers are used as metric labels.
func (s *subscriber[E]) turnName() string { return s.ref.GrainID().Kind() }

// runInTurn calls f in a turn of the grain, and waits for it. An error counts as an attempt unless f has not run, or the silo has
// cancelled the turn. The turn and the end of the subscription race to set claimed: either f never runs, or runInTurn waits for
// its result.
func (s *subscriber[E]) runInTurn(f func(context.Context) error) (countsAsAttempt bool, _ error) {
	var claimed atomic.Bool // by the turn, or by the end of the subscription
	done := make(chan error, 1)
	t, err := wire.BeginTimer(s.grain, wire.Ticking{Name: "event of " + s.turnName(), Do: func(turn context.Context) (err error) {
		if claimed.Swap(true) {
			return nil
		}

		err = errPanicked
		defer func() {
			countsAsAttempt = turn.Err() == nil
			done <- err
		}()

		// WithCause makes the variables that f uses reflect the transaction that published the event, if any.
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
	case <-s.ctx.Done():
		t.Stop()
		if !claimed.Swap(true) {
			return false, s.ctx.Err()
		}
		err = <-done
	}

	return countsAsAttempt, err
}

var (
	errPanicked = errors.New("it has panicked")
	errTimedOut = fmt.Errorf("the attempt has timed out after 24 hours: %w", context.DeadlineExceeded)
)

const (
	// defaultMaxAttempts is how often an event is delivered to a method that keeps failing. Retries use exponential backoff, from
	// initialBackoff up to maxBackoff.
	defaultMaxAttempts = 16
	initialBackoff     = 100 * time.Millisecond
	maxBackoff         = time.Minute
)

// backoffAfter returns how long to wait after a failed attempt. Attempts are numbered from 0.
func backoffAfter(attempt int) time.Duration {
	return backoff.Doubled(initialBackoff, attempt, maxBackoff)
}

// Handler is a method with the directive //grain:subscribe.
type Handler struct {
	stream, method string
	do             func(ctx context.Context, impl any, data []byte, at Position) error
	limits         wire.Limits
}

// Limited returns the handler with the limits that the directives //grain:timeout and //grain:tries set. It is for generated
// code.
func (h Handler) Limited(l wire.Limits) Handler {
	h.limits = l
	return h
}

func (h Handler) maxAttempts() int { return cmp.Or(h.limits.Tries, defaultMaxAttempts) }

// grain is the constraint for the struct that implements a grain.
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
	return Handler{stream: stream, method: method, do: func(ctx context.Context, impl any, data []byte, position Position) error {
		g := impl.(G)
		codec, err := codecAt[E](wire.Of(g), stream)
		if err != nil {
			return err
		}

		e, err := codec.Decode(data)
		if err != nil {
			return fmt.Errorf("event %d of stream %s is not a %T: %w", position, stream, e, err)
		}

		return do(g, ctx, e, position)
	}}
}
