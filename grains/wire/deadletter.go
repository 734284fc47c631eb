package wire

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Letter is a dead letter: background work that has run out of attempts, with everything that is needed to retry it.
type Letter struct {
	Source string // FromStream, FromCall or FromTick
	// Name distinguishes the work from all other work with the same Source, Grain and Method. It stays the same if the work runs
	// out of attempts again.
	Name   string
	Grain  ID
	Method string // the method's name, for display

	// A retry calls the method with this number.
	Number  uint32
	Args    []byte
	Values  *Values
	Timeout time.Duration // the timeout of a retry, if the method declares none

	Stream   string // the stream's name; set only for an event, as is Position
	Position uint64
	Due      time.Time // when the event was published, the call made, or the tick due
	Tries    int
	Error    string // the error of the last attempt
}

// The sources of dead letters.
const (
	FromStream = "event"
	FromCall   = "call"
	FromTick   = "tick"
)

// ErrNoRoom means that a dead letter was not stored, because there are too many.
var ErrNoRoom = errors.New("there is no room for another dead letter: retry or drop some with siloctl dead-letters")

// Deliver retries the work: it calls the method h of the dead letter's grain with the stored arguments. If that method has a bool
// result and returns false, the grain's build lacks the method that subscribed to the event, and Deliver returns an error.
func (l *Letter) Deliver(ctx context.Context, e Engine, h Handler) error {
	call := &encodedCall{h: h, args: l.Args}
	if err := e.Call(WithValues(ctx, l.Values), l.Grain, call); err != nil {
		return err
	}

	if codec, ok := h.ResultCodec().(Codec[bool]); ok {
		if accepted, err := codec.Decode(call.result); err != nil || !accepted {
			return fmt.Errorf("the build of the grain's silo lacks the method %s: restore it, or finish the upgrade", l.Method)
		}
	}

	return nil
}
