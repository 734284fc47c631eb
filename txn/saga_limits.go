package txn

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/internal/limiter"
)

// This file applies the limits of a Call. Package limiter has the rules. Each step and key has a limiter: a grain of the saga's own
// kind that has no run, and keeps a limiter.State. Each page of its queue is such a grain too.
//
// A run calls the limiter in its own turn, and stores in the same turn that it is queued. So the call that wakes it cannot come in
// between. The limiter wakes runs outside of its turn.

// limiterPrefix begins the keys of limiters, and no id of a run of a saga with limits. The step's name and a hash of the key follow.
const limiterPrefix = "martinelli.limit/"

// limiterState is the number of the state that holds a limiter.State.
const limiterState = 2

const (
	// leastTolerance is how long after its start time a permit can be used. docs/workflows.md has the guarantee that follows.
	leastTolerance = 200 * time.Millisecond
	// leaseTolerance takes its place without a rate limit, where only the lease has to cover it.
	leaseTolerance = 5 * time.Second
	// longestLead bounds limiter.Request.Lead.
	longestLead = 30 * time.Second
	// queuedReminder is how far ahead a queued run keeps its reminder. It goes on then if the silos were rolled back to release
	// 0.4, which has no limiters. Without a new reminder, the silo would also activate the run again, only to clear the old one.
	queuedReminder = 24 * time.Hour
)

// errMissedPermit says that an attempt was not made, because the start time of its permit had passed.
const errMissedPermit = sagaError("the start time of the permit has passed")

// heldPermit is the permit for one attempt. It is zero for a Call without limits.
type heldPermit struct {
	start time.Time
	// release comes before the result is stored. After a crash in between, the run repeats the attempt, and releases it then.
	release func()
}

// hasLimits says whether any version of the saga has a limit.
func (p *sagaProgram) hasLimits() bool {
	for _, plan := range append(slices.Collect(maps.Values(p.earlier)), p.present) {
		for i := range plan.steps {
			if plan.steps[i].limited {
				return true
			}
		}
	}
	return false
}

func (s *sagaStep) limits() limiter.Limits {
	l := limiter.Limits{Concurrency: s.concurrency}
	if s.rate > 0 {
		l.Interval = (s.period-1)/time.Duration(s.rate) + 1 // rounded up
	}
	return l
}

// tolerance returns how long after its start time a permit of the step can be used.
func (s *sagaStep) tolerance() time.Duration {
	if s.rate == 0 {
		return leaseTolerance
	}
	return max(leastTolerance, s.limits().Interval/10)
}

// limitedCall is call with a permit. Without one, the run sleeps until the limiter wakes it. A Call begins only with its first
// permit, so a run that is cancelled in the queue has nothing to compensate.
func (d *sagaDriver) limitedCall(ctx context.Context, plan *sagaPlan, s *sagaStep) error {
	key, err := s.limitKey(d.seen.Data)
	if err != nil {
		return d.failed(ctx, plan, s, fmt.Errorf("the LimitBy of %s: %w", s.name, err), false)
	}
	hash, id := sha256.Sum256([]byte(key)), d.GrainID().Key()
	at := runRef{d.sagaGrain, d.program.name, fmt.Sprintf("%s%s/%x", limiterPrefix, s.name, hash[:16])}
	lease := s.tolerance() + min(s.timeout, math.MaxInt64/2) + 2*callGrace
	reply, err := at.call(ctx, opAcquire, sagaRequest{Name: id, Limit: limiter.Request{Lead: d.lead, Lease: lease}})
	if errors.Is(err, wire.ErrOverloaded) { // Cancel and Status may run during the pause, so the record is read again.
		d.refusals++
		if _, ok := grains.Receive(ctx, time.After(refusalPause(d.refusals))); !ok {
			return errLeaving
		}
		return d.change(ctx, nil, nil)
	}
	if err != nil {
		return fmt.Errorf("asking for a permit: %w", err)
	}
	permit := reply.Permit
	if permit.Start.IsZero() {
		return d.change(ctx, nil, func(r *sagaRecord, _ time.Time) error {
			r.Queued = at.id
			return nil
		})
	}
	release := sync.OnceFunc(func() {
		if !permit.Expires.IsZero() {
			d.release(ctx, at, sagaRequest{Name: id, Permit: permit})
		}
	})
	defer release()
	if !d.seen.Begun {
		var begun sagaRecord
		err := d.change(ctx, nil, func(r *sagaRecord, now time.Time) error {
			r.begin(s, now)
			begun = *r
			return nil
		})
		if err != nil || !d.seen.isAt(&begun) || d.idle {
			return err
		}
	}
	if err = d.call(ctx, plan, s, heldPermit{permit.Start, release}); err != errMissedPermit {
		d.lead = 0
		return err
	}
	// The limiter or the ledger is slow, or the clocks differ. So the next start time must be further ahead.
	d.lead = min(2*(d.lead+max(time.Since(permit.Start), 0)), longestLead)
	return d.change(ctx, nil, nil)
}

// release ends a lease. Under a burst, the limiter may refuse that for long. If it fails in the end, the lease expires.
func (d *sagaDriver) release(ctx context.Context, at runRef, q sagaRequest) {
	for ctx.Err() == nil && time.Now().Before(q.Permit.Expires) {
		if _, err := at.callPatiently(ctx, opRelease, q); !errors.Is(err, wire.ErrOverloaded) {
			return
		}
	}
}

// serveWake ends the wait of a run in the queue of a limiter. It stores the record in any case, so that a transaction in doubt
// cannot mark the run as queued afterwards.
func (g *sagaGrain) serveWake(ctx context.Context, q sagaRequest) (sagaReply, error) {
	return AtomicValue(ctx, g, func(ctx context.Context) (sagaReply, error) {
		r, err := g.run.Read(ctx)
		switch {
		case err != nil || !r.unfinished():
			return sagaReply{}, err
		case r.Queued != q.Name:
			return sagaReply{}, g.store(ctx, r)
		}
		r.Queued = ""
		return sagaReply{Waits: true}, g.storeAndWake(ctx, r, time.Now())
	})
}

// limits returns those of a limiter's step in this build. A step that is gone has none.
func (g *sagaGrain) limits() limiter.Limits {
	name, _, _ := strings.Cut(strings.TrimPrefix(g.GrainID().Key(), limiterPrefix), "/")
	plans := []*sagaPlan{g.program.present}
	for _, version := range slices.Backward(slices.Sorted(maps.Keys(g.program.earlier))) {
		plans = append(plans, g.program.earlier[version])
	}
	for _, plan := range plans {
		if s := plan.named(name); s != nil && s.limited {
			return s.limits()
		}
	}
	return limiter.Limits{}
}

// serveLimiter runs the methods that runs call at a limiter.
func (g *sagaGrain) serveLimiter(ctx context.Context, op sagaOp, q sagaRequest) (reply sagaReply, _ error) {
	err := g.changeLimiter(ctx, func(_ context.Context, s *limiter.State) error {
		if op == opAcquire {
			reply.Permit = s.Acquire(g.limits(), q.Name, q.Limit, time.Now())
		} else {
			s.Release(q.Name, q.Permit)
		}
		return nil
	})
	return reply, err
}

// changeLimiter runs a transaction that changes the state of a limiter, and sets its reminder.
func (g *sagaGrain) changeLimiter(ctx context.Context, change func(context.Context, *limiter.State) error) error {
	return Atomic(ctx, g, func(ctx context.Context) error {
		s, err := g.limiter.Read(ctx)
		if err == nil {
			err = change(ctx, &s)
		}
		if page, runs := s.Spill(); err == nil && runs != nil {
			_, err = g.swapPage(ctx, page, runs)
		}
		if err != nil {
			return err
		}
		at, ok := s.Due(g.limits(), time.Now())
		if !ok {
			return g.limiter.Delete(ctx)
		}
		return errors.Join(g.storeLimiter(ctx, s), setReminder(ctx, g, opAdmit, at))
	})
}

func (g *sagaGrain) storeLimiter(ctx context.Context, s limiter.State) error {
	return g.limiter.Update(ctx, func(kept *limiter.State) error {
		*kept = s
		return nil
	})
}

// swapPage stores a page of the queue, or deletes it if runs is empty. It returns what the page had.
func (g *sagaGrain) swapPage(ctx context.Context, page uint64, runs []string) ([]string, error) {
	at := runRef{g, g.program.name, fmt.Sprintf("%s/%d", g.GrainID().Key(), page)}
	reply, err := at.call(ctx, opSwapPage, sagaRequest{Runs: runs})
	return reply.Runs, err
}

func (g *sagaGrain) serveSwapPage(ctx context.Context, q sagaRequest) (sagaReply, error) {
	grains.Deactivate(g)
	page, err := g.limiter.Read(ctx)
	switch {
	case err != nil:
		return sagaReply{}, err
	case len(q.Runs) == 0:
		return sagaReply{Runs: page.Head}, g.limiter.Delete(ctx)
	}
	return sagaReply{Runs: page.Head}, g.storeLimiter(ctx, limiter.State{Head: q.Runs})
}

// admit is the method of a limiter's reminder. It wakes the runs for which there is room.
func (g *sagaGrain) admit(ctx context.Context) error {
	var runs []runRef
	err := g.changeLimiter(ctx, func(ctx context.Context, s *limiter.State) (err error) {
		if page, ok := s.Refill(); ok {
			s.Head, err = g.swapPage(ctx, page, nil)
		}
		runs = nil
		for _, id := range s.Admit(g.limits(), time.Now()) {
			runs = append(runs, runRef{g, g.program.name, id})
		}
		return err
	})
	if err != nil || len(runs) == 0 {
		return err
	}
	// After a failure, the reservation expires, and the run joins the queue again.
	replies, errs, _ := callOutsideTurn(ctx, runs, opWake, sagaRequest{Name: g.GrainID().Key()})
	var gone []string
	for i, reply := range replies {
		if errs[i] == nil && !reply.Waits {
			gone = append(gone, runs[i].id)
		}
	}
	if len(gone) == 0 {
		return nil
	}
	return g.changeLimiter(ctx, func(_ context.Context, s *limiter.State) error {
		for _, id := range gone {
			s.Withdraw(id)
		}
		return nil
	})
}

func limiterCodec() wire.Codec[limiter.State] {
	return wire.Codec[limiter.State]{
		Append: func(b []byte, s limiter.State) []byte { return s.Append(b) }, Decode: limiter.Decode, Clone: limiter.State.Clone,
	}
}
