// Package quota counts what each principal takes of a silo, and says what is too much. It has no clock and no goroutine.
//
// A limit that was set is strict. Without one, a principal has a share, and borrows beyond that from a spare that all
// principals have in common. So a principal that is alone has plenty, and one that takes all it can leaves the others their
// shares.
//
// The ledger decides nothing about quotas. Silos read their replica of it, and keep what is too much out of the log.
//
// Each silo's gateway has one [Book], and calls the [Account] of a principal for each session, request and answer.
//
// # Terms
//
//   - A principal is paced while others compete: its work waits, and is not refused.
//   - Work is measured in bytes that travel. A request counts as one [Unit].
//   - A [Turn] tells when some work may go on. It is not the turn of a grain.
//   - A [Place] is a permit to run one request, of which a paced principal has a limited number (limiter.go).
//   - A limit (Account.limits) is positive if it is strict, zero if the principal has its share, and negative if there is none.
//   - A spent resource, such as Rate, is a [Bucket] that refills in the resource's period.
//   - A queue (work.go) counts the work that was charged and the work that is done. An account has one for what its principal
//     asks (asked), and one for what the silo sends unasked (sent). charge adds work to a queue, and returns its Turn.
//
// # Pacing
//
// Each request of another principal counts as 20 ms of competition, so 50 a second compete all the time. While others
// compete, two things bound a principal.
//
// Its speed bounds its work: requests, frames, notifications and answers, for which the session's reader pauses. So a
// flood of refused requests costs little too. The speed grows in rounds of 100 ms. It is halved after a round in which
// goroutines have waited half a millisecond for a processor, on average (work.go).
//
// A number of places, four for each processor, bounds what it has queued at other silos and disks. A request takes one, and
// keeps it for 10 ms at most; a read keeps it for 250 ms. A principal gets up to 16 times as many if more of them do not
// make its requests slower, as when those wait for another service.
//
// So how much a principal is throttled depends on the CPU load, and on the latency of its own requests. The latency of other
// principals does not count, because they could inflate it to get someone throttled.
package quota
