package grains

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

type (
	// Tick is what silos call the method of a reminder with. Its fields:
	//
	//	Due    time.Time // when the tick was due
	//	Missed int64     // how many ticks before it were not delivered: no silo could, the method still ran, or they were skipped
	//	Try    int64     // how many calls for this tick have failed; see Schedule
	Tick = wire.Tick
	// Schedule says when the method of a reminder is called: see [Cron], [Each], [At] and [In]. Its method
	//
	//	Retry(tries int, pause time.Duration) Schedule
	//
	// returns the same schedule for a method that is called again when it fails: up to that many times for each tick. The
	// pause is between the first two calls, and doubles from then on. After the last the tick becomes a dead letter.
	//
	// Those functions set its fields Cron, Period, At or In, and Retry sets Tries and Pause.
	Schedule = wire.Schedule
	// Reminder is one of [Reminders]. Its fields for you are
	//
	//	Name     string    // of the method; for a delayed call also its own: "Charge/renewal"
	//	Schedule Schedule  // At says when a delayed call is due
	//	Set      time.Time // when it was set
	//
	// and its methods
	//
	//	SplitName() (method, call string) // call is "" unless it is a delayed call
	//	IsDelayed() bool                  // see Delayed
	//	IsAlwaysActive() bool             // see SetAlwaysActive
	//
	// Method, ID, Post, Args, Values and To are for the silos.
	Reminder = wire.Reminder
)

// Cron is a schedule by the five fields minute, hour, day of the month, month and day of the week: "30 6 * * 1-5" is
// half past six from Monday to Friday. A sixth field, in front, is for seconds. Times are UTC unless the schedule names
// a zone.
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
// Changes of the clock follow Vixie cron. If the clock skips a fixed time of the day ("30 2 * * *", "@daily"), the
// schedule ticks at the change, once for all skipped times. If the clock repeats such a time, it ticks the first time.
// A schedule with * or an open step in the minute or the hour ("30 * * * *", "0 */2 * * *") has no tick for a skipped
// time, and two for a repeated one.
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
// The fourth has a step from * in one field for days while the other is restricted. Crons disagree on what that means.
func Cron(fields string) Schedule { return Schedule{Cron: fields} }

// Each is a schedule with a period, which begins when it is set. It is a second or more.
func Each(period time.Duration) Schedule { return Schedule{Period: period} }

// At is a schedule for one tick, at a time. The reminder is gone when that was delivered.
func At(t time.Time) Schedule { return Schedule{At: t} }

// In is [At] after a while.
func In(d time.Duration) Schedule { return Schedule{In: d} }

// CallKey returns an idempotency key in a method with //grain:durable, for payment services and the like. The key is the
// same in each try of the call, and differs from that of all other calls. Plain calls that the method makes see the same
// key, so add a suffix for each of several payments. It is "" elsewhere.
func CallKey(ctx context.Context) string { return wire.CallKeyOf(ctx) }

// ClearReminder ends one of [Reminders]: a durable call that can never succeed, for example. Once it has returned nil, no
// try of it begins.
func ClearReminder(ctx context.Context, g wire.Referrer, r Reminder) error {
	return wire.EndReminder(ctx, g, r)
}

// Reminders returns the reminders of a grain, and the calls of durable methods that have not succeeded yet: those that the
// grain has made, those that clients have made of it, and all [Delayed] calls of it.
func Reminders(ctx context.Context, g wire.Referrer) ([]Reminder, error) {
	return wire.RemindersOf(ctx, g)
}
