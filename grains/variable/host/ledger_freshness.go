package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A read or a write may have to see a commit that its nearest replica has not applied yet. That commit is one of these three:
//
//   - The latest commit by which this node has changed the variable (ledger_position.go). If no replica that has it is reachable,
//     the caller gets an older state, so that variables stay available during a partition.
//   - The commit that has caused the caller's background work (wire.Cause). The caller waits for it, and eventually fails.
//   - The last commit before the caller's transaction, if the transaction updates a record in a variable (ReadAtLeast). The
//     caller waits for it too.
//
// All three cases work the same way. The request carries the position that it requires. A replica that does not reach it within
// lagTimeout refuses with errStaleReplica, and the caller then looks for another replica.

const (
	// searchTimeout bounds the search for a replica that has a commit. Replicas that are cut off never answer.
	searchTimeout = 2 * lagTimeout
	// causeTimeout is how long background work waits for the commit that has caused it. That is the usual deadline of a call.
	causeTimeout = 30 * time.Second
)

// errStaleReplica means that a replica lacks a commit that the request requires.
var errStaleReplica = fmt.Errorf("the replica has not yet applied an earlier transaction: %w", wire.ErrNotExecuted)

// freshness specifies which commits one attempt of a read or a write must see.
type freshness struct {
	position   uint64      // the required ledger position, or 0 for none
	isRequired bool        // the caller depends on the commit, so a copy of unknown age is not acceptable
	replica    view.SiloID // a replica that has reached the position, and is the only one to ask; "" for the nearest
}

// ensureFresh calls attempt until it is served by a replica that has this node's latest commit to the variable. If there is no such
// replica, it requires only cause, which is the ledger position of the caller's wire.Cause, or 0. self is the calling silo, or
// "".
func (c *Client) ensureFresh(ctx context.Context, id wire.ID, self view.SiloID, cause uint64, attempt func(freshness) error) error {
	own := c.recent.positionOf(id)
	if own > cause {
		err := c.atFreshReplica(ctx, id, self, freshness{position: own, isRequired: cause > 0}, attempt)
		if !errors.Is(err, errStaleReplica) || ctx.Err() != nil {
			return err
		}
	}

	return c.atFreshReplica(ctx, id, self, freshness{position: cause, isRequired: cause > 0}, attempt)
}

// require is like ensureFresh, but retries until a replica has reached the position or ctx ends.
func (c *Client) require(ctx context.Context, id wire.ID, self view.SiloID, position uint64, attempt func(freshness) error) error {
	for delay := firstRetryDelay; ; delay = backoff.Next(delay, maxRetryDelay) {
		err := c.ensureFresh(ctx, id, self, position, attempt)
		if !errors.Is(err, errStaleReplica) {
			return err
		}

		if !backoff.Sleep(ctx, delay) {
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
}

// ensureFreshWrite is like ensureFresh, for a write. A write that does not depend on the state goes straight to the nearest
// replica.
func (c *Client) ensureFreshWrite(ctx context.Context, id wire.ID, op []byte, self view.SiloID, cause uint64, attempt func(freshness) error) error {
	if k := c.kinds[id.Kind()].Variable(); cause == 0 && (k == nil || c.recent.positionOf(id) == 0 || !dependsOnState(k, op)) {
		return attempt(freshness{})
	}

	return c.ensureFresh(ctx, id, self, cause, attempt)
}

// replicateRedirected sends a write to the other replicas, if it was made here because the writer's nearest replica lags. The
// writer's next read goes to its nearest replica again. If that replica does not answer in time, it gets the write in the
// background.
func (h *Host) replicateRedirected(ctx context.Context, t target) {
	ctx, cancel := withHalfTheTime(ctx, lagTimeout)
	defer cancel()

	_ = h.exchange.forEachLiveReplica(t, func(silo view.SiloID) error {
		return h.exchange.syncTo(ctx, silo, t.id.Kind(), []string{t.id.Key()})
	})
}

// atFreshReplica calls attempt for the nearest replica. If that replica is stale, it calls attempt again for an up-to-date one.
func (c *Client) atFreshReplica(ctx context.Context, id wire.ID, self view.SiloID, f freshness, attempt func(freshness) error) error {
	firstErr := attempt(f)
	if !errors.Is(firstErr, errStaleReplica) || faults.Is(faults.OwnCommit) && !f.isRequired {
		return firstErr
	}

	f.replica = c.findReplica(ctx, id, self, f.position)
	if f.replica == "" {
		return firstErr
	}

	err := attempt(f)
	if notExecuted(err) {
		return fmt.Errorf("%w: %w", firstErr, err)
	}

	return err
}

// findReplica asks the other replicas in parallel, and returns the first that has applied the ledger up to position. It returns
// "" if there is none. It uses at most half of the caller's remaining time.
func (c *Client) findReplica(ctx context.Context, id wire.ID, self view.SiloID, position uint64) view.SiloID {
	table := c.views.Current()
	kind, err := kindOf(c.kinds, id.Kind())
	if err != nil || table == nil {
		return ""
	}

	ctx, cancel := withHalfTheTime(ctx, searchTimeout)
	defer cancel()

	// The probe is a read, because clients may send reads and all releases answer them. Its amount, which limits the size of the
	// state in the reply to one byte, makes earlier releases withhold the state.
	probe := request{op: opRead, kind: id.Kind(), key: id.Key(), applied: position, amount: 1, positionOnly: true}.append(nil)

	var (
		wg    sync.WaitGroup
		first sync.Once
		found view.SiloID
	)
	for _, m := range table.Replicas(id, kind.Replicas) {
		if !m.Alive() || m.ID == self {
			continue
		}

		wg.Go(func() {
			answer, err := c.ask(ctx, m.ID, probe)
			if err == nil && answer.at >= position {
				first.Do(func() { found = m.ID })
				cancel()
			}
		})
	}
	wg.Wait()

	return found
}

// requirePosition waits briefly until the local replica of a variable reflects the ledger up to position. It returns
// errStaleReplica if that does not happen.
func (h *Host) requirePosition(ctx context.Context, t target, position uint64) error {
	if position == 0 {
		return nil
	}

	if !h.position.await(ctx, position) {
		return h.cfg.staleError(ctx, t.id)
	}

	t.placement = h.placement.Load() // it may have changed during the wait

	// Unless this silo has the writes of all earlier replicas, it must fetch the commits from before it became a replica.
	if t.canIgnoreEarlierEpochs() {
		return nil
	}

	// The caller may fall back to an older state, and needs time for that.
	ctx, cancel := withHalfTheTime(ctx, pullTimeout)
	defer cancel()

	if err := h.fetchCommitted(ctx, t); err != nil {
		return fmt.Errorf("%w: %w", errStaleReplica, err)
	}

	return nil
}

// staleError returns an errStaleReplica that names this silo. If ctx has ended, it also wraps the error of ctx.
func (c *Config) staleError(ctx context.Context, id wire.ID) error {
	err := fmt.Errorf("variable %v at silo %s: %w", id, c.Self, errStaleReplica)
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", err, ctx.Err())
	}

	return err
}

// SetLeaderPosition sets the function that returns a ledger position which includes everything that was committed before the
// call. It must be called before the silo runs background work.
func (h *Host) SetLeaderPosition(ask func(context.Context) (uint64, error)) { h.leaderPosition = ask }

// causeOf returns the cause that a read under ctx must see, or nil.
func causeOf(ctx context.Context) *wire.Cause {
	if faults.Is(faults.Cause) {
		return nil
	}

	return wire.CauseOf(ctx)
}

// causeOfWrite is causeOf for a write. It returns nil if the write need not see any earlier commit.
func causeOfWrite(ctx context.Context, k *wire.VariableKind, op []byte) *wire.Cause {
	if cause := causeOf(ctx); cause != nil && dependsOnState(k, op) {
		return cause
	}

	return nil
}

// dependsOnState returns false for an operation that has the same effect on any state, such as an addition to a counter.
func dependsOnState(k *wire.VariableKind, op []byte) bool {
	lattice, ok := k.Lattice.(wire.LateLattice)
	if !ok {
		return true
	}

	// A dry run of the operation fails if it reads the changes of earlier transactions.
	_, _, err := lattice.EffectAfter(dryRunActor, nil, op, unknownPast{})

	return err != nil
}

// afterCause calls attempt with the position of a cause, or with 0 if cause is nil. It retries for up to causeTimeout while the
// position is unknown or no replica has reached it. The error then tells the scheduler of the work that the method itself has not
// failed (wire.Interrupted). afterCause gives up before the deadline of ctx, so that this error still reaches the scheduler.
func (h *Host) afterCause(ctx context.Context, id wire.ID, cause *wire.Cause, attempt func(position uint64) error) error {
	if cause == nil {
		return attempt(0)
	}

	start := time.Now()
	for delay := firstRetryDelay; ; delay = backoff.Next(delay, maxRetryDelay) {
		position, err := h.positionOf(ctx, cause)
		if err == nil {
			err = attempt(position)
			if !errors.Is(err, errStaleReplica) {
				return err
			}

			h.resetInvalidPosition(ctx, cause)
		}

		deadline, hasDeadline := ctx.Deadline()
		isOutOfTime := time.Since(start) >= causeTimeout || hasDeadline && time.Until(deadline) < 2*lagTimeout
		if isOutOfTime || !backoff.Sleep(ctx, delay) {
			// wire.NoCause is the text that begins such an error. WithoutFate removes the outcome (not executed, or unknown) from err's text.
			return &wire.CallError{To: id, Cause: wire.ErrNotExecuted, Detail: wire.NoCause + wire.WithoutFate(err.Error()), Ended: ctx.Err()}
		}
	}
}

// positionOf returns the position of a cause. If that is unknown, it asks the ledger's leader.
func (h *Host) positionOf(ctx context.Context, cause *wire.Cause) (uint64, error) {
	if position := cause.Position(); position > 0 {
		return position, nil
	}

	ctx, cancel := withHalfTheTime(ctx, causeTimeout)
	defer cancel()

	position, err := h.leaderPosition(ctx)
	if err != nil {
		return 0, fmt.Errorf("the ledger's leader does not answer: %w", err)
	}

	cause.Resolve(position)

	return position, nil
}

// withHalfTheTime returns a context that ends after timeout, or after half of the time that ctx has left if that is sooner.
func withHalfTheTime(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}

	return context.WithTimeout(ctx, timeout)
}

// resetInvalidPosition resets the position of a cause if this cluster's ledger has not reached it. That can happen if a method has
// passed its context to a silo of another cluster in the same process.
func (h *Host) resetInvalidPosition(ctx context.Context, cause *wire.Cause) {
	ctx, cancel := withHalfTheTime(ctx, lagTimeout)
	defer cancel()

	position, err := h.leaderPosition(ctx)
	if err == nil && position < cause.Position() {
		cause.Resolve(0)
	}
}
