package view

import (
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A slot that is about to move to another silo is sealed: no new turn starts in it, but running turns may finish. A pool is a set
// of kinds that the same members host, and has one row for each slot.

// Grant is the right to serve the grains of one slot of one kind, under a fencing token. The token is sent with every call that such a
// grain makes, every write of its state, and every reply.
type Grant struct {
	Kind  string
	Slot  int
	Token uint64
}

// Standing is a snapshot of what a silo may serve, as of one step of its membership state machine, the [Keeper]. It is immutable:
// hosts keep the newest one in an atomic pointer and query it from any goroutine. A query costs two map lookups, and allocates
// only for a refusal.
//
// Everything that a turn does is guarded by one of these checks:
//
//	g, err := s.Activate(now, id)   // before state is loaded for an activation
//	err = s.Begin(now, g)           // before each turn
//	err = s.Resume(now, g)          // after each wait inside a turn
//	err = s.Reply(now, g)           // before the reply is sent
//
// Use the newest Standing and a fresh reading of the clock for each check. The process may stall between a check and the action
// that it guards. A write that is sent late is then stopped by the storage's [Fence], which the next holder raised when it loaded
// the state. A call or a reply that is sent late reflects what was true at the time of the check, while its caller was still
// waiting.
type Standing struct {
	self            Run
	memberNumber    memberNumber // 0 if the silo is not a member
	table           *Table
	until           time.Duration    // when the lease expires; 0 if the silo has not had a lease yet
	newestKnownView uint64           // the newest view that another silo has mentioned; no turn starts while table is older
	sealed          map[Place]uint64 // the sealed slots, with the tokens that they are sealed under
	raised          raisedTokens
	hooks           hooks

	drainingBackground map[Place]uint64 // the slots that are waiting to be sealed, with their tokens
}

// Table returns the view that the silo has applied.
func (s *Standing) Table() *Table { return s.table }

// Leased reports whether the silo has a lease.
func (s *Standing) Leased(now time.Duration) bool { return now < s.until }

// Left returns the remaining time of the lease, or 0 if there is no lease.
func (s *Standing) Left(now time.Duration) time.Duration { return max(0, s.until-now) }

// Activate reports whether an activation of a grain may begin here, and under which token. Errors are
// *Refusal.
func (s *Standing) Activate(now time.Duration, id wire.ID) (Grant, error) {
	return s.ActivateIn(now, id.Kind(), s.table.Slot(id))
}

// ActivateIn is like Activate, but takes the slot instead of computing it from a grain's id.
func (s *Standing) ActivateIn(now time.Duration, kind string, slot int) (Grant, error) {
	g := Grant{Kind: kind, Slot: slot}
	p := s.table.kinds[g.Kind]
	if p == nil {
		return g, s.refuse(Nowhere, g)
	}

	g.Token = p.rows[g.Slot].token
	return g, s.Begin(now, g)
}

// Holds returns the grant for the slot of id, and reports whether this silo holds that slot and has not sealed it. The silo may
// serve such a slot whenever it has a lease.
func (s *Standing) Holds(id wire.ID) (Grant, bool) { return s.HoldsSlot(id.Kind(), s.table.Slot(id)) }

// HoldsSlot is like Holds, but takes the slot instead of computing it from an id.
func (s *Standing) HoldsSlot(kind string, slot int) (Grant, bool) {
	g := Grant{Kind: kind, Slot: slot}
	p := s.table.kinds[g.Kind]
	if p == nil {
		return g, false
	}

	g.Token = p.rows[g.Slot].token
	place, reason := s.holds(g)
	return g, reason == 0 && (s.sealed[place] != g.Token || g.Token == 0)
}

// Begin reports whether a turn may start. After a refusal the activation can no longer be used, and the next call activates the
// grain again, here or elsewhere. Errors are *Refusal, and mean that nothing was executed.
func (s *Standing) Begin(now time.Duration, g Grant) error {
	if !s.Leased(now) && !s.hooks.beginWithoutLease.On() {
		if s.until == 0 {
			return s.refuse(Starting, g)
		}
		return s.refuse(NoLease, g)
	}

	if s.newestKnownView > s.table.Number {
		return s.refuse(Behind, g)
	}

	place, reason := s.holds(g)
	if reason != 0 {
		return s.refuse(reason, g)
	}
	if len(s.sealed) > 0 && s.sealed[place] == g.Token && g.Token != 0 { // a slot that is not sealed reads as 0
		return s.refuse(Moving, g)
	}

	return nil
}

// Resume reports whether a turn may continue after it has waited for anything. A sealed slot lets its turns finish. Errors are
// *Refusal; the turn must end without further effects.
func (s *Standing) Resume(now time.Duration, g Grant) error {
	return s.checkRunning(now, g, s.hooks.resumeWithoutLease.On())
}

// Reply reports whether a reply may be sent. Errors are *Refusal, and the caller must then be told that the outcome is unknown.
func (s *Standing) Reply(now time.Duration, g Grant) error {
	return s.checkRunning(now, g, s.hooks.replyWithoutLease.On())
}

// checkRunning is the check for a turn that has already begun. Unlike Begin, it ignores seals, and newer views that the silo has
// not applied yet. skipChecks is a test hook that lets everything pass.
func (s *Standing) checkRunning(now time.Duration, g Grant, skipChecks bool) error {
	if !s.Leased(now) && !skipChecks {
		return s.refuse(NoLease, g)
	}
	if _, reason := s.holds(g); reason != 0 && !s.Finishes(g) && !skipChecks {
		return s.refuse(reason, g)
	}

	return nil
}

// Finishes reports whether a merge of pools has raised the token of a grant's slot, which this silo still holds
// (pools_raised_tokens.go). The slot is sealed, and the turns under the previous token may finish.
func (s *Standing) Finishes(g Grant) bool {
	_, reason := s.holds(g)
	return reason == Moving && g.Token != 0 && g.Token == s.raised.previousToken(g.Kind, g.Slot)
}

// holds returns the pool and slot of a grant if this silo holds the slot under the grant's token, and otherwise the reason
// why not.
func (s *Standing) holds(g Grant) (Place, Reason) {
	p := s.table.kinds[g.Kind]
	if p == nil {
		return Place{}, Nowhere
	}

	r := &p.rows[g.Slot]
	switch {
	case s.hooks.skipOwnership.On():
	case r.holder == 0:
		return Place{}, Nowhere
	case r.holder != s.memberNumber:
		return Place{}, Elsewhere
	case r.token != g.Token:
		return Place{}, Moving // the slot was released and came back, or a merge has raised its token
	}

	return Place{p.id, g.Slot}, 0
}

func (s *Standing) refuse(reason Reason, g Grant) error {
	r := &Refusal{Reason: reason, Silo: s.self, Kind: g.Kind, Slot: g.Slot, View: s.table.Number}
	if p := s.table.kinds[g.Kind]; p != nil {
		if i, ok := s.table.memberNumbers[p.rows[g.Slot].holder]; ok {
			r.Holder = s.table.Members[i]
		}
	}

	return r
}

// Forward returns the silo to which a call should be forwarded after Activate or Begin has refused it. A call is forwarded at
// most once, so that two silos that disagree do not pass it back and forth. Instead its caller gets the refusal, which includes
// the view number. A leaving silo forwards nothing, because it may be gone before the answer arrives.
func (s *Standing) Forward(refusal error, forwarded bool) (dest Member, ok bool) {
	var r *Refusal
	if !errors.As(refusal, &r) || forwarded || r.Reason != Elsewhere {
		return Member{}, false
	}
	if self, ok := s.table.Has(s.self); !ok || self.State == Leaving {
		return Member{}, false
	}

	return r.Holder, true
}
