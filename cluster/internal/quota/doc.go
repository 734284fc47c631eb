// Package quota tracks each principal's use of a silo's resources, and decides when a principal exceeds its quota. It has no
// clock and no goroutine.
//
// An explicitly configured limit is strict. Without one, a principal has a guaranteed share, and beyond that it borrows from
// spare capacity that all principals have in common. So a principal that is alone has plenty, and a principal that takes all it
// can still leaves the others their shares.
//
// The ledger makes no decisions about quotas. Silos read their replica of it, and keep requests that exceed a quota out of the
// log.
//
// Each silo's gateway has one [Book], and calls the [Account] of a principal for each session, request and answer.
//
// # Terms
//
//   - A principal's share of a resource is the amount that it may always use if it has no explicit limit (Book.Shares).
//   - A principal is throttled while other principals compete with it: its work is delayed, but not refused.
//   - A debt is an amount that was spent and has not refilled yet, or work that was charged and is not done yet.
//   - Work is measured in bytes transferred. A request counts as one [Unit].
//   - A [Turn] says when some work may proceed. It is unrelated to the turn of a grain.
//   - A [Place] is a permit to run one request. A throttled principal has a limited number of permits (limiter.go).
//   - A limit (Account.limits) is positive if it is strict, zero if the principal has its share, and negative if the resource is
//     unlimited.
//   - A resource that is spent and not released, such as Rate, is a token [Bucket] that refills over the resource's period.
//   - A queue (work.go) counts the work that was charged and the work that is done. An account has one queue for what its
//     principal requests (requested), and one for what the silo sends without a request (sent). charge adds work to a queue, and
//     returns its Turn.
//
// # Throttling
//
// Each request of another principal counts as 20 ms of contention, so 50 requests per second mean constant contention. Under
// contention, two things limit a principal.
//
// A work rate limits the principal's requests, frames, notifications and answers. The session's reader pauses to enforce it, so even a
// flood of refused requests costs little. The work rate grows in intervals of 100 ms. It is halved after an interval in which
// goroutines have waited half a millisecond for a CPU, on average (work.go).
//
// A number of permits, four per CPU, limits what it has queued at other silos and disks. A request takes one permit, and keeps it
// for at most 10 ms; a read keeps it for 250 ms. A principal gets up to 16 times as many permits if that does not make its
// requests slower, for example when they wait for another service.
//
// So how much a principal is throttled depends on the CPU load, and on the latency of its own requests. The latency of other
// principals does not count, because they could inflate it to get someone throttled.
package quota
