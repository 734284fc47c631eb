package silo

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
)

// Here a run ends: it leaves the cluster, and then closes what it has opened.

// leave gives what the silo holds to the others, and leadership too.
func (s *run) leave(ctx context.Context) {
	s.membership.leave(ctx)
	// Who cannot step down is replaced a moment later.
	_ = atOnce([]*consensus.Group{s.council, s.group}, (*consensus.Group).StepDown)
	if !s.membership.hasLeft() {
		return
	}
	defer s.handOverLedgers(ctx) // their leaders are at it meanwhile
	if s.config.Network == nil {
		s.linger(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, partingTime)
	defer cancel()
	if err := s.variables.HandOver(ctx); err != nil {
		s.log.Warn("this silo leaves, and some of what was written to variables here may be on its disk alone: start it once more before its directory goes", "error", err)
	}
}

// linger refuses, or passes on, what clients still send here, until they have heard where things are now: what
// arrives while a connection ends may be lost, and nobody knows then whether it ran.
func (s *run) linger(ctx context.Context) {
	t := time.NewTimer(lingerTime)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// lingerTime is longer than a client goes without asking for the view.
const lingerTime = 800 * time.Millisecond

// partingTime is how long a silo that leaves tries to bring to others what it has more of variables.
const partingTime = 5 * time.Second

// close ends everything that the run has opened. Turns may end until ctx does.
func (s *run) close(ctx context.Context) error {
	s.edges.close(ctx)
	s.end()
	close(s.done)
	s.loops.Wait()
	var errs []error
	for i := len(s.closers) - 1; i >= 0; i-- {
		ctx, cancel := s.graced(ctx)
		errs = append(errs, s.closers[i](ctx))
		cancel()
	}
	return errors.Join(errs...)
}

// graceTime is longer than a part takes to close if it has no work.
const graceTime = 500 * time.Millisecond

// graced is the context in which one part closes. A silo that has left may have spent all its time on handing over. Its parts
// still close in order then: without any time they would report work that they do not have.
func (s *run) graced(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok || time.Until(deadline) > graceTime || errors.Is(ctx.Err(), context.Canceled) || s.membership == nil || !s.membership.hasLeft() {
		return ctx, func() {}
	}
	return context.WithTimeout(context.WithoutCancel(ctx), graceTime)
}

// answeringTime is how long a silo that has closed all else goes on answering. Others wait no longer for one that has left.
const answeringTime = 2 * time.Second

// stopNode closes the connections. Turns have ended by now, and the logs are closed. So a request that is still served may
// wait for what never comes, for as long as its caller likes. To end it is no failure of the stop.
func (s *run) stopNode(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answeringTime)
	defer cancel()
	if err := s.node.Stop(ctx); err != nil {
		s.log.Info("this silo stops, and may leave requests without an answer: their callers learn that from the end of the connection")
	}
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
