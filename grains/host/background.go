package host

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the receiving side of background work: reminder ticks, durable calls and events (see wire.InBackground). In the
// turn of each delivery, runBackground checks that the work is still wanted, and runs the method under its timeout. A delivery is
// one attempt to run such work. It may take hours, so deliveries from other silos have limits of their own (backgroundDeliveries),
// separate from the limits on calls. A silo limits its own deliveries where it starts them.

// Work is the host's interface to the silo's background work.
type Work interface {
	// Kept reports whether the reminder or durable call that is being delivered is still stored. It sees all changes that were
	// acknowledged before it was called.
	Kept(ctx context.Context, b wire.Background) (bool, error)
	// Finished reports whether a reminder of a grain needs no more delivery.
	Finished(grain wire.ID, id uint64) bool
}

const (
	// wantedCheckTimeout is how long a turn waits for the ledger to report whether its work is still wanted.
	wantedCheckTimeout = 2 * time.Second
	// maxRememberedCalls is how many successful durable calls a host remembers.
	maxRememberedCalls = 4096
	// maxDeliveryBytes limits the total request size of the deliveries that other silos wait for. It is half of
	// actor.Config.InFlightBytes.
	maxDeliveryBytes = 128 << 20
)

// backgroundDeliveries tracks the deliveries that run here for other silos, and the most recent durable calls that have succeeded
// here.
type backgroundDeliveries struct {
	mu      sync.Mutex
	running map[uint64]int // the deliveries that other silos wait for, by link.CallRequest.Try
	methods map[methodKey]usage
	total   usage
	// A durable call is delivered again if its reply was lost, or the grain that stores it has moved. succeeded keeps it from
	// running twice.
	succeeded map[durableCall]struct{}
	order     []durableCall // oldest first
}

// methodKey identifies a method by the kind of its grain and its number.
type methodKey struct {
	kind   string
	number uint32
}

type usage struct{ calls, bytes int }

func (a usage) plus(calls, bytes int) usage { return usage{a.calls + calls, a.bytes + bytes} }

// durableCall identifies a durable call by the grain that stores it, and its id there.
type durableCall struct {
	owner wire.ID
	id    uint64
}

// enter takes capacity for a delivery from another silo. size is the size of its request in bytes, and maxDeliveries is how many
// deliveries may run in total. A method is refused once it uses as much capacity as is still free. So one method takes about half
// at most, and leaves capacity for other methods.
func (b *backgroundDeliveries) enter(req *link.CallRequest, size, maxDeliveries int) (release func(), ok bool) {
	deliveryID, m := req.Try, methodKey{req.To.Kind(), req.Method}
	b.mu.Lock()
	defer b.mu.Unlock()

	if used := b.methods[m]; used.calls >= maxDeliveries-b.total.calls || used.bytes >= maxDeliveryBytes-b.total.bytes {
		return nil, false
	}

	if b.running == nil {
		b.running = map[uint64]int{}
		b.methods = map[methodKey]usage{}
	}

	b.running[deliveryID]++
	b.methods[m], b.total = b.methods[m].plus(1, size), b.total.plus(1, size)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()

		b.running[deliveryID]--
		if b.running[deliveryID] == 0 {
			delete(b.running, deliveryID)
		}

		b.methods[m], b.total = b.methods[m].plus(-1, -size), b.total.plus(-1, -size)
	}, true
}

// recordSuccess remembers a durable call that has succeeded, and forgets the oldest beyond maxRememberedCalls.
func (b *backgroundDeliveries) recordSuccess(k durableCall) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.succeeded == nil {
		b.succeeded = map[durableCall]struct{}{}
	}

	b.succeeded[k] = struct{}{}
	b.order = append(b.order, k)
	if len(b.order) > maxRememberedCalls {
		delete(b.succeeded, b.order[0])
		b.order = b.order[1:]
	}
}

func (b *backgroundDeliveries) hasSucceeded(k durableCall) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, ok := b.succeeded[k]
	return ok
}

// ServeTry tells another silo whether its delivery is still running here, so that the silo notices a lost reply. It is the
// handler of link.ServiceTries.
func (h *Host) ServeTry(_ context.Context, payload []byte) ([]byte, error) {
	if len(payload) != 8 {
		return nil, errors.New("a delivery id must have 8 bytes")
	}

	h.background.mu.Lock()
	defer h.background.mu.Unlock()

	if h.background.running[binary.BigEndian.Uint64(payload)] == 0 {
		return nil, nil
	}

	return []byte{1}, nil
}

// runBackground runs the method of a delivery under its timeout. It returns nil immediately if the work was completed or
// withdrawn while the delivery waited for its turn.
func (a *activation) runBackground(t *turn, impl any, r *request) error {
	b := r.background
	// Keeper is the grain that stores the reminder or durable call, under the number ID. It is zero if there is nothing to
	// check.
	if !b.Keeper.IsZero() {
		if a.host.background.hasSucceeded(durableCall{b.Keeper, b.ID}) {
			return nil
		}

		switch wanted, err := a.isWanted(t, impl, *b); {
		case err != nil:
			return &wire.CallError{
				To:     a.id(),
				Method: r.name,
				Cause:  wire.ErrNotExecuted,
				Detail: "the ledger has not confirmed that the work is still wanted: " + err.Error(),
			}
		case !wanted:
			return nil
		}
	}

	timed := &link.TimeLimit{Parent: t, At: time.Now().Add(b.Limit()), Cause: errTimeout}
	defer timed.Cancel()

	var ctx context.Context = timed

	// A method without a timeout of its own sees no deadline, although it is cancelled after b.Limit.
	if b.Timeout <= 0 {
		ctx = wire.WithoutDeadline(ctx)
	}

	return a.guard(r.name, func() (err error) {
		if len(a.host.Incoming) == 0 {
			err = r.runner.Run(ctx, impl)
		} else {
			err = runIntercepted(ctx, t, impl, *r)
		}

		// Explain the error only if this timeout caused it, and the error does not mention that yet.
		if err == nil || context.Cause(timed) != errTimeout || !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errTimeout) {
			return err
		}

		err = fmt.Errorf("the method's timeout of %v has expired: raise that with //grain:timeout: %w", b.Limit(), err)
		if s, ok := r.runner.(*encodedCall); ok {
			return s.fail(err)
		}

		return err
	})
}

var errTimeout = fmt.Errorf("the method's timeout has expired: raise it with //grain:timeout: %w", context.DeadlineExceeded)

// isWanted reports whether the reminder or durable call of a delivery is still stored. Without a secondary activation
// (secondary.go), a grain's own reminders change only in its turns, so the activation's copy can answer. If the copy lacks the
// reminder, a transaction confirms that, because the removal may still be rolled back. Without a usable copy, isWanted asks
// Config.Work.
func (a *activation) isWanted(t *turn, impl any, b wire.Background) (bool, error) {
	var isStored, hasCopy bool
	a.scheduler.lock()
	if c := a.states.find(wire.ReminderState); c != nil && b.Keeper == a.id() && a.scheduler.secondary == nil {
		_, loaded := c.versions.Current()
		// hasCopy is true if the activation has a copy of the reminders, or is about to have one because a commit is pending.
		hasCopy = loaded || c.versions.Tentative()
		isStored = loaded && wire.Reminds(c.Cell, b.ID) // Reminds reports whether the copy contains the reminder
	}

	a.scheduler.unlock()
	if isStored || a.host.Work == nil {
		return true, nil
	}

	ctx, cancel := context.WithTimeout(t, wantedCheckTimeout)
	defer cancel()

	var err error
	if hasCopy {
		var reminders wire.Reminders
		reminders, err = wire.RemindersOf(ctx, impl.(wire.Implementation))
		isStored = slices.ContainsFunc(reminders, func(r wire.Reminder) bool { return r.ID == b.ID })
	} else {
		isStored, err = isWorkStored(ctx, a, b)
	}

	if !isStored || err != nil {
		return false, err
	}

	// If the lease has run out during the wait, the grain's next silo may have withdrawn the work.
	return true, a.checkGrant()
}
