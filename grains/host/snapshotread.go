package host

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Snapshot reads: a block that only reads, and has failed its validation, next reads its states as of one moment
// ([commit.Cut]). It loads them from the ledger's leader, takes no lock, and waits for none. It reports the versions
// like any other attempt, and its coordinator checks that all are those of the snapshot.
//
// The leaders keep the values of a snapshot for the block. A state that is not in the snapshot comes with its current value
// instead. Two such values of one grain may never have existed together, and the method must not see them side by side.
// Admit refuses the second one, which dooms the attempt.

var (
	errWritesSnapshot = fmt.Errorf("the atomic block changes a state after all, and requires its lock: %w", wire.ErrAborted)
	errTwoMoments     = fmt.Errorf("the atomic block has read another state of the grain at another moment: %w", wire.ErrAborted)
)

const (
	// cacheBytes bounds the values that a silo keeps for attempts. Beyond it each read asks the leader again.
	cacheBytes = 32 << 20
	// cacheOverhead is about what a value takes beside its bytes.
	cacheOverhead = 160
)

// snapshotReads is what an attempt has read here without a lock.
type snapshotReads struct {
	firsts commit.Firsts
	cache  map[commit.StateKey]commit.Loaded
}

// holderOf returns an attempt as turnstiles see it. Holding says that it keeps a turn while it waits. A snapshot read waits
// only for the turn, not for the lock. If it holds another turn it could be part of a deadlock, so it wounds younger blocks
// (NeedsTurn). Otherwise it wounds nobody (AwaitsTurn).
func holderOf(in *link.Branch, holding bool) commit.Holder {
	by := in.Holder
	switch {
	case in.Mode&link.ModeCut == 0:
	case holding:
		by.Need = commit.NeedsTurn
	default:
		by.Need = commit.AwaitsTurn
	}

	return by
}

// readSnapshot is Touch for a snapshot read. It returns the value in a *wire.Given, and leaves the field to the block
// that has the lock.
func (a *activation) readSnapshot(ctx context.Context, t *turn, in *link.Branch, field wire.Cell, update bool) error {
	if update {
		// The coordinator learns from this that the block changes a state, and needs locks.
		in.Refuse()
		return a.doom(in, field, errWritesSnapshot)
	}

	attempt := in.Holder.Attempt
	p := &a.host.attempts
	if err := p.join(attempt, in.Coordinator, a); err != nil {
		return a.doom(in, field, err)
	}

	a.gate.lock()
	c := a.states.find(field.Number())
	before, idle := c.idleVersion(&a.gate)
	a.gate.unlock()
	v, ok := p.cached(attempt, c.key)
	if !ok {
		var newest []commit.Read
		var err error
		v, newest, err = a.host.Blocks.LoadCut(ctx, attempt.ID, c.key)
		if err != nil {
			return fmt.Errorf("loading state %s of %s: %w", field.Name(), a.id(), err)
		}

		p.cache(attempt, c.key, v)

		// The load also shows the ledger's current version, and so whether the cell's copy is out of date.
		if idle && len(newest) > 0 && newest[0].Version != before {
			c.forgetOutdated(&a.gate, before)
		}
	}

	if err := a.mayContinue(ctx); err != nil {
		return err
	}

	stopwatchOf(t).restart()
	if err := p.read(attempt, a, commit.Read{Key: c.key, Version: v.Version}); err != nil {
		return a.doom(in, field, err)
	}

	if !a.host.faults.forgetReads.On() {
		a.reportOwn(t, in)
	}

	// The read is recorded, so the next snapshot has the state. The branch is asked too, because a coordinator can make the silo
	// forget an attempt in the middle of a call.
	if !p.admit(attempt, c.key, v) || !in.Admit(c.key, v) {
		return a.doom(in, field, errTwoMoments)
	}
	if err := in.Err(); err != nil {
		return fmt.Errorf("state %s of %s: %w", field.Name(), a.id(), err)
	}

	return &wire.Given{Value: c.stored(v.Version, v.Bytes)}
}

// idleVersion returns the current version, if that is decided and no block has the lock. The gate is locked.
func (c *cell) idleVersion(g *gate) (_ commit.Attempt, ok bool) {
	version, known := c.versions.Current()
	_, locked := g.turnstile.Held()
	return version, known && !locked && !c.versions.Tentative()
}

// forgetOutdated forgets a version that another activation has replaced. Else each reader would run twice until a
// writer comes.
func (c *cell) forgetOutdated(g *gate, version commit.Attempt) {
	g.lock()
	defer g.unlock()
	if still, idle := c.idleVersion(g); idle && still == version {
		c.versions.Unknown()
	}
}

// admit is [commit.Firsts.Admit] for all calls of an attempt.
func (p *attemptTable) admit(a commit.Attempt, key commit.StateKey, v commit.Loaded) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.snapshotReadsOf(a)
	return l != nil && l.firsts.Admit(key, v)
}

// snapshotReadsOf returns nil if the attempt is over. p.mu is held.
func (p *attemptTable) snapshotReadsOf(a commit.Attempt) *snapshotReads {
	t := p.attempts[a]
	if t == nil {
		return nil
	}

	if t.snapshot == nil {
		t.snapshot = &snapshotReads{cache: map[commit.StateKey]commit.Loaded{}}
	}

	return t.snapshot
}

// cached returns what an attempt has loaded of a state before, unless that has expired.
func (p *attemptTable) cached(a commit.Attempt, key commit.StateKey) (v commit.Loaded, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if l := p.snapshotReadsOf(a); l != nil {
		v, ok = l.cache[key]
	}

	return v, ok && time.Now().Before(v.Until)
}

// cache keeps a value for the attempt's next read, if there is room.
func (p *attemptTable) cache(a commit.Attempt, key commit.StateKey, v commit.Loaded) {
	p.mu.Lock()
	defer p.mu.Unlock()

	l := p.snapshotReadsOf(a)
	if l == nil {
		return
	}

	more := cachedSize(v)
	if old, ok := l.cache[key]; ok {
		more -= cachedSize(old)
	}

	if p.cachedBytes+more <= cacheBytes {
		l.cache[key] = v
		p.cachedBytes += more
	}
}

// evict drops some of the values that are kept for an attempt. p.mu is held.
func (p *attemptTable) evict(t *attempt, which func(commit.Loaded) bool) {
	if t.snapshot == nil {
		return
	}

	for key, v := range t.snapshot.cache {
		if which(v) {
			delete(t.snapshot.cache, key)
			p.cachedBytes -= cachedSize(v)
		}
	}
}

func cachedSize(v commit.Loaded) int { return cacheOverhead + len(v.Bytes) }
