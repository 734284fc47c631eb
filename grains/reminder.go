package grains

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

type (
	// Tick is the argument with which silos call the method of a reminder. Its fields are:
	//   - [wire.Tick.Due] is the time at which the tick was due.
	//   - [wire.Tick.Missed] counts the earlier ticks that were not delivered, because no silo could deliver them, the method was
	//     still running, or they were skipped.
	//   - [wire.Tick.Try] counts the attempts for this tick that have failed: see [Schedule].
	Tick = wire.Tick
	// Schedule specifies when the method of a reminder is called. Create one with [Cron], [Each], [At] or [In].
	//
	// Its method [wire.Schedule.Retry] returns the same schedule with retries: a method that fails is called again, up to the
	// given number of attempts per tick. The given delay applies between the first two attempts, and doubles from then on
	// (exponential backoff). After the last attempt, the tick becomes a dead letter.
	//
	// Its fields are:
	//   - [wire.Schedule.Cron] is the cron expression, set by [Cron].
	//   - [wire.Schedule.Period] is the interval between ticks, set by [Each].
	//   - [wire.Schedule.At] is the time of a one-shot reminder, set by [At].
	//   - [wire.Schedule.In] is the delay of a one-shot reminder, set by [In].
	//   - [wire.Schedule.Tries] is the maximum number of attempts per tick, set by Retry.
	//   - [wire.Schedule.Pause] is the initial backoff, set by Retry.
	Schedule = wire.Schedule
	// Reminder is one entry in the result of [Reminders]. Its fields for applications are:
	//   - [wire.Reminder.Name] is the name of the method. For a delayed call, it also includes the name of the call:
	//     "Charge/renewal".
	//   - [wire.Reminder.Schedule] is the [Schedule]. For a delayed call, its At is the time at which the call is due.
	//   - [wire.Reminder.Set] is the time at which the reminder was set.
	//
	// Its methods are:
	//   - [wire.Reminder.SplitName] returns the names of the method and of the call. The second is "" unless the reminder is a
	//     delayed call.
	//   - [wire.Reminder.IsDelayed] reports whether it is a delayed call: see [Delayed].
	//   - [wire.Reminder.IsAlwaysActive] reports whether it keeps its grain active: see [SetAlwaysActive].
	//
	// The fields Method, ID, Post, Args, Values and To are only for silos.
	Reminder = wire.Reminder
)

// Cron returns a schedule from a cron expression with the five fields minute, hour, day of the month, month and day of the week:
// "30 6 * * 1-5" is half past six from Monday to Friday. A sixth field, in front, is for seconds. Times are UTC unless the
// schedule names a zone.
//
//	1,15  9-17  *  ?         a list, a range, and two spellings of all values
//	*/15, 9-17/2, 5/15       steps through the field, through a range, from a value on. They start again with
//	                         the field: the minute */45 is 0 and 45
//	jan, MON-FRI, sat-sun    names, also in full. Sunday is also 0 and 7
//	0 6 $ * *, 0 6 L * *     the last day of each month. A month without a 31st has no tick for 31
//	0 6 1 * mon              with both fields for days, a day that matches either
//	@yearly, @annually, @monthly, @weekly, @daily, @midnight, @hourly
//	                         at the start of each. A week starts on Sunday
//	@every 90m               like Each, in whole seconds
//	CRON_TZ=Europe/Rome 30 2 * * *
//	                         in that zone
//
// Clock changes, such as daylight saving time, are handled as in Vixie cron. If the clock skips a fixed time of the day ("30 2 *
// * *", "@daily"), the schedule ticks at the change, once for all skipped times. If the clock repeats such a time, it ticks the
// first time. A schedule with * or a step without a range in the minute or the hour ("30 * * * *", "0 */2 * * *") has no tick for
// a skipped time, and two for a repeated one.
//
// A silo looks for a zone in the folder that ZONEINFO names, then in the machine's database, then in its own copy. Keep
// the databases of all silos equally recent. A silo that lacks the zone of a stored schedule logs that, and keeps the
// ticks for a silo that has it. The metric martinelli_background_overdue_seconds then counts from the last tick.
//
// Setting a schedule that would not tick as it reads fails with an *[Invalid]:
//
//	refused                                     write instead
//	a step longer than its field: */90 * * * *  Each
//	@every 1500ms                               Each
//	a range that runs backwards: 22-2           22-23,0-2
//	0 0 */2 * mon                               0 0 1-31/2 * mon, for days that match either
//	CRON_TZ=Local, or an empty zone             the zone's name
//	@reboot                                     a silo.Service
//
// The example 0 0 */2 * mon has a step from * in one field for days while the other is restricted. Implementations of cron
// disagree on what that means.
func Cron(fields string) Schedule { return Schedule{Cron: fields} }

// Each returns a schedule that ticks once per period, counted from when the reminder is set. The period must be at least one
// second.
func Each(period time.Duration) Schedule { return Schedule{Period: period} }

// At returns a one-shot schedule, which ticks once at time t. The reminder is removed when that tick has been delivered.
func At(t time.Time) Schedule { return Schedule{At: t} }

// In is like [At], but the tick is due after the delay d.
func In(d time.Duration) Schedule { return Schedule{In: d} }

// CallKey returns an idempotency key in a method with //grain:durable, for payment services and the like. The key is the same in
// each attempt of the call, and differs from that of all other calls. Non-durable calls that the method makes see the same key,
// so add a suffix for each of several payments. It is "" elsewhere.
func CallKey(ctx context.Context) string { return wire.CallKeyOf(ctx) }

// ClearReminder removes one of the entries that [Reminders] returns, for example a durable call that can never succeed. Once it
// has returned nil, no further attempt begins.
func ClearReminder(ctx context.Context, g wire.Referrer, r Reminder) error {
	return wire.EndReminder(ctx, g, r)
}

// Reminders returns the reminders of a grain, and the calls of durable methods that have not succeeded yet: those that the grain
// has made, those that clients have made to it, and all [Delayed] calls to it.
func Reminders(ctx context.Context, g wire.Referrer) ([]Reminder, error) {
	return wire.RemindersOf(ctx, g)
}
