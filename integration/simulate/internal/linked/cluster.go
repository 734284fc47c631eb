package linked

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Cluster is a region from its bootstrap or restore until it is killed.
type Cluster struct {
	ID     string
	Region *Region
	Began  time.Time

	n             *Network
	life          context.Context
	end           context.CancelFunc
	initialStores []string // the stores that the ledger begins with; none after a restore
	membership    membership
	ledger        ledger
	changed       model.Signal // the leader has changed, a process serves, or a backup has let the ledger go on

	mu        sync.Mutex
	machines  []*machine
	leader    *Process  // nil during an election
	ledSince  time.Time // when the leader was elected
	damaged   bool      // a disk was lost
	faults    int       // how many crashes, isolations, elections, joins and backups are under way
	calmSince time.Time // when the last of those ended; zero if there was none
}

// start makes the first view of the machines so far, starts them, and moves the region's address here.
func (c *Cluster) start(from *Backup) {
	c.n.Note("* the cluster %s begins", c.ID)
	if c.n.Created != nil {
		c.n.Created(c, from)
	}

	c.bootstrapMembership()
	for _, m := range c.allMachines() {
		go m.supervise()
	}
	go c.elect()

	c.Region.cluster.Store(c)
}

// Kill ends all silos at once, and for good.
func (c *Cluster) Kill() {
	c.n.Note("* the cluster %s is killed", c.ID)
	c.end()
}

// Alive reports whether the cluster has not been killed.
func (c *Cluster) Alive() bool { return c.life.Err() == nil }

// Context ends when the cluster is killed.
func (c *Cluster) Context() context.Context { return c.life }

// Ledger returns a replica of ledger 0 that has applied every committed entry. It belongs to no silo.
func (c *Cluster) Ledger() *commit.Ledger { return c.ledger.reference }

func (c *Cluster) allMachines() []*machine {
	c.mu.Lock()
	defer c.mu.Unlock()

	return slices.Clip(c.machines)
}

// running returns the processes that run. Some may not serve yet.
func (c *Cluster) running() (all []*Process) {
	for _, m := range c.allMachines() {
		if p := m.process.Load(); p != nil && p.Runs() {
			all = append(all, p)
		}
	}

	return all
}

// Serving returns the processes that have joined, and still run.
func (c *Cluster) Serving() []*Process {
	return slices.DeleteFunc(c.running(), func(p *Process) bool { return !p.joined.Load() })
}

// down counts the machines that do not serve, and have not been removed.
func (c *Cluster) down() (count int) {
	for _, m := range c.allMachines() {
		p := m.process.Load()
		if m.removedIn.Load() == 0 && (p == nil || !p.Runs() || !p.joined.Load()) {
			count++
		}
	}

	return count
}

// beginFault notes that the cluster is disturbed from within, until end is called.
func (c *Cluster) beginFault() (end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults++

	return sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()

		c.faults--
		c.calmSince = time.Now()
	})
}

// CalmSince reports whether all silos have served since a time, under one leader, and no backup has held the ledger.
func (c *Cluster) CalmSince(t time.Time) bool {
	down := c.down()

	c.mu.Lock()
	defer c.mu.Unlock()

	return down == 0 && c.faults == 0 && !c.calmSince.After(t)
}

// Damaged reports whether the cluster has lost a disk.
func (c *Cluster) Damaged() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.damaged
}
