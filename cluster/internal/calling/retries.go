package calling

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// maxRetries is how many ids a node remembers in each of the two generations of Retries.
const maxRetries = 1 << 14

// Retries binds each id that a node has returned in an error to the call that it identifies, so that txn.Retry repeats no other
// call. An id that the node does not know, such as an id from another process, is bound by its first retry. The zero value is
// ready to use, and is safe for concurrent use.
type Retries struct {
	mu           sync.Mutex
	newer, older map[wire.BlockID]boundCall
}

// boundCall is the call that an id identifies. Its grain is zero if the id belongs to a transaction that the node itself began.
type boundCall struct {
	grain  wire.ID
	method uint32
	name   string
	id     wire.BlockID // the id under which the call was made. The application may instead have the id of a transaction inside the call

	// mayArrive reports whether a retry may still be in flight to the grain. If it arrived late, it would supersede a retry that
	// was sent after it.
	mayArrive bool

	// Once a retry has succeeded, the id is also bound to the retry's arguments. args is their checksum.
	succeeded bool
	args      uint64
}

// Ledger reports the outcome of an id.
type Ledger interface {
	Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error)
}

// Resolve returns the id under which a call must be retried, or zero if ctx does not request a retry. If it returns an error, the
// call must not be made: either ctx is for the retry of another call, or the first call may have taken effect.
func (r *Retries) Resolve(ctx context.Context, ledger Ledger, target wire.ID, inv wire.Invocation) (wire.BlockID, error) {
	id, retry := wire.RetryOf(ctx)
	if !retry || !NeedsID(inv.Traits()) {
		return wire.BlockID{}, nil
	}
	if wire.BlockOf(ctx) != nil {
		return wire.BlockID{}, wire.RefuseRetry(target, inv, "a call inside a transaction cannot be retried by itself")
	}
	if id.IsZero() {
		return id, nil
	}

	info := inv.Method().Info()
	call := r.bind(id, boundCall{grain: target, method: info.Number, name: info.Name, id: id, mayArrive: true})
	switch {
	case call.grain.IsZero():
		return wire.BlockID{}, wire.RefuseRetry(target, inv, fmt.Sprintf("%v is the id of a transaction, so ask txn.Outcome for it", id))
	case call.grain != target || call.method != info.Number:
		return wire.BlockID{}, wire.RefuseRetry(target, inv, fmt.Sprintf("%v is the id of a call of %s.%s", id, call.grain, call.name))
	case call.succeeded && call.args != checksumArgs(inv):
		return wire.BlockID{}, wire.RefuseRetry(target, inv, fmt.Sprintf("%v is the id of a call with other arguments", id))
	}

	if call.id != id && !inv.Traits().Idempotent {
		if err := requireAborted(ctx, ledger, target, info.Name, id); err != nil {
			return wire.BlockID{}, err
		}
	}

	return call.id, nil
}

// requireAborted returns nil if a write that a method has reported as in doubt has not taken effect, and never will. The id of
// the method's call does not cover all such writes: a Save is not part of the call, nor is a call that the method has made
// through a session.
func requireAborted(ctx context.Context, ledger Ledger, target wire.ID, method string, write wire.BlockID) error {
	ctx, cancel := Bounded(ctx)
	defer cancel()

	outcome, err := ledger.Outcome(ctx, write)
	switch {
	case err != nil:
		return &wire.CallError{To: target, Method: method, Cause: wire.ErrUnknown, Call: write, Detail: wire.WithoutFate(err.Error()), Ended: ctx.Err()}
	case outcome == wire.Committed:
		return &wire.CallError{To: target, Method: method, Cause: wire.ErrReplyLost}
	case outcome != wire.Aborted:
		return &wire.CallError{To: target, Method: method, Cause: wire.ErrUnknown, Call: write, Detail: "the ledger no longer knows the outcome of this call"}
	}
	return nil
}

// NeedsID reports whether a retry of a method is made under the id of its first call. Other methods simply run again.
func NeedsID(t wire.Traits) bool { return !t.ReadOnly && !t.OneWay && !t.Stream }

// recordSuccess records that the retry requested by ctx has succeeded.
func (r *Retries) recordSuccess(ctx context.Context, inv wire.Invocation) {
	id, _ := wire.RetryOf(ctx)
	args := checksumArgs(inv)

	r.mu.Lock()
	defer r.mu.Unlock()
	if call, known := r.find(id); known {
		call.succeeded = true
		call.args = args
		r.store(id, call)
	}
}

// recordFailure binds the id that err contains to a call that was made under id. It reports whether err contains an id, which the
// application may then use for a retry.
func (r *Retries) recordFailure(target wire.ID, inv wire.Invocation, id wire.BlockID, err error, mayArrive bool) bool {
	reportedID, ok := wire.IDOf(err)
	if !ok || id.IsZero() {
		return false
	}

	info := inv.Method().Info()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.store(reportedID, boundCall{grain: target, method: info.Number, name: info.Name, id: id, mayArrive: mayArrive})
	return true
}

// TransactionFailed records the id in the error of a transaction that the node began outside of any call.
func (r *Retries) TransactionFailed(err error) {
	inDoubt, ok := err.(*wire.InDoubt)
	if !ok {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.store(inDoubt.ID, boundCall{})
}

// PartFailed records the id in the error of a call that was made as part of another call. The id is treated as the id of a
// transaction, because a retry could not determine whether the rest of the outer call has committed.
func (r *Retries) PartFailed(err error) {
	if id, ok := wire.IDOf(err); ok {
		r.bind(id, boundCall{})
	}
}

// Settle ends a call that was made under id, and has returned err. It binds the id that err gives to the application, or else
// acknowledges the call's id, so that the ledger may forget its outcome. It returns the error for the application.
func (r *Retries) Settle(ctx context.Context, ledger Ledger, ids IDs, earlier Earlier, target wire.ID, inv wire.Invocation, id wire.BlockID, err error) error {
	if err == nil && earlier == None && !id.IsZero() { // nearly every call
		ids.Answer(id)
		return nil
	}

	mayArrive := earlier != None
	if r.earlierRetryMayCommit(ctx, target, id, err) {
		mayArrive, err = abortLateRetries(ctx, ledger, target, inv, id, err)
	}

	switch {
	case err == nil && earlier == Known:
		r.recordSuccess(ctx, inv)
	case err != nil && r.recordFailure(target, inv, id, err, mayArrive) && !errors.Is(err, wire.ErrClientGone):
		return err
	}

	earlier.Settle(ids, id, err)

	return err
}

// earlierRetryMayCommit reports whether the retry of ctx has ended with a definite failure, although an earlier retry may
// still commit.
func (r *Retries) earlierRetryMayCommit(ctx context.Context, target wire.ID, id wire.BlockID, err error) bool {
	retryID, retry := wire.RetryOf(ctx)
	if err == nil || !retry || id.IsZero() {
		return false
	}

	_, inDoubt := wire.IDOf(err)
	if inDoubt || errors.Is(err, wire.ErrUnknown) || errors.Is(err, wire.ErrReplyLost) || isRefusalOf(target, err) {
		return false
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	call, known := r.find(retryID)

	return !known || call.mayArrive
}

// abortLateRetries makes the failure of a retry final, and returns it. If another retry has committed, or the ledger does not answer,
// it returns a wire.ErrUnknown instead. mayArrive reports whether a late retry could still change the outcome.
func abortLateRetries(ctx context.Context, ledger Ledger, target wire.ID, inv wire.Invocation, id wire.BlockID, failure error) (mayArrive bool, _ error) {
	ctx, cancel := Bounded(ctx)
	defer cancel()

	outcome, err := ledger.Outcome(ctx, id)
	if err == nil && outcome == wire.Aborted {
		return false, failure
	}

	return err != nil, &wire.CallError{
		To: target, Method: inv.Method().Info().Name, Cause: wire.ErrUnknown, Call: id, Ended: ctx.Err(),
		Detail: "an earlier retry may have committed, and the last one failed: " + wire.WithoutFate(failure.Error()),
	}
}

// bind returns the call to which id is bound. If id is not known yet, bind first binds it to call.
func (r *Retries) bind(id wire.BlockID, call boundCall) boundCall {
	r.mu.Lock()
	defer r.mu.Unlock()
	if bound, known := r.find(id); known {
		return bound
	}

	r.store(id, call)
	return call
}

// find looks up an id. The caller holds r.mu.
func (r *Retries) find(id wire.BlockID) (boundCall, bool) {
	if call, known := r.newer[id]; known {
		return call, true
	}

	call, known := r.older[id]
	return call, known
}

// store remembers an id, and forgets the older generation when the newer one is full. The caller holds r.mu.
func (r *Retries) store(id wire.BlockID, call boundCall) {
	if r.newer == nil || len(r.newer) >= maxRetries {
		r.older = r.newer
		r.newer = map[wire.BlockID]boundCall{}
	}

	r.newer[id] = call
}

func checksumArgs(inv wire.Invocation) uint64 {
	hash := fnv.New64a()
	_, _ = hash.Write(inv.AppendArgs(nil))
	return hash.Sum64()
}
