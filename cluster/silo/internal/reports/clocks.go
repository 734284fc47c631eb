package reports

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// ClocksEvery is how often a silo compares its clock with those of other silos, and maxClockPeers is how many silos it asks.
const ClocksEvery, maxClockPeers = 15 * time.Second, 6

// pollClocks registers a health check that compares the silo's clock with those of a few other silos, once per ClocksEvery.
// WatchHealth calls it once. The skew is the distance from the median of all clocks that were read, including this silo's own.
func (s *Reporter) pollClocks() {
	// Simulated silos run in one process. Their clocks differ only if a test has set Config.Ahead.
	if s.Simulated && s.Ahead == nil {
		return
	}

	warning := wire.Trouble{Area: wire.AreaSilo, Name: trouble.ClockName, What: "the clocks cannot be compared", Next: "See whether the silos reach each other"}
	s.Health.Poll(ClocksEvery, warning, func(ctx context.Context, f *wire.Findings) error {
		own, compared := trouble.CompareClocks(s.readClocks(ctx))[s.Self.Addr]
		if !compared { // no other silo has reported its time
			return nil
		}

		f.Figure("martinelli_clock_ahead_seconds", "How far the silo's clock is ahead of the median clock of its neighbourhood.", own.Ahead.Seconds())
		if own.Wrong() {
			direction := "ahead"
			if own.Ahead < 0 {
				direction = "behind"
			}

			f.Trouble(wire.Trouble{
				Area: wire.AreaSilo, Name: trouble.ClockName, What: "the clock is more than a second off the other silos' clocks",
				Next:  "Correct it, and keep it synchronized with NTP: reminders depend on it, and in a register the value with the later timestamp wins",
				Cause: fmt.Sprintf("the clock of %s is %.1f s %s", s.Self.Addr, math.Abs(own.Ahead.Seconds()), direction),
			})
		}

		return nil
	})
}

// readClocks returns the clocks of this silo and of the silos that answer. An unresponsive silo is reported elsewhere.
func (s *Reporter) readClocks(ctx context.Context) map[string]trouble.Clock {
	var mu sync.Mutex
	var wg sync.WaitGroup
	clocks := map[string]trouble.Clock{s.Self.Addr: {}}

	// Ask the silos that follow this one in the order of ids.
	others := neighbours(s.Self.Views.Current(), s.Self.ID)
	for _, m := range others[:min(len(others), maxClockPeers)] {
		wg.Go(func() {
			sentAt := s.timeOfDay()
			b, err := s.Self.Peers.With(link.ServiceReport).Request(ctx, m.ID, link.ReportRequest{Clock: true}.Append(nil))
			answeredAt := s.timeOfDay()

			if err != nil {
				return
			}

			r, err := link.DecodeReport(b)
			if err != nil {
				return
			}

			// ReadClock compensates for the round trip. A silo of an earlier release does not report its time.
			if clock, ok := trouble.ReadClock(r.Now, sentAt, answeredAt); ok {
				mu.Lock()
				defer mu.Unlock()
				clocks[m.Addr] = clock
			}
		})
	}

	wg.Wait()
	return clocks
}

// timeOfDay returns the wall-clock time that silos compare, including any simulated skew.
func (s *Reporter) timeOfDay() time.Time {
	if s.Ahead != nil {
		return time.Now().Add(s.Ahead(s.Self.Addr))
	}
	return time.Now()
}
