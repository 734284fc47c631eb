package wire

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// A grain's reminders and its pending durable calls (durable_call.go) are one list, Reminders. The list is a hidden field of the grain's
// transactional state, so it changes as part of the caller's transaction. All changes through SetReminder, ClearReminder and Post
// end up in changeReminders, in a turn of that grain. Other callers reach it through remind, a method that every kind has. This
// file only maintains the list: package cluster/reminder makes the calls when they are due.
//
// An entry that needs no further delivery may stay in the list for a while. The host knows which entries those are
// (ReminderKeeper.Finished). Listings omit them, and the next change removes them. The list also has a reminder for each field
// with a time to live (expire.go). If such an expiry is cancelled, its entry is kept with a time in the far future, because a
// missing entry would be recreated.

// Schedule specifies when a reminder's method is called. One of Cron, Period, At and In is set.
type Schedule struct {
	Cron   string
	Period time.Duration
	At     time.Time
	In     time.Duration
	// Tries is the maximum number of attempts for one tick; 0 and 1 both mean a single attempt. Pause is the delay before the
	// first retry, and doubles with each further retry.
	Tries int
	Pause time.Duration
}

// Retry returns the schedule with retries, using exponential backoff that starts at delay.
func (s Schedule) Retry(attempts int, delay time.Duration) Schedule {
	s.Tries = attempts
	s.Pause = delay
	return s
}

func (s Schedule) recurs() bool { return s.Cron != "" || s.Period != 0 }

// Tick is the argument of a reminder's method.
type Tick struct {
	// Due is when the tick was due.
	Due time.Time
	// Missed is the number of earlier ticks that were skipped, because no silo could deliver them.
	Missed int64
	// Try is the number of failed attempts for this tick so far, starting at 0.
	Try int64
}

// Reminder is one entry in a grain's list: the schedule of a method, or a pending durable call.
//
//pb:options check=.dropBareKey
type Reminder struct {
	Method   uint32    `pb:"1,cast"` // the number of the method that is called
	Name     string    `pb:"2"`      // the method's name when the reminder was set; see SplitName
	Schedule Schedule  `pb:"5=Cron 6=Period,zigzag 7=At 8=In,zigzag 9=Tries,zigzag 10=Pause,zigzag"`
	Set      time.Time `pb:"3"` // when the reminder was set; periods count from then
	ID       uint64    `pb:"4"` // differs from the ID of every earlier reminder of the method
	// Post marks a durable call, which is retried with Args until it succeeds. To is the called grain, or the zero ID for the
	// grain that stores the reminder. Without Post, silos use Args to mark a recurring reminder whose first tick has not been
	// delivered: see firstTickPendingMarker.
	Post   bool    `pb:"11"`
	Args   []byte  `pb:"12,copy"`
	Values *Values `pb:"13,once,get=DecodeValues"`
	To     ID      `pb:"14=Kind 16=Key,if=!v.To.IsZero()"`
}

// Reminders is the list of one grain: a reminder for each method that has a schedule, and the pending durable calls.
type Reminders []Reminder

// Reserved method and state numbers, which generated code never uses. Every kind has them.
const (
	reservedMethods = 1 << 28
	// ReminderState is the number under which a grain's reminders are stored in its transactional state.
	ReminderState = 1 << 28
)

// ReminderCodec is the encoding of a grain's reminders.
var ReminderCodec = Codec[Reminders]{Append: appendReminders, Decode: decodeReminders, Clone: cloneReminders}

func cloneReminders(all Reminders) Reminders { return slices.Clone(all) }

func appendReminders(b []byte, all Reminders) []byte { return putReminders(b, &reminderList{all}) }

func decodeReminders(b []byte) (Reminders, error) {
	var list reminderList
	err := consumeReminders(b, &list)
	return list.all, err // the reminders before a malformed one are still returned
}

//pb:message Reminders reminderList 1=all
type reminderList struct{ all Reminders }

// dropBareKey clears To if it has a key but no kind, so that it refers to the grain itself.
func (r *Reminder) dropBareKey() error {
	if r.To.kind == "" {
		r.To = ID{}
	}
	return nil
}

// reminderChange sets a reminder, or clears the reminder of a method or with an ID. With method number zero, nothing is changed,
// and the grain's reminders are returned without their arguments.
//
//pb:options decode=decodeReminderChange check=.dropBareKey order=1-14,16
type reminderChange struct {
	Reminder `pb:"inline"`
	clear    bool `pb:"15"`
}

func appendReminderChange(b []byte, c reminderChange) []byte { return putReminderChange(b, &c) }

var reminderErrors = ErrorTable{Package: "github.com/martinelli-go/martinelli/grains", Errors: []ErrorEntry{
	ErrorStruct(1, Codec[*Invalid]{Append: putInvalid, Decode: decodeInvalid}),
	Sentinel(2, errTooManyDurableCalls),
	Sentinel(3, errDurableCallTooLarge),
	Sentinel(4, ErrUpgradeUnfinished),
}}

// remind is the method by which a grain's reminders are changed from elsewhere. Its initializer must not copy another variable:
// Go would do that when the program starts, and would therefore link the method and its codecs into every browser program.
var remind = Method[reminderChange, Reminders]{
	Number: reservedMethods, Name: "SetReminder", Errors: &reminderErrors,
	Args:   Codec[reminderChange]{Append: appendReminderChange, Decode: decodeReminderChange},
	Result: Codec[Reminders]{Append: appendReminders, Decode: decodeReminders, Clone: cloneReminders},
	Do: func(ctx context.Context, impl any, c reminderChange) (Reminders, error) {
		if c.Post { // a client may have forged the origin
			c.Values = c.Values.From(OriginOf(ctx))
		} else {
			c.Values = nil
		}

		g := impl.(Implementation).self()
		return changeReminders(ctx, g.id, g.activation, c)
	},
}

// IsAboutReminders reports whether a method only lists or changes its grain's reminders and durable calls.
func IsAboutReminders(m Handler) bool {
	_, ok := m.(*Method[reminderChange, Reminders])
	return ok
}

// Subject returns the method name under which rules and authorization hooks check a call. That is usually the name of the called method. A
// request that sets or clears a reminder, or stores a durable call, has the name of the method that silos would call. An error
// means that the method cannot be called in that way.
func (k *GrainKind) Subject(method Handler, args []byte) (name string, err error) {
	if !IsAboutReminders(method) {
		return method.Info().Name, nil
	}

	c, err := decodeReminderChange(args)
	if err != nil || c.Method == 0 {
		return "Reminders", nil // the method itself reports invalid arguments
	}

	m := k.Method(c.Method)
	if c.Method >= embeddedMethods {
		m = k.storedMethod(&c)
	}

	switch {
	// Only a grain's own turn stores a call for another grain, and that does not go through this check.
	case !c.To.IsZero():
		return "", fmt.Errorf("a call for %s is not kept here", c.To)
	case c.clear && (m == nil || c.ID != 0 || c.IsDelayed()): // it may be a call for another grain, or of another method
		return "ClearReminder", nil
	// A stored call requires a durable method, and a schedule a reminder method. Clearing requires neither.
	case m == nil || !c.clear && (c.Post && !m.Info().Durable || !c.Post && !m.Info().Reminder):
		return "", fmt.Errorf("method number %d is not called by silos", c.Method)
	}

	return m.Info().Name, nil
}

// ReminderKeeper is implemented by an activation that tracks the state of its grain's reminders.
type ReminderKeeper interface {
	// Finished reports whether a reminder needs no more delivery.
	Finished(r Reminder) bool
	// Takes is the admission check. It returns an error if r cannot be stored in addition to all.
	Takes(all Reminders, r Reminder) error
}

// reminderLocker is an activation whose reminders several goroutines of one transaction may use, as the goroutines of
// grains.Parallel do.
type reminderLocker interface {
	// LockReminders waits until no other goroutine uses the reminders in the attempt of ctx.
	LockReminders(ctx context.Context) (unlock func())
}

// capacityWaiter is an activation whose durable calls may finish while another one is being stored.
type capacityWaiter interface {
	// AwaitRoom returns true when one of the calls in all has finished, and false if none is expected to finish soon.
	AwaitRoom(ctx context.Context, all Reminders) bool
}

// Reminds reports whether the cell of a grain's reminders contains the reminder with that ID, both in its committed value and in
// the draft of an open transaction, if there is one.
func Reminds(c Cell, id uint64) bool {
	reminders, ok := c.(cell[Reminders])
	hasID := func(r Reminder) bool { return r.ID == id }
	return ok && slices.ContainsFunc(reminders.value, hasID) && (!reminders.drafted || slices.ContainsFunc(reminders.draft, hasID))
}

// errNothingToClear stops an update of an empty list. That avoids a deletion, for which the grain's next transaction would have
// to wait.
var errNothingToClear = errors.New("no reminder")

// changeReminders changes the reminders of a grain, in its turn. Inside a transaction, the change is part of that transaction.
// Each change also removes the finished reminders, so that they use no capacity while the grain keeps its turn.
func changeReminders(ctx context.Context, id ID, activation Activation, c reminderChange) (all Reminders, err error) {
	// No struct declares the list, so its field is created on first use.
	listCell, ok := activation.Field(ReminderState, func() Cell {
		return cell[Reminders]{&Slot[Reminders]{grain: &Core{id: id, activation: activation}, number: ReminderState, name: "reminders", codec: ReminderCodec}}
	}).(cell[Reminders])
	tracker, isTracker := activation.(ReminderKeeper)
	if !ok || !isTracker {
		return nil, ErrUnsupported
	}
	if err := c.normalize(activation, id); err != nil {
		return nil, err
	}
	if err := c.toOwnMethod(activation, id); err != nil {
		return nil, err
	}

	if c.Method != 0 && !c.clear && !c.Post {
		if err := activation.Schedulable(c.Schedule); err != nil {
			return nil, err
		}
	}

	if !c.Post {
		c.Args = firstTickPendingMarker(activation, c.Schedule)
	}

	access := ChangesReminders
	if c.Method == 0 {
		access = ListsReminders
	}

	err = activation.Atomic(ctx, Closure{
		Reminders: access,
		Run: func(ctx context.Context) (err error) {
			if locker, ok := activation.(reminderLocker); ok {
				defer locker.LockReminders(ctx)()
			}

			if c.Method == 0 {
				all, err = ReadSlot[Reminders](ctx, listCell)
				all = slices.DeleteFunc(all.forListing(), tracker.Finished)
				return err
			}

			empty := false
			err = UpdateSlot(ctx, listCell, func(r *Reminders) error {
				if c.clear && len(*r) == 0 {
					return errNothingToClear
				}

				*r = slices.DeleteFunc(*r, tracker.Finished).withoutReplaced(c)
				if !c.clear {
					err := tracker.Takes(*r, c.Reminder)

					// The wait for capacity is inside the transaction, and not between two transactions, because only a call's
					// first transaction is protected against running twice.
					for w, canWait := activation.(capacityWaiter); canWait && err == errTooManyDurableCalls && w.AwaitRoom(ctx, *r); {
						*r = slices.DeleteFunc(*r, tracker.Finished)
						err = tracker.Takes(*r, c.Reminder)
					}

					if err != nil {
						return err
					}
				}

				*r = r.withChange(c, time.Now())
				empty = len(*r) == 0
				return nil
			})
			if errors.Is(err, errNothingToClear) {
				return nil
			}
			if err != nil || !empty {
				return err
			}
			if err := DeleteSlot[Reminders](ctx, listCell); !errors.Is(err, ErrUnsupported) { // otherwise the empty list is stored
				return err
			}

			return nil
		},
		// The list is the reply of remind. The ledger keeps it for a retry of that call.
		Encode: func(codec any) ([]byte, bool) {
			c, ok := codec.(Codec[Reminders])
			if !ok {
				return nil, false
			}
			return c.Append(nil, all), true
		},
		Restore: func(codec any, b []byte) (err error) {
			c, ok := codec.(Codec[Reminders])
			if !ok {
				return ErrReplyLost
			}

			all, err = c.Decode(b)
			return err
		},
	})

	return all, err
}

// firstTickPendingMarker returns the Args of a new reminder. A recurring reminder has a marker there until a silo has delivered its
// first tick: see package reminder. It gets no marker while any silo runs a release that cannot delete state (see Deleter),
// because that release would never remove the marker.
func firstTickPendingMarker(activation Activation, s Schedule) []byte {
	if d, ok := activation.(Deleter); ok && s.recurs() && d.MayDelete() == nil {
		return []byte{1}
	}
	return nil
}

// withChange returns the reminders after a change. A new schedule replaces the schedule of the same method, and a durable call is
// added. A clear removes the schedule of a method, or the reminder with an ID. An expiry reminder that is cleared by its ID stays
// in the list, and is never due.
func (all Reminders) withChange(c reminderChange, now time.Time) (result Reminders) {
	added := c.Reminder
	added.Set, added.ID = now, rand.Uint64()|1 // the ID is random, not a timestamp: a clock may stand still, or go back when the grain moves
	for _, r := range all {
		// removed is true if the change removes r.
		removed := !c.Post && !r.Post && r.Method == c.Method
		if !c.clear && removed && (r.Schedule.recurs() && r.Schedule == added.Schedule || r.IsAlwaysActive()) {
			return all // so a program that sets the reminder at every start does not postpone its ticks
		}

		if c.clear && c.ID != 0 {
			// GrainKind.Closed, which refuses the calls of clients, checks only c.Method, so an ID alone must not select an expiry
			removed = c.ID == r.ID && isExpiry(c.Method) == isExpiry(r.Method)
			if removed && isExpiry(r.Method) {
				r = withoutExpiry(r, added.ID)
				removed = false
			}
		}

		if !removed {
			result = append(result, r)
		}
	}

	if c.clear {
		return result
	}

	if in := added.Schedule.In; in > 0 {
		added.Schedule.At = now.Add(in)
		added.Schedule.In = 0
	}

	return append(result, added)
}

// forListing returns the reminders as callers may see them: without arguments and values, and without cancelled expiries.
func (all Reminders) forListing() Reminders {
	visible := slices.DeleteFunc(slices.Clone(all), neverExpires)
	for i := range visible {
		visible[i].Args = nil
		visible[i].Values = nil

		switch { // silos record in the schedule that they have postponed a call
		case visible[i].IsDelayed():
			visible[i].Schedule = Schedule{At: visible[i].Schedule.At}
		case visible[i].Post:
			visible[i].Schedule = Schedule{}
		}
	}

	return visible
}

// requestReminderChange changes the reminders of a grain: directly if that grain is the caller and is in its turn, and otherwise
// by a call.
func requestReminderChange(ctx context.Context, target Referrer, c reminderChange) (Reminders, error) {
	if g, ok := target.(Implementation); ok && g.self() != nil {
		return changeOwnReminders(ctx, g.self().id, g.self().activation, c)
	}
	r, ok := target.(interface{ resolveEngine() Engine })
	if !ok {
		return nil, ErrUnbound
	}
	if activation, ok := r.resolveEngine().(Activation); ok && TurnOf(ctx) == target.GrainID() { // a grain's reference to itself
		return changeOwnReminders(ctx, target.GrainID(), activation, c)
	}
	// A node that has the kind translates the method itself, because the grain's silo may run a release that does not.
	if c.Method >= embeddedMethods && hostsKindOf(r.resolveEngine(), target.GrainID()) {
		if err := c.toOwnMethod(r.resolveEngine(), target.GrainID()); err != nil {
			return nil, err
		}
	}

	// The grain would refuse this too, but only in a turn, and it may be unable to grant one.
	if tx, ok := BlockOf(ctx).(writeChecker); ok && c.Method != 0 {
		if err := tx.MayWrite(); err != nil {
			return nil, fmt.Errorf("the reminders and durable calls of %s: %w", target.GrainID(), err)
		}
	}

	return Call(ctx, Ref{r.resolveEngine(), target.GrainID()}, deliveryMethodOf(c), c)
}

// writeChecker is a Block that knows whether its transaction is read-only.
type writeChecker interface{ MayWrite() error }

// changeOwnReminders changes the reminders of the calling grain. A context that has outlived its turn, and a function of grains.Parallel,
// call the grain like any other caller.
func changeOwnReminders(ctx context.Context, id ID, activation Activation, c reminderChange) (Reminders, error) {
	if !outlivesTurn(ctx, activation) {
		all, err := changeReminders(ctx, id, activation, c)
		if !errors.Is(err, ErrTurnOver) && !errors.Is(err, ErrUnsupported) { // the turn may end at any moment
			return all, err
		}
	}

	return Call(ctx, Ref{engine: activation, id: id}, deliveryMethodOf(c), c)
}

// SetReminder makes silos call a method of a grain on a schedule, which replaces the method's previous schedule.
func SetReminder(ctx context.Context, target Referrer, method Handler, s Schedule) error {
	info := method.Info()
	_, err := requestReminderChange(ctx, target, reminderChange{Reminder: Reminder{Method: numberOf(target, info), Name: info.Name, Schedule: s}})
	return err
}

// ClearReminder removes the schedule of a method.
func ClearReminder(ctx context.Context, target Referrer, method Handler) error {
	info := method.Info()
	cleared := Reminder{Method: numberOf(target, info)}
	if cleared.Method >= embeddedMethods {
		cleared.Name = info.Name
	}

	_, err := requestReminderChange(ctx, target, reminderChange{Reminder: cleared, clear: true})
	return err
}

// numberOf is like numberAt, for a reference. It accepts a reference that is nil or that no node has created, which
// requestReminderChange refuses later.
func numberOf(target Referrer, method MethodInfo) uint32 {
	if g, ok := target.(Implementation); target == nil || ok && g.self() == nil {
		return method.Number
	}
	return numberAt(target.GrainID(), method)
}

// EndReminder clears one of a grain's reminders, if it exists.
func EndReminder(ctx context.Context, target Referrer, r Reminder) error {
	_, err := requestReminderChange(ctx, target, reminderChange{Reminder: Reminder{Method: r.Method, ID: r.ID}, clear: true})
	return err
}

// RemindersOf returns the reminders of a grain.
func RemindersOf(ctx context.Context, target Referrer) (Reminders, error) {
	return requestReminderChange(ctx, target, reminderChange{})
}
