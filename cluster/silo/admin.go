package silo

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/access"
)

// ErrLeft is the error that [Silo.Failed] yields when an administrator has drained the silo (siloctl drain). The silo has handed
// everything over to the other silos and no longer holds anything, so stop it. [Run] returns nil, or [ErrNotHandedOver] if the
// handover has failed.
var ErrLeft = errors.New("the silo has left its cluster, because an administrator has drained it")

// requestDrain makes the goroutine of supervise call drain. It implements siloctl drain, and may be called repeatedly.
func (s *server) requestDrain() { s.drainOnce.Do(func() { close(s.drainRequested) }) }

// errStopTakesOver is the cause with which Stop cancels the context of a drain. Stop then continues the work with its own
// deadline.
var errStopTakesOver = errors.New("the silo is being stopped")

// drain hands everything that the silo holds over to the other silos, and then sends ErrLeft on Silo.Failed. Stop interrupts it.
func (s *server) drain() {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	defer context.AfterFunc(s.life, func() { cancel(errStopTakesOver) })()

	r := s.run
	// First hand over the variables that are stored here, but that this build does not declare.
	// disks.Try calls a function, and stops waiting for it if the disk stalls.
	r.disks.Try(func() { r.undeclared.OfferUntilDone(s.life) })
	_ = r.leave(ctx) // Stop makes another attempt, and returns its error
	r.disks.Try(func() { r.awaitVoteRemoval(s.life) })
	if s.life.Err() != nil || r.disks.Stall() != nil {
		return
	}
	s.log.Info("the silo has left its cluster")
	s.lifeStatus.recordEnd(ErrLeft)
	select {
	case s.failure <- ErrLeft:
	default: // the silo has failed already
	}
}

func (c Config) administrators() access.Administrators {
	return access.Administrators{Names: c.Operators, TLS: c.TLS, Secret: c.Secret, Listen: c.Listen, Simulated: c.Network != nil}
}
