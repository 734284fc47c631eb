package wire

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// A grain's reminders and its waiting durable calls (post.go) are one list, Reminders. The list is a hidden field of the
// grain's transactional state, so it changes together with the caller's atomic block. All changes through SetReminder,
// ClearReminder and Post end in changeReminders, in a turn of that grain. Other callers reach it through remind, a method
// that every kind has. This file only keeps the list: package cluster/reminder makes the calls when they are due.
//
// An entry that needs no more delivery may stay in the list for a while. The host knows which those are
// (ReminderKeeper.Finished). Listings leave them out, and the next change removes them. The list also has a reminder for each
// field with a time to live (expire.go). If such an expiry is withdrawn, its entry is kept with a time that never comes,
// because a missing one would be made again.

// Schedule says when a reminder's method is called. One of Cron, Period, At and In is set.
type Schedule struct {
	Cron   string
	Period time.Duration
	At     time.Time
	In     time.Duration
	// Tries is how often the method is called for one tick while it fails, 0 and 1: once. Pause is between the first
	// two; it doubles from then on.
	Tries int
	Pause time.Duration
}

// Retry returns the schedule for a method that is called again when it fails.
func (s Schedule) Retry(tries int, pause time.Duration) Schedule {
	s.Tries = tries
	s.Pause = pause
	return s
}

func (s Schedule) recurs() bool { return s.Cron != "" || s.Period != 0 }

// Tick is what the method of a reminder is called with.
type Tick struct {
	// Due is when the tick was due.
	Due time.Time
	// Missed is how many ticks before it were not delivered, because no silo could.
	Missed int64
	// Try counts the calls for this tick that have failed, from 0 on.
	Try int64
}

// Reminder is what a grain is reminded of.
//
//pb:options check=.dropBareKey
type Reminder struct {
	Method   uint32    `pb:"1,cast"` // the number of the method that is called
	Name     string    `pb:"2"`      // of the method, when the reminder was set; see SplitName
	Schedule Schedule  `pb:"5=Cron 6=Period,zigzag 7=At 8=In,zigzag 9=Tries,zigzag 10=Pause,zigzag"`
	Set      time.Time `pb:"3"` // when it was set: periods begin then
	ID       uint64    `pb:"4"` // differs from that of every earlier one of the method
	// Post is the call of a durable method: it is made until it succeeds, with those arguments. To is whose method that
	// is, the zero ID for the grain that has the reminder. Without Post, silos use Args to mark a new reminder that recurs.
	Post   bool    `pb:"11"`
	Args   []byte  `pb:"12,copy"`
	Values *Values `pb:"13,once,get=DecodeValues"`
	To     ID      `pb:"14=Kind 16=Key,if=!v.To.IsZero()"`
}

// Reminders are all of a grain: one for each method with a schedule, and the calls that wait.
type Reminders []Reminder

// Numbers of methods and of state that no generated code has. Every kind has them.
const (
	reservedMethods = 1 << 28
	// ReminderState is where the reminders of a grain are in its transactional state.
	ReminderState = 1 << 28
)

// ReminderCodec is the encoding of a grain's reminders.
var ReminderCodec = Codec[Reminders]{Append: appendReminders, Decode: decodeReminders, Clone: cloneReminders}

func cloneReminders(all Reminders) Reminders { return slices.Clone(all) }

func appendReminders(b []byte, all Reminders) []byte { return putReminders(b, &reminderList{all}) }

func decodeReminders(b []byte) (Reminders, error) {
	var list reminderList
	err := takeReminders(b, &list)
	return list.all, err // those before a bad one still count
}

//pb:message Reminders reminderList 1=all
type reminderList struct{ all Reminders }

// dropBareKey makes a receiver without a kind the grain itself.
func (r *Reminder) dropBareKey() error {
	if r.To.kind == "" {
		r.To = ID{}
	}
	return nil
}

// reminderChange sets a reminder, or clears one: that of a method, or that of an ID. The zero method stands for none: then
// nothing is changed, and the grain's reminders are returned, without arguments.
//
//pb:options decode=decodeReminderChange check=.dropBareKey order=1-14,16
type reminderChange struct {
	Reminder `pb:"inline"`
	clear    bool `pb:"15"`
}

func appendReminderChange(b []byte, c reminderChange) []byte { return putReminderChange(b, &c) }

var reminderErrors = ErrorTable{Package: "github.com/martinelli-go/martinelli/grains", Errors: []ErrorEntry{
	ErrorStruct(1, Codec[*Invalid]{Append: putInvalid, Decode: decodeInvalid}),
	Sentinel(2, errPosts),
	Sentinel(3, errPostSize),
	Sentinel(4, ErrUpgradeUnfinished),
}}

// remind is the method by which a grain's reminders are changed from elsewhere. It copies no other variable: Go would do that
// when the program starts, and so link the method and its codecs into every page.
var remind = Method[reminderChange, Reminders]{
	Number: reservedMethods, Name: "SetReminder", Errors: &reminderErrors,
	Args:   Codec[reminderChange]{Append: appendReminderChange, Decode: decodeReminderChange},
	Result: Codec[Reminders]{Append: appendReminders, Decode: decodeReminders, Clone: cloneReminders},
	Do: func(ctx context.Context, impl any, c reminderChange) (Reminders, error) {
		if c.Post { // a client may have made up the origin
			c.Values = c.Values.From(OriginOf(ctx))
		} else {
			c.Values = nil
		}

		g := impl.(Implementation).self()
		return changeReminders(ctx, g.id, g.activation, c)
	},
}

// IsAboutReminders says whether a method only lists or changes its grain's reminders and durable calls.
func IsAboutReminders(m Handler) bool {
	_, is := m.(*Method[reminderChange, Reminders])
	return is
}

// Subject returns the method name that rules and hooks are asked about for a call. That is the called method's, except that
// setting or clearing a reminder, or storing a durable call, has the name of the method that silos would call. The error
// says that the method cannot be called in that way.
func (k *GrainKind) Subject(called Handler, args []byte) (name string, err error) {
	if !IsAboutReminders(called) {
		return called.Info().Name, nil
	}

	c, err := decodeReminderChange(args)
	if err != nil || c.Method == 0 {
		return "Reminders", nil // the method says what is wrong with arguments
	}

	m := k.Method(c.Method)
	if c.Method >= embeddedMethods {
		m = k.storedMethod(&c)
	}

	switch {
	// Only a grain's own turn stores a call for another grain, and it does not come this way.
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

// ReminderKeeper is what the activation of a grain knows of its reminders.
type ReminderKeeper interface {
	// Finished says whether a reminder needs no more delivery.
	Finished(r Reminder) bool
	// Takes returns why r cannot be stored beside all, or nil.
	Takes(all Reminders, r Reminder) error
}

// reminderLocker is an activation whose reminders several goroutines of one transaction may use, as those of grains.Parallel do.
type reminderLocker interface {
	// LockReminders waits until no other goroutine uses the reminders in the attempt of ctx.
	LockReminders(ctx context.Context) (unlock func())
}

// roomWaiter is an activation whose durable calls may finish while another one is being stored.
type roomWaiter interface {
	// AwaitRoom returns true when one of all has finished, and false if that is not to be expected soon.
	AwaitRoom(ctx context.Context, all Reminders) bool
}

// Reminds says whether the cell of a grain's reminders has one with that ID, both in its committed value and in the draft of
// an open block, if there is one.
func Reminds(c Cell, id uint64) bool {
	held, ok := c.(cell[Reminders])
	is := func(r Reminder) bool { return r.ID == id }
	return ok && slices.ContainsFunc(held.value, is) && (!held.drafted || slices.ContainsFunc(held.draft, is))
}

// errNothingToClear stops an update of an empty list. That spares a deletion, for which the grain's next block would have to
// wait.
var errNothingToClear = errors.New("no reminder")

// changeReminders changes the reminders of a grain, in its turn. Inside an atomic block the change is a part of that. Each
// change also removes those that are finished, so they take no room while the grain keeps its turn.
func changeReminders(ctx context.Context, id ID, at Activation, c reminderChange) (all Reminders, err error) {
	// No struct declares the list, so its field is made at the first use.
	held, ok := at.Field(ReminderState, func() Cell {
		return cell[Reminders]{&Slot[Reminders]{grain: &Core{id: id, activation: at}, number: ReminderState, name: "reminders", codec: ReminderCodec}}
	}).(cell[Reminders])
	keeper, keeps := at.(ReminderKeeper)
	if !ok || !keeps {
		return nil, ErrUnsupported
	}
	if err := c.normalize(at, id); err != nil {
		return nil, err
	}
	if err := c.toOwnMethod(at, id); err != nil {
		return nil, err
	}

	if c.Method != 0 && !c.clear && !c.Post {
		if err := at.Schedulable(c.Schedule); err != nil {
			return nil, err
		}
	}

	if !c.Post {
		c.Args = unconfirmed(at, c.Schedule)
	}

	access := ChangesReminders
	if c.Method == 0 {
		access = ListsReminders
	}

	err = at.Atomic(ctx, Closure{
		Reminders: access,
		Run: func(ctx context.Context) (err error) {
			if shared, ok := at.(reminderLocker); ok {
				defer shared.LockReminders(ctx)()
			}

			if c.Method == 0 {
				all, err = ReadSlot[Reminders](ctx, held)
				all = slices.DeleteFunc(all.listed(), keeper.Finished)
				return err
			}

			empty := false
			err = UpdateSlot(ctx, held, func(r *Reminders) error {
				if c.clear && len(*r) == 0 {
					return errNothingToClear
				}

				*r = slices.DeleteFunc(*r, keeper.Finished).withoutReplaced(c)
				if !c.clear {
					err := keeper.Takes(*r, c.Reminder)

					// The wait is inside the block, because only a call's first block is protected against repetition.
					for w, waits := at.(roomWaiter); waits && err == errPosts && w.AwaitRoom(ctx, *r); {
						*r = slices.DeleteFunc(*r, keeper.Finished)
						err = keeper.Takes(*r, c.Reminder)
					}

					if err != nil {
						return err
					}
				}

				*r = r.with(c, time.Now())
				empty = len(*r) == 0
				return nil
			})
			if errors.Is(err, errNothingToClear) {
				return nil
			}
			if err != nil || !empty {
				return err
			}
			if err := DeleteSlot[Reminders](ctx, held); !errors.Is(err, ErrUnsupported) { // else the empty list is stored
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

// unconfirmed returns the Args of a new reminder. One that recurs has a marker there until a silo has delivered its first
// tick: see package reminder. It gets none while a silo runs a release that cannot delete, which would never remove the
// marker.
func unconfirmed(at Activation, s Schedule) []byte {
	if d, ok := at.(Deleter); ok && s.recurs() && d.MayDelete() == nil {
		return []byte{1}
	}
	return nil
}

// with returns the reminders after a change. A new schedule replaces that of the same method, and a durable call is added. A
// clear removes the schedule of a method, or the reminder with an ID. The reminder of an expiry that is cleared by its ID
// stays, and is never due.
func (all Reminders) with(c reminderChange, now time.Time) (after Reminders) {
	set := c.Reminder
	set.Set, set.ID = now, rand.Uint64()|1 // not the time: a clock may stand still, or go back when the grain moves
	for _, r := range all {
		// same says that the change removes r.
		same := !c.Post && !r.Post && r.Method == c.Method
		if !c.clear && same && (r.Schedule.recurs() && r.Schedule == set.Schedule || r.IsAlwaysActive()) {
			return all // a program that sets it whenever it starts does not put its ticks off
		}

		if c.clear && c.ID != 0 {
			same = c.ID == r.ID && isExpiry(c.Method) == isExpiry(r.Method) // Closed looks only at c.Method, so the ID alone must not reach an expiry
			if same && isExpiry(r.Method) {
				r = withoutExpiry(r, set.ID)
				same = false
			}
		}

		if !same {
			after = append(after, r)
		}
	}

	if c.clear {
		return after
	}

	if in := set.Schedule.In; in > 0 {
		set.Schedule.At = now.Add(in)
		set.Schedule.In = 0
	}

	return append(after, set)
}

// listed returns the reminders as callers may see them: without arguments and values, and without withdrawn expiries.
func (all Reminders) listed() Reminders {
	told := slices.DeleteFunc(slices.Clone(all), neverExpires)
	for i := range told {
		told[i].Args = nil
		told[i].Values = nil

		switch { // silos note in the schedule that they have postponed a call
		case told[i].IsDelayed():
			told[i].Schedule = Schedule{At: told[i].Schedule.At}
		case told[i].Post:
			told[i].Schedule = Schedule{}
		}
	}

	return told
}

// change changes the reminders of a grain: of the caller itself, which is in its turn, or by a call.
func change(ctx context.Context, to Referrer, c reminderChange) (Reminders, error) {
	if g, ok := to.(Implementation); ok && g.self() != nil {
		return changeOwn(ctx, g.self().id, g.self().activation, c)
	}
	r, ok := to.(interface{ at() Engine })
	if !ok {
		return nil, ErrUnbound
	}
	if own, ok := r.at().(Activation); ok && TurnOf(ctx) == to.GrainID() { // a grain's reference to itself
		return changeOwn(ctx, to.GrainID(), own, c)
	}
	// A node that has the kind translates the method itself, because the grain's silo may run a release that does not.
	if c.Method >= embeddedMethods && hosts(r.at(), to.GrainID()) {
		if err := c.toOwnMethod(r.at(), to.GrainID()); err != nil {
			return nil, err
		}
	}

	// The grain would refuse this too, but only in a turn, which it may be unable to give.
	if in, ok := BlockOf(ctx).(writeChecker); ok && c.Method != 0 {
		if err := in.MayWrite(); err != nil {
			return nil, fmt.Errorf("the reminders and durable calls of %s: %w", to.GrainID(), err)
		}
	}

	return Call(ctx, Ref{r.at(), to.GrainID()}, carrierOf(c), c)
}

// writeChecker is a Block that knows whether its transaction is read-only.
type writeChecker interface{ MayWrite() error }

// changeOwn changes the reminders of the calling grain. A context that has outlived its turn, and a function of grains.Parallel,
// call the grain like any other caller.
func changeOwn(ctx context.Context, id ID, at Activation, c reminderChange) (Reminders, error) {
	if !outlivesTurn(ctx, at) {
		all, err := changeReminders(ctx, id, at, c)
		if !errors.Is(err, ErrTurnOver) && !errors.Is(err, ErrUnsupported) { // the turn may end at any moment
			return all, err
		}
	}

	return Call(ctx, Ref{engine: at, id: id}, carrierOf(c), c)
}

// SetReminder has a method of a grain called by a schedule, which takes the place of the one before.
func SetReminder(ctx context.Context, to Referrer, method Handler, s Schedule) error {
	info := method.Info()
	_, err := change(ctx, to, reminderChange{Reminder: Reminder{Method: numberOf(to, info), Name: info.Name, Schedule: s}})
	return err
}

// ClearReminder removes the schedule of a method.
func ClearReminder(ctx context.Context, to Referrer, method Handler) error {
	info := method.Info()
	cleared := Reminder{Method: numberOf(to, info)}
	if cleared.Method >= embeddedMethods {
		cleared.Name = info.Name
	}

	_, err := change(ctx, to, reminderChange{Reminder: cleared, clear: true})
	return err
}

// numberOf is numberAt for a reference. One that is nil, or that no node has made, is left for change to refuse.
func numberOf(to Referrer, method MethodInfo) uint32 {
	if g, ok := to.(Implementation); to == nil || ok && g.self() == nil {
		return method.Number
	}
	return numberAt(to.GrainID(), method)
}

// EndReminder clears one of a grain's reminders, if it is there.
func EndReminder(ctx context.Context, to Referrer, r Reminder) error {
	_, err := change(ctx, to, reminderChange{Reminder: Reminder{Method: r.Method, ID: r.ID}, clear: true})
	return err
}

// RemindersOf returns the reminders of a grain.
func RemindersOf(ctx context.Context, to Referrer) (Reminders, error) {
	return change(ctx, to, reminderChange{})
}
