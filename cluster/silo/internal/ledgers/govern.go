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

// Here the leader of each of several ledgers moves its replicas, and the lead, to the placement. governLedger runs for each
// open replica, and asks a view.Roster for one change at a time. A replica is replaced in four changes: the new one is added
// without a vote, and promoted when it has caught up. The old one is then demoted, and removed. So the voters that answer
// stay a majority. The leader waits until the placement is steady. If a whole zone is down, it waits for
// membership.ZoneTime, so that a short outage copies no ledger. HandOver is the side of a silo that leaves, and waits to be
// replaced.

// steadyTime is how long a leader waits after the placement has changed. Silos often come and go together.
const steadyTime = 400 * time.Millisecond

// governLedger governs whenever the replica leads, until ctx ends.
func (s *Keeper) governLedger(ctx context.Context, r *Replica) {
	tick := time.NewTicker(membership.GovernEvery)
	defer tick.Stop()

	var wanted []view.SiloID

	// When wanted last changed, when a hand-over last failed, and the last time at which no lost zone was waited for.
	var since, failed, whole time.Time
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
			whole = time.Now()
			continue
		}

		s.recallSilent(r)

		// A view that may be old never counts as steady.
		if now := s.wanted(r.Number); !s.knowsMembers() || !slices.Equal(now, wanted) {
			wanted = now
			since = time.Now()
		}

		if time.Since(since) < steadyTime {
			continue
		}

		members, _ := r.Group.Members()

		// awaits: a voter is in a lost zone, and no other voter has to move.
		awaits := s.roster(members, wanted).AwaitsZone()
		if !awaits || whole.IsZero() {
			whole = time.Now()
		}

		for (!awaits || time.Since(whole) > membership.ZoneTime(r.Number)) && s.changeReplicas(ctx, r, wanted) {
			s.recallSilent(r)
		}

		members, _ = r.Group.Members()
		again := membership.HandOverAgain
		if !slices.Contains(wanted, s.Self.ID) { // this silo may be stopping, and has only seconds for that
			again /= 5
		}

		if id, ok := s.roster(members, wanted).Successor(); ok && time.Since(failed) > again {
			if !s.Membership.Reaches(ctx, id) {
				failed = time.Now()
				continue
			}

			to, _ := members.Find(string(id))
			faults.Pause("ledgers/lead-handed-over")
			if err := r.Group.HandTo(to.Server); err != nil {
				failed = time.Now()
				s.Self.Log.Info("the lead of a ledger could not be handed over", "ledger", r.Number, "to", to.ID, "error", err)
			}
		}
	}
}

// wanted are the silos that should have a ledger, the leader first.
func (s *Keeper) wanted(number int) []view.SiloID {
	return s.Blocks.Leader.Placed(s.Self.Views.Current())[number-1]
}

// knowsMembers is false while the view here may be far behind.
func (s *Keeper) knowsMembers() bool {
	select {
	case <-s.Ledgers.MembershipLog.Ready():
		_, led := s.Ledgers.MembershipLog.Leader()
		return led
	default:
		return false
	}
}

// recallSilent recalls each living member that has not answered lately. A member that was just added is silent until its
// silo opens the replica, and only a recall makes the silo do that.
func (s *Keeper) recallSilent(r *Replica) {
	members, _ := r.Group.Members()
	for _, m := range members.List {
		if known, ok := s.Self.Views.Current().Member(view.SiloID(m.ID)); ok && known.Alive() &&
			known.ID != s.Self.ID && time.Since(m.LastContact) > membership.GovernEvery {
			s.Ledgers.recall(known.ID, r.Number, members.Version)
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
			at, _ := address.OfLog(member.Addr) // checked when it joined
			return at
		},
		CaughtUp: func(id view.SiloID) bool {
			m, _ := members.Find(string(id))
			return m.CaughtUp
		},
		Gone: func(id view.SiloID) bool {
			_, there := stores.Find(string(id))
			return !there
		},
	}

	for _, m := range members.List {
		r.Servers = append(r.Servers, view.Server{ID: view.SiloID(m.ID), Addr: m.Addr, Voting: m.Voter})
	}

	return r
}

// changeReplicas makes the next change, and says whether it has made one. First it frees an address that a dead or moved
// store still has in the group, if a living silo has that address now.
func (s *Keeper) changeReplicas(ctx context.Context, r *Replica, wanted []view.SiloID) bool {
	members, _ := r.Group.Members()
	if s.Membership.VacateForMembers(ctx, r.Group, members) {
		return true
	}

	c, ok := nextWith(s.roster(members, wanted), s.Ledgers.holders[r.Number].visitors.now())
	return ok && s.Membership.Change(ctx, r.Group, c, members.Version)
}

const (
	// handOverTime is how long a silo that leaves waits at most until others have its ledgers.
	handOverTime = time.Minute
	// closingTime is what it leaves of its time, to close its files and connections in order.
	closingTime = time.Second
	// LeaderlessTime is longer than an election takes.
	LeaderlessTime = 2 * time.Second
)

// HandOver waits until other silos have replaced this one in its ledgers, as far as there are any. It reports whether they have.
func (s *Keeper) HandOver(ctx context.Context) bool {
	within := handOverTime
	if deadline, ok := ctx.Deadline(); ok {
		within = min(within, time.Until(deadline)-closingTime)
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	failed := lifetime.AtOnce(s.Ledgers.Replicas(), func(r *Replica) error {
		err := s.awaitReplacement(ctx, r)
		if err != nil {
			s.Self.Log.Warn("this silo leaves, and still has a vote in a ledger: keep its directory until siloctl status shows another replica",
				"ledger", r.Number, "error", err)
		}

		return err
	})

	return failed == nil
}

// awaitReplacement waits until a ledger has replaced this silo. It gives up if nobody leads for LeaderlessTime.
func (s *Keeper) awaitReplacement(ctx context.Context, r *Replica) error {
	tick := time.NewTicker(membership.GovernEvery / 5)
	defer tick.Stop()

	for led := time.Now(); !s.replaced(r); {
		if _, ok := r.Group.Leader(); ok && s.knowsMembers() {
			led = time.Now()
		}

		if time.Since(led) > LeaderlessTime {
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

// replaced says that a ledger gains nothing if this silo, which has left, stays. That is so if this silo has no vote, or no
// silo could take the ledger. It is also so if all wanted silos vote, another one leads, this silo's vote is none too many,
// and the voters that stay are a majority by themselves.
func (s *Keeper) replaced(r *Replica) bool {
	members, _ := r.Group.Members()
	wanted := s.wanted(r.Number)
	if members.Self != consensus.Voter || len(wanted) == 0 {
		return true
	}
	lacks := slices.ContainsFunc(wanted, func(id view.SiloID) bool { return Standing(members, id) != link.Voter })
	if 2*len(s.Membership.StayingVoters(members)) <= members.Voters() {
		return false
	}

	// An even number of voters is better off without this one: see view.Roster.
	return !lacks && !r.Group.IsLeader() && members.Voters() <= s.Ledgers.Layout.Replicas && members.Voters()%2 == 1
}
