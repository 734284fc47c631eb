package host

import (
	"cmp"
	"slices"
	"time"
)

// Host.Survey scans the table for the silo's reports and metrics: how many grains are active, the longest queue, and the turns
// that have run the longest. It locks one scheduler at a time.

// Survey holds the statistics that a scan of all active grains collects.
type Survey struct {
	Kinds map[string]int // the number of active grains, by kind
	Queue int            // the length of the longest queue of calls at one grain
	Turns []Turn         // the running turns, the oldest first
}

// Turn is a running call. It may be waiting for another call.
type Turn struct {
	Kind, Key, Method string
	For               time.Duration // since it began, to the millisecond
}

// Survey examines each grain, and returns at most maxTurns turns. Grains that are activated or deactivated meanwhile may be
// missed, or counted twice.
func (h *Host) Survey(maxTurns int) Survey {
	s := Survey{Kinds: map[string]int{}}
	h.table.each(func(a *activation) bool {
		s.Kinds[a.id().Kind()]++
		a.scheduler.mu.Lock()
		defer a.scheduler.mu.Unlock()

		if a.scheduler.busyState == nil {
			return true
		}

		s.Queue = max(s.Queue, a.scheduler.turnstile.Queued())
		if len(a.scheduler.turns) == 0 || maxTurns <= 0 {
			return true
		}

		now := h.Now()
		for _, t := range a.scheduler.turns {
			if name := t.method.Info().Name; t.startedAt != 0 && name != "" {
				s.add(Turn{a.id().Kind(), a.id().Key(), name, t.startedAt.since(now)}, maxTurns)
			}
		}

		return true
	})

	return s
}

// add inserts a turn, and keeps only the maxTurns longest turns.
func (s *Survey) add(t Turn, maxTurns int) {
	index, _ := slices.BinarySearchFunc(s.Turns, t, func(a, b Turn) int { return cmp.Compare(b.For, a.For) })
	if index < maxTurns {
		s.Turns = slices.Insert(s.Turns, index, t)
		s.Turns = s.Turns[:min(len(s.Turns), maxTurns)]
	}
}

// compactTime is a time in milliseconds that wraps around after 49 days, so it measures turns of up to 24 days. It fits into
// a turn without making that larger. It is always odd, so that 0 can stand for none.
type compactTime uint32

func compactTimeOf(now time.Duration) compactTime {
	return compactTime(uint32(now/time.Millisecond)) | 1
}

// since returns the time that has passed since s.
func (s compactTime) since(now time.Duration) time.Duration {
	return time.Duration(max(int32(compactTimeOf(now)-s), 0)) * time.Millisecond
}
