package view

import (
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// A silo serves only while its lease is valid. Its membership state machine (Keeper) requests a renewal when Lease.Due reports
// that one is due, and extends the lease when it sees that renewal in the log. The lease counts from the request, by the silo's
// clock. The leader counts from the later moment when it applied the renewal, and waits longer (Times.Wait). So the lease ends
// before the silo can be removed.

// Times holds the timing parameters of leases. They must be the same on all silos of a cluster, except that a member may
// advertise a longer Lease with [DistantVersion]. A field that is zero uses its default.
type Times struct {
	// Lease is the duration of a lease. With a shorter lease, the slots of a dead silo are served again sooner. With a longer
	// one, a silo keeps serving for longer while it is cut off or the log has no leader. Default 2.5 s.
	Lease time.Duration
	// Renew is the interval between a silo's renewal requests. It should be at most a fifth of Lease, so that lost messages or a
	// change of leader do not let the lease expire. Default 0.5 s.
	Renew time.Duration
	// Batch is the minimum time between two entries of renewals. Each renewal is delayed by up to this time, and each batch costs
	// one log entry. Default 200 ms.
	Batch time.Duration
	// Retry is how long a silo waits for a request to the leader to take effect before it repeats the request. Default 300 ms.
	Retry time.Duration
	// Stall is the most time that a leader counts between two of its steps. If more has passed, the leader was stalled or its
	// clock has jumped, and the silos have not really been silent for that long. Hosts step a leader every Stall/3. A clock may
	// jump once per lease period. Default 150 ms.
	Stall time.Duration
}

func (t Times) withDefaults() Times {
	set := func(d *time.Duration, value time.Duration) {
		if *d <= 0 {
			*d = value
		}
	}

	set(&t.Lease, 2500*time.Millisecond)
	set(&t.Renew, 500*time.Millisecond)
	set(&t.Batch, 200*time.Millisecond)
	set(&t.Retry, 300*time.Millisecond)
	set(&t.Stall, 150*time.Millisecond)

	return t
}

// Wait returns how long after its last renewal a member may be removed: 1.1 lease periods. The extra tenth allows for clock drift
// and for Stall.
func (t Times) Wait() time.Duration {
	t = t.withDefaults()
	return t.Lease + t.Lease/10
}

// Lease is a silo's own lease. The clock whose readings are passed to its methods must keep counting while the machine is
// suspended (CLOCK_BOOTTIME). Its rate must be within 3 % of the leader's, which is a hundred times the drift of a quartz clock.
// If a silo's clock runs fast or jumps ahead, the only consequence is that the silo loses its lease.
type Lease struct {
	times   Times
	askedAt time.Duration // when the last renewal was requested; negative if never
	until   time.Duration // 0 before the first renewal; negative after End
	hooks   hooks
}

// NewLease returns an expired lease.
func NewLease(t Times) *Lease { return &Lease{times: t.withDefaults(), askedAt: -1} }

// Due reports whether it is time to request a renewal, and if so returns the timestamp for the request. The timestamp is the current
// reading of the clock, so the request must be sent immediately.
func (l *Lease) Due(now time.Duration) (timestamp uint64, due bool) {
	if l.askedAt >= 0 && now-l.askedAt < l.times.Renew {
		return 0, false
	}
	l.askedAt = now
	return uint64(max(now, 1)), true
}

// Granted extends the lease, given the timestamp of a logged renewal of this incarnation. The lease counts from the moment of the
// request and not from now, because the entry may have been delayed for any length of time, and the leader counts from when it
// was logged.
func (l *Lease) Granted(now time.Duration, timestamp uint64) {
	if timestamp > uint64(max(now, 1)) {
		return // not a timestamp of this incarnation's clock
	}

	from := time.Duration(timestamp)
	if l.hooks.fromReceipt.On() {
		from = now
	}

	l.until = max(l.until, from+l.times.Lease)
}

// End ends the lease: the incarnation was removed, or has left.
func (l *Lease) End() { l.until = -1 }

// Valid reports whether the lease is valid at the time now.
func (l *Lease) Valid(now time.Duration) bool { return now < l.until }

// Until returns the time at which the lease expires.
func (l *Lease) Until() time.Duration { return l.until }

func (l *Lease) String() string { return fmt.Sprintf("lease until %v", l.until) }

// hooks holds switches that each disable one safety check, so that tests can verify that their checkers detect the violation.
type hooks struct {
	beginWithoutLease  faults.Switch // a turn starts without a lease
	resumeWithoutLease faults.Switch // a turn resumes after a wait without a lease
	replyWithoutLease  faults.Switch // a reply is sent without a lease
	skipOwnership      faults.Switch // an activation begins on a silo that does not hold the slot
	fromReceipt        faults.Switch // a lease counts from the arrival of its entry
	skipRemovalWait    faults.Switch // a member is removed immediately when it is reported dead
	skipFencing        faults.Switch // a fence accepts every token
	countLeaderStalls  faults.Switch // a leader counts its own stalls as silence of the other members

	countFollowerStalls  faults.Switch // a jump of a follower's clock ages the renewals that it has applied
	keepFirstRenewalTime faults.Switch // a renewal gets the age of the member's first one
}

// globalHooks returns the hooks that faults.Set has turned on for the whole process.
func globalHooks() hooks {
	lease := faults.Lease.Switch()
	return hooks{
		beginWithoutLease: lease, resumeWithoutLease: lease, replyWithoutLease: lease,
		skipOwnership: faults.Ownership.Switch(), skipRemovalWait: faults.Wait.Switch(),
	}
}
