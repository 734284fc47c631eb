package view

import (
	"maps"
	"time"
)

// A new leader has not handled any renewal itself. If it counted every lease from its election, recovering from the death of a
// leader would take the election plus a whole lease period. So every silo records when it applied each member's last renewal, and
// passes these ages to the leader's state machine (Lead) when it is elected.
//
// This is safe for the same reason as the leader's own count. A lease counts from the moment when its silo requested it. The
// entry with that renewal is created later, and any replica applies it later still. So an age is never greater than the time for
// which the lease has run, provided that the clock has not gained more than Times.Wait allows. In detail:
//
//   - A follower that applies an entry late records a later time. That only delays the removal.
//   - A snapshot, and the replay of the log after a restart, deliver old renewals. They are recorded with the time of that
//     restore or replay. Ages are never stored or sent, so no two clocks are compared.
//   - An age belongs to one renewal. The Lead uses the age only if that renewal is the member's last one, and names its
//     timestamp in the removal. The log rejects the removal if it contains a later renewal.
//   - Like the Lead, RenewalAges counts at most Times.Stall between two steps. So neither a pause of this silo nor a jump of its
//     clock, before or after the election, adds more than that to an age.
//   - An age is independent of the duration of the lease. The Lead still waits for the longer lease that a member advertises with
//     DistantVersion.
//
// It would be safe for the Lead to use every age. But no member can renew while there is no leader, so after a long outage all
// members would be removed. The Lead therefore uses an age only for a member whose renewals are denied, and that has not sent it
// a renewal request. Every member also gets twice Times.Renew after the election to send one.

// RenewalAges measures how long ago this silo applied the last renewal of each member. Every silo has one, and steps it with
// each Tick and each Applied.
type RenewalAges struct {
	stall time.Duration
	hooks hooks

	now      time.Duration // this silo's own time, without stalls
	lastStep time.Duration // the host's clock at the last step
	table    *Table
	renewals map[Run]appliedRenewal
}

// appliedRenewal is a member's last renewal, and the RenewalAges.now at which it was applied.
type appliedRenewal struct {
	timestamp uint64
	at        time.Duration
}

// NewRenewalAges returns the RenewalAges of a silo that has applied nothing yet.
func NewRenewalAges(times Times) *RenewalAges {
	return &RenewalAges{stall: times.withDefaults().Stall, renewals: map[Run]appliedRenewal{}}
}

// Step implements machine.Machine. It has no effects.
func (a *RenewalAges) Step(now time.Duration, in Input, out []Effect) []Effect {
	a.advance(now)

	if applied, ok := in.(Applied); ok {
		a.handleApplied(applied)
	}

	return out
}

func (a *RenewalAges) advance(now time.Duration) {
	elapsed := now - a.lastStep
	if !a.hooks.countFollowerStalls.On() {
		elapsed = min(elapsed, a.stall)
	}

	a.now += elapsed
	a.lastStep = now
}

func (a *RenewalAges) handleApplied(entry Applied) {
	for _, renewal := range entry.Renewed {
		recorded, known := a.renewals[renewal.Run]
		if !known || !a.hooks.keepFirstRenewalTime.On() {
			recorded.at = a.now
		}

		recorded.timestamp = renewal.Mark
		a.renewals[renewal.Run] = recorded
	}

	if entry.Table != a.table {
		a.table = entry.Table
		maps.DeleteFunc(a.renewals, func(run Run, _ appliedRenewal) bool {
			_, isMember := a.table.Has(run)
			return !isMember
		})
	}
}

// Inherit tells a new Lead how old the members' last renewals were at its election. Call it directly after [NewLead], with
// the ages of the same silo. Without it, the Lead counts every lease from the election.
func (l *Lead) Inherit(ages *RenewalAges) {
	ages.advance(l.lastStep)

	for run, record := range l.records {
		if recorded, known := ages.renewals[run]; known && recorded.timestamp == record.timestamp {
			record.inheritedAge = ages.now - recorded.at
		}
	}
}

// leaseAge returns for how long a member's last lease has run, as far as that counts towards its removal.
func (l *Lead) leaseAge(run Run) time.Duration {
	record := l.records[run]

	age := l.now - record.renewedAt
	if record.inheritedAge > 0 && l.isRenewalDenied(run) {
		age += record.inheritedAge
	}

	return age
}
