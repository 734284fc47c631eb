package host

import (
	"cmp"
	"slices"
	"time"
)

// Survey walks the table for the silo's reports and metrics: how many grains are active, the longest queue, and the turns
// that have run the longest. It locks one gate at a time.

// Survey is what a look at each grain finds.
type Survey struct {
	Kinds map[string]int // active grains
	Queue int            // of calls that wait for their turn at one grain, the longest
	Turns []Turn         // that run, those first that began first
}

// Turn is a call that runs. It may wait for another call.
type Turn struct {
	Kind, Key, Method string
	For               time.Duration // since it began, to the millisecond
}

// Survey looks at each grain, and returns at most that many turns. Grains that come and go meanwhile may be missed, or
// counted twice.
func (h *Host) Survey(turns int) Survey {
	s := Survey{Kinds: map[string]int{}}
	h.table.each(func(a *activation) bool {
		s.Kinds[a.id().Kind()]++
		a.gate.mu.Lock()
		defer a.gate.mu.Unlock()

		if a.gate.busyState == nil {
			return true
		}

		s.Queue = max(s.Queue, a.gate.turnstile.Queued())
		if len(a.gate.turns) == 0 || turns <= 0 {
			return true
		}

		now := h.Now()
		for _, t := range a.gate.turns {
			if name := t.method.Info().Name; t.began != 0 && name != "" {
				s.add(Turn{a.id().Kind(), a.id().Key(), name, t.began.since(now)}, turns)
			}
		}

		return true
	})

	return s
}

// add keeps the longest turns.
func (s *Survey) add(t Turn, most int) {
	at, _ := slices.BinarySearchFunc(s.Turns, t, func(a, b Turn) int { return cmp.Compare(b.For, a.For) })
	if at < most {
		s.Turns = slices.Insert(s.Turns, at, t)
		s.Turns = s.Turns[:min(len(s.Turns), most)]
	}
}

// stamp is a time in milliseconds that wraps around after 49 days, so it measures turns of up to 24 days. It fits into
// a turn without making that larger. It is always odd, so that 0 can stand for none.
type stamp uint32

func stampOf(at time.Duration) stamp { return stamp(uint32(at/time.Millisecond)) | 1 }

// since is how long ago that was.
func (s stamp) since(now time.Duration) time.Duration {
	return time.Duration(max(int32(stampOf(now)-s), 0)) * time.Millisecond
}
