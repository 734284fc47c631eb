package wire

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// Ticking describes a timer that a grain requests from its host.
type Ticking struct {
	Name   string // the name that siloctl and logs show for its turns
	After  time.Duration
	Every  time.Duration // the interval after the end of each tick; 0 for a one-shot timer
	Traits Traits
	Do     func(context.Context) error
	Ended  func() // called when the timer has been stopped, or the activation has ended; may be nil
}

// Timer calls a function in turns of a grain, until it is stopped or the grain's activation ends.
type Timer struct {
	once sync.Once
	stop func()
}

// NewTimer returns a timer that stop ends.
func NewTimer(stop func()) *Timer { return &Timer{stop: stop} }

// Stop ends the timer. A tick that is running continues. Stop does not wait for it, and may be called more than once and from any
// goroutine.
func (t *Timer) Stop() { t.once.Do(t.stop) }

// BeginTimer starts a timer of g's activation.
func BeginTimer(g Implementation, t Ticking) (*Timer, error) {
	c := g.self()
	if c == nil {
		return nil, fmt.Errorf("%s: %w", t.Name, ErrUnbound)
	}
	return c.activation.Tick(t), nil
}

// Invalid is the error for a value that is not valid for its purpose.
type Invalid struct {
	What    string // what the value is for, such as "the period of a timer"
	Value   string // the value as it was given
	Reason  string // what is wrong with it
	Example string // an example of a valid value
}

func (e *Invalid) Error() string {
	return fmt.Sprintf("%s is %s: %s; %s is accepted", e.What, e.Value, e.Reason, e.Example)
}
