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

// This file has the receiving side of background work: the ticks of reminders, durable calls and events (see
// wire.InBackground). Each delivery is a try. In the try's turn, runBackground checks that the work is still wanted, and
// runs the method under its timeout. Tries may take hours, so those from other silos have limits of their own
// (backgroundTries), apart from the limits of calls. A silo bounds its own tries where it makes them.

// Work is what a host asks of the silo's background work.
type Work interface {
	// Kept says whether the record of a try is still there. It knows all changes that were answered before the call.
	Kept(ctx context.Context, b wire.Background) (bool, error)
	// Finished says whether a reminder of a grain needs no more delivery.
	Finished(grain wire.ID, id uint64) bool
}

const (
	// checkTime is how long a turn waits for the ledger to say whether its work is still wanted.
	checkTime = 2 * time.Second
	// rememberedCalls is how many durable calls a host remembers that have succeeded.
	rememberedCalls = 4096
	// tryBytes bounds the requests of the tries that other silos wait for. It is half of actor.Config.InFlightBytes.
	tryBytes = 128 << 20
)

// backgroundTries has the tries that run here for other silos, and the last durable calls that have succeeded here.
type backgroundTries struct {
	mu      sync.Mutex
	tries   map[uint64]int // that other silos wait for, by link.CallRequest.Try
	methods map[methodOf]amount
	total   amount
	// A durable call comes again if its reply was lost, or the grain that keeps it has moved. It does not run again then.
	succeeded map[durableCall]struct{}
	order     []durableCall // oldest first
}

// methodOf names a method by the kind of its grain and its number.
type methodOf struct {
	kind   string
	number uint32
}

type amount struct{ calls, bytes int }

func (a amount) plus(calls, bytes int) amount { return amount{a.calls + calls, a.bytes + bytes} }

// durableCall names a durable call by the grain that keeps it, and its id there.
type durableCall struct {
	by wire.ID
	id uint64
}

// enter takes room for a try of another silo. Size is that of its request, and room is how many tries may run in all. A
// method is refused once it has as much as is still free. So one method takes about half at most, and leaves room for
// others.
func (b *backgroundTries) enter(req *link.CallRequest, size, room int) (leave func(), ok bool) {
	try, m := req.Try, methodOf{req.To.Kind(), req.Method}
	b.mu.Lock()
	defer b.mu.Unlock()

	if has := b.methods[m]; has.calls >= room-b.total.calls || has.bytes >= tryBytes-b.total.bytes {
		return nil, false
	}

	if b.tries == nil {
		b.tries = map[uint64]int{}
		b.methods = map[methodOf]amount{}
	}

	b.tries[try]++
	b.methods[m], b.total = b.methods[m].plus(1, size), b.total.plus(1, size)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()

		b.tries[try]--
		if b.tries[try] == 0 {
			delete(b.tries, try)
		}

		b.methods[m], b.total = b.methods[m].plus(-1, -size), b.total.plus(-1, -size)
	}, true
}

// succeed remembers a durable call that has succeeded, and forgets the oldest beyond rememberedCalls.
func (b *backgroundTries) succeed(k durableCall) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.succeeded == nil {
		b.succeeded = map[durableCall]struct{}{}
	}

	b.succeeded[k] = struct{}{}
	b.order = append(b.order, k)
	if len(b.order) > rememberedCalls {
		delete(b.succeeded, b.order[0])
		b.order = b.order[1:]
	}
}

func (b *backgroundTries) hasSucceeded(k durableCall) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, ok := b.succeeded[k]
	return ok
}

// ServeTry tells another silo whether its try still runs here, so that it notices a lost reply. It is the handler of
// link.ServiceTries.
func (h *Host) ServeTry(_ context.Context, payload []byte) ([]byte, error) {
	if len(payload) != 8 {
		return nil, errors.New("the name of a try has 8 bytes")
	}

	h.background.mu.Lock()
	defer h.background.mu.Unlock()

	if h.background.tries[binary.BigEndian.Uint64(payload)] == 0 {
		return nil, nil
	}

	return []byte{1}, nil
}

// runBackground runs the method of a try under its timeout. It returns nil at once if the work was done or withdrawn while
// the try waited for its turn.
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
				Detail: "the ledger has not said whether it is still wanted: " + err.Error(),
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
			err = r.what.Run(ctx, impl)
		} else {
			err = intercepted(ctx, t, impl, *r)
		}

		// Explain the error only if this timeout has caused it, and it does not say so yet.
		if err == nil || context.Cause(timed) != errTimeout || !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, errTimeout) {
			return err
		}

		err = fmt.Errorf("the method's %v are over: raise that with //grain:timeout: %w", b.Limit(), err)
		if s, ok := r.what.(*encodedCall); ok {
			return s.fail(err)
		}

		return err
	})
}

var errTimeout = fmt.Errorf("the method's time is over: raise it with //grain:timeout: %w", context.DeadlineExceeded)

// isWanted says whether the reminder or durable call of a try is still stored. Without a secondary activation, a grain's own
// reminders change only in its turns, so the activation's copy may answer. If the copy lacks the reminder, a block confirms
// that, because the removal may yet be undone. Without a usable copy, Config.Work is asked.
func (a *activation) isWanted(t *turn, impl any, b wire.Background) (bool, error) {
	var has, known bool
	a.gate.lock()
	if c := a.states.find(wire.ReminderState); c != nil && b.Keeper == a.id() && a.gate.secondary == nil {
		_, loaded := c.versions.Current()
		// known says that the activation has a copy of the reminders, or is about to have one.
		known = loaded || c.versions.Tentative()
		has = loaded && wire.Reminds(c.Cell, b.ID)
	}

	a.gate.unlock()
	if has || a.host.Work == nil {
		return true, nil
	}

	ctx, cancel := context.WithTimeout(t, checkTime)
	defer cancel()

	if !known {
		return isWorkKept(ctx, a, b)
	}

	all, err := wire.RemindersOf(ctx, impl.(wire.Implementation))
	return slices.ContainsFunc(all, func(r wire.Reminder) bool { return r.ID == b.ID }), err
}
