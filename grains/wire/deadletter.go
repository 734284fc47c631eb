package wire

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Letter is a dead letter: background work that was given up, with everything that is needed to retry it.
type Letter struct {
	Source string // FromStream, FromCall or FromTick
	// Name distinguishes it from all other work of its source, grain and method. It is the same if the work is given up again.
	Name   string
	Grain  ID
	Method string // the method's name, for display

	// A retry calls the method with this number.
	Number  uint32
	Args    []byte
	Values  *Values
	Timeout time.Duration // the timeout of a retry, if the method declares none

	Stream   string // set for an event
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

// Deliver calls h with the dead letter's arguments. If h returns false, the grain's build lacks the subscribed method.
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
