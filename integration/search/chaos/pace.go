package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file has the load of --paced, which commits a required number of transactions at an even rate. load.deal puts tokens
// into pace.turns at that rate, and faster while the load is behind after a fault. Each paced caller makes one transaction
// for each token that it takes.

// The bar of a paced load: so many seeds of that length, each with so many committed transactions over lists.
const (
	pacedSeeds = 20
	pacedRun   = 3 * time.Minute
	pacedTxns  = 50_000
)

const (
	// pacedCallers make the paced transactions, over cold lists. They are many, because a fault stops each that meets it.
	pacedCallers = 192
	// margin is how much more than required a seed aims at.
	margin = 1.2
	// catchUp is in what time a load tries to make up for a fault. The next one may follow at once, and transactions cost
	// the less, the more of them share a write to the disk.
	catchUp = 2 * time.Second
	// dealEvery is how often tokens are given out. Transactions that begin together share writes to the disk.
	dealEvery = 250 * time.Millisecond
	// slower is how much longer the other callers think.
	slower = 8
)

// spanShares says how many per cent of the paced transactions span one ledger, two, and so on.
var spanShares = [mostLedgers]int{80, 11, 4, 3, 2}

// pace sets the rate of a load by what it has to commit, so that several clusters can share a machine. Nil is no pace.
type pace struct {
	lasts time.Duration
	turns chan struct{} // one for each transaction to begin. Tokens that do not fit are dropped
}

func newPace(lasts time.Duration) *pace {
	return &pace{lasts: lasts, turns: make(chan struct{}, pacedCallers)}
}

// txnsIn is how many transactions a seed of some length has to commit.
func txnsIn(d time.Duration) float64 {
	return math.Floor(pacedTxns * d.Seconds() / pacedRun.Seconds())
}

// rate is how many transactions begin in a second: an even share of the goal, and more while the load is behind.
func (p *pace) rate(passed time.Duration, committed int64) float64 {
	even := margin * txnsIn(p.lasts) / p.lasts.Seconds()
	behind := max(even*passed.Seconds()-float64(committed), 0)
	return min(even+behind/catchUp.Seconds(), 3*even)
}

// callersRest is how long a caller thinks.
func (p *pace) callersRest(r *rand.Rand) time.Duration {
	d := time.Duration(r.Int64N(int64(thinking)))
	if p != nil {
		d *= slower
	}
	return d
}

// walkersRest is that of a walker. Paced walkers begin together, between two rushes: they are few, and have to meet.
func (p *pace) walkersRest(r *rand.Rand) time.Duration {
	if p == nil {
		return p.callersRest(r)
	}
	return (untilBeat() + beat/2) % beat
}

// deal gives out tokens until the load ends.
func (l *load) deal() {
	tick := time.NewTicker(dealEvery)
	defer tick.Stop()

	for began, last := time.Now(), time.Now(); ; {
		select {
		case <-l.stop:
			return
		case <-tick.C:
		}

		now := time.Now()
		for range int(l.pace.rate(now.Sub(began), l.walks.committed.Load()) * now.Sub(last).Seconds()) {
			select {
			case l.pace.turns <- struct{}{}:
			default:
			}
		}

		last = now
	}
}

// runPaced makes a transaction for each token that it gets.
func (c *caller) runPaced() {
	for {
		select {
		case <-c.load.stop:
			return
		case <-c.load.pace.turns:
		}

		span := 1
		for n := c.random.IntN(100); n >= spanShares[span-1]; span++ {
			n -= spanShares[span-1]
		}

		c.do(c.load.walks.drawAcross(c.random, coldPlaces(c.random)[:4+4*span], span))
	}
}

// sumPaced ends the table with the bar. Only transactions over lists count, and only within the planned duration.
func sumPaced(r *report.Report, o *options, results []*result) {
	anomalies := 0
	amid := 0
	long := 0

	for _, res := range results {
		anomalies += len(res.Violations)
		amid += res.AmidFaults
	}

	if o.duration >= pacedRun {
		long = len(results)
	}

	r.Figure("blocks that committed while a fault lasted", float64(amid))
	r.Require("anomalies", float64(anomalies), "0", anomalies == 0 && len(results) > 0)
	requireOfEach(r, "committed blocks", results, txnsIn(o.duration), func(res *result) int { return res.InTime })
	r.AtLeast(fmt.Sprintf("seeds of %.0f minutes", pacedRun.Minutes()), float64(long), pacedSeeds)
}
