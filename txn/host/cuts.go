package host

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A cut is a consistent snapshot of some states. This file is the leader's side: Take keeps the values of some states at one
// position, under the id of the transaction, and Load answers that transaction's later loads from them. The silo's handler of
// leader requests calls both. Cuts are kept in two generations, young and old, and the old one is dropped as a whole. The
// coordinator's side is in readonly.go.

// Cuts holds the snapshots that a silo, as the leader of some ledgers, keeps for transactions that read a commit.Cut. Values
// never pass through a coordinator, because that may be a client, which must neither see states nor forge them.
//
// A cut is kept for commit.CutLife, unless maxCutBytes of newer cuts follow it. A transaction whose cut is gone reads current
// values, and its coordinator detects that from their versions. The zero value holds no cuts. It is safe for concurrent use.
type Cuts struct {
	mu            sync.Mutex
	young, old    map[cutKey]*storedCut
	counted       map[commit.Read]bool // the values that bytes already includes; cuts share their values
	bytes         int                  // the size of the young generation
	rotationTimer *time.Timer          // runs while there are any cuts
}

type cutKey struct {
	ledger int
	txnID  commit.ID
}

type storedCut struct {
	values  map[commit.StateKey]commit.Value
	pos     uint64
	expires time.Time
}

const (
	// maxCutBytes bounds the memory of all cuts, and so of each.
	maxCutBytes = 32 << 20
	// cutOverhead is the approximate size of an empty cut. valueOverhead is the approximate size of a state in a cut, excluding
	// its name and value. Both are in bytes.
	cutOverhead   = 800
	valueOverhead = 160
)

// Take answers a link.OpValidate with Cut: it keeps the current values of r.Reads under the transaction's id. The reply has the
// cut's position, the versions that differ from those of r.Reads (Stale), and the deltas that bring r.Copies (the transaction's
// snapshots of variables) to that position. maxDeltaBytes bounds the deltas, in bytes. The caller has made sure that the ledger
// is current.
//
// The reply is commit.NoCut if the values are too large, or if a transaction that is prepared for two-phase commit writes one of them.
func (c *Cuts) Take(ledger *commit.Ledger, r *link.LeaderRequest, maxDeltaBytes int) *link.LeaderReply {
	values, since, ok := ledger.Cut(r.Reads, r.Copies, maxDeltaBytes)
	if !ok {
		return &link.LeaderReply{Status: link.LeaderOK}
	}

	cut := &storedCut{values: map[commit.StateKey]commit.Value{}, pos: since.Pos, expires: time.Now().Add(commit.CutLife)}
	for i, read := range r.Reads {
		cut.values[read.Key] = values[i]
	}

	if cut.size(nil) > maxCutBytes {
		return &link.LeaderReply{Status: link.LeaderOK}
	}

	c.store(cutKey{r.Ledger, r.Cut}, cut)
	return &link.LeaderReply{Status: link.LeaderOK, Cut: commit.CutAt, Stale: commit.Replaced(r.Reads, values), Since: since}
}

// size returns the size of the cut in bytes, excluding the values that are already counted.
func (k *storedCut) size(counted map[commit.Read]bool) int {
	size := cutOverhead
	for key, v := range k.values {
		size += valueOverhead + len(key.Grain.Kind()) + len(key.Grain.Key())
		if !counted[commit.Read{Key: key, Version: v.Version}] {
			size += valueOverhead + len(v.Bytes)
		}
	}

	return size
}

func (c *Cuts) store(name cutKey, cut *storedCut) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.young == nil || c.bytes+cut.size(c.counted) > maxCutBytes {
		c.rotate()
		c.young = map[cutKey]*storedCut{}
		c.counted = map[commit.Read]bool{}
		c.scheduleRotation()
	}

	c.young[name] = cut
	c.bytes += cut.size(c.counted)

	for key, v := range cut.values {
		c.counted[commit.Read{Key: key, Version: v.Version}] = true
	}
}

// rotate makes the young generation the old one, if there is a young one. mu must be held.
func (c *Cuts) rotate() {
	if c.young != nil {
		c.old = c.young
		c.young = nil
		c.counted = nil
		c.bytes = 0
	}
}

// scheduleRotation sets the timer that drops the old generation, and makes the young one old. mu must be held.
func (c *Cuts) scheduleRotation() {
	if c.rotationTimer != nil {
		c.rotationTimer.Reset(commit.CutLife)
		return
	}

	c.rotationTimer = time.AfterFunc(commit.CutLife, func() {
		c.mu.Lock()
		defer c.mu.Unlock()

		c.old = nil
		c.rotate()
		if c.old != nil {
			c.scheduleRotation()
		}
	})
}

// Load answers a link.OpLoad with a value from a cut, or returns nil if there is none. Left in the reply is the number of
// milliseconds for which the value may still be read. Stale has the state's current version, if that is known.
func (c *Cuts) Load(ledger *commit.Ledger, r *link.LeaderRequest) *link.LeaderReply {
	if r.Cut == (commit.ID{}) {
		return nil
	}

	name := cutKey{r.Ledger, r.Cut}
	c.mu.Lock()
	cut := c.young[name]
	if cut == nil {
		cut = c.old[name]
	}
	c.mu.Unlock()

	if cut == nil {
		return nil
	}

	v, ok := cut.values[r.Key]
	remainingMillis := time.Until(cut.expires).Milliseconds()
	if !ok || remainingMillis <= 0 {
		return nil
	}

	reply := &link.LeaderReply{Status: link.LeaderOK, Version: v.Version, Value: v.Bytes, Since: commit.Since{Pos: cut.pos}, Left: uint32(remainingMillis)}
	if current, _, ok := ledger.Cut([]commit.Read{{Key: r.Key}}, nil, 0); ok {
		reply.Stale = []commit.Read{{Key: r.Key, Version: current[0].Version}}
	}

	return reply
}

// LoadCut loads a state for a participant, from the cut that the leader keeps for a transaction. If there is no such cut, it gets
// the current value. It implements grainhost.Coordinator.
func (c *Coordinator) LoadCut(ctx context.Context, txnID commit.ID, key commit.StateKey) (commit.Loaded, []commit.Read, error) {
	requestTime := time.Now()
	reply, err := c.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpLoad, Ledger: c.router().LedgerOf(key), Key: key, Cut: txnID})
	if err != nil {
		return commit.Loaded{}, nil, err
	}

	remaining := commit.CutLife
	if reply.Since.Pos != 0 { // the value is from the cut
		remaining = time.Duration(reply.Left) * time.Millisecond
	}

	return commit.Loaded{
		Value: commit.Value{Version: reply.Version, Bytes: reply.Value},
		Pos:   reply.Since.Pos,
		Until: requestTime.Add(remaining),
	}, reply.Stale, nil
}
