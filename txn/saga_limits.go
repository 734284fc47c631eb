package txn

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/internal/limiter"
)

// This file contains the code with which a run obeys the limits of a Call. Each step and key has a limiter, a grain that grants a
// permit for each attempt. saga_limiter.go implements it.
//
// A run calls the limiter in its own turn, and records in the same turn that it is queued. So the call that wakes it can arrive
// between the two only if that transaction has to be retried: see permitUse. The limiter calls runs outside of its turn.

// limiterPrefix is the prefix of the keys of limiters. It is followed by the step's name and a hash of the LimitBy key. In a saga
// with limits, no run id may begin with it.
const limiterPrefix = "martinelli.limit/"

const (
	// minTolerance is the minimum time after its start time during which a permit can be used. docs/workflows.md states the
	// resulting guarantee.
	minTolerance = 200 * time.Millisecond
	// leaseTolerance replaces minTolerance for a step without a rate limit. A late start does no harm there, provided that the
	// permit's lease, the time for which it counts towards the concurrency limit, includes the tolerance.
	leaseTolerance = 5 * time.Second
	// maxLeadTime bounds limiter.Request.Lead, the minimum time until the start of a permit, which a run raises after it has missed
	// one.
	maxLeadTime = 30 * time.Second
	// queuedReminderDelay is how far ahead a queued run sets its reminder. The reminder lets the run continue if the silos were
	// rolled back to release 0.4, which has no limiters. Without a new reminder, the silo would also activate the run again, only
	// to clear the old reminder.
	queuedReminderDelay = 24 * time.Hour
)

// errMissedPermit means that an attempt was not made, because the start time of its permit had passed.
const errMissedPermit = sagaError("the start time of the permit has passed")

// heldPermit is the permit for one attempt. It is zero for a Call without limits.
type heldPermit struct {
	start time.Time
	// release is called before the result is stored. After a crash in between, the run repeats the attempt, and releases the
	// permit then. But a grain that is leaving its silo stores the result first, because it has little time, and the limiter may
	// be leaving too.
	release func()
}

// permitUse tracks the run's use of a limiter, from before it asks for a permit until the attempt has ended. It is not stored,
// because no attempt outlives the activation.
type permitUse struct {
	limiterKey string // "" if the run is not using a limiter
	joining    bool   // the limiter has queued the run, but the record does not show that yet
	woken      bool   // the limiter has woken the run meanwhile
}

// hasLimits reports whether any version of the saga has a limit.
func (p *sagaProgram) hasLimits() bool {
	for _, def := range append(slices.Collect(maps.Values(p.earlier)), p.current) {
		for i := range def.steps {
			if def.steps[i].hasLimit {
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
	return max(minTolerance, s.limits().Interval/10)
}

// attemptLimitedCall is attemptCall for a step that needs a permit. If no permit is available, the run sleeps until the limiter
// wakes it. A Call begins only with its first permit, so a run that is cancelled in the queue has nothing to compensate.
func (d *sagaDriver) attemptLimitedCall(ctx context.Context, def *sagaDefinition, s *sagaStep) error {
	key, err := s.limitKey(d.lastRecord.Data)
	if err != nil {
		return d.recordFailure(ctx, def, s, fmt.Errorf("the LimitBy of %s: %w", s.name, err), false)
	}

	hash := sha256.Sum256([]byte(key))
	id := d.GrainID().Key()
	limiterRef := runRef{d.sagaGrain, d.program.name, fmt.Sprintf("%s%s/%x", limiterPrefix, s.name, hash[:16])}
	lease := s.tolerance() + min(s.timeout, math.MaxInt64/2) + 2*callGrace

	d.permit = permitUse{limiterKey: limiterRef.id}
	defer func() { d.permit = permitUse{} }()

	reply, err := limiterRef.call(ctx, opAcquire, sagaRequest{Name: id, Limit: limiter.Request{Lead: d.leadTime, Lease: lease}})
	if errors.Is(err, wire.ErrOverloaded) { // Cancel and Status may run during the delay, so the record is read again.
		d.overloadCount++
		if _, ok := grains.Receive(ctx, time.After(overloadBackoff(d.overloadCount))); !ok {
			return errLeaving
		}
		return d.updateRecord(ctx, nil, nil)
	}

	if err != nil {
		return fmt.Errorf("asking for a permit: %w", err)
	}

	permit := reply.Permit
	if permit.Start.IsZero() {
		d.permit.joining = true
		return d.updateRecord(ctx, nil, func(r *sagaRecord, _ time.Time) error {
			if !d.permit.woken {
				r.Queued = limiterRef.id
			}
			return nil
		})
	}

	release := sync.OnceFunc(func() {
		if !permit.Expires.IsZero() {
			d.releasePermit(ctx, limiterRef, sagaRequest{Name: id, Permit: permit})
		}
	})
	defer release()

	if !d.lastRecord.Begun {
		var begun sagaRecord
		err := d.updateRecord(ctx, nil, func(r *sagaRecord, now time.Time) error {
			r.beginStep(s, now)
			begun = *r
			return nil
		})
		// Make no attempt if the run has left this position meanwhile, has not begun the step, or has nothing due.
		if err != nil || !d.lastRecord.isAt(&begun) || !d.lastRecord.Begun || d.idle {
			return err
		}
	}

	err = d.attemptCall(ctx, def, s, heldPermit{permit.Start, release})
	if err != errMissedPermit {
		d.leadTime = 0
		return err
	}

	// The limiter or the ledger is slow, or the clocks differ. So the next start time must be further ahead.
	d.leadTime = min(2*(d.leadTime+max(time.Since(permit.Start), 0)), maxLeadTime)
	return d.updateRecord(ctx, nil, nil)
}

// releasePermit ends a lease. During a burst, the limiter may refuse the request for a long time. If the release ultimately
// fails, the limiter finds out through checkLeases.
func (d *sagaDriver) releasePermit(ctx context.Context, limiterRef runRef, request sagaRequest) {
	if d.isLeaving {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callGrace)
		defer cancel()
	}

	for ctx.Err() == nil && time.Now().Before(request.Permit.Expires) {
		if _, err := limiterRef.callWithRetry(ctx, opRelease, request); !errors.Is(err, wire.ErrOverloaded) {
			return
		}
	}
}

// serveWake ends the wait of a run in the queue of a limiter. It stores the record in any case, so that a transaction in doubt
// cannot mark the run as queued afterwards.
func (g *sagaGrain) serveWake(ctx context.Context, request sagaRequest) (sagaReply, error) {
	return AtomicValue(ctx, g, func(ctx context.Context) (sagaReply, error) {
		r, err := g.run.Read(ctx)
		switch {
		case err != nil || !r.isUnfinished():
			return sagaReply{}, err
		case r.Queued != request.Name && g.permit.joining && g.permit.limiterKey == request.Name:
			g.permit.woken = true
			return sagaReply{Waits: true}, g.store(ctx, r)
		case r.Queued != request.Name:
			return sagaReply{}, g.store(ctx, r)
		}

		r.Queued = ""
		return sagaReply{Waits: g.program.needsPermit(&r)}, g.storeAndWake(ctx, r, time.Now())
	})
}

// needsPermit reports whether a queued run will ask for a permit when it wakes. It will not if it migrates to a version that
// lacks the step or its limits. Its reservation would then hold up the queue until it expires.
func (p *sagaProgram) needsPermit(r *sagaRecord) bool {
	def, err := p.definitionFor(r)
	if err != nil {
		return true // Another build may be able to continue the run.
	}

	s := def.stepByLabel(r.Step)
	return s != nil && s.hasLimit
}
