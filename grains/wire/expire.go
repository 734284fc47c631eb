package wire

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file deletes the states of grains that have a time to live. Generated code registers each such field with ExpireSlot
// or ExpireField. The field has a reminder, which each write sets anew, and whose tick (expiryMethod) deletes the value. The
// reminder of a txn.State changes in the atomic block of the write. That of a grains.State is set before the save, and
// cleared after the value. So no value lacks a reminder, or has the reminder of an earlier value.
//
// That fails if the ledger, which has the reminders, or a provider goes back in time without the other. So a grains.State is
// also stored with the time at which it expires. A tick that comes before that time is put off, and a scan of the stored
// states (the backfill) makes the reminders that are missing.
//
// Release 811117a renews the reminder, but does not know the stored time. It drops that time, unless the value has a field
// of type Unknown. Then it writes the old time back, and nothing in the record shows this. So the stored time of such a
// value is only a lower bound: see expiry.keepsUnknown.

// expiryMethods plus the number of a field is the number of the method that deletes it. The range has 1<<20 numbers.
const expiryMethods = reservedMethods + 1<<20

func isExpiry(method uint32) bool { return method>>20 == expiryMethods>>20 }

// ReminderWriter is an [Activation] that can change its reminders without a block. A save must not begin one: that would
// take the id of its call, and OnDeactivate can have none.
type ReminderWriter interface {
	ReminderKeeper
	// WriteReminders replaces the reminders by compare-and-swap, if ctx's turn may save s.
	WriteReminders(ctx context.Context, s Saved, change func(Reminders) (Reminders, error)) error
	// Restored is when the cluster was restored, if a provider has the grain's states. Otherwise it is zero.
	Restored() time.Time
}

// expiry is how one field expires. Its behaviour is in function values, so that a program without such a field does not link
// the code of reminders.
type expiry struct {
	number uint32
	after  time.Duration
	value  any // points to the value of a grains.State; nil for a txn.State
	// renew sets the reminder, or clears it.
	renew func(ctx context.Context, clear bool) error
	// expire deletes the value, if its reminder is due. It then ends the activation, whose memory may hold data derived from
	// the value.
	expire func(context.Context) error
}

// keepsUnknown says whether the value is a struct with a field of type Unknown, so that its stored time may be too early.
func (e *expiry) keepsUnknown() bool {
	if e.value == nil {
		return false
	}

	t := reflect.TypeOf(e.value).Elem()
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		if t.Field(i).Type == reflect.TypeOf(Unknown{}) {
			return true
		}
	}

	return false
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

// endOf returns when a value of a field expires that is saved now, in milliseconds since 1970; 0 for never.
func (c *Core) endOf(number uint32) int64 {
	if e := c.expiryOf(number); e != nil {
		return time.Now().Add(e.after).UnixMilli()
	}
	return 0
}

// renew sets or clears the reminder of a field, if that expires.
func (c *Core) renew(ctx context.Context, number uint32, clear bool) error {
	if e := c.expiryOf(number); e != nil {
		return e.renew(ctx, clear)
	}
	return nil
}

// expiryReminder returns the reminder that deletes a field. It is retried without end: a provider may be down for long, and
// an upgrade may keep blocks from deleting.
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
	e := &expiry{number: s.number, after: after}
	e.renew = func(ctx context.Context, clear bool) error {
		_, err := changeReminders(ctx, g.id, g.activation, reminderChange{r, clear})
		return err
	}

	e.expire = func(ctx context.Context) error {
		deleted := false // set before the commit, whose outcome may stay unknown
		defer func() {
			if deleted {
				g.activation.DeactivateFor(DeactivatedStateExpired)
			}
		}()

		return g.activation.Atomic(ctx, Closure{
			Run: func(ctx context.Context) error {
				// The zero change only reads the reminders. That is in the block of the deletion, so no write can renew the
				// value between the two.
				all, err := changeReminders(ctx, g.id, g.activation, reminderChange{})
				if err == nil {
					err = all.due(r.Method)
				}

				if err != nil {
					return err
				}

				deleted = true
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
	e, r := &expiry{number: k.number, after: after, value: k.value}, expiryReminder(k.number, k.name, after)
	k.grain.bound.expiries = append(k.grain.bound.expiries, e)
	at, ok := k.grain.activation.(ReminderWriter)
	if !ok { // no silo has made the grain
		e.renew = func(context.Context, bool) error { return nil }
		return
	}

	e.renew = func(ctx context.Context, clear bool) error {
		return at.WriteReminders(ctx, saved[T]{k}, func(all Reminders) (_ Reminders, err error) {
			if !clear {
				err = at.Takes(all, r)
			}
			return all.with(reminderChange{r, clear}, time.Now()), err
		})
	}

	e.expire = func(ctx context.Context) error {
		if due, err := e.isDue(ctx, at, saved[T]{k}, k.expires()); !due {
			return err
		}
		defer k.grain.activation.DeactivateFor(DeactivatedStateExpired)
		return ClearField(ctx, field)
	}
}

// isDue says whether a grains.State is to be cleared now. Both its reminder and end must be due. end is the time of expiry
// that is stored with the value. If the reminder is not due, the error is errNotDue. If only end has not come yet, isDue
// moves the reminder there.
func (e *expiry) isDue(ctx context.Context, at ReminderWriter, s Saved, end time.Time) (due bool, _ error) {
	// Release 811117a may have saved the value without its time of expiry, or with an old one, after the backup from which the
	// ledger was restored. So the value lives for its full time from the restore on. Without a restore, that is long past.
	if least := at.Restored().Add(e.after); least.After(end) && s.Version() != "" && (end.IsZero() || e.keepsUnknown()) {
		end = least
	}

	// Even a write that changes nothing proves that the reminder is current.
	err := at.WriteReminders(ctx, s, func(all Reminders) (Reminders, error) {
		err := all.due(expiryMethods + e.number)
		due = !time.Now().Before(end)
		if !due {
			all, _ = Store{Number: e.number, Name: s.Name()}.WithExpiry(all, end, true)
		}

		return all, err
	})

	return due && err == nil, err
}

// WithExpiry returns the reminders of a grain, including one that deletes the store's value at end. Unless replace is set,
// it keeps an existing reminder that fits end.
func (s Store) WithExpiry(all Reminders, end time.Time, replace bool) (_ Reminders, changed bool) {
	r := expiryReminder(s.Number, s.Name, max(time.Until(end), time.Millisecond))
	if !replace && slices.ContainsFunc(all, func(other Reminder) bool { return other.Method == r.Method && s.fits(other, end) }) {
		return all, false
	}
	return all.with(reminderChange{Reminder: r}, time.Now()), true
}

// never is the time that an expiry's reminder gets when ClearReminder withdraws it, so that the value stays. The reminder is
// not removed, because a missing one would look lost, and be made again.
const never = 7258118400 // the year 2200, in seconds since 1970

// withoutExpiry returns r as the reminder of a value that no longer expires. Its Args say when the value would have expired, in
// milliseconds since 1970.
func withoutExpiry(r Reminder, id uint64) Reminder {
	r.Args = binary.AppendVarint(nil, r.Schedule.At.UnixMilli())
	r.Schedule.At = time.Unix(never, 0)
	r.ID = id
	return r
}

// fits says whether a reminder may be that of a value whose stored time of expiry is end. One that is early is put off by
// its tick.
func (s Store) fits(r Reminder, end time.Time) bool {
	if neverExpires(r) { // a write since the withdrawal makes the value expire again
		due, _ := binary.Varint(r.Args)
		return end.UnixMilli() <= due
	}
	return s.keepsUnknown || r.Schedule.At.Before(end.Add(time.Second))
}

// neverExpires reports whether r only notes that a value does not expire.
func neverExpires(r Reminder) bool { return isExpiry(r.Method) && r.Schedule.At.Unix() == never }

// The stored value of a grains.State that expires ends with a field that no type has. It has 8 bytes, little-endian: when the
// value expires, in milliseconds since 1970. Builds that do not know it treat it as any unknown field.
const endField, endBytes = layerField + 1, 3 + 1 + 8

// AppendExpiry adds the time at which a value expires, unless that is zero.
func AppendExpiry(value []byte, end time.Time) []byte {
	if end.IsZero() {
		return value
	}
	return protowire.AppendBytes(protowire.AppendTag(value, endField, protowire.BytesType), binary.LittleEndian.AppendUint64(nil, uint64(end.UnixMilli())))
}

// CutExpiry is the inverse of AppendExpiry.
func CutExpiry(stored []byte) (value []byte, end time.Time) {
	at := len(stored) - endBytes
	if at < 0 {
		return stored, end
	}
	if number, _, _ := protowire.ConsumeTag(stored[at:]); number != endField {
		return stored, end
	}

	fields := stored[:at] // they parse, unless the seeming end field lies inside the value's last field
	if at > 0 && fields[0] == noWayBack {
		fields = fields[1:]
	}

	if EachField(fields, func(Field) error { return nil }) != nil {
		return stored, end
	}

	return stored[:at:at], time.UnixMilli(int64(binary.LittleEndian.Uint64(stored[len(stored)-8:])))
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
