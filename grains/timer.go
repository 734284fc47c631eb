package grains

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

type (
	// Timer is the timer that [Every], [EveryAfter] and [After] return. Its only method, [wire.Timer.Stop], ends it: a running
	// tick continues, and no further tick begins.
	Timer = wire.Timer
	// Invalid is the error for a value that cannot be used, such as a period that is not positive. Its fields are:
	//   - [wire.Invalid.What] names what the value was given for.
	//   - [wire.Invalid.Value] is the value as it was given.
	//   - [wire.Invalid.Reason] explains what is wrong with it.
	//   - [wire.Invalid.Example] is a value that would be accepted.
	//
	// [wire.Invalid.Error] returns the message.
	Invalid = wire.Invalid
)

// TimerOption changes how the ticks of a timer run.
type TimerOption uint8

const (
	// Reentrant lets other calls of the grain run while a tick waits for a call that it has made, as
	// //grain:reentrant does for a method.
	Reentrant TimerOption = 1 << iota
	// ReadOnly lets ticks run in parallel with read-only calls, as //grain:readonly does for a method. A tick must
	// then change nothing.
	ReadOnly
)

// Every calls tick repeatedly: first after the period, then always a period after the last tick has ended. Start timers in
// OnActivate:
//
//	func (c *cache) OnActivate(ctx context.Context) error {
//		_, err := grains.Every(c, time.Minute, c.refresh)
//		return err
//	}
//
// A tick is a turn of the grain: it waits until no other call runs, and no other call runs concurrently with it. If it returns an
// error or panics, the silo logs that, and the timer continues. Its context ends when the grain has moved.
//
// The timer ends with the activation. It does not keep the grain in memory, because ticks do not count as calls. Use [KeepAlive]
// for that. When the silo finds the grain idle, no further tick begins, and the grain is deactivated after the running ticks have
// finished. Use a reminder for work that must happen even if the grain is not in memory.
//
// A period that is not positive is an *[Invalid].
func Every(g Implementation, period time.Duration, tick func(context.Context) error, options ...TimerOption) (*Timer, error) {
	return EveryAfter(g, period, period, tick, options...)
}

// EveryAfter is [Every] with a delay of its own before the first tick. With 0, that tick runs as soon as the grain is free. A
// random delay keeps grains that were activated together from ticking together.
//
// A delay that is negative, or a period that is not positive, is an *[Invalid].
func EveryAfter(g Implementation, delay, period time.Duration, tick func(context.Context) error, options ...TimerOption) (*Timer, error) {
	if period <= 0 {
		return nil, &Invalid{What: "the period of a timer", Value: period.String(), Reason: "it must be positive", Example: "time.Minute"}
	}
	return startTimer(g, fmt.Sprintf("Every(%v)", period), delay, period, tick, options)
}

// After calls f once, after the delay, in a turn like a tick of [Every]. A delay that is negative is an *[Invalid].
func After(g Implementation, delay time.Duration, f func(context.Context) error, options ...TimerOption) (*Timer, error) {
	return startTimer(g, fmt.Sprintf("After(%v)", delay), delay, 0, f, options)
}

// startTimer starts a timer on the grain's activation. If period is 0, the timer ticks once.
func startTimer(g Implementation, name string, delay, period time.Duration, f func(context.Context) error, options []TimerOption) (*Timer, error) {
	if delay < 0 {
		return nil, &Invalid{What: "the delay of a timer", Value: delay.String(), Reason: "it must not be negative", Example: "time.Minute"}
	}

	var traits wire.Traits
	for _, o := range options {
		traits.Reentrant = traits.Reentrant || o&Reentrant != 0
		traits.ReadOnly = traits.ReadOnly || o&ReadOnly != 0
	}
	return wire.BeginTimer(g, wire.Ticking{Name: name, After: delay, Every: period, Traits: traits, Do: f})
}
