package trace

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// points counts the calls of faults.Probe and faults.Pause, and delays some of the latter.
type points struct {
	favoured string // a point that pauses whatever the seed draws, or ""

	mu           sync.Mutex
	reached      map[string]int
	longestPause time.Duration // zero outside of the faults
	longestLag   time.Duration // likewise
	pausing      map[string]*pausingPoint
	leaseRisks   []interval // the long pauses at membershipPoint
}

type interval struct{ from, to time.Time }

// pausingPoint is the state of one faults.Pause.
type pausingPoint struct {
	enabled    bool
	restsUntil time.Time
}

// longestRest bounds the time after a pause in which the same point does not pause again. So a rare point pauses at every other
// visit, and a frequent one does not stop all work.
const longestRest = 3 * time.Second

// lagPoints come before each entry of a log. A pause there lets one log of a silo fall behind its other logs, and behind other silos.
var lagPoints = []string{"ledgers/entry-applied", membershipPoint}

const (
	membershipPoint = "membership/entry-applied"
	// leaseRisk is the pause at membershipPoint from which a lease may run out. It is half of the shortest lease of any plan.
	leaseRisk = 750 * time.Millisecond
)

func newPoints() *points {
	return &points{reached: map[string]int{}, pausing: map[string]*pausingPoint{}}
}

// WatchPoints counts the points that the process reaches. Their pauses end with ctx, at the latest. The favoured point, if
// there is one, pauses whatever the seed draws.
func (r *Recorder) WatchPoints(ctx context.Context, favoured string) {
	r.points.favoured = favoured

	faults.WatchPoints(func(name string, mayDelay bool) {
		if pause := r.points.visit(name, mayDelay); pause > 0 {
			r.Note("* a goroutine pauses at %s for %v", name, pause)
			r.points.notePause(name, pause)
			backoff.Sleep(ctx, pause)
		}
	})
}

func (p *points) notePause(name string, pause time.Duration) {
	if name != membershipPoint || pause < leaseRisk {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	now := time.Now()
	p.leaseRisks = append(p.leaseRisks, interval{now, now.Add(pause)})
}

// MayHaveLostLease reports whether a pause may have cost a silo its lease between two times.
func (r *Recorder) MayHaveLostLease(from, to time.Time) bool {
	p := r.points
	p.mu.Lock()
	defer p.mu.Unlock()

	return slices.ContainsFunc(p.leaseRisks, func(risk interval) bool { return risk.from.Before(to) && from.Before(risk.to) })
}

// PauseUpTo sets the longest pause at a point, and the longest before an entry of a log. With two zeros, nothing pauses.
func (r *Recorder) PauseUpTo(longestPause, longestLag time.Duration) {
	p := r.points
	p.mu.Lock()
	defer p.mu.Unlock()
	p.longestPause = longestPause
	p.longestLag = longestLag
}

// visit counts that a point was reached, and returns how long it pauses. A run enables one point in four.
func (p *points) visit(name string, mayDelay bool) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.reached[name]++

	longest := p.longestPause
	lags := p.longestLag > 0 && slices.Contains(lagPoints, name)
	if lags {
		longest = p.longestLag
	}
	if !mayDelay || longest == 0 {
		return 0
	}

	point := p.pausing[name]
	if point == nil {
		point = &pausingPoint{enabled: lags || name == p.favoured || rand.IntN(4) == 0}
		p.pausing[name] = point
	}
	if !point.enabled || time.Now().Before(point.restsUntil) || rand.IntN(2) == 0 {
		return 0
	}

	pause := rand.N(longest + 1)
	point.restsUntil = time.Now().Add(pause + rand.N(longestRest+1))
	return pause
}

// counts returns how often each point was reached.
func (p *points) counts() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.reached)
}
