package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/baddisk"
)

// This file has the script of a seed. disturb starts the load, and injects each fault of the plan (plan.go) at its time,
// from a goroutine of its own. All faults but delays hold r.taking, so only one of them is active at a time. run.make
// applies a fault and undoes it; experiments call it too.

// runSeed runs one seed, and checks it. An error means that it could not run; violations are in the result.
func runSeed(ctx context.Context, r *run) (*result, error) {
	res, err := r.perform(ctx, r.disturb)
	if err != nil {
		return nil, err
	}

	res.Goodput = measureGoodput(r.ops, r.began.UnixNano(), r.spans, r.duration+r.overtime)
	return res, nil
}

// disturb runs the load, and the faults of the plan at their times.
func (r *run) disturb(ctx context.Context) error {
	schedule := plan(r.seed, r.duration, r.size())
	r.locate(ctx, bystanders)
	if r.paced {
		schedule = brisk.plan(r.seed, r.duration, r.size())
		r.load.pace = newPace(r.duration)
	}

	return r.underLoad(ctx, func(ctx context.Context) error {
		r.load.addCallers(r.seed, rushers, (*caller).rush)
		r.load.addCallers(r.seed, raisers, (*caller).raise)
		if r.placed {
			r.load.addCallers(r.seed, colliders, (*caller).collide)
		}

		if r.paced {
			r.load.callers.Go(r.load.deal)
			r.load.addCallers(r.seed, pacedCallers, (*caller).runPaced)
		}

		r.faulting.Go(func() { r.replaceDamaged(ctx) })
		for _, f := range schedule {
			if f.Kind == restored {
				r.prepareCopy(ctx, f)
			}
		}

		r.say("%s: load for %v, %d faults", r.name, r.duration, len(schedule))
		var injecting sync.WaitGroup
		for _, f := range schedule {
			hold(ctx, time.Until(r.began.Add(f.At)))
			if ctx.Err() != nil {
				break
			}
			injecting.Go(func() { r.inject(ctx, f) })
		}

		injecting.Wait()
		if late := r.calmUntil() - r.duration; late > 0 && ctx.Err() == nil {
			r.say("%s: %v longer, for the calm: the last fault ended late", r.name, late.Round(time.Millisecond))
			r.overtime = late
		}

		hold(ctx, time.Until(r.began.Add(r.duration+r.overtime)))
		return context.Cause(ctx)
	})
}

// calmUntil is how long the load must go on for a window of goodput behind the last fault.
func (r *run) calmUntil() (until time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, s := range r.spans {
		until = max(until, s.end+settling+window+time.Second)
	}

	return until
}

// inject makes one fault, and ends it.
func (r *run) inject(ctx context.Context, f fault) {
	if f.Kind != delayed {
		r.taking.Lock() // the one before it may have taken longer than planned
		defer r.taking.Unlock()
		r.replaceEnded(ctx)
	}

	if f.Kind == killedLead {
		leader, err := r.eitherLeader(ctx)
		if err != nil {
			r.missed(f, err)
			return
		}

		f.Silo = leader
	}

	begin := time.Since(r.began)
	r.say("%s: %v", r.name, f)
	err := r.make(ctx, f)
	var gone *misbehaved
	switch {
	case ctx.Err() != nil:
		return
	case errors.As(err, &gone):
		if !gone.excused {
			r.violate(found(checkSilosStand, "%v", err))
		}
	case errors.Is(err, baddisk.ErrNoImage):
		return // the report says so
	case err != nil:
		r.missed(f, err)
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.result.Faults[f.Kind]++
	r.spans = append(r.spans, span{begin, time.Since(r.began), f.what()})
}

// missed records a fault that could not be injected.
func (r *run) missed(f fault, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Since(r.began)
	r.spans = append(r.spans, span{now, now, f.what()})
	r.result.Missed = append(r.result.Missed, fmt.Sprintf("%v: %v", f, err))
}

// turnTries is how often a silo is told to stop in a turn, until one begins: it may have been taken as down,
// and have no grain for a moment.
const turnTries = 4

// make makes one fault. It returns when it is over.
func (r *run) make(ctx context.Context, f fault) error {
	switch f.Kind {
	case cutBoth, cutOne:
		for _, w := range f.Ways {
			r.fabric.cut(w)
		}

		hold(ctx, f.For)
		for _, w := range f.Ways {
			r.fabric.heal(w, f.Lose)
		}

		return nil
	case delayed:
		for _, w := range f.Ways {
			r.fabric.slow(w, f.Delay, f.Jitter)
		}

		hold(ctx, f.For)
		for _, w := range f.Ways {
			r.fabric.slow(w, 0, 0)
		}

		return nil
	}

	if f.Kind == powerCut {
		for _, s := range r.silos {
			s.fault.Lock()
			defer s.fault.Unlock()
		}
		return r.cutPower(ctx, f.For)
	}

	if f.Kind == lostZone {
		return r.loseZone(ctx, f)
	}

	s := r.silos[f.Silo-1]
	if f.Kind == restored {
		return r.restore(ctx, s, f)
	}

	s.fault.Lock()
	defer s.fault.Unlock()

	switch f.Kind {
	case killed, killedLead:
		return r.kill(ctx, s, f)
	case stalledDisk:
		return r.stallDisk(ctx, s, f)
	case damaged:
		return r.damage(ctx, s, f.Random, f.For)
	case restarted:
		err := s.stop()
		hold(ctx, f.For)
		r.revive(ctx, s)
		return err
	case pausedTurn:
		err := errNoTurn
		for range turnTries {
			if errors.Is(err, errNoTurn) {
				err = s.stopInTurn(f.Turn)
			}
		}

		if err != nil {
			return err
		}
	default:
		if err := s.signal(sigStop); err != nil {
			return err
		}
	}

	hold(ctx, f.For)
	return s.signal(sigCont)
}

// takeoverWithin is how long grains of a killed silo are looked for elsewhere; what takes longer counts as
// this.
const takeoverWithin = takeoverAtMost + time.Second

// kill kills a silo, measures how soon the others take its grains over, and starts it again. It starts it only after the
// takeover, or the grains would answer on the same silo again.
func (r *run) kill(ctx context.Context, s *member, f fault) error {
	at := r.locate(ctx, bystanders)
	who := "silo"
	if f.Kind == killedLead {
		who = "leader"
	}

	if err := s.kill(); err != nil {
		r.revive(ctx, s)
		return err
	}

	now := time.Now()
	took, all := r.load.recovery(at, s.number, now, takeoverWithin)
	hold(ctx, f.For-time.Since(now))
	r.revive(ctx, s)

	r.mu.Lock()
	defer r.mu.Unlock()

	r.result.Takeover[who] = append(r.result.Takeover[who], took...)
	r.result.AfterKill = append(r.result.AfterKill, all)
	return nil
}
