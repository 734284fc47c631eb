// Package clocks has the grains that bench grains measures.
package clocks

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
)

//go:generate go tool grainc .

// Clock is reminded.
type Clock interface {
	grains.Keyed[int64]
	//grain:reminder
	Strike(ctx context.Context, t grains.Tick) error
}

type clock struct{ grains.Implements[Clock] }

func (c *clock) Strike(_ context.Context, t grains.Tick) error {
	Strikes.add(c.Key(), t, time.Now())
	return nil
}

// Safe keeps a value.
type Safe interface {
	grains.Keyed[int64]
	Keep(ctx context.Context, value []byte) error
}

type safe struct {
	grains.Implements[Safe]
	value grains.State[[]byte]
}

func (s *safe) Keep(ctx context.Context, value []byte) error {
	s.value.Value = value
	return s.value.Save(ctx)
}

// Record is what happened to the reminders of all clocks of the process.
type Record struct {
	mu     sync.Mutex
	period time.Duration
	last   map[int64]time.Time
	twice  map[int64]int
	sum    Sum
}

// Sum is what a Record has come to.
type Sum struct {
	Ticks   int
	Clocks  int // that have had a tick
	Lost    int // ticks that were due between two others and that nobody was told of
	Missed  int // of which the next said so
	MostDup int // ticks that came twice, of one clock
	Late    []time.Duration
}

// Strikes records this process's clocks.
var Strikes = &Record{}

// Begin forgets what happened, and expects ticks with a period.
func (r *Record) Begin(period time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.period = period
	r.last = map[int64]time.Time{}
	r.twice = map[int64]int{}
	r.sum = Sum{}
}

// Sum returns what happened since Begin.
func (r *Record) Sum() Sum {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.sum
	s.Clocks = len(r.last)
	return s
}

func (r *Record) add(key int64, t grains.Tick, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.period == 0 {
		return
	}

	r.sum.Ticks++
	r.sum.Late = append(r.sum.Late, now.Sub(t.Due))
	last, ok := r.last[key]
	if ok && !t.Due.After(last) {
		r.twice[key]++
		r.sum.MostDup = max(r.sum.MostDup, r.twice[key])
		return
	}

	r.last[key] = t.Due
	r.sum.Missed += int(t.Missed)
	if ok {
		r.sum.Lost += max(0, int(t.Due.Sub(last)/r.period)-1-int(t.Missed))
	}
}
