package wire

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Letter is background work that was given up, with all that another try needs. Silos keep it as a dead letter.
type Letter struct {
	Source string // FromStream, FromCall or FromTick
	// Name tells it from all other work of its source, grain and method. It is the same if the work is given up again.
	Name   string
	Grain  ID
	Method string // as people know it

	// Another try calls the method of that number.
	Number  uint32
	Args    []byte
	Values  *Values
	Timeout time.Duration // of another try, if the method declares none

	Stream   string // of an event
	Position uint64
	Due      time.Time // when the event was published, the call made, or the tick due
	Tries    int
	Error    string // of the last try
}

// The sources of letters.
const (
	FromStream = "event"
	FromCall   = "call"
	FromTick   = "tick"
)

// ErrNoRoom says that a letter was not kept, because there are too many.
var ErrNoRoom = errors.New("there is no room for another dead letter: retry or drop some with siloctl dead-letters")

// Deliver calls h with the letter's arguments. A result of false says that the grain's build lacks the subscribed method.
func (l *Letter) Deliver(ctx context.Context, e Engine, h Handler) error {
	call := &posted{h: h, args: l.Args}
	if err := e.Call(WithValues(ctx, l.Values), l.Grain, call); err != nil {
		return err
	}

	if codec, ok := h.ResultCodec().(Codec[bool]); ok {
		if taken, err := codec.Decode(call.result); err != nil || !taken {
			return fmt.Errorf("the build of the grain's silo lacks the method %s: restore it, or finish the upgrade", l.Method)
		}
	}

	return nil
}
