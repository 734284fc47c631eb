package host

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file reports the kinds of grains whose transactions keep aborting each other. Only retries are counted, so other
// transactions pay nothing. The evidence is the share of retries that are wounded again. Unlike a share of all transactions,
// it does not depend on what else the silo does.

const (
	// contentionWindow is how long wounds are counted before they are judged.
	contentionWindow = 5 * time.Second
	// contentionRate is how many retries per second must be wounded in a window.
	contentionRate = 10
	// contentionAfter is how long contention lasts before it is reported. The backlog after a failover is gone by then.
	contentionAfter = 3 * contentionWindow
)

// contention counts wounded attempts by the kinds that they have called. The zero value is ready.
type contention struct {
	mu    sync.Mutex
	began time.Time // of the window
	kinds map[string]*wounds
}

type wounds struct {
	first, later int       // wounded first attempts and retries in this window
	since        time.Time // the start of an unbroken series of contended windows, or of this window
	rate         float64   // wounds per second in the last window
}

// roll ends the window if that is due, and forgets the kinds that were not contended in it. A kind is contended if retries
// are wounded at contentionRate, and have at least a third of its wounds. mu is held.
func (c *contention) roll() {
	length := time.Since(c.began)
	if length < contentionWindow {
		return
	}

	c.began = time.Now()
	for kind, w := range c.kinds {
		if 2*w.later < w.first || float64(w.later) < contentionRate*length.Seconds() {
			delete(c.kinds, kind)
		}
		*w = wounds{since: w.since, rate: float64(w.first+w.later) / length.Seconds()}
	}
}

// noteRetry counts the attempt that has just ended, if it was wounded. A failover ends attempts with other errors.
func noteRetry(x *execution) {
	x.counts.again.Add(1)
	kinds := make([]string, 0, 4)
	x.blockMu.Lock()
	if errors.Is(x.block.Err(), commit.ErrWounded) {
		for _, r := range x.block.Records() {
			if kind := r.Participant.Grain.Kind(); x.Kinds[kind].Grain() != nil && !slices.Contains(kinds, kind) {
				kinds = append(kinds, kind)
			}
		}
	}
	x.blockMu.Unlock()

	c := &x.counts.contention
	c.mu.Lock()
	defer c.mu.Unlock()

	c.roll()
	for _, kind := range kinds {
		if c.kinds == nil {
			c.kinds = map[string]*wounds{}
		}
		if c.kinds[kind] == nil {
			c.kinds[kind] = &wounds{since: c.began}
		}

		if x.tries == 1 {
			c.kinds[kind].first++
		} else {
			c.kinds[kind].later++
		}
	}
}

// Examine reports the kinds whose transactions keep aborting each other, with what would help. It requires Config.Placement.
func Examine(c *Coordinator, f *wire.Findings) {
	counted := &c.counts.contention
	counted.mu.Lock()
	defer counted.mu.Unlock()

	counted.roll()
	for kind, w := range counted.kinds {
		if c.Placement == nil || counted.began.Sub(w.since) < contentionAfter {
			continue
		}

		f.Trouble(wire.Trouble{
			Area: wire.AreaTransaction, Name: kind, What: "its transactions keep aborting each other", Since: w.since,
			Next:  c.Placement.Advice(kind),
			Cause: fmt.Sprintf("one of the silos retries %.0f attempts per second; the live page shows the hot grains", w.rate),
		})
	}
}
