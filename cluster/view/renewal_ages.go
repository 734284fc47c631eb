package view

import (
	"maps"
	"time"
)

// A new leader has seen no renewal itself. If it counted every lease from its election, the death of a leader would cost the
// election and then a whole lease. So every silo notes when it applied each member's last renewal, and passes these ages to
// the Lead when it is elected.
//
// This is safe for the same reason as the leader's own count. A lease runs from the moment when its silo asked for it. The
// entry with that renewal is made later, and any replica applies it later still. So an age is never greater than the time
// for which the lease has run, provided that the clock has not gained more than Times.Wait allows. In detail:
//
//   - A follower that applies an entry late notes a later time. That only delays the removal.
//   - A snapshot, and the replay of the log after a restart, bring old renewals. They are noted with the time of that
//     restore or replay. Ages are never stored or sent, so no two clocks are compared.
//   - An age belongs to one mark. The Lead takes it only if that is the member's last mark, and names this mark in the
//     removal. The log rejects the removal if it has a later renewal.
//   - Like the Lead, RenewalAges counts at most Times.Stall between two steps. So neither a pause of this silo nor a jump of
//     its clock, before or after the election, adds more than that to an age.
//   - An age says nothing about the length of the lease. The Lead still waits for the longer lease of a distant member.
//
// Safety would allow the Lead to use every age. But no member can renew while there is no leader, so after a long outage
// all would be removed. The Lead therefore uses an age only for a member that is condemned, and has not asked it for a
// renewal. Every member also gets two Times.Renew after the election to ask.

// RenewalAges measures how long ago this silo applied the last renewal of each member. Every silo has one, and steps it with
// each Tick and each Applied.
type RenewalAges struct {
	stall time.Duration
	hooks hooks

	now      time.Duration // this silo's own time, without stalls
	last     time.Duration // the host's clock at the last step
	table    *Table
	renewals map[Run]appliedRenewal
}

// appliedRenewal is a member's last renewal, and the RenewalAges.now at which it was applied.
type appliedRenewal struct {
	mark uint64
	at   time.Duration
}

// NewRenewalAges returns the machine of a silo that has applied nothing yet.
func NewRenewalAges(times Times) *RenewalAges {
	return &RenewalAges{stall: times.withDefaults().Stall, renewals: map[Run]appliedRenewal{}}
}

// Step implements machine.Machine. It has no effects.
func (a *RenewalAges) Step(now time.Duration, in Input, out []Effect) []Effect {
	a.advance(now)

	if applied, ok := in.(Applied); ok {
		a.applied(applied)
	}

	return out
}

func (a *RenewalAges) advance(now time.Duration) {
	passed := now - a.last
	if !a.hooks.stallsAge.On() {
		passed = min(passed, a.stall)
	}

	a.now += passed
	a.last = now
}

func (a *RenewalAges) applied(entry Applied) {
	for _, renewal := range entry.Renewed {
		noted, known := a.renewals[renewal.Run]
		if !known || !a.hooks.firstRenewalAges.On() {
			noted.at = a.now
		}

		noted.mark = renewal.Mark
		a.renewals[renewal.Run] = noted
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
	ages.advance(l.last)

	for run, record := range l.records {
		if noted, known := ages.renewals[run]; known && noted.mark == record.mark {
			record.inherited = ages.now - noted.at
		}
	}
}

// leaseAge returns for how long a member's last lease has run, as far as that counts towards its removal.
func (l *Lead) leaseAge(run Run) time.Duration {
	record := l.records[run]

	age := l.now - record.renewed
	if record.inherited > 0 && l.condemned(run) {
		age += record.inherited
	}

	return age
}
