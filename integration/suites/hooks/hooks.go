// Package hooks has a grain with everything that a silo calls by itself, for tests that let each of these fail.
package hooks

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
)

//go:generate go tool grainc .

// Probe is called at the start of each hook, with its name.
type Probe func(hook string)

// Pings go to the subject of their key.
var Pings = stream.By[int64](stream.Of[int64]("pings"))

// Watcher is an observer.
type Watcher interface {
	grains.Observer
	Seen(ctx context.Context)
}

// Subject has all hooks.
type Subject interface {
	grains.Keyed[int64]
	// Arm sets off a timer, a reminder, an observer, a durable call and an event.
	Arm(ctx context.Context) error
	// Leave ends the activation.
	Leave(ctx context.Context) error
	//grain:reminder
	Remind(ctx context.Context, t grains.Tick) error
	//grain:durable
	Post(ctx context.Context) error
}

type subject struct {
	grains.Implements[Subject]
	probe Probe
}

func newSubject(probe Probe) *subject {
	probe("constructor")
	return &subject{probe: probe}
}

func (s *subject) Arm(ctx context.Context) error {
	watcher, _, err := ObserveWatcher(s, s)
	if err != nil {
		return err
	}

	_, err = grains.After(s, time.Second, func(context.Context) error { return s.in("timer") })
	return errors.Join(err, watcher.Seen(ctx), SetSubjectRemind(ctx, s, grains.In(time.Second)),
		GetSubject(s, s.Key()).Post(ctx), Pings.At(s, s.Key()).Publish(ctx, 1))
}

func (s *subject) Leave(context.Context) error {
	grains.Deactivate(s)
	return nil
}

func (s *subject) in(hook string) error {
	s.probe(hook)
	return nil
}

func (s *subject) Seen(context.Context)                      { s.probe("observer") }
func (s *subject) Remind(context.Context, grains.Tick) error { return s.in("reminder") }
func (s *subject) Post(context.Context) error                { return s.in("durable call") }
func (s *subject) OnActivate(context.Context) error          { return s.in("OnActivate") }
func (s *subject) OnDeactivate(context.Context) error        { return s.in("OnDeactivate") }
func (s *subject) HandOver(context.Context) ([]byte, error)  { return []byte{1}, s.in("HandOver") }
func (s *subject) TakeOver(context.Context, []byte) error    { return s.in("TakeOver") }

//grain:subscribe Pings
func (s *subject) onPing(context.Context, int64, stream.Position) error { return s.in("subscriber") }

// Bystander has no hooks.
type Bystander interface {
	grains.Keyed[int64]
	Ping(ctx context.Context) error
}

type bystander struct{ grains.Implements[Bystander] }

func (*bystander) Ping(context.Context) error { return nil }
