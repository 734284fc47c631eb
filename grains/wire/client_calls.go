package wire

import "errors"

// This file has the checks and rewrites that a silo applies to a call from a client or a device, before the call runs. Closed
// refuses the framework's methods that only silos may call. The two Renamed methods replace the idempotency keys by which
// duplicate requests are recognized, such as the id of a published event. Package gateway passes a function that scopes those
// keys to the sender.

var (
	errEventDelivery = errors.New("only silos bring events to grains: publish the event")
	errInternalKind  = errors.New("only silos run, list and change the reminders and durable calls of a saga or a stream: " +
		"use the functions of its package")
	errOnlySilos           = errors.New("only silos call this method of a saga: use the functions of package txn")
	errExpiry              = errors.New("only silos let a state expire, and only its writes set the time: call a method of the grain")
	errDurableCallSchedule = errors.New("a durable call has no schedule: set a reminder")
)

// Closed returns an error if no client or device may make the call, regardless of rules and authorization hooks. It returns nil if
// rules and hooks decide.
func (k *GrainKind) Closed(method uint32, args []byte) error {
	m := k.Method(method)
	switch {
	case m == nil: // the call will fail anyway
		return nil
	case BringsEvents(method):
		return errEventDelivery
	case isExpiry(method):
		return errExpiry
	case method == alwaysActiveMethod:
		return errAlwaysActive
	case !IsAboutReminders(m):
		if _, silosOnly := m.(interface{ OnlyForSilos() }); silosOnly {
			return errOnlySilos
		}
		if k.Sealed && (m.Info().Reminder || m.Info().Durable) {
			return errInternalKind
		}

		return nil
	}

	c, err := decodeReminderChange(args)

	// The called method is remind, which changes a grain's reminders, so c.Method is the method that it schedules, stores or
	// clears. At one of the framework's internal kinds (see KindOptions.Sealed), a client may only store durable calls.
	storesDurableCall := c.Post && !c.clear && c.Method != 0
	s := c.Schedule
	switch {
	case err != nil: // the method itself reports invalid arguments
	case isExpiry(c.Method):
		return errExpiry
	case k.Sealed && !storesDurableCall:
		return errInternalKind
	case storesDurableCall && !c.IsDelayed() && (s.Cron != "" || s.Period != 0 || !s.At.IsZero() || s.In != 0 || s.Tries != 0 || s.Pause != 0):
		return errDurableCallSchedule
	}

	return nil
}

// Renamed applies rename to the idempotency keys in a call's arguments by which a stream deduplicates events. It also rewrites a
// durable call that the arguments store. Arguments that cannot be decoded are returned unchanged.
func (k Kind) Renamed(method uint32, args []byte, rename func(string) string) []byte {
	if k.events == nil || k.events.Renamed == nil {
		return args
	}
	if method != remind.Number {
		return k.events.Renamed(method, args, rename)
	}

	c, err := decodeReminderChange(args)
	if err != nil {
		return args
	}

	c.Args = k.events.Renamed(c.Method, c.Args, rename)
	return appendReminderChange(nil, c)
}

// Renamed applies rename to the call key (see CallKeyOf), if the values have one. fits is false if they then exceed their
// limits.
func (v *Values) Renamed(rename func(string) string) (_ *Values, fits bool) {
	if v == nil {
		return nil, true
	}

	i, found := v.find(callKeyName)
	if !found {
		return v, true
	}

	next := *v
	next.all = append([]value(nil), v.all...)
	next.all[i].text = rename(v.all[i].text)
	next.size += len(next.all[i].text) - len(v.all[i].text)

	return &next, !next.exceedsLimits()
}
