package wire

import "errors"

var (
	errBringsEvents = errors.New("only silos bring events to grains: publish the event")
	errSealed       = errors.New("only silos run, list and change the reminders and durable calls of a saga or a stream: use the functions of its package")
	errExpiry       = errors.New("only silos let a state expire, and only its writes set the time: call a method of the grain")
	errPostSchedule = errors.New("a durable call has no schedule: set a reminder")
)

// Closed says why no client or device may make a call, whatever the hooks say. It is nil if they may decide.
func (k *GrainKind) Closed(method uint32, args []byte) error {
	m := k.Method(method)
	switch {
	case m == nil:
		return nil
	case BringsEvents(method):
		return errBringsEvents
	case isExpiry(method):
		return errExpiry
	case !IsAboutReminders(m):
		if k.Sealed && (m.Info().Reminder || m.Info().Durable) {
			return errSealed
		}
		return nil
	}
	c, err := decodeReminderChange(args)
	posts, s := c.Post && !c.clear && c.Method != 0, c.Schedule
	switch {
	case err != nil: // the method says what is wrong with arguments
	case isExpiry(c.Method):
		return errExpiry
	case k.Sealed && !posts:
		return errSealed
	case posts && (s.Cron != "" || s.Period != 0 || !s.At.IsZero() || s.In != 0 || s.Tries != 0 || s.Pause != 0):
		return errPostSchedule
	}
	return nil
}

// Renamed returns the arguments of a call with other names in place of those by which repetitions are dropped. Arguments that
// cannot be decoded stay as they are.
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

// Renamed returns the values with another key of a call, if they have one. It is false if that does not fit.
func (v *Values) Renamed(rename func(string) string) (_ *Values, fits bool) {
	if v == nil {
		return nil, true
	}
	i, found := v.find(postKey)
	if !found {
		return v, true
	}
	next := *v
	next.all = append([]value(nil), v.all...)
	next.all[i].text = rename(v.all[i].text)
	next.size += len(next.all[i].text) - len(v.all[i].text)
	return &next, !next.over()
}
