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
// transactions pay nothing. The evidence is the fraction of retries that are wounded (aborted for an older transaction) again.
// Unlike a fraction of all transactions, it does not depend on what else the silo does.

const (
	// contentionWindow is how long wounds are counted before they are evaluated.
	contentionWindow = 5 * time.Second
	// contentionRate is how many retries per second must be wounded in a window for a kind to count as contended.
	contentionRate = 10
	// contentionReportDelay is how long contention lasts before it is reported. The backlog after a failover is gone by then.
	contentionReportDelay = 3 * contentionWindow
)

// contention counts wounded attempts by the kinds that they have called. The zero value is ready to use.
type contention struct {
	mu          sync.Mutex
	windowStart time.Time // the start of the current window
	kinds       map[string]*woundCounts
}

type woundCounts struct {
	firstAttempts, retries int       // the numbers of wounded first attempts and of wounded retries in this window
	since                  time.Time // the start of an unbroken series of contended windows, or of this window
	rate                   float64   // wounds per second in the last window
}

// rollWindow ends the window if that is due, and forgets the kinds that were not contended in it. A kind is contended if retries
// are wounded at contentionRate, and account for at least a third of its wounds. mu must be held.
func (c *contention) rollWindow() {
	elapsed := time.Since(c.windowStart)
	if elapsed < contentionWindow {
		return
	}

	c.windowStart = time.Now()
	for kind, w := range c.kinds {
		if 2*w.retries < w.firstAttempts || float64(w.retries) < contentionRate*elapsed.Seconds() {
			delete(c.kinds, kind)
		}
		*w = woundCounts{since: w.since, rate: float64(w.firstAttempts+w.retries) / elapsed.Seconds()}
	}
}

// recordRetry counts the attempt that has just ended, if it was wounded. A failover ends attempts with other errors.
func recordRetry(x *execution) {
	x.counts.retries.Add(1)
	kinds := make([]string, 0, 4)
	x.txnMu.Lock()
	if errors.Is(x.txn.Err(), commit.ErrWounded) {
		for _, r := range x.txn.Records() {
			if kind := r.Participant.Grain.Kind(); x.Kinds[kind].Grain() != nil && !slices.Contains(kinds, kind) {
				kinds = append(kinds, kind)
			}
		}
	}
	x.txnMu.Unlock()

	c := &x.counts.contention
	c.mu.Lock()
	defer c.mu.Unlock()

	c.rollWindow()
	for _, kind := range kinds {
		if c.kinds == nil {
			c.kinds = map[string]*woundCounts{}
		}
		if c.kinds[kind] == nil {
			c.kinds[kind] = &woundCounts{since: c.windowStart}
		}

		if x.retries == 1 {
			c.kinds[kind].firstAttempts++
		} else {
			c.kinds[kind].retries++
		}
	}
}

// Examine reports the kinds whose transactions keep aborting each other, with advice on what would help. It requires
// Config.Placement.
func Examine(c *Coordinator, f *wire.Findings) {
	stats := &c.counts.contention
	stats.mu.Lock()
	defer stats.mu.Unlock()

	stats.rollWindow()
	for kind, w := range stats.kinds {
		if c.Placement == nil || stats.windowStart.Sub(w.since) < contentionReportDelay {
			continue
		}

		f.Trouble(wire.Trouble{
			Area: wire.AreaTransaction, Name: kind, What: "its transactions keep aborting each other", Since: w.since,
			Next:  c.Placement.Advice(kind),
			Cause: fmt.Sprintf("one of the silos retries %.0f attempts per second; the dashboard shows the hot grains", w.rate),
		})
	}
}
