package world

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
	"github.com/martinelli-go/martinelli/txn"
)

// outcome is what the caller of an operation was told.
type outcome string

const (
	succeeded outcome = "succeeded" // it must have taken effect
	failed    outcome = "failed"    // it must not have
	unknown   outcome = "unknown"   // it may take effect, even later
)

// operation is one request of a workload.
type operation struct {
	id     int64 // the tick at which it began; also the value that it writes
	what   string
	answer atomic.Pointer[answer] // nil until it returns

	survived atomic.Bool // other silos have shown its write after the loss of a disk

	// needsTurn says that the method gives up its turn, and cannot return without it. A caller at a silo may then wait beyond
	// its deadline for the turn that is running.
	needsTurn bool
	// longestTurn bounds that turn, if the silo runs it without a caller's deadline. Zero stands for longestTimeout.
	longestTurn time.Duration
}

type answer struct {
	outcome outcome
	tick    int64
	at      time.Time
	place   string
	err     error
}

// never is a tick after all others.
const never = math.MaxInt64

func (o *operation) outcome() outcome {
	if a := o.answer.Load(); a != nil {
		return a.outcome
	}
	return unknown
}

// succeededBefore reports whether the operation was acknowledged before a tick.
func (o *operation) succeededBefore(tick int64) bool {
	return o.outcome() == succeeded && o.answer.Load().tick < tick
}

func (o *operation) String() string {
	a := o.answer.Load()
	if a == nil {
		return fmt.Sprintf("#%d %s (running)", o.id, o.what)
	}

	text := fmt.Sprintf("#%d..%d %s at %s %s", o.id, a.tick, o.what, a.place, a.outcome)
	if a.err != nil {
		text += ": " + a.err.Error()
	}

	return text
}

// tookEffect compares the number of an operation's effects, as a read from the tick readAt saw it, with what the caller was told.
func (o *operation) tookEffect(times int, readAt int64) error {
	if times > 1 || times == 0 && o.succeededBefore(readAt) || times > 0 && o.outcome() == failed {
		return fmt.Errorf("%d effects of %v", times, o)
	}
	return nil
}

// isLatest checks a read of a value that each of the writes replaces. It has seen the write with an id, or 0 for none.
func isLatest(writes []*operation, id, readAt int64) error {
	i := slices.IndexFunc(writes, func(o *operation) bool { return o.id == id })
	if id != 0 && (i < 0 || writes[i].outcome() == failed) {
		return fmt.Errorf("the value is %d, which nobody has written", id)
	}

	for _, later := range writes {
		if later.succeededBefore(readAt) && (id == 0 || writes[i].succeededBefore(later.id)) {
			return fmt.Errorf("the value is %d after %v", id, later)
		}
	}

	return nil
}

// outcomeOf interprets an error as the manual does.
func outcomeOf(err error) outcome {
	_, inDoubt := txn.IDOf(err)
	switch {
	case err == nil:
		return succeeded
	case inDoubt, errors.Is(err, grains.ErrUnknown):
		return unknown
	case errors.Is(err, grains.ErrNotExecuted), errors.Is(err, txn.ErrAborted), errors.Is(err, app.ErrDeclined), errors.As(err, new(*crdt.NoRights)),
		errors.Is(err, variable.ErrNoRecord), errors.As(err, new(*variable.NotEverywhere)):
		return failed
	}

	return unknown
}

// place is a client, or the process of a silo.
type place struct {
	grains.Caller
	name string
	dead atomic.Bool // the process has crashed, so nobody hears what its goroutines still say
}

// request is the body of an operation.
type request func(ctx context.Context, c grains.Caller) error

// begin makes an operation. A workload records it before it runs, because readers may see its effect before it returns.
func (w *world) begin(format string, args ...any) *operation {
	return &operation{id: w.tick(), what: fmt.Sprintf(format, args...)}
}

// do runs an operation at a random place of the main site, and reports whether it succeeded.
func (w *world) do(o *operation, r request) bool { return w.doAt(w.main.anyPlace(), o, r) }

func (w *world) doAt(at *place, o *operation, r request) bool {
	return w.finish(o, at.name, w.attempt(at, o, r))
}

// lateBy is how long after its deadline a call may return. The simulator makes goroutines and syncs wait, and a call may need many.
const lateBy = 5 * time.Second

// longestTimeout is that of any operation, and so bounds a turn.
const longestTimeout = 8 * time.Second

// attempt makes a request with a random deadline.
func (w *world) attempt(at *place, o *operation, r request) error {
	timeout := pick(time.Second, 3*time.Second, longestTimeout)
	if w.plan.On("short-deadlines") && oneIn(4) {
		timeout = upTo(pick(2*time.Millisecond, 40*time.Millisecond))
	}

	deadline := time.Now().Add(timeout)
	err := w.within(o.String(), timeout, func(ctx context.Context) error { return r(ctx, at.Caller) })
	allowed := lateBy + stalledWithin(w.stalls.all(), at.name, deadline) // A call at a silo may wait for that silo's disk.
	if o.needsTurn && at.Caller != grains.Caller(w.main.client) {
		allowed += max(longestTimeout, o.longestTurn)
	}

	switch late := time.Since(deadline); {
	case at.dead.Load():
		return errCallerCrashed
	case errors.Is(err, grains.ErrPanic):
		w.fail("panics", "%v: %v", o, err)
	case late > allowed:
		w.fail("deadlines", "%v at %s returned %v after its deadline: %v", o, at.name, late, err)
	}

	return err
}

var errCallerCrashed = errors.New("the caller's process has crashed")

// finish records the answer of an operation, and reports whether it succeeded.
func (w *world) finish(o *operation, place string, err error) bool {
	o.answer.Store(&answer{outcomeOf(err), w.tick(), time.Now(), place, err})
	kind, _, _ := strings.Cut(o.what, " ")
	w.count(fmt.Sprint(kind, plan.OutcomeSeparator, o.outcome()))
	w.note("%v", o)
	return err == nil
}

// mayBeLost reports whether a write at the level One may have been only on the disk that was lost.
func (w *world) mayBeLost(o *operation) bool { return o.id < w.diskLostAt.Load() && !o.survived.Load() }
