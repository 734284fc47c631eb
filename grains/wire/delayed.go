package wire

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// A delayed call is a durable call (durable_call.go) whose Schedule.At is the time when it is due, and whose Name is the method's
// name followed by the call's own name. It is always stored at the called grain, so a name means the same to all callers.

// NameSeparator separates the two parts of a delayed call's Reminder.Name. The name of a method cannot contain it.
const NameSeparator = "/"

const (
	// maxCallName bounds the name of a delayed call, in bytes.
	maxCallName = 256
	// lastDueYear is the last year that a time in JSON can represent.
	lastDueYear = 9999
)

// ErrUpgradeUnfinished is the error for an attempt to store something that a silo of release 0.5 would misread.
var ErrUpgradeUnfinished = fmt.Errorf("delayed calls and grains that are always active need a release after 0.5 on all silos. Finish the upgrade: %w",
	ErrNoSuchMethod)

// IsDelayed reports whether r is a delayed call.
func (r Reminder) IsDelayed() bool { return r.Post && strings.Contains(r.Name, NameSeparator) }

// SplitName returns the name of the method, and the name of the call if r is a delayed call.
func (r Reminder) SplitName() (method, call string) {
	if !r.Post {
		return r.Name, ""
	}

	method, call, _ = strings.Cut(r.Name, NameSeparator)

	return method, call
}

// Delayed is grains.Delayed.
//
//go:noinline
func Delayed(c Caller, name string, due time.Time) Caller {
	return NewCaller(delayedEngine{optionEngine: optionEngine{referenceEngine(c)}, name: name, due: due.UTC()})
}

// delayedEngine delays the durable calls that stubs pass to it (see Post). It refuses the calls and writes that would take effect at once.
type delayedEngine struct {
	optionEngine
	name string
	due  time.Time
}

// Call implements Engine.
func (e delayedEngine) Call(ctx context.Context, to ID, inv Invocation) (err error) {
	const onlyDurable = "grains.Delayed applies only to methods with //grain:durable, and only once"

	request, ok := inv.(*call[reminderChange, Reminders])
	if !ok {
		return inapplicable(to, inv.Method().Info().Name, onlyDurable)
	}

	c := request.args
	switch {
	case c.clear || c.Method == 0: // the reference may be used to cancel and to list
	case !c.Post || c.IsDelayed():
		return inapplicable(to, c.Name, onlyDurable)
	default:
		if err := checkDelay(e.name, e.due); err != nil {
			return err
		}
		c.Name += NameSeparator + e.name
		c.Schedule = Schedule{At: e.due}
	}

	request.result, err = requestReminderChange(ctx, Ref{e.inner(), to}, c)

	return err
}

// Mutate implements Engine.
func (delayedEngine) Mutate(_ context.Context, variable ID, _ []byte) error {
	return fmt.Errorf("variable %s: grains.Delayed applies only to methods with //grain:durable: %w", variable, ErrUnsupported)
}

// CancelDelayed is grains.CancelDelayed.
//
//go:noinline
func CancelDelayed(ctx context.Context, target Referrer, name string) error {
	if err := checkCallName(name); err != nil {
		return err
	}

	// The method does not matter, except that zero would ask for a listing.
	cancelled := Reminder{Method: delayMethod, Name: NameSeparator + name, Post: true}
	_, err := requestReminderChange(ctx, target, reminderChange{Reminder: cancelled, clear: true})

	return err
}

func checkCallName(name string) error {
	if name != "" && len(name) <= maxCallName && utf8.ValidString(name) {
		return nil
	}

	reason := fmt.Sprintf("it must be 1 to %d bytes of UTF-8", maxCallName)

	return &Invalid{What: "the name of a delayed call", Value: fmt.Sprintf("%.40q", name), Reason: reason, Example: `"renewal-7"`}
}

func checkDelay(name string, due time.Time) error {
	if due.After(time.Time{}) && due.Year() <= lastDueYear {
		return checkCallName(name)
	}

	reason := fmt.Sprintf("it must be after the zero time, and not after the year %d", lastDueYear)

	return &Invalid{What: "the time of a delayed call", Value: due.Format(time.RFC3339), Reason: reason, Example: "time.Now().Add(time.Hour)"}
}

// deliveryMethodOf returns the framework method that delivers a reminder change to its grain: remind, or for a new delayed call
// the same method under the number delayMethod.
func deliveryMethodOf(c reminderChange) *Method[reminderChange, Reminders] {
	if c.clear || !c.IsDelayed() {
		return &remind
	}

	delay := remind
	delay.Number = delayMethod

	return &delay
}

// normalize checks a change that stores a delayed call or makes a grain always active, and sets the only schedule that is valid
// for it. Clients can send any change.
func (c *reminderChange) normalize(e Engine, grain ID) error {
	if c.clear || !c.IsDelayed() && !c.IsAlwaysActive() {
		return nil
	}

	// The kind must be neither internal to the framework (Sealed) nor a stateless worker, and the method must not belong to an
	// embedded interface.
	kind, _ := e.Hosted(grain.kind)
	if kind.grain != nil && (kind.grain.Sealed || kind.grain.Workers > 0) || c.Method >= embeddedMethods {
		return &Invalid{
			What: "the grain", Value: grain.String(), Example: "a reference from the Get function of another grain",
			Reason: "workers, sagas and streams can neither be always active nor store delayed calls",
		}
	}

	if c.IsAlwaysActive() {
		c.Reminder = alwaysActiveReminder()
		return nil
	}

	_, name := c.SplitName()
	c.Schedule = Schedule{At: c.Schedule.At}

	return checkDelay(name, c.Schedule.At)
}

// withoutReplaced removes the delayed call that a change replaces or cancels, if there is one.
func (all Reminders) withoutReplaced(c reminderChange) Reminders {
	if !c.IsDelayed() {
		return all
	}

	_, name := c.SplitName()

	return slices.DeleteFunc(all, func(r Reminder) bool {
		_, other := r.SplitName()
		return r.IsDelayed() && other == name
	})
}

// ReminderIn returns the reminder or durable call that a request sets, stores or clears. It is zero for all other requests.
func ReminderIn(method Handler, args []byte) Reminder {
	if !IsAboutReminders(method) {
		return Reminder{}
	}

	c, _ := decodeReminderChange(args) // the method reports arguments that cannot be decoded

	return c.Reminder
}
