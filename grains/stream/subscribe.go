package stream

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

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
// An event is repeated until on returns nil, or has failed 16 times within about seven minutes. Then the silo logs that,
// and goes on with the next. It also logs and skips an event that cannot be decoded.
// To read again what was there before, stop the subscription, and subscribe from an earlier
// position.
//
// The subscription ends with the activation. It does not keep the grain in memory, nor bring it back: see
// grains.KeepAlive. A method with the directive //grain:subscribe is called whether or not its grain is in memory.
func Subscribe[E any](g grains.Implementation, t Topic[E], after Position, on func(ctx context.Context, e E, at Position) error) (*Subscription, error) {
	if _, err := t.codec(); err != nil {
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
	go func() {
		defer end()
		for tries := 0; life.Err() == nil; tries++ {
			for e, err := range t.Events(life, after) {
				if err != nil {
					if life.Err() == nil {
						report(g, t.String(), err)
					}
					if e.At != 0 { // it cannot be decoded, now or later
						after, tries = e.At, 0
					}
					break
				}
				if !inTurns(life, g, t.String(), func(ctx context.Context) error { return on(ctx, e.Value, e.At) }) {
					return
				}
				after, tries = e.At, 0
			}
			pause(life, pauseAfter(tries))
		}
	}()
	return &Subscription{end}, nil
}

// report has the silo log an error, as that of a turn of g.
func report(g grains.Implementation, name string, err error) {
	_, _ = wire.BeginTimer(g, wire.Ticking{Name: "reading " + name, Do: func(context.Context) error { return err }}) // fails if g is gone
}

// inTurns calls f in turns of g until it returns nil or has failed too often. It returns false when the activation is over.
func inTurns(life context.Context, g grains.Implementation, name string, f func(context.Context) error) bool {
	for try := 0; try < mostTries; try++ {
		done := make(chan error, 1)
		t, err := wire.BeginTimer(g, wire.Ticking{Name: "event of " + name, Do: func(ctx context.Context) (err error) {
			err = errPanicked
			defer func() { done <- err }()
			err = f(ctx)
			return err
		}})
		if err != nil {
			return false
		}
		select {
		case err = <-done:
		case <-life.Done():
			t.Stop()
			return false
		}
		if err == nil {
			return true
		}
		pause(life, pauseAfter(try))
	}
	return life.Err() == nil
}

var errPanicked = errors.New("it has panicked")

const (
	// mostTries is how often an event is brought to a method that fails. The pauses between double, up to the longest.
	mostTries    = 16
	firstPause   = 100 * time.Millisecond
	longestPause = time.Minute
)

// pauseAfter is how long to wait when a try has failed; they count from 0.
func pauseAfter(try int) time.Duration { return min(firstPause<<min(try, 20), longestPause) }

func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// Handler is a method with the directive //grain:subscribe.
type Handler struct {
	stream, method string
	do             func(ctx context.Context, impl any, data []byte, at Position) error
}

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
	return Handler{stream, method, func(ctx context.Context, impl any, data []byte, at Position) error {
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
