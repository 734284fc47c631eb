package bootstrap

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// maxLogInterval is the longest time between two log lines about a silo that cannot join.
const maxLogInterval = time.Minute

// explainWait returns a function that takes the error of each failed attempt to join. It shows the error to monitors, and
// logs it with exponential backoff.
func (s *Joiner) explainWait() func(cause error) {
	awaited := s.Awaited.Load()
	interval := logWaitingAfter
	next := time.Now().Add(interval)

	return func(cause error) {
		if awaited != nil {
			s.Awaited.Store(new(fmt.Sprintf("%s (%.500v)", *awaited, cause)))
		}

		if time.Now().Before(next) {
			return
		}

		s.Self.Log.Info("this silo has not joined a cluster yet", slog.Any("cause", cause))
		interval = backoff.Next(interval, maxLogInterval)
		next = time.Now().Add(interval)
	}
}

// withIgnored adds to an error the addresses of Config.Join that were ignored for their IP version.
func (s *Joiner) withIgnored(err error, ignored []string) error {
	if err == nil || len(ignored) == 0 {
		return err
	}

	return fmt.Errorf("%w. The addresses %.200v are ignored, because this silo's own, %s, is of the other IP version: use either IPv4 or IPv6 for all silos",
		err, ignored, s.Self.Addr)
}
