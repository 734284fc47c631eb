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

// This file shuts an incarnation down. Silo.Stop calls leave, and then close. leave hands over, in this order: slots and
// variables (handover.go), the leadership of the logs, sessions, votes, and replicas of ledgers. Then it waits for clients to
// switch to other silos. close ends any remaining sessions and closes the components. Both go through s.disks, so that neither
// waits for a stalled disk.
//
// membership.SomebodyElse reports whether another silo is active. lifetime.AtOnce calls a function concurrently for each item, and
// waits for all calls.

// leave hands everything that the silo holds, including leadership, over to the other silos. Its error is an ErrNotHandedOver.
func (s *run) leave(ctx context.Context) error {
	result := make(chan error, 1) // buffered, because nobody receives from it after the disk has stalled
	s.disks.Try(func() { result <- s.handOverAll(ctx) })

	select {
	case err := <-result:
		return err
	default:
		return nil // close reports the stall
	}
}

// handOverAll does the work of leave. It hands the slots over, or lets background work finish if no silo takes them. It always
// steps down as the leader of the logs, and hands over what is left of its variables. If the silo has left the membership, it
// also hands over everything else. The silo has not left if it was removed, is alone, is cut off or is out of time, or if its
// membership log has failed.
func (s *run) handOverAll(ctx context.Context) error {
	finishEvents := s.hosts.Provider.BeginHandOver(ctx) // the provider of streams
	defer finishEvents()

	requestCounts := s.self.Node.Clients() // how many requests each client has sent, by its address
	if deadline, ok := ctx.Deadline(); ok {
		s.hosts.FinishBy(deadline) // background work that would miss the deadline will be cancelled
	}
	complete := s.leaveMembership(ctx)
	if errors.Is(context.Cause(ctx), errStopTakesOver) {
		return nil // Stop has interrupted a drain, and the variables must keep serving until it continues
	}

	left := s.membership.HasLeft() // read before hosts.Finish, during which the last silo may leave with no other silo to hand over to
	if !left && !s.membership.SomebodyElse() && s.membership.Standing().Leased(s.membership.Now()) {
		s.hosts.Finish(ctx)
	}
	// A leader that cannot step down is replaced a moment later.
	_ = lifetime.AtOnce([]*consensus.Group{s.ledgers.MembershipLog, s.ledgers.LedgerLog}, (*consensus.Group).StepDown)
	// Revoke and Recheck no longer reach this silo, but its sessions would still get changes from the others.
	if s.edges != nil && (left || s.membership.WasRemoved()) {
		closeCtx, cancel := withHalfTimeLeft(ctx, handoverTimeout)
		s.edges.Close(closeCtx)
		cancel()
	}
	if !left {
		if len(s.self.Views.Current().Members) > 1 {
			s.self.Log.Info("this silo stops without a graceful departure, so the others may need its vote or its data: keep its directory")
		}

		faults.Pause("membership/removed-before-handover")
		return s.finishHandover(ctx, complete)
	}

	// This runs concurrently with the remaining steps, so that the waits for a leader do not add up.
	finished := make(chan error, 1)
	go func() {
		faults.Pause("membership/left-before-handover")
		finished <- s.finishHandover(ctx, complete)
	}()

	if s.config.Network == nil {
		// Clients learn of the new view meanwhile. The final clientQuietTime of the wait shows which clients are still sending.
		lingerCtx, cancel := withHalfTimeLeft(ctx, lingerTime)
		backoff.Sleep(lingerCtx, lingerTime-clientQuietTime)
		requestCounts = s.self.Node.Clients()
		backoff.Sleep(lingerCtx, clientQuietTime)
		cancel()
	}
	votesHandedOver := s.handOverVotes(ctx)
	replicasReplaced := s.maintainer.HandOver(ctx) // the leaders of the ledgers have been moving their replicas meanwhile
	s.awaitClients(ctx, requestCounts)
	err := <-finished

	// A silo that has taken over this silo's votes or replicas may have died or begun to leave since, so check again.
	if votesHandedOver {
		s.handOverVotes(ctx)
	}
	if replicasReplaced {
		s.maintainer.HandOver(ctx)
	}

	if !s.membership.SomebodyElse() {
		s.self.Log.Info("no other silo is active, so the cluster may need this silo's votes to start again: keep its directory")
	}

	return err
}

// handOverVotes makes a silo that has left the membership continue to vote in the Raft logs, until the silos that stay are a
// majority by themselves. Several may leave at once, and the leader removes their votes one at a time. It reports whether the
// logs can do without this silo.
func (s *run) handOverVotes(ctx context.Context) bool {
	// This gets most of the time that is left, because the cluster becomes unavailable if this step fails.
	ctx, cancelShare := withTimeShare(ctx, votesShare)
	defer cancelShare()
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()

	var needed atomic.Bool
	_ = lifetime.AtOnce([]*consensus.Group{s.ledgers.MembershipLog, s.ledgers.LedgerLog}, func(g *consensus.Group) error {
		// lastLeaderTime is when the log last had a leader. Without a leader no votes are removed, so the wait ends after
		// LeaderlessTime.
		for lastLeaderTime := time.Now(); ctx.Err() == nil && s.membership.SomebodyElse() && time.Since(lastLeaderTime) < ledgers.LeaderlessTime; {
			if _, ok := g.Leader(); ok {
				lastLeaderTime = time.Now()
			}
			members, _ := g.Members()
			staying := s.membership.StayingVoters(members)
			if members.Self != consensus.Voter || 2*len(staying) > members.Voters() {
				return nil
			}
			for _, successor := range staying { // a leader does not remove its own vote
				_ = g.HandTo(successor.Server) // repeated until the leadership has moved
			}
			backoff.Sleep(ctx, membership.GovernEvery/5) // GovernEvery is how often a leader checks whether to reconfigure its log
		}

		if members, _ := g.Members(); members.Self == consensus.Voter && s.membership.SomebodyElse() {
			needed.Store(true)
			s.self.Log.Warn("this silo leaves, and the others may need its vote: keep its directory until siloctl status is healthy", "group", g.ClusterID())
		}

		return nil
	})

	return !needed.Load()
}

// awaitClients makes a silo that has left the membership continue to answer until its clients have switched to the other silos. A
// request that arrives while a connection closes is lost, and its caller cannot know whether it ran. requestCounts is how many
// requests each client had sent a moment ago. awaitClients waits until each client answers promptly and none has sent more
// requests. That takes at most clientsTimeout, and at most half of the time that ctx has left.
func (s *run) awaitClients(ctx context.Context, requestCounts map[string]uint64) {
	ctx, cancel := withHalfTimeLeft(ctx, clientsTimeout)
	defer cancel()

	for ctx.Err() == nil {
		start := time.Now()
		_ = lifetime.AtOnce(slices.Collect(maps.Keys(requestCounts)), func(client string) error {
			_, err := s.self.Node.Request(ctx, client, link.ServiceEcho, nil)
			return err // any answer will do, including an error because the client has gone
		})

		oldCounts := requestCounts
		requestCounts = s.self.Node.Clients()
		switch {
		case time.Since(start) > clientQuietTime: // a client was paused, and has yet to ask for the view
			backoff.Sleep(ctx, lingerTime)
		case hasNewRequests(oldCounts, requestCounts):
			backoff.Sleep(ctx, clientQuietTime)
		default:
			return
		}
	}
}

// withHalfTimeLeft returns a context that limits a shutdown step to limit, and to half of the time that ctx has left.
func withHalfTimeLeft(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, limit)
}

// hasNewRequests reports whether a client has sent a request between two counts.
func hasNewRequests(oldCounts, newCounts map[string]uint64) bool {
	for client, requests := range newCounts {
		if requests != oldCounts[client] {
			return true
		}
	}

	return false
}

// A silo that has left forwards no calls, and tells callers which silos hold their grains. It keeps doing so for lingerTime, and
// then for up to clientsTimeout until each client answers and has stopped sending. That takes at most half of the time that Stop
// has left. A second SIGINT or SIGTERM (see Serve) cuts it short.
const (
	// lingerTime is longer than the interval at which a running client asks for the view.
	lingerTime = 800 * time.Millisecond
	// clientQuietTime is longer than a client waits between two attempts of a call.
	clientQuietTime = 250 * time.Millisecond
	// clientsTimeout is the longest that a silo waits for clients, after lingerTime.
	clientsTimeout = 5 * time.Second
)

// handoverTimeout is how long a silo that has left tries to hand over its votes, and what is left of its variables.
const handoverTimeout = 5 * time.Second

// recordHandoverTimeout is how long a silo tries to record its handover in ledger 0, which may have to elect a leader first.
const recordHandoverTimeout = 3 * time.Second

// removedHandoverTimeout is handoverTimeout for an incarnation that was removed. It is short, because the next incarnation waits for it.
const removedHandoverTimeout = 1500 * time.Millisecond

// close closes everything that the incarnation has opened. Turns have until ctx ends to finish.
func (s *run) close(ctx context.Context) error {
	defer s.disks.Close()

	return s.disks.UnlessStalled(func() error {
		if s.edges != nil { // the startup may have failed before edges was set
			s.edges.Close(ctx)
		}
		return s.life.Close(ctx, s.hasLeft)
	})
}

// hasLeft reports whether the silo has left the membership gracefully.
func (s *run) hasLeft() bool { return s.membership != nil && s.membership.HasLeft() }

// awaitVoteRemoval waits, for voteRemovalTimeout at most, until each log with an even number of voters has removed this store's
// vote. Such a log survives more failures without that vote: if there are two voters, losing one permanently blocks the other.
func (s *run) awaitVoteRemoval(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, voteRemovalTimeout)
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

const voteRemovalTimeout = 5 * time.Second

// closeLedger takes a snapshot of ledger 0 before its log is closed, in two cases:
//
//   - This incarnation has applied changes of variables. Only a build that declares a variable can apply such an entry again, and
//     the next build may have dropped the variable.
//   - The ledger's snapshots are checkpoints, which share their data files with its database. Such a snapshot is cheap, and
//     without it the next start would read the disk for each entry of the log.
func (s *run) closeLedger(ctx context.Context, group *consensus.Group, checkpoints bool) error {
	if !s.lattices.Used() && !checkpoints || ctx.Err() != nil {
		return nil
	}

	result := make(chan error, 1) // buffered, because the receiver may have stopped waiting
	go func() { result <- group.Snapshot() }()

	select {
	case err := <-result:
		if err != nil { // the log has all the data, and a build that cannot apply it reports that
			s.self.Log.Debug("no snapshot of the ledger was taken at the stop", "error", err)
		}
	case <-ctx.Done():
	}

	return nil
}
