package ledgers

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// In this file, the leader of each ledger from 1 up moves the ledger's replicas and its leadership to match the placement: the
// silos that should have the ledger. manageReplicas runs for each open replica. It asks a view.Roster, which describes the
// current and the wanted replicas, for one change at a time. A replica is replaced in four changes: the new replica is added as a
// non-voter, and promoted once it has caught up. The old replica is then demoted, and removed. So the responsive voters remain a
// majority. The leader waits until the placement is stable. If a whole zone is down, it waits for membership.ZoneTime, so that a
// short outage does not cause ledgers to be copied. HandOver is the counterpart on a leaving silo, which waits to be replaced.

// stabilizationDelay is how long a leader waits after the placement has changed. Silos often come and go together.
const stabilizationDelay = 400 * time.Millisecond

// manageReplicas adds, promotes and removes the ledger's replicas, and transfers its leadership, whenever r is the leader. It
// runs until ctx ends.
func (s *Keeper) manageReplicas(ctx context.Context, r *Replica) {
	tick := time.NewTicker(membership.GovernEvery)
	defer tick.Stop()

	var wanted []view.SiloID

	// These record when wanted last changed, when a leadership transfer last failed, and when the ledger was last not waiting for
	// a lost zone.
	var changedAt, transferFailedAt, zonesOKAt time.Time
	for {
		s.Self.Views.Lull.Await(ctx.Done())
		select {
		case <-tick.C:
			backoff.Align(tick, membership.GovernEvery)
		case <-ctx.Done():
			return
		}

		if !r.Group.IsLeader() {
			r.feeds.close()
			wanted = nil
			zonesOKAt = time.Now()
			continue
		}

		s.sendOpenRequests(r)

		// A membership table that may be stale never counts as stable.
		if current := s.placement(r.Number); !s.hasCurrentMembership() || !slices.Equal(current, wanted) {
			wanted = current
			changedAt = time.Now()
		}

		if time.Since(changedAt) < stabilizationDelay {
			continue
		}

		members, _ := r.Group.Members()

		// awaitsZone means that a voter is in a zone whose silos are all down, and that no other voter has to move.
		awaitsZone := s.roster(members, wanted).AwaitsZone()
		if !awaitsZone || zonesOKAt.IsZero() {
			zonesOKAt = time.Now()
		}

		for (!awaitsZone || time.Since(zonesOKAt) > membership.ZoneTime(r.Number)) && s.changeReplicas(ctx, r, wanted) {
			s.sendOpenRequests(r)
		}

		members, _ = r.Group.Members()
		retryDelay := membership.HandOverAgain
		if !slices.Contains(wanted, s.Self.ID) { // this silo may be stopping, and then has only seconds for the transfer
			retryDelay /= 5
		}

		if id, ok := s.roster(members, wanted).Successor(); ok && time.Since(transferFailedAt) > retryDelay {
			if !s.Membership.Reaches(ctx, id) {
				transferFailedAt = time.Now()
				continue
			}

			target, _ := members.Find(string(id))
			faults.Pause("ledgers/lead-handed-over")
			if err := r.Group.HandTo(target.Server); err != nil {
				transferFailedAt = time.Now()
				s.Self.Log.Info("cannot transfer the leadership of a ledger", "ledger", r.Number, "to", target.ID, "error", err)
			}
		}
	}
}

// placement returns the silos that should have a ledger, the leader first.
func (s *Keeper) placement(number int) []view.SiloID {
	return s.Blocks.Leader.Placed(s.Self.Views.Current())[number-1]
}

// hasCurrentMembership returns false while this silo's membership table may be far behind.
func (s *Keeper) hasCurrentMembership() bool {
	select {
	case <-s.Ledgers.MembershipLog.Ready():
		_, hasLeader := s.Ledgers.MembershipLog.Leader()
		return hasLeader
	default:
		return false
	}
}

// sendOpenRequests sends a request to open the replica to each live member that has not answered recently. A member that was just
// added is silent until its silo opens the replica, and only that request makes the silo do that.
func (s *Keeper) sendOpenRequests(r *Replica) {
	members, _ := r.Group.Members()
	for _, m := range members.List {
		if known, ok := s.Self.Views.Current().Member(view.SiloID(m.ID)); ok && known.Alive() &&
			known.ID != s.Self.ID && time.Since(m.LastContact) > membership.GovernEvery {
			s.Ledgers.sendOpenRequest(known.ID, r.Number, members.Version)
		}
	}
}

// roster describes a ledger's replicas and the membership to package view, which decides the next change.
func (s *Keeper) roster(members consensus.Members, wanted []view.SiloID) view.Roster {
	stores, _ := s.Ledgers.MembershipLog.Members()
	r := view.Roster{
		Table: s.Self.Views.Current(), Leader: s.Self.ID, Wanted: wanted, Replicas: s.Ledgers.Layout.Replicas,
		Crashed: s.Membership.Crashed, Departed: s.Membership.HasDeparted,
		MayExit: func(id view.SiloID) bool { return s.Membership.MayExit(id, members) },
		Addr: func(member view.Member) string {
			addr, _ := address.OfLog(member.Addr) // checked when it joined
			return addr
		},
		CaughtUp: func(id view.SiloID) bool {
			m, _ := members.Find(string(id))
			return m.CaughtUp
		},
		Gone: func(id view.SiloID) bool {
			_, isMember := stores.Find(string(id))
			return !isMember
		},
	}

	for _, m := range members.List {
		r.Servers = append(r.Servers, view.Server{ID: view.SiloID(m.ID), Addr: m.Addr, Voting: m.Voter})
	}

	return r
}

// changeReplicas makes the next change, and reports whether it has made one. First it frees an address that a dead or moved store
// still has in the group, if a live silo has that address now.
func (s *Keeper) changeReplicas(ctx context.Context, r *Replica, wanted []view.SiloID) bool {
	members, _ := r.Group.Members()
	if s.Membership.VacateForMembers(ctx, r.Group, members) {
		return true
	}

	c, ok := nextChange(s.roster(members, wanted), s.Ledgers.holders[r.Number].temporaryRequests.active())
	return ok && s.Membership.Change(ctx, r.Group, c, members.Version)
}

const (
	// handOverTimeout is the longest time that a leaving silo waits for other silos to take over its ledgers.
	handOverTimeout = time.Minute
	// closeReserve is the part of its remaining time that the silo reserves for closing its files and connections gracefully.
	closeReserve = time.Second
	// LeaderlessTime is longer than an election takes.
	LeaderlessTime = 2 * time.Second
)

// HandOver waits until other silos, if there are any, have replaced this silo in its ledgers. It reports whether they have.
func (s *Keeper) HandOver(ctx context.Context) bool {
	timeout := handOverTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)-closeReserve)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	joinedErr := lifetime.AtOnce(s.Ledgers.Replicas(), func(r *Replica) error {
		err := s.awaitReplacement(ctx, r)
		if err != nil {
			s.Self.Log.Warn("this silo leaves, and still has a vote in a ledger: keep its directory until siloctl status shows another replica",
				"ledger", r.Number, "error", err)
		}

		return err
	})

	return joinedErr == nil
}

// awaitReplacement waits until a ledger has replaced this silo. It gives up if there is no leader for LeaderlessTime.
func (s *Keeper) awaitReplacement(ctx context.Context, r *Replica) error {
	tick := time.NewTicker(membership.GovernEvery / 5)
	defer tick.Stop()

	for lastLeaderSeen := time.Now(); !s.isReplaced(r); {
		if _, ok := r.Group.Leader(); ok && s.hasCurrentMembership() {
			lastLeaderSeen = time.Now()
		}

		if time.Since(lastLeaderSeen) > LeaderlessTime {
			return errors.New("the ledger or the membership has no leader")
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}

	return nil
}

// isReplaced reports whether a ledger gains nothing from keeping this silo, which has left, running. That is the case if this
// silo has no vote, or if no silo could take over the ledger. It is also the case if all of these hold: all wanted silos vote,
// another silo leads, this silo's vote does not make the number of voters too large, and the voters that stay are a majority by
// themselves.
func (s *Keeper) isReplaced(r *Replica) bool {
	members, _ := r.Group.Members()
	wanted := s.placement(r.Number)
	if members.Self != consensus.Voter || len(wanted) == 0 {
		return true
	}
	voterMissing := slices.ContainsFunc(wanted, func(id view.SiloID) bool { return Standing(members, id) != link.Voter })
	if 2*len(s.Membership.StayingVoters(members)) <= members.Voters() {
		return false
	}

	// If the number of voters is even, the ledger is better off without this silo's vote: see view.Roster.
	return !voterMissing && !r.Group.IsLeader() && members.Voters() <= s.Ledgers.Layout.Replicas && members.Voters()%2 == 1
}
