package host

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Cuts are the values that a silo keeps for blocks that read a commit.Cut, as the leader of some ledgers. Values never pass
// through a coordinator: it may be a client, which must neither see states nor make them up.
//
// A cut is kept for cutTime, unless cutBytes of newer ones follow it. A block whose cut is gone reads current values, and its
// coordinator sees that by their versions. The zero value has none. It is safe for concurrent use.
type Cuts struct {
	mu         sync.Mutex
	young, old map[cutName]map[commit.StateKey]commit.Value
	bytes      int         // of young
	aging      *time.Timer // runs while there are any
}

type cutName struct {
	ledger int
	block  commit.ID
}

const (
	cutTime  = 15 * time.Second
	cutBytes = 32 << 20
	// cutCost is about what a cut takes, and valueCost what a state in it takes beside its name and value, in bytes.
	cutCost   = 800
	valueCost = 160
)

// Take answers a link.OpValidate with Cut. The caller has made sure that the ledger is current. Room bounds the deltas, in bytes.
func (c *Cuts) Take(ledger *commit.Ledger, r *link.LeaderRequest, room int) *link.LeaderReply {
	values, since, ok := ledger.Cut(r.Reads, r.Copies, room)
	if !ok {
		return &link.LeaderReply{Status: link.LeaderOK}
	}
	cut, size := make(map[commit.StateKey]commit.Value, len(values)), cutCost
	for i, read := range r.Reads {
		cut[read.Key] = values[i]
		size += valueCost + len(read.Key.Grain.Kind()) + len(read.Key.Grain.Key()) + len(values[i].Bytes)
	}
	if size > cutBytes {
		return &link.LeaderReply{Status: link.LeaderOK}
	}
	c.keep(cutName{r.Ledger, r.Cut}, cut, size)
	return &link.LeaderReply{Status: link.LeaderOK, Cut: commit.CutAt, Stale: commit.Replaced(r.Reads, values), Since: since}
}

func (c *Cuts) keep(name cutName, cut map[commit.StateKey]commit.Value, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.young == nil || c.bytes+size > cutBytes {
		c.age()
		c.young = map[cutName]map[commit.StateKey]commit.Value{}
		c.ageLater()
	}
	c.young[name] = cut
	c.bytes += size
}

func (c *Cuts) age() {
	if c.young != nil {
		c.old, c.young, c.bytes = c.young, nil, 0
	}
}

func (c *Cuts) ageLater() {
	if c.aging != nil {
		c.aging.Reset(cutTime)
		return
	}
	c.aging = time.AfterFunc(cutTime, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.old = nil
		if c.age(); c.old != nil {
			c.ageLater()
		}
	})
}

// Load answers a link.OpLoad with a kept value; nil if there is none.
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
	v, ok := cut[r.Key]
	if !ok {
		return nil
	}
	reply := &link.LeaderReply{Status: link.LeaderOK, Version: v.Version, Value: v.Bytes}
	if now, _, ok := ledger.Cut([]commit.Read{{Key: r.Key}}, nil, 0); ok {
		reply.Stale = []commit.Read{{Key: r.Key, Version: now[0].Version}}
	}
	return reply
}

// LoadCut implements host.Coordinator.
func (c *Coordinator) LoadCut(ctx context.Context, block commit.ID, key commit.StateKey) (commit.Value, []commit.Read, error) {
	reply, err := c.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpLoad, Ledger: c.router().LedgerOf(key), Key: key, Cut: block})
	if err != nil {
		return commit.Value{}, nil, err
	}
	return commit.Value{Version: reply.Version, Bytes: reply.Value}, reply.Stale, nil
}
