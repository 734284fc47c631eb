package grains

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Delayed returns a Caller whose durable calls are not made before due, by the clock of the called grain's silo:
//
//	err := GetTill(grains.Delayed(c, "renewal", due), "ada").Charge(ctx, 500)
//
// The called grain stores the call under the name, replacing any delayed call that it has under that name, for any method. Inside
// a transaction, storing the call is part of the transaction. Once it is due, it is an ordinary durable call, with the caller's
// request values (see [Value]), its own [CallKey], and retries. A time in the past means now. The method may store its next call
// under the same name, and is then not retried if it fails.
//
// [Reminders] lists the call until it has succeeded, and erasing the grain drops it. Like setting a reminder, storing or cancelling
// the call activates the grain.
//
// The error is an *[Invalid] if the name is empty, longer than 256 bytes or not UTF-8, or if the time is zero or after the year 9999. It
// is [ErrNoSuchMethod] if the method is not durable, and while a silo runs release 0.5 or an earlier one. A client needs permission both
// for the method and for "ClearReminder".
func Delayed(c Caller, name string, due time.Time) Caller { return wire.Delayed(c, name, due) }

// CancelDelayed cancels the call that a grain stores under a name: see [Delayed]. It is not an error if there is none. Once the
// cancellation has committed, no attempt of the call begins. An attempt that already has its turn continues, even if it has not
// reached the method yet, but its later transactions do not find the call in [Reminders]. A dead letter is not removed. A client
// needs permission for "ClearReminder".
func CancelDelayed(ctx context.Context, g wire.Referrer, name string) error {
	return wire.CancelDelayed(ctx, g, name)
}
