package silo

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
)

// Here an incarnation ends. Silo.Stop calls leave, and then close. leave hands over, in this order: slots and variables
// (handover.go), the lead of the logs, sessions, votes, and replicas of ledgers. Then it waits for clients to turn to other silos.
// close ends any remaining sessions and closes the parts. Both go through s.disks, so that neither waits for a stalled disk.

// leave gives what the silo holds to the others, and leadership too. Its error is an ErrNotHandedOver.
func (s *run) leave(ctx context.Context) error {
	result := make(chan error, 1) // one: after a stall of the disk, nobody waits for it
	s.disks.Try(func() { result <- s.handOverAll(ctx) })

	select {
	case err := <-result:
		return err
	default:
		return nil // close reports the stall
	}
}

// handOverAll does the work of leave. It gives the slots away, or lets background work finish if no silo takes them. It always
// steps down as the leader of the logs, and hands over what is left of its variables. If the silo has left, it also hands over
// everything else. It has not if it was removed, is alone, cut off or out of time, or if its membership log has failed.
func (s *run) handOverAll(ctx context.Context) error {
	finishEvents := s.hosts.Provider.BeginHandOver(ctx)
	defer finishEvents()

	heard := s.self.Node.Clients() // how many requests each client has sent, by its address
	if deadline, ok := ctx.Deadline(); ok {
		s.hosts.FinishBy(deadline)
	}
	complete := s.leaveMembership(ctx)
	if errors.Is(context.Cause(ctx), errStopTakesOver) {
		return nil // the variables must not be frozen yet
	}

	left := s.membership.HasLeft() // before Finish, during which the last silo may leave with nobody to hand over to
	if !left && !s.membership.SomebodyElse() && s.membership.Standing().Leased(s.membership.Now()) {
		s.hosts.Finish(ctx)
	}
	// A leader that cannot step down is replaced a moment later.
	_ = lifetime.AtOnce([]*consensus.Group{s.ledgers.MembershipLog, s.ledgers.LedgerLog}, (*consensus.Group).StepDown)
	// Revoke and Recheck no longer reach this silo, but its sessions would still get changes from the others.
	if s.edges != nil && (left || s.membership.WasRemoved()) {
		soon, cancel := withinHalf(ctx, partingTime)
		s.edges.Close(soon)
		cancel()
	}
	if !left {
		if len(s.self.Views.Current().Members) > 1 {
			s.self.Log.Info("this silo stops without a graceful departure, so the others may need its vote or its data: keep its directory")
		}

		faults.Pause("membership/removed-before-handover")
		return s.finishHandover(ctx, complete)
	}

	// This runs beside the rest, so that the waits for a leader do not add up.
	finished := make(chan error, 1)
	go func() {
		faults.Pause("membership/left-before-handover")
		finished <- s.finishHandover(ctx, complete)
	}()

	if s.config.Network == nil {
		// Clients learn of the new view meanwhile. The last silenceTime shows which of them still send.
		linger, cancel := withinHalf(ctx, lingerTime)
		backoff.Sleep(linger, lingerTime-silenceTime)
		heard = s.self.Node.Clients()
		backoff.Sleep(linger, silenceTime)
		cancel()
	}
	dispensable := s.handOverVotes(ctx)
	replaced := s.keeper.HandOver(ctx) // the leaders of the ledgers have been moving their replicas meanwhile
	s.awaitClients(ctx, heard)
	err := <-finished

	// A silo that this one has counted on may have died or begun to leave since.
	if dispensable {
		s.handOverVotes(ctx)
	}
	if replaced {
		s.keeper.HandOver(ctx)
	}

	if !s.membership.SomebodyElse() {
		s.self.Log.Info("no other silo is active, so the cluster may need this silo's votes to start again: keep its directory")
	}

	return err
}

// handOverVotes keeps a silo that has left voting, until the silos that stay are a majority by themselves. Several may leave
// at once, and the leader takes their votes one at a time. It reports whether the logs can do without this silo.
func (s *run) handOverVotes(ctx context.Context) bool {
	// This gets most of the time that is left, because the cluster stops if it fails.
	ctx, cancelShare := withinShare(ctx, votesShare)
	defer cancelShare()
	ctx, cancel := context.WithTimeout(ctx, partingTime)
	defer cancel()

	var needed atomic.Bool
	_ = lifetime.AtOnce([]*consensus.Group{s.ledgers.MembershipLog, s.ledgers.LedgerLog}, func(g *consensus.Group) error {
		// led is when the log last had a leader. Without one nobody takes votes, so the wait ends after LeaderlessTime.
		for led := time.Now(); ctx.Err() == nil && s.membership.SomebodyElse() && time.Since(led) < ledgers.LeaderlessTime; {
			if _, ok := g.Leader(); ok {
				led = time.Now()
			}
			members, _ := g.Members()
			staying := s.membership.StayingVoters(members)
			if members.Self != consensus.Voter || 2*len(staying) > members.Voters() {
				return nil
			}
			for _, successor := range staying { // a leader does not take its own vote
				_ = g.HandTo(successor.Server) // again until it is so
			}
			backoff.Sleep(ctx, membership.GovernEvery/5)
		}

		if members, _ := g.Members(); members.Self == consensus.Voter && s.membership.SomebodyElse() {
			needed.Store(true)
			s.self.Log.Warn("this silo leaves, and the others may need its vote: keep its directory until siloctl status is healthy", "group", g.ClusterID())
		}

		return nil
	})

	return !needed.Load()
}

// awaitClients keeps a silo that has left answering until its clients have turned to the others. What arrives while a
// connection ends is lost, and its caller cannot know whether it ran. Heard is what the clients had sent a moment ago.
// It waits until each answers at once and none has sent more. That takes clientsTime at most, and half of what ctx has left.
func (s *run) awaitClients(ctx context.Context, heard map[string]uint64) {
	ctx, cancel := withinHalf(ctx, clientsTime)
	defer cancel()

	for ctx.Err() == nil {
		began := time.Now()
		_ = lifetime.AtOnce(slices.Collect(maps.Keys(heard)), func(client string) error {
			_, err := s.self.Node.Request(ctx, client, link.ServiceEcho, nil)
			return err // any answer will do, and so will the news that it has gone
		})

		before := heard
		heard = s.self.Node.Clients()
		switch {
		case time.Since(began) > silenceTime: // a client stood still, and has yet to ask for the view
			backoff.Sleep(ctx, lingerTime)
		case sentMore(before, heard):
			backoff.Sleep(ctx, silenceTime)
		default:
			return
		}
	}
}

// withinHalf bounds a step of a stop by a limit, and by half of the time that ctx has left.
func withinHalf(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, limit)
}

// sentMore says whether a client has sent a request between two counts.
func sentMore(before, now map[string]uint64) bool {
	for client, requests := range now {
		if requests != before[client] {
			return true
		}
	}

	return false
}

// A silo that has left forwards no calls, and tells callers which silos hold their grains. It goes on for lingerTime, and
// then for up to clientsTime until each client answers and has stopped sending. That takes at most half of the time that
// Stop has left. A second signal cuts it short.
const (
	// lingerTime is longer than a client that runs goes without asking for the view.
	lingerTime = 800 * time.Millisecond
	// silenceTime is longer than a client waits between two tries of a call.
	silenceTime = 250 * time.Millisecond
	// clientsTime is the longest that a silo waits for clients, after lingerTime.
	clientsTime = 5 * time.Second
)

// partingTime is how long a silo that has left tries to pass on its votes, and what is left of its variables.
const partingTime = 5 * time.Second

// noteTime is how long a silo tries to record its handover in ledger 0, which may have to elect a leader first.
const noteTime = 3 * time.Second

// removedPartingTime is partingTime for an incarnation that was removed. It is short, because the next incarnation waits for it.
const removedPartingTime = 1500 * time.Millisecond

// close ends everything that the incarnation has opened. Turns may end until ctx does.
func (s *run) close(ctx context.Context) error {
	defer s.disks.Close()

	return s.disks.UnlessStalled(func() error {
		if s.edges != nil { // a start may fail before
			s.edges.Close(ctx)
		}
		return s.life.Close(ctx, s.hasLeft)
	})
}

// hasLeft says that the silo has left in order.
func (s *run) hasLeft() bool { return s.membership != nil && s.membership.HasLeft() }

// loseVote waits, for loseVoteTime at most, until each log with an even number of voters has taken this store's vote. Such a
// log survives more failures without it: of two voters, one that is gone for good stops the other.
func (s *run) loseVote(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, loseVoteTime)
	defer cancel()

	for _, group := range s.ledgers.Logs() {
		for {
			members, changed := group.Members()
			if members.Self != consensus.Voter || members.Voters()%2 == 1 {
				break
			}

			select {
			case <-changed:
			case <-ctx.Done():
				return
			}
		}
	}
}

const loseVoteTime = 5 * time.Second

// closeLedger takes a snapshot of ledger 0 before its log is closed, in two cases:
//
//   - This incarnation has applied changes of variables. Only a build that declares a variable can apply such an entry
//     again, and the next build may have dropped the variable.
//   - The ledger's snapshots are checkpoints, which share their tables with its database. That is cheap, and without it the
//     next start would read the disk for each entry of the log.
func (s *run) closeLedger(ctx context.Context, group *consensus.Group, checkpoints bool) error {
	if !s.lattices.Used() && !checkpoints || ctx.Err() != nil {
		return nil
	}

	taken := make(chan error, 1) // one: nobody may wait for it
	go func() { taken <- group.Snapshot() }()

	select {
	case err := <-taken:
		if err != nil { // the log has everything, and a build that cannot apply it says so
			s.self.Log.Debug("no snapshot of the ledger was taken at the stop", "error", err)
		}
	case <-ctx.Done():
	}

	return nil
}
