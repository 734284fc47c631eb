package host

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Snapshot reads: a read-only transaction that has failed its validation next reads all its states as of one point in time
// ([commit.Cut]). It loads them from the ledger's leader, takes no lock, and waits for none. It reports the versions like any
// other attempt, and its coordinator checks that they all belong to the snapshot.
//
// The leaders of the ledgers keep the values of a snapshot for the transaction. For a state that is not in the snapshot, they
// return its current value instead. Two such values of one grain may never have existed together, so the method must not see
// both. commit.Firsts.Admit refuses the second value, which aborts the attempt.

var (
	errWritesSnapshot       = fmt.Errorf("the transaction changes a state after all, and requires its lock: %w", wire.ErrAborted)
	errInconsistentSnapshot = fmt.Errorf("the transaction has read another state of the grain at another moment: %w", wire.ErrAborted)
)

const (
	// cacheBytes bounds the values that a silo keeps for attempts. Beyond it each read asks the leader again.
	cacheBytes = 32 << 20
	// cacheOverhead is the approximate memory that a cached value takes in addition to its bytes.
	cacheOverhead = 160
)

// snapshotReads is what an attempt has read here without a lock.
type snapshotReads struct {
	firstReads commit.Firsts
	cache      map[commit.StateKey]commit.Loaded
}

// holderOf returns the commit.Holder that represents an attempt to the grains' lock state machines (commit.Turnstile). holdsTurn
// is true if the attempt keeps another turn while it waits. A snapshot read waits only for the turn, not for the lock. If it holds
// another turn it could be part of a deadlock, so it wounds (aborts) younger transactions (NeedsTurn). Otherwise it wounds no
// transaction (AwaitsTurn).
func holderOf(branch *link.Branch, holdsTurn bool) commit.Holder {
	holder := branch.Holder
	switch {
	case branch.Mode&link.ModeCut == 0: // not a snapshot read
	case holdsTurn:
		holder.Need = commit.NeedsTurn
	default:
		holder.Need = commit.AwaitsTurn
	}

	return holder
}

// readSnapshot is Touch for a snapshot read. It returns the value in a *wire.Given, and leaves the field to the transaction that
// has the lock.
func (a *activation) readSnapshot(ctx context.Context, t *turn, branch *link.Branch, field wire.Cell, forUpdate bool) error {
	if forUpdate {
		// The coordinator learns from this that the transaction changes a state, and needs locks.
		branch.Refuse()
		return a.doom(branch, field, errWritesSnapshot)
	}

	attempt := branch.Holder.Attempt
	p := &a.host.attempts
	if err := p.join(attempt, branch.Coordinator, a); err != nil {
		return a.doom(branch, field, err)
	}

	a.scheduler.lock()
	c := a.states.find(field.Number())
	if c == nil { // the field belongs to an instance that has been replaced
		a.scheduler.unlock()
		return a.doom(branch, field, errAttemptOver)
	}

	cachedVersion, idle := c.idleVersion(&a.scheduler)
	a.scheduler.unlock()
	v, ok := p.cached(attempt, c.key)
	if !ok {
		var newest []commit.Read
		var err error
		v, newest, err = a.host.Blocks.LoadCut(ctx, attempt.ID, c.key)
		if err != nil {
			return fmt.Errorf("loading state %s of %s: %w", field.Name(), a.id(), err)
		}

		p.cache(attempt, c.key, v)

		// The load also shows the ledger's current version, and so whether the activation's copy (the cell) is out of date.
		if idle && len(newest) > 0 && newest[0].Version != cachedVersion {
			c.forgetOutdated(&a.scheduler, cachedVersion)
		}
	}

	if err := a.mayContinue(ctx); err != nil {
		return err
	}

	stopwatchOf(t).restart()
	if err := p.recordRead(attempt, a, commit.Read{Key: c.key, Version: v.Version}); err != nil {
		return a.doom(branch, field, err)
	}

	if !a.host.faults.forgetReads.On() {
		a.reportIfInitiator(t, branch)
	}

	// The read is recorded, so the snapshot of the transaction's next attempt includes this state. The branch checks the value
	// too, because a coordinator can make the silo forget an attempt in the middle of a call.
	if !p.admit(attempt, c.key, v) || !branch.Admit(c.key, v) {
		return a.doom(branch, field, errInconsistentSnapshot)
	}
	if err := branch.Err(); err != nil {
		return fmt.Errorf("state %s of %s: %w", field.Name(), a.id(), err)
	}

	return &wire.Given{Value: c.stored(v.Version, v.Bytes)}
}

// idleVersion returns the current version, if that is decided and no transaction has the lock. The scheduler is locked.
func (c *cell) idleVersion(sched *scheduler) (_ commit.Attempt, ok bool) {
	version, known := c.versions.Current()
	_, locked := sched.turnstile.Held()
	return version, known && !locked && !c.versions.Tentative()
}

// forgetOutdated forgets a version that another activation has replaced. Otherwise each read-only transaction would run twice
// until a writer arrives.
func (c *cell) forgetOutdated(sched *scheduler, version commit.Attempt) {
	sched.lock()
	defer sched.unlock()
	if current, idle := c.idleVersion(sched); idle && current == version {
		c.versions.Unknown()
	}
}

// admit is [commit.Firsts.Admit] for all calls of an attempt on this silo. It returns false if the attempt must not see the
// value, or is over.
func (p *attemptTable) admit(id commit.Attempt, key commit.StateKey, v commit.Loaded) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.snapshotReadsOf(id)
	return l != nil && l.firstReads.Admit(key, v)
}

// snapshotReadsOf returns what an attempt has read here without a lock, or nil if the attempt is over. p.mu is held.
func (p *attemptTable) snapshotReadsOf(id commit.Attempt) *snapshotReads {
	entry := p.attempts[id]
	if entry == nil {
		return nil
	}

	if entry.snapshot == nil {
		entry.snapshot = &snapshotReads{cache: map[commit.StateKey]commit.Loaded{}}
	}

	return entry.snapshot
}

// cached returns what an attempt has loaded of a state before, unless that has expired.
func (p *attemptTable) cached(id commit.Attempt, key commit.StateKey) (v commit.Loaded, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if l := p.snapshotReadsOf(id); l != nil {
		v, ok = l.cache[key]
	}

	return v, ok && time.Now().Before(v.Until)
}

// cache keeps a value for the attempt's next read, if the cache has capacity.
func (p *attemptTable) cache(id commit.Attempt, key commit.StateKey, v commit.Loaded) {
	p.mu.Lock()
	defer p.mu.Unlock()

	reads := p.snapshotReadsOf(id)
	if reads == nil {
		return
	}

	growth := cachedSize(v)
	if old, ok := reads.cache[key]; ok {
		growth -= cachedSize(old)
	}

	if p.cachedBytes+growth <= cacheBytes {
		reads.cache[key] = v
		p.cachedBytes += growth
	}
}

// evict drops some of the values that are kept for an attempt. p.mu is held.
func (p *attemptTable) evict(entry *attempt, shouldEvict func(commit.Loaded) bool) {
	if entry.snapshot == nil {
		return
	}

	for key, v := range entry.snapshot.cache {
		if shouldEvict(v) {
			delete(entry.snapshot.cache, key)
			p.cachedBytes -= cachedSize(v)
		}
	}
}

func cachedSize(v commit.Loaded) int { return cacheOverhead + len(v.Bytes) }
