package silo

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Here a run ends: it leaves the cluster, and then closes what it has opened.

// leave gives what the silo holds to the others, and leadership too.
func (s *run) leave(ctx context.Context) { s.disks.try(func() { s.part(ctx) }) }

func (s *run) part(ctx context.Context) {
	heard := s.node.Clients()
	s.membership.leave(ctx)
	// A leader that cannot step down is replaced a moment later.
	_ = atOnce([]*consensus.Group{s.council, s.group}, (*consensus.Group).StepDown)
	switch {
	case s.membership.hasLeft():
		if s.config.Network == nil {
			backoff.Sleep(ctx, lingerTime-silenceTime)
			heard = s.node.Clients()
			backoff.Sleep(ctx, silenceTime)
		}
		s.handOverWrites(ctx, partingTime)
		s.handOverVotes(ctx)
		s.handOverLedgers(ctx) // their leaders have been at it meanwhile
		s.awaitClients(ctx, heard)
	case s.membership.wasRemoved():
		s.handOverWrites(ctx, removedPartingTime)
	case s.membership.somebodyElse() && !s.variables.Synced():
		s.log.Warn(unspreadWrites, "error", cmp.Or(context.Cause(ctx), errCutOff))
	}
}

var errCutOff = errors.New("it cannot reach a majority of the silos")

const unspreadWrites = "some writes to variables may be on this silo's disk alone: keep its directory until it has served again"

// handOverWrites brings other replicas the writes to variables that they lack. The run takes no writes after it.
func (s *run) handOverWrites(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := s.variables.HandOver(ctx); err != nil {
		s.log.Warn(unspreadWrites, "error", err)
		return
	}
	s.rest(ctx)
}

// handOverVotes keeps a silo that has left voting, until the silos that stay are a majority by themselves. Several may leave
// at once, and the leader takes their votes one at a time.
func (s *run) handOverVotes(ctx context.Context) {
	ctx, cancel := withinHalf(ctx, partingTime)
	defer cancel()
	_ = atOnce([]*consensus.Group{s.council, s.group}, func(g *consensus.Group) error {
		for led := time.Now(); ctx.Err() == nil && s.membership.somebodyElse() && time.Since(led) < leaderlessTime; {
			if _, ok := g.Leader(); ok {
				led = time.Now()
			}
			members, _ := g.Members()
			staying := s.stayingVoters(members)
			if members.Self != consensus.Voter || 2*len(staying) > members.Voters() {
				break
			}
			for _, successor := range staying { // a leader does not take its own vote
				_ = g.HandTo(successor.Server) // again until it is so
			}
			backoff.Sleep(ctx, governEvery/5)
		}
		return nil
	})
}

func (s *run) stayingVoters(members consensus.Members) []consensus.Member {
	table := s.views.Current()
	return slices.DeleteFunc(slices.Clone(members.List), func(m consensus.Member) bool {
		silo, known := table.Member(view.SiloID(m.ID))
		return !m.Voter || !known || !silo.Alive() || silo.State == view.Leaving
	})
}

// awaitClients keeps a silo that has left answering until its clients have turned to the others. What arrives while a
// connection ends is lost, and its caller cannot know whether it ran. Heard is what the clients had sent a moment ago.
// It waits until each answers at once and none has sent more. That takes clientsTime at most, and half of what ctx has left.
func (s *run) awaitClients(ctx context.Context, heard map[string]uint64) {
	ctx, cancel := withinHalf(ctx, clientsTime)
	defer cancel()
	for ctx.Err() == nil {
		began := time.Now()
		_ = atOnce(slices.Collect(maps.Keys(heard)), func(client string) error {
			_, err := s.node.Request(ctx, client, link.ServiceEcho, nil)
			return err // any answer will do, and so will the news that it has gone
		})
		before := heard
		switch heard = s.node.Clients(); {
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

func sentMore(before, now map[string]uint64) bool {
	for client, requests := range now {
		if requests != before[client] {
			return true
		}
	}
	return false
}

const (
	// lingerTime is longer than a client that runs goes without asking for the view.
	lingerTime = 800 * time.Millisecond
	// silenceTime is longer than a client waits between two tries of a call.
	silenceTime = 250 * time.Millisecond
	// clientsTime is the longest that a silo waits for clients, after lingerTime.
	clientsTime = 5 * time.Second
)

// partingTime is how long a silo that leaves tries to bring to others what it has more of variables.
const partingTime = 5 * time.Second

// removedPartingTime is partingTime for a run that was removed. It is short, because the next run waits for it.
const removedPartingTime = 1500 * time.Millisecond

// close ends everything that the run has opened. Turns may end until ctx does.
func (s *run) close(ctx context.Context) error {
	if s.disks.unwatch != nil {
		defer s.disks.unwatch()
	}
	return s.disks.unlessStalled(func() error { return s.closeAll(ctx) })
}

func (s *run) closeAll(ctx context.Context) error {
	s.edges.close(ctx)
	s.end()
	close(s.done)
	s.loops.Wait()
	var errs []error
	grace := graceInAll
	for i := len(s.closers) - 1; i >= 0; i-- {
		used, err := s.closePart(ctx, s.closers[i], min(grace, graceTime))
		grace, errs = grace-used, append(errs, err)
	}
	return errors.Join(errs...)
}

const (
	// graceTime is longer than a part takes to close if it has no work.
	graceTime = 500 * time.Millisecond
	// graceInAll is how long all parts together are waited for after the deadline.
	graceInAll = time.Second
)

// closePart closes one part, and says how much of its grace it has used after the deadline. A silo that has left may have
// spent all its time on handing over. Its parts still close in order then: without any time they would report work that they
// do not have.
func (s *run) closePart(ctx context.Context, part func(context.Context) error, grace time.Duration) (time.Duration, error) {
	deadline, ok := ctx.Deadline()
	if !ok || time.Until(deadline) > grace || errors.Is(ctx.Err(), context.Canceled) || !s.hasLeft() {
		return 0, part(ctx)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer cancel()
	began := time.Now()
	err := part(ctx)
	return max(0, min(time.Since(began), time.Since(deadline), grace)), err
}

// hasLeft says that the silo has left in order.
func (s *run) hasLeft() bool { return s.membership != nil && s.membership.hasLeft() }

// answeringTime is how long a silo that has closed all else goes on answering. Others wait no longer for one that has left.
const answeringTime = 2 * time.Second

// stopNode closes the connections. Turns have ended by now, and the logs are closed. So a request that is still served may
// wait for what never comes, for as long as its caller likes. To end it is no failure of the stop, unless ctx has ended on a
// silo that has not left.
func (s *run) stopNode(ctx context.Context) error {
	answering, cancel := context.WithTimeout(ctx, answeringTime)
	defer cancel()
	err := s.node.Stop(answering)
	if err == nil || ctx.Err() != nil && !s.hasLeft() {
		return err
	}
	s.log.Warn("this silo stops, and may leave requests without an answer: their callers learn that from the end of the connection")
	return nil
}

// atOnce does something with each of some things, all at the same time, and waits for that.
func atOnce[T any](all []T, do func(T) error) error {
	errs := make([]error, len(all))
	var doing sync.WaitGroup
	for i, one := range all {
		doing.Go(func() { errs[i] = do(one) })
	}
	doing.Wait()
	return errors.Join(errs...)
}
