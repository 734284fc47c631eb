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

// This file deletes the states of grains that have a time to live. Generated code registers each such field with ExpireSlot or
// ExpireField. The field has a reminder, which each write resets, and whose tick (expiryMethod) deletes the value. The reminder
// of a txn.State changes in the same transaction as the write. The reminder of a grains.State is set before the value is saved,
// and cleared after the value is cleared. So no value lacks a reminder, or has the reminder of an earlier value.
//
// That invariant breaks if either the ledger, which holds the reminders, or a provider is rolled back to an earlier state without
// the other. So a grains.State is also stored with its expiry time. A tick that fires before that time is postponed, and a scan
// of the stored states (the backfill) creates the missing reminders.
//
// Release 0.3 renews the reminder, but does not know the stored time. It drops that time, unless the value has a field of type
// Unknown, which preserves fields that a build does not know. Then it writes the old time back, and nothing in the record shows
// this. So the stored time of such a value is only a lower bound: see expiry.keepsUnknown.

// expiryMethods plus the number of a field is the number of the method that deletes it. The range has 1<<20 numbers.
const expiryMethods = reservedMethods + 1<<20

func isExpiry(method uint32) bool { return method>>20 == expiryMethods>>20 }

// ReminderWriter is an [Activation] that can change its reminders without a transaction. A save must not begin a transaction: the
// transaction would use up the id of the call that saves, which identifies only one transaction (see BlockID), and OnDeactivate
// cannot have a transaction.
type ReminderWriter interface {
	ReminderKeeper
	// WriteReminders replaces the reminders by compare-and-swap, if ctx's turn may save s.
	WriteReminders(ctx context.Context, s Saved, change func(Reminders) (Reminders, error)) error
	// Restored returns the time when the cluster was restored, if a provider stores the grain's states. Otherwise it returns the
	// zero time.
	Restored() time.Time
}

// expiry describes how one field expires. Its behaviour is in function values, so that a program without such a field does not
// link the code of reminders.
type expiry struct {
	number uint32
	ttl    time.Duration
	value  any // points to the value of a grains.State; nil for a txn.State
	// renew sets the reminder, or clears it.
	renew func(ctx context.Context, clear bool) error
	// expire deletes the value, if its reminder is due. It then ends the activation, whose memory may hold data derived from
	// the value.
	expire func(context.Context) error
}

// keepsUnknown reports whether the value is a struct with a field of type Unknown, so that its stored time may be too early.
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

// expiryTimeOf returns the expiry time of a value of the field that is saved now, in milliseconds since 1970, or 0 if the field
// does not expire.
func (c *Core) expiryTimeOf(number uint32) int64 {
	if e := c.expiryOf(number); e != nil {
		return time.Now().Add(e.ttl).UnixMilli()
	}
	return 0
}

// renew sets or clears the reminder of a field, if the field expires.
func (c *Core) renew(ctx context.Context, number uint32, clear bool) error {
	if e := c.expiryOf(number); e != nil {
		return e.renew(ctx, clear)
	}
	return nil
}

// expiryReminder returns the reminder that deletes a field. It is retried indefinitely, because a provider may be down for a long
// time, and an upgrade may prevent transactions from deleting.
func expiryReminder(number uint32, name string, ttl time.Duration) Reminder {
	return Reminder{Method: expiryMethods + number, Name: "expiry of " + name, Schedule: Schedule{In: ttl}.Retry(math.MaxInt32, time.Second)}
}

var errNotDue = errors.New("the state does not expire yet")

// checkDue returns errNotDue unless the method has a reminder that is due.
func (all Reminders) checkDue(method uint32) error {
	if !slices.ContainsFunc(all, func(r Reminder) bool { return r.Method == method && !time.Now().Before(r.Schedule.At) }) {
		return errNotDue
	}
	return nil
}

// ExpireSlot arranges for a txn.State to be deleted ttl after its last update. Generated code calls it after Bind.
func ExpireSlot[T any](field interface{ slot() *Slot[T] }, ttl time.Duration) {
	s := field.slot()
	g, r := s.grain, expiryReminder(s.number, s.name, ttl)
	e := &expiry{number: s.number, ttl: ttl}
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
				// An empty change only reads the reminders. The read is in the same transaction as the deletion, so no write can
				// renew the value between the two.
				all, err := changeReminders(ctx, g.id, g.activation, reminderChange{})
				if err == nil {
					err = all.checkDue(r.Method)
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

// ExpireField arranges for a grains.State to be cleared ttl after its last save. Generated code calls it after Keep.
func ExpireField[T any](field interface{ keeper() *Keeper[T] }, ttl time.Duration) {
	k := field.keeper()
	e, r := &expiry{number: k.number, ttl: ttl, value: k.value}, expiryReminder(k.number, k.name, ttl)
	k.grain.bound.expiries = append(k.grain.bound.expiries, e)
	writer, ok := k.grain.activation.(ReminderWriter)
	if !ok { // the grain was not created by a silo
		e.renew = func(context.Context, bool) error { return nil }
		return
	}

	e.renew = func(ctx context.Context, clear bool) error {
		return writer.WriteReminders(ctx, saved[T]{k}, func(all Reminders) (_ Reminders, err error) {
			if !clear {
				err = writer.Takes(all, r) // fails if the grain has no capacity for the reminder
			}
			return all.withChange(reminderChange{r, clear}, time.Now()), err
		})
	}

	e.expire = func(ctx context.Context) error {
		if due, err := e.isDue(ctx, writer, saved[T]{k}, k.expiresAt()); !due {
			return err
		}
		defer k.grain.activation.DeactivateFor(DeactivatedStateExpired)
		return ClearField(ctx, field)
	}
}

// isDue reports whether a grains.State should be cleared now. Both its reminder and expiresAt, the expiry time that is stored
// with the value, must be due. If the reminder is not due, the error is errNotDue. If only expiresAt is still in the future,
// isDue postpones the reminder until then.
func (e *expiry) isDue(ctx context.Context, writer ReminderWriter, s Saved, expiresAt time.Time) (due bool, _ error) {
	// Release 0.3 may have saved the value without its expiry time, or with an old one, after the backup from which the ledger
	// was restored. So the value gets its full TTL, counted from the restore. Without a restore, that time is long past.
	if earliest := writer.Restored().Add(e.ttl); earliest.After(expiresAt) && s.Version() != "" && (expiresAt.IsZero() || e.keepsUnknown()) {
		expiresAt = earliest
	}

	// Even a write that changes nothing proves that the reminder is current.
	err := writer.WriteReminders(ctx, s, func(all Reminders) (Reminders, error) {
		err := all.checkDue(expiryMethods + e.number)
		due = !time.Now().Before(expiresAt)
		if !due {
			all, _ = Store{Number: e.number, Name: s.Name()}.WithExpiry(all, expiresAt, true)
		}

		return all, err
	})

	return due && err == nil, err
}

// WithExpiry returns the reminders of a grain, including one that deletes the store's value at expiresAt. Unless replace is set,
// it keeps an existing reminder that is consistent with expiresAt.
func (s Store) WithExpiry(all Reminders, expiresAt time.Time, replace bool) (_ Reminders, changed bool) {
	r := expiryReminder(s.Number, s.Name, max(time.Until(expiresAt), time.Millisecond))
	if !replace && slices.ContainsFunc(all, func(other Reminder) bool { return other.Method == r.Method && s.matchesExpiry(other, expiresAt) }) {
		return all, false
	}
	return all.withChange(reminderChange{Reminder: r}, time.Now()), true
}

// neverUnix is the time that an expiry reminder gets when ClearReminder cancels it, so that the value is kept. The reminder is
// not removed, because a missing reminder would look lost, and would be recreated.
const neverUnix = 7258118400 // the year 2200, in seconds since 1970

// withoutExpiry returns r as the reminder of a value that no longer expires. Its Args record when the value would have expired, in
// milliseconds since 1970.
func withoutExpiry(r Reminder, id uint64) Reminder {
	r.Args = binary.AppendVarint(nil, r.Schedule.At.UnixMilli())
	r.Schedule.At = time.Unix(neverUnix, 0)
	r.ID = id
	return r
}

// matchesExpiry reports whether r may be the reminder of a value whose stored expiry time is expiresAt. A reminder that is too
// early matches, because its tick postpones it.
func (s Store) matchesExpiry(r Reminder, expiresAt time.Time) bool {
	if neverExpires(r) { // a write after the cancellation makes the value expire again
		due, _ := binary.Varint(r.Args)
		return expiresAt.UnixMilli() <= due
	}
	return s.keepsUnknown || r.Schedule.At.Before(expiresAt.Add(time.Second))
}

// neverExpires reports whether r only records that a value does not expire.
func neverExpires(r Reminder) bool { return isExpiry(r.Method) && r.Schedule.At.Unix() == neverUnix }

// The stored value of an expiring grains.State ends with a field whose number no type uses. The field holds the expiry time in
// milliseconds since 1970, as 8 little-endian bytes. Builds that do not know it treat it like any unknown field.
const expiryField, expiryFieldBytes = layerField + 1, 3 + 1 + 8

// AppendExpiry appends the expiry time to a value, unless the time is zero.
func AppendExpiry(value []byte, expiresAt time.Time) []byte {
	if expiresAt.IsZero() {
		return value
	}
	return protowire.AppendBytes(protowire.AppendTag(value, expiryField, protowire.BytesType),
		binary.LittleEndian.AppendUint64(nil, uint64(expiresAt.UnixMilli())))
}

// CutExpiry is the inverse of AppendExpiry.
func CutExpiry(stored []byte) (value []byte, expiresAt time.Time) {
	offset := len(stored) - expiryFieldBytes
	if offset < 0 {
		return stored, expiresAt
	}
	if number, _, _ := protowire.ConsumeTag(stored[offset:]); number != expiryField {
		return stored, expiresAt
	}

	fields := stored[:offset] // these parse, unless the apparent expiry field lies inside the value's last field
	if offset > 0 && fields[0] == noDowngrade {
		fields = fields[1:]
	}

	if EachField(fields, func(Field) error { return nil }) != nil {
		return stored, expiresAt
	}

	return stored[:offset:offset], time.UnixMilli(int64(binary.LittleEndian.Uint64(stored[len(stored)-8:])))
}

// expiryMethod returns the method that the reminder of a field calls. It does nothing if the field no longer expires.
func expiryMethod(number uint32) Handler {
	return &Method[Tick, struct{}]{
		Number: number, Name: "ExpireState", Traits: Traits{Reminder: true}, Result: EmptyCodec,
		Args: Codec[Tick]{ // no arguments: the reminder identifies the field
			Append: func(b []byte, _ Tick) []byte { return b },
			Decode: func([]byte) (Tick, error) { return Tick{}, nil },
		},
		Do: func(ctx context.Context, impl any, _ Tick) (none struct{}, err error) {
			g := impl.(Implementation).self()
			if e := g.expiryOf(number - expiryMethods); e != nil {
				err = e.expire(ctx)
			}
			if errors.Is(err, errNotDue) { // the silo retries, unless the reminder was replaced
				err = fmt.Errorf("%w: it was written meanwhile, or the clock has gone back", err)
			}

			return none, err
		},
	}
}
