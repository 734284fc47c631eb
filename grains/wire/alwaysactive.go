package wire

import (
	"context"
	"errors"
	"math"
	"time"
)

// A grain that is always active has a reminder that is due at once, and whose method does nothing. Package cluster/reminder never
// removes it: it delivers the tick again whenever the grain has no activation.

// AlwaysActive is the name of the reminder that keeps a grain active, and of its method.
const AlwaysActive = "AlwaysActive"

var errAlwaysActive = errors.New("only silos activate a grain that is always active: call a method of the grain")

// IsAlwaysActive reports whether r is the reminder that keeps its grain active, and not a durable call (Post).
func (r Reminder) IsAlwaysActive() bool { return r.Method == alwaysActiveMethod && !r.Post }

// alwaysActiveReminder returns the reminder as it is stored. It is retried indefinitely.
func alwaysActiveReminder() Reminder {
	return Reminder{Method: alwaysActiveMethod, Name: AlwaysActive, Schedule: Schedule{At: time.Now().UTC()}.Retry(math.MaxInt32, time.Second)}
}

// alwaysActiveTick returns the method of the reminder that keeps a grain active.
func alwaysActiveTick() Handler {
	return &Method[Tick, struct{}]{
		Number: alwaysActiveMethod, Name: AlwaysActive, Traits: Traits{Reminder: true}, Result: EmptyCodec,
		Args: Codec[Tick]{
			Append: func(b []byte, _ Tick) []byte { return b },
			Decode: func([]byte) (Tick, error) { return Tick{}, nil },
		},
		Do: func(context.Context, any, Tick) (struct{}, error) { return struct{}{}, nil },
	}
}

// SetAlwaysActive is grains.SetAlwaysActive.
//
//go:noinline
func SetAlwaysActive(ctx context.Context, target Referrer) error {
	_, err := requestReminderChange(ctx, target, reminderChange{Reminder: Reminder{Method: alwaysActiveMethod}})
	return withAdvice(err, "grains.SetAlwaysActive needs a release after 0.5 on all silos")
}

// ClearAlwaysActive is grains.ClearAlwaysActive.
//
//go:noinline
func ClearAlwaysActive(ctx context.Context, target Referrer) error {
	_, err := requestReminderChange(ctx, target, reminderChange{Reminder: Reminder{Method: alwaysActiveMethod}, clear: true})
	return err
}
