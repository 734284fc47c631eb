package silo

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A silo that stops hands its variables over before it leaves the membership, and records the outcome in ledger 0. The variable
// host implements the protocol (grains/variable/host/departure.go). The handover has two steps: the silo copies its variables
// while it still serves them, and then freezes them, so that reads and writes go to other replicas, and sends the rest. This file
// gives each step its time budget. Without a deadline, as in a drain, a step continues while it makes progress.
//
// s.rights records the outcome, because the rights to bounded counters depend on it. A store is stranded if its handover has
// failed. membership.SomebodyElse reports whether another silo is active.

// ErrNotHandedOver means that a silo has stopped, but may have the only copy of some writes to variables. Keep its DataDir, start
// it again, and drain it. If the silo could record the failure, the cluster does not remove it after [Config.Forget].
var ErrNotHandedOver = errors.New("it has stopped without handing its variables over")

// copyingShare and frozenShare are the fractions of the shutdown time after which the two steps of the handover end. The
// remaining time is for transferring this silo's votes in the Raft logs to other silos.
const copyingShare, frozenShare = 2.0 / 3, 4.0 / 5

// votesShare is the fraction of that remaining time which transferring votes may take.
const votesShare = 4.0 / 5

// leaveMembership hands the slots and the variables over, and then leaves the membership. It also returns in the cases in which
// membership.Leave gives up. It reports whether the handover of variables is complete.
func (s *run) leaveMembership(ctx context.Context) (complete bool) {
	var handover sync.WaitGroup
	memberCtx, cancel := context.WithCancel(ctx)

	isMember := !s.membership.HasLeft() && !s.membership.WasRemoved()
	if isMember && !faults.Is(faults.Handover) {
		s.membership.Stay(true) // remain a member after the slots have moved, until the variables have too
		handover.Go(func() {
			complete = s.handOverAsMember(memberCtx)
			if memberCtx.Err() == nil { // otherwise Stop may have interrupted a drain, and continues it
				s.membership.Stay(false)
			}
		})
	}

	s.membership.Leave(ctx, s.ledgers.MembershipLog.Failed())
	cancel()
	handover.Wait()

	return complete || s.rights.HasNotedHandover()
}

// handOverAsMember copies the variables, freezes them, and records the outcome. A view marker is an entry of ledger 0 that holds
// a version number of the membership (see variablehost.Host.Mark). In a cluster whose format has no view markers, a commit may
// still reach only this silo, and the handover is then not complete until the silo has left.
func (s *run) handOverAsMember(ctx context.Context) (complete bool) {
	copyCtx, cancelCopying := withTimeShare(ctx, copyingShare)
	defer cancelCopying()
	frozenCtx, cancelFrozen := withTimeShare(ctx, frozenShare)
	defer cancelFrozen()

	if err := s.variables.CopyOut(copyCtx); err != nil {
		s.self.Log.Debug("copying variables to the silos that stay", "error", err) // HandOver, below, continues the copying
	}
	if ctx.Err() != nil {
		return false
	}

	hasViewMarkers := s.variables.Mark() > 0
	err := s.variables.HandOver(frozenCtx)
	complete = err == nil && hasViewMarkers
	if ctx.Err() == nil && (complete || err != nil) {
		s.recordHandover(ctx, complete, recordHandoverTimeout)
	}

	return complete
}

// finishHandover is the last chance to hand the variables over, once leaveMembership has returned. It returns an ErrNotHandedOver
// if writes may be only on this silo.
func (s *run) finishHandover(ctx context.Context, complete bool) error {
	if !s.membership.SomebodyElse() && !s.othersAreRestarting() {
		if !complete && len(s.self.Views.Current().Members) > 1 {
			s.self.Log.Info("no other silo is active, so this one has not handed its variables over: keep its directory")
		}

		return nil // the whole cluster stops
	}

	left := s.membership.HasLeft()
	ended := left || s.membership.WasRemoved()
	handOverLimit := removedHandoverTimeout
	recordLimit := removedHandoverTimeout
	if left {
		handOverLimit = handoverTimeout
		recordLimit = recordHandoverTimeout
	}

	var err error
	if !complete {
		limitedCtx, cancel := withHalfTimeLeft(ctx, handOverLimit)
		defer cancel()
		err = s.variables.HandOver(limitedCtx)
	}
	if left {
		s.handOverUndeclared(ctx)
	}

	// A silo that is cut off cannot compare its variables with other replicas. Like a silo that crashes, it relies on the other
	// replicas for most variables. mayHaveSoleCopies means that it may have writes that exist nowhere else.
	mayHaveSoleCopies := err != nil && (left || s.rights.HasNotedStranded() || s.variables.SoleCopies() > 0)
	if ended && (err == nil || mayHaveSoleCopies) {
		s.recordHandover(ctx, err == nil, recordLimit)
	}
	if err != nil && (ended || mayHaveSoleCopies || !s.variables.Synced()) {
		s.self.Log.Warn(unreplicatedWritesMessage, "error", err)
	}
	if !mayHaveSoleCopies {
		return nil
	}

	return fmt.Errorf("silo %s: %w. Keep its directory, start it again, and then run siloctl drain %[1]s. Cause: %[3]v", s.self.Addr, ErrNotHandedOver, err)
}

// handOverUndeclared hands over the variables that this build, or the build of the other silos, does not declare. The application
// has dropped them, so a failure does not fail the shutdown.
func (s *run) handOverUndeclared(ctx context.Context) {
	ctx, cancel := withHalfTimeLeft(ctx, handoverTimeout)
	defer cancel()

	if err := s.undeclared.HandOver(ctx); err != nil {
		s.self.Log.Warn("undeclared variables were not handed over: keep this silo's directory if a later build may declare them again", "error", err)
	}
}

// othersAreRestarting reports whether at least half of the voters have crashed or are joining. The membership log can only
// record that while they are running again, as after a power cut.
func (s *run) othersAreRestarting() bool {
	var voters, restarting int
	for _, m := range s.self.Views.Current().Members {
		if !m.Voter {
			continue
		}

		voters++
		if m.ID != s.self.ID && (m.State == view.Joining || s.membership.Crashed(m.ID)) {
			restarting++
		}
	}

	return restarting > 0 && 2*restarting >= voters
}

const unreplicatedWritesMessage = "some writes to variables may be on this silo's disk alone: keep its directory until it has served again"

// handOverWrites hands over the variables of an incarnation that is replaced by the next one. The incarnation accepts no writes
// afterwards.
func (s *run) handOverWrites(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	if err := s.variables.HandOver(ctx); err != nil {
		s.self.Log.Warn(unreplicatedWritesMessage, "error", err)
	}
}

// recordHandover records in ledger 0 whether the handover has succeeded.
func (s *run) recordHandover(ctx context.Context, succeeded bool, limit time.Duration) {
	ctx, cancel := withHalfTimeLeft(ctx, limit)
	defer cancel()

	record := s.rights.NoteStranded
	if succeeded {
		record = s.rights.NoteHandedOver
	}
	if err := record(ctx); err != nil {
		s.self.Log.Warn("the outcome of the handover of variables could not be recorded, so this silo counts as crashed until it has served again",
			"error", err)
	}
}

// needsStore returns an error if variables, a ledger or the streams may lose data when an unresponsive store is removed
// automatically.
func (s *run) needsStore(ctx context.Context, store view.SiloID) error {
	if err := s.rights.CheckStranded(store); err != nil {
		return err
	}
	if err := s.ledgers.Needs(ctx, store); err != nil {
		return err
	}

	return s.hosts.Provider.Needs(store)
}

// withTimeShare returns a context that limits a shutdown step to a fraction of the time that ctx has left, if ctx has a deadline.
func withTimeShare(ctx context.Context, share float64) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return context.WithCancel(ctx)
	}

	return context.WithTimeout(ctx, time.Duration(share*float64(time.Until(deadline))))
}
