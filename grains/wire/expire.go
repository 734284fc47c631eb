package wire

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// A state that expires has a reminder, which each write sets anew. That of a txn.State changes in the block of the write. That
// of a grains.State is set before the save, and cleared after the value. So no value lacks one, or has that of an earlier value.

// expiryMethods plus the number of a field is the number of the method that deletes it.
const expiryMethods = reservedMethods + 1<<20

func isExpiry(method uint32) bool { return method>>20 == expiryMethods>>20 }

// ReminderWriter is an [Activation] that can change its reminders without a block. A save must not begin one: that would
// take the id of its call, and OnDeactivate can have none.
type ReminderWriter interface {
	ReminderKeeper
	// WriteReminders replaces the reminders by compare-and-swap, if ctx's turn may save s.
	WriteReminders(ctx context.Context, s Saved, change func(Reminders) (Reminders, error)) error
}

// expiry is that of one field. It has functions, so that programs without one link no reminders.
type expiry struct {
	number uint32
	// renew sets the reminder, or clears it.
	renew func(ctx context.Context, clear bool) error
	// expire deletes the value, if its reminder is due.
	expire func(context.Context) error
}

// expiryOf returns nil for a field that does not expire.
func (c *Core) expiryOf(number uint32) *expiry {
	if c.bound != nil {
		for _, e := range c.bound.expiries {
			if e.number == number {
				return e
			}
		}
	}
	return nil
}

// renew sets or clears the reminder of a field, if that expires.
func (c *Core) renew(ctx context.Context, number uint32, clear bool) error {
	if e := c.expiryOf(number); e != nil {
		return e.renew(ctx, clear)
	}
	return nil
}

// expiryReminder is never given up: a provider may be down for long, and an upgrade may keep blocks from deleting.
func expiryReminder(number uint32, name string, after time.Duration) Reminder {
	return Reminder{Method: expiryMethods + number, Name: "expiry of " + name, Schedule: Schedule{In: after}.Retry(math.MaxInt32, time.Second)}
}

var errNotDue = errors.New("the state does not expire yet")

// due returns errNotDue unless the reminder of a method is there, and its time has come.
func (all Reminders) due(method uint32) error {
	if !slices.ContainsFunc(all, func(r Reminder) bool { return r.Method == method && !time.Now().Before(r.Schedule.At) }) {
		return errNotDue
	}
	return nil
}

// ExpireSlot has a txn.State deleted some time after its last update. Generated code calls it after Bind.
func ExpireSlot[T any](field interface{ slot() *Slot[T] }, after time.Duration) {
	s := field.slot()
	g, r := s.grain, expiryReminder(s.number, s.name, after)
	e := &expiry{number: s.number}
	e.renew = func(ctx context.Context, clear bool) error {
		_, err := changeReminders(ctx, g.id, g.activation, reminderChange{r, clear})
		return err
	}
	e.expire = func(ctx context.Context) error {
		return g.activation.Atomic(ctx, Closure{
			Run: func(ctx context.Context) error {
				all, err := changeReminders(ctx, g.id, g.activation, reminderChange{})
				if err == nil {
					err = all.due(r.Method)
				}
				if err != nil {
					return err
				}
				return DeleteSlot(ctx, field)
			},
			Encode:  func(any) ([]byte, bool) { return nil, true },
			Restore: func(any, []byte) error { return nil },
		})
	}
	g.bound.expiries = append(g.bound.expiries, e)
}

// ExpireField has a grains.State cleared some time after its last save. Generated code calls it after Keep.
func ExpireField[T any](field interface{ keeper() *Keeper[T] }, after time.Duration) {
	k := field.keeper()
	at, ok := k.grain.activation.(ReminderWriter)
	if !ok { // no silo has made the grain
		return
	}
	e, r := &expiry{number: k.number}, expiryReminder(k.number, k.name, after)
	e.renew = func(ctx context.Context, clear bool) error {
		return at.WriteReminders(ctx, saved[T]{k}, func(all Reminders) (_ Reminders, err error) {
			if !clear {
				err = at.Takes(all, r)
			}
			return all.with(reminderChange{r, clear}, time.Now()), err
		})
	}
	e.expire = func(ctx context.Context) error {
		// The write changes nothing. It proves that the reminder is current.
		err := at.WriteReminders(ctx, saved[T]{k}, func(all Reminders) (Reminders, error) { return all, all.due(r.Method) })
		if err != nil {
			return err
		}
		return ClearField(ctx, field)
	}
	k.grain.bound.expiries = append(k.grain.bound.expiries, e)
}

// expiryMethod returns the method that the reminder of a field calls. It does nothing if the field no longer expires.
func expiryMethod(number uint32) Handler {
	return &Method[Tick, struct{}]{
		Number: number, Name: "ExpireState", Traits: Traits{Reminder: true}, Result: EmptyCodec,
		Args: Codec[Tick]{ // the reminder says what is due
			Append: func(b []byte, _ Tick) []byte { return b },
			Decode: func([]byte) (Tick, error) { return Tick{}, nil },
		},
		Do: func(ctx context.Context, impl any, _ Tick) (none struct{}, err error) {
			g := impl.(Implementation).self()
			if e := g.expiryOf(number - expiryMethods); e != nil {
				err = e.expire(ctx)
			}
			if errors.Is(err, errNotDue) { // the silo tries again, unless the reminder was replaced
				err = fmt.Errorf("%w: it was written meanwhile, or the clock has gone back", err)
			}
			return none, err
		},
	}
}
