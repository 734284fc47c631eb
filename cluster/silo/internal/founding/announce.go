package founding

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/discovery"
)

// Announce publishes this silo's address at the source of Config.Join, if that source takes addresses. It withdraws the
// address when the incarnation ends. A failure is only logged and retried: somebody else may keep the list, and this silo
// may only read it.
func (s *Joiner) Announce() {
	to, takes := s.Source.(discovery.Announcer)
	if !takes || s.announced {
		return
	}

	s.announced = true
	failing := s.Health.Chore("discovery", "the silo cannot announce itself, so others find it only if somebody else names it",
		"See whether it may write to the source of Config.Join")
	s.Life.Go(func() {
		for said, pause := "", time.Second; ; pause = backoff.Next(pause, announceAgain) {
			withdraw, err := to.Announce(s.Life.Context(), s.Self.Addr)
			failing.Note(err)
			if err == nil {
				<-s.Life.Done()
				s.withdraw(withdraw)
				return
			}

			if s.Life.Err() != nil {
				return
			}

			if text := err.Error(); text != said {
				said = text
				s.Self.Log.Warn("this silo cannot announce itself: others find it only if somebody else names it", "error", err)
			}

			if !backoff.Sleep(s.Life.Context(), pause) {
				return
			}
		}
	})
}

// announceAgain is the longest pause before a silo that could not announce itself tries again.
const announceAgain = 15 * time.Second

func (s *Joiner) withdraw(withdraw func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), withdrawTime)
	defer cancel()
	if err := withdraw(ctx); err != nil {
		s.Self.Log.Warn("this silo stops, and could not take back that it is there", "error", err)
	}
}

// withdrawTime bounds how long a silo that stops tries to take back that it is there.
const withdrawTime = 2 * time.Second
