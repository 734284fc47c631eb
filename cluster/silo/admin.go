package silo

import (
	"errors"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/access"
)

// ErrLeft is what [Silo.Failed] yields when an operator has drained the silo (siloctl drain): it has given everything
// to the others, and holds nothing any more. Stop it then. [Run] returns nil.
var ErrLeft = errors.New("the silo has left its cluster, because an operator wanted it to")

// order has keep give the silo away.
func (s *server) order() { s.once.Do(func() { close(s.ordered) }) }

// leaveAsOrdered gives everything away, and says so to whoever has started the silo. Stop ends it early.
func (s *server) leaveAsOrdered() {
	r := s.run
	r.disks.Try(func() { r.offers.OfferUntilDone(s.life) })
	r.leave(s.life)
	r.disks.Try(func() { r.loseVote(s.life) })
	if s.life.Err() != nil || r.disks.Stall() != nil {
		return
	}
	s.log.Info("the silo has left its cluster")
	s.course.ended(ErrLeft)
	select {
	case s.failure <- ErrLeft:
	default: // it cannot go on anyhow
	}
}

func (c Config) operators() access.Operators {
	return access.Operators{Names: c.Operators, TLS: c.TLS, Secret: c.Secret, Listen: c.Listen, Simulated: c.Network != nil}
}
