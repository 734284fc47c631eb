package bootstrap

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/discovery"
)

// Announce publishes this silo's address at the discovery.Source of Config.Join, if that source accepts addresses. It withdraws
// the address when the incarnation ends. A failure is only logged and retried: something else may maintain the list, and this
// silo may have only read access.
func (s *Joiner) Announce() {
	announcer, ok := s.Source.(discovery.Announcer)
	if !ok || s.announced {
		return
	}

	s.announced = true
	// Chore registers a health warning, which is shown while failing.Note keeps recording errors.
	failing := s.Health.Chore("discovery", "the silo cannot announce itself, so other silos can find it only if another source lists it",
		"See whether it may write to the source of Config.Join")
	s.Life.Go(func() {
		for lastLogged, delay := "", time.Second; ; delay = backoff.Next(delay, maxAnnounceDelay) {
			withdraw, err := announcer.Announce(s.Life.Context(), s.Self.Addr)
			failing.Note(err)
			if err == nil {
				<-s.Life.Done()
				s.withdraw(withdraw)
				return
			}

			if s.Life.Err() != nil {
				return
			}

			if text := err.Error(); text != lastLogged {
				lastLogged = text
				s.Self.Log.Warn("this silo cannot announce itself: other silos can find it only if another source lists it", "error", err)
			}

			if !backoff.Sleep(s.Life.Context(), delay) {
				return
			}
		}
	})
}

// maxAnnounceDelay is the longest delay before a silo that could not announce itself tries again.
const maxAnnounceDelay = 15 * time.Second

func (s *Joiner) withdraw(withdraw func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), withdrawTimeout)
	defer cancel()
	if err := withdraw(ctx); err != nil {
		s.Self.Log.Warn("this silo stops, and could not withdraw its announcement", "error", err)
	}
}

// withdrawTimeout limits how long a silo that stops tries to withdraw its announcement.
const withdrawTimeout = 2 * time.Second
