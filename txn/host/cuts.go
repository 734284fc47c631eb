package host

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A cut is a snapshot read. This file is the leader's side: Take keeps the values of some states at one position, under the
// id of the block, and Load answers that block's later loads from them. The silo's handler of leader requests calls both.
// Cuts are kept in two generations, young and old, and the old one is dropped as a whole. The coordinator's side is in
// reading.go.

// Cuts are the values that a silo keeps for blocks that read a commit.Cut, as the leader of some ledgers. Values never pass
// through a coordinator: it may be a client, which must neither see states nor make them up.
//
// A cut is kept for commit.CutLife, unless cutBytes of newer ones follow it. A block whose cut is gone reads current values, and its
// coordinator sees that by their versions. The zero value has none. It is safe for concurrent use.
type Cuts struct {
	mu         sync.Mutex
	young, old map[cutName]*keptCut
	charged    map[commit.Read]bool // the values that bytes counts: cuts share them
	bytes      int                  // of young
	aging      *time.Timer          // runs while there are any
}

type cutName struct {
	ledger int
	block  commit.ID
}

type keptCut struct {
	values map[commit.StateKey]commit.Value
	pos    uint64
	until  time.Time
}

const (
	// cutBytes bounds the memory of all cuts, and so of each.
	cutBytes = 32 << 20
	// cutCost is about what a cut takes, and valueCost what a state in it takes beside its name and value, in bytes.
	cutCost   = 800
	valueCost = 160
)

// Take answers a link.OpValidate with Cut: it keeps the current values of r.Reads under the block's id. The reply has the
// cut's position, the versions that differ from those of r.Reads (Stale), and the deltas that bring r.Copies to that
// position. Room bounds the deltas, in bytes. The caller has made sure that the ledger is current.
//
// The reply says commit.NoCut if the values are too large, or if a prepare writes one of them.
func (c *Cuts) Take(ledger *commit.Ledger, r *link.LeaderRequest, room int) *link.LeaderReply {
	values, since, ok := ledger.Cut(r.Reads, r.Copies, room)
	if !ok {
		return &link.LeaderReply{Status: link.LeaderOK}
	}

	cut := &keptCut{values: map[commit.StateKey]commit.Value{}, pos: since.Pos, until: time.Now().Add(commit.CutLife)}
	for i, read := range r.Reads {
		cut.values[read.Key] = values[i]
	}

	if cut.size(nil) > cutBytes {
		return &link.LeaderReply{Status: link.LeaderOK}
	}

	c.keep(cutName{r.Ledger, r.Cut}, cut)
	return &link.LeaderReply{Status: link.LeaderOK, Cut: commit.CutAt, Stale: commit.Replaced(r.Reads, values), Since: since}
}

// size is what the cut takes beside the values that are charged already, in bytes.
func (k *keptCut) size(charged map[commit.Read]bool) int {
	size := cutCost
	for key, v := range k.values {
		size += valueCost + len(key.Grain.Kind()) + len(key.Grain.Key())
		if !charged[commit.Read{Key: key, Version: v.Version}] {
			size += valueCost + len(v.Bytes)
		}
	}

	return size
}

func (c *Cuts) keep(name cutName, cut *keptCut) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.young == nil || c.bytes+cut.size(c.charged) > cutBytes {
		c.age()
		c.young = map[cutName]*keptCut{}
		c.charged = map[commit.Read]bool{}
		c.ageLater()
	}

	c.young[name] = cut
	c.bytes += cut.size(c.charged)

	for key, v := range cut.values {
		c.charged[commit.Read{Key: key, Version: v.Version}] = true
	}
}

// age makes the young generation the old one, if there is a young one. mu is held.
func (c *Cuts) age() {
	if c.young != nil {
		c.old = c.young
		c.young = nil
		c.charged = nil
		c.bytes = 0
	}
}

// ageLater sets the timer that drops the old generation, and makes the young one old. mu is held.
func (c *Cuts) ageLater() {
	if c.aging != nil {
		c.aging.Reset(commit.CutLife)
		return
	}

	c.aging = time.AfterFunc(commit.CutLife, func() {
		c.mu.Lock()
		defer c.mu.Unlock()

		c.old = nil
		c.age()
		if c.old != nil {
			c.ageLater()
		}
	})
}

// Load answers a link.OpLoad with a kept value; nil if there is none. Left in the reply is for how many milliseconds the
// value may still be read. Stale has the state's current version, if that is known.
func (c *Cuts) Load(ledger *commit.Ledger, r *link.LeaderRequest) *link.LeaderReply {
	if r.Cut == (commit.ID{}) {
		return nil
	}

	name := cutName{r.Ledger, r.Cut}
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
	left := time.Until(cut.until).Milliseconds()
	if !ok || left <= 0 {
		return nil
	}

	reply := &link.LeaderReply{Status: link.LeaderOK, Version: v.Version, Value: v.Bytes, Since: commit.Since{Pos: cut.pos}, Left: uint32(left)}
	if now, _, ok := ledger.Cut([]commit.Read{{Key: r.Key}}, nil, 0); ok {
		reply.Stale = []commit.Read{{Key: r.Key, Version: now[0].Version}}
	}

	return reply
}

// LoadCut loads a state for a participant, from the cut that the leader keeps for a block. If there is none, it gets the
// current value. It implements host.Coordinator.
func (c *Coordinator) LoadCut(ctx context.Context, block commit.ID, key commit.StateKey) (commit.Loaded, []commit.Read, error) {
	asked := time.Now()
	reply, err := c.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpLoad, Ledger: c.router().LedgerOf(key), Key: key, Cut: block})
	if err != nil {
		return commit.Loaded{}, nil, err
	}

	left := commit.CutLife
	if reply.Since.Pos != 0 { // the value is from the cut
		left = time.Duration(reply.Left) * time.Millisecond
	}

	return commit.Loaded{Value: commit.Value{Version: reply.Version, Bytes: reply.Value}, Pos: reply.Since.Pos, Until: asked.Add(left)}, reply.Stale, nil
}
