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

// A read or a write may have to observe a commit that its nearest replica has not applied yet. There are three such commits:
//
//   - The latest one by which this node has changed the variable (position.go). If no replica with it can be reached, the
//     caller gets an older state, so that variables stay available during a partition.
//   - The one that has caused the caller's background work (wire.Cause). The caller then waits, and fails in the end.
//   - The last one before the caller's transaction, if that updates a record (ReadAtLeast). The caller waits likewise.
//
// All work the same way. The request names the position that it requires. A replica that does not reach it within lagTime
// refuses with errStaleReplica, and the caller then looks for another replica.

const (
	// searchTime bounds the search for a replica that has a commit. Replicas that are cut off never answer.
	searchTime = 2 * lagTime
	// causeTime is how long background work waits for the commit that has caused it. That is the usual deadline of a call.
	causeTime = 30 * time.Second
)

// errStaleReplica says that a replica lacks a commit that the request requires.
var errStaleReplica = fmt.Errorf("the replica has not yet applied an earlier transaction: %w", wire.ErrNotExecuted)

// freshness says which commits one attempt of a read or a write must observe.
type freshness struct {
	position uint64      // of the ledger; 0 requires nothing
	ofCause  bool        // the caller depends on the commit, so no copy of unknown age will do
	replica  view.SiloID // it has reached the position, so only it is asked; "" stands for the nearest
}

// observe calls attempt until a replica has served it that has this node's latest commit to the variable. cause is the
// position that is required in any case, or 0. self is the silo that asks, or "".
func (c *Client) observe(ctx context.Context, id wire.ID, self view.SiloID, cause uint64, attempt func(freshness) error) error {
	own := c.recent.of(id)
	if own > cause {
		err := c.atFreshReplica(ctx, id, self, freshness{position: own, ofCause: cause > 0}, attempt)
		if !errors.Is(err, errStaleReplica) || ctx.Err() != nil {
			return err
		}
	}

	return c.atFreshReplica(ctx, id, self, freshness{position: cause, ofCause: cause > 0}, attempt)
}

// require is observe that tries again while no replica has reached the position, until ctx ends.
func (c *Client) require(ctx context.Context, id wire.ID, self view.SiloID, position uint64, attempt func(freshness) error) error {
	for pause := firstRetryPause; ; pause = backoff.Next(pause, maxRetryPause) {
		err := c.observe(ctx, id, self, position, attempt)
		if !errors.Is(err, errStaleReplica) {
			return err
		}

		if !backoff.Sleep(ctx, pause) {
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
}

// atFreshReplica calls attempt for the nearest replica. If that is stale, it calls it again for one that is not.
func (c *Client) atFreshReplica(ctx context.Context, id wire.ID, self view.SiloID, f freshness, attempt func(freshness) error) error {
	stale := attempt(f)
	if !errors.Is(stale, errStaleReplica) || faults.Is(faults.OwnCommit) && !f.ofCause {
		return stale
	}

	f.replica = c.findReplica(ctx, id, self, f.position)
	if f.replica == "" {
		return stale
	}

	err := attempt(f)
	if notExecuted(err) {
		return fmt.Errorf("%w: %w", stale, err)
	}

	return err
}

// findReplica asks the other replicas in parallel, and returns the first that has applied the ledger up to position. It
// returns "" if there is none. It leaves the caller half of its time.
func (c *Client) findReplica(ctx context.Context, id wire.ID, self view.SiloID, position uint64) view.SiloID {
	table := c.views.Current()
	kind, err := kindOf(c.kinds, id.Kind())
	if err != nil || table == nil {
		return ""
	}

	timeout := searchTime
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	// The probe is a read, which clients may make and all releases answer. Its amount has the replica withhold the state.
	probe := request{op: opRead, kind: id.Kind(), key: id.Key(), applied: position, amount: 1}.append(nil)

	var (
		asking sync.WaitGroup
		first  sync.Once
		found  view.SiloID
	)
	for _, m := range table.Replicas(id, kind.Replicas) {
		if !m.Alive() || m.ID == self {
			continue
		}

		asking.Go(func() {
			answer, err := c.ask(ctx, m.ID, probe)
			if err == nil && answer.at >= position {
				first.Do(func() { found = m.ID })
				cancel()
			}
		})
	}
	asking.Wait()

	return found
}

// requirePosition waits a moment until a variable here shows the ledger up to position. It returns errStaleReplica if that
// does not happen.
func (h *Host) requirePosition(ctx context.Context, t target, position uint64) error {
	if position == 0 {
		return nil
	}

	if !h.position.await(ctx, position) {
		return h.staleError(ctx, t.id)
	}
	if err := h.fetchCommitted(ctx, t); err != nil {
		return fmt.Errorf("%w: %w", errStaleReplica, err)
	}

	return nil
}

// staleError is the errStaleReplica of this silo. It includes the error of a context that has ended.
func (h *Host) staleError(ctx context.Context, id wire.ID) error {
	err := fmt.Errorf("variable %v at silo %s: %w", id, h.cfg.Self, errStaleReplica)
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", err, ctx.Err())
	}

	return err
}

// SetLeaderPosition gives the host a function that returns a position of the ledger which includes all that was committed
// before the call. It must be called before the silo runs background work.
func (h *Host) SetLeaderPosition(ask func(context.Context) (uint64, error)) { h.leaderPosition = ask }

// causeOf returns the cause that a read under ctx must observe, or nil.
func causeOf(ctx context.Context) *wire.Cause {
	if faults.Is(faults.Cause) {
		return nil
	}

	return wire.CauseOf(ctx)
}

// causeOfWrite is causeOf for a write. It returns nil if the operation has the same effect on any state, as an addition
// to a counter has.
func causeOfWrite(ctx context.Context, k *wire.VariableKind, op []byte) *wire.Cause {
	cause := causeOf(ctx)
	late, ok := k.Lattice.(wire.LateLattice)
	if cause == nil || !ok {
		return cause
	}

	if _, _, err := late.EffectAfter(trialActor, nil, op, unknownPast{}); err != nil {
		return cause
	}

	return nil
}

// afterCause calls attempt with the position of a cause, or with 0 if cause is nil. It tries again for causeTime while the
// position is unknown, or no replica has reached it.
func (h *Host) afterCause(ctx context.Context, id wire.ID, cause *wire.Cause, attempt func(position uint64) error) error {
	if cause == nil {
		return attempt(0)
	}

	began := time.Now()
	for pause := firstRetryPause; ; pause = backoff.Next(pause, maxRetryPause) {
		var err error
		if cause.Position() == 0 {
			err = h.resolve(ctx, id, cause)
		}

		if err == nil {
			err = attempt(cause.Position())
			if !errors.Is(err, errStaleReplica) {
				return err
			}

			h.lowerPosition(ctx, cause)
		}

		if time.Since(began) >= causeTime {
			return err
		}
		if !backoff.Sleep(ctx, pause) {
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
}

// resolve asks the ledger's leader for the position of a cause.
func (h *Host) resolve(ctx context.Context, id wire.ID, cause *wire.Cause) error {
	position, err := h.leaderPosition(ctx)
	if err != nil {
		return fmt.Errorf("variable %v: background work must see the transaction that caused it, and the ledger's leader does not answer: %s: %w",
			id, wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}

	cause.Resolve(position)

	return nil
}

// lowerPosition corrects a position that this ledger has not reached. A method may have passed its context to a silo of
// another cluster in the same process.
func (h *Host) lowerPosition(ctx context.Context, cause *wire.Cause) {
	ctx, cancel := context.WithTimeout(ctx, lagTime)
	defer cancel()

	position, err := h.leaderPosition(ctx)
	if err == nil && position < cause.Position() {
		cause.Resolve(0)
	}
}
