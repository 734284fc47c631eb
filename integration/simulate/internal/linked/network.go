package linked

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/silo/partial"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/trace"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Config is what a [Network] depends on. The functions may be nil.
type Config struct {
	*trace.Recorder
	Plan  plan.Plan
	Kinds []wire.Kind // at least one is a global variable
	Names []string    // of the regions

	// Faulty ends with the faults. Lags end then, and silos that are down start again.
	Faulty context.Context

	// Created is called for a new cluster before it has a process. from is nil unless it is restored.
	Created func(c *Cluster, from *Backup)

	// Started is called for each process when it begins to serve.
	Started func(*Process)

	// Committed is called for each entry, in order, when Cluster.Ledger has applied it. No other entry of that cluster commits
	// meanwhile. It must not wait.
	Committed func(c *Cluster, deltas []commit.Delta)

	// Answered is called when a process reads the first bytes of a stream, if the sender's ledger was that of a region.
	Answered func(receiver *Process, sender *Cluster)
}

// Network has all regions of a simulation.
type Network struct {
	Config
	kinds    map[string]wire.Kind
	versions []view.Pair
	regions  []*Region
	healed   model.Signal // a cut or an isolation has ended

	mu      sync.Mutex
	cuts    map[route]int // how many faults cut a route
	streams map[*stream]route
}

// route is the direction in which the frames of a link travel.
type route struct{ sender, receiver *Region }

// Region is a name with an address.
type Region struct {
	Name string

	n        *Network
	skew     time.Duration // of the clock that gives timestamps
	clusters atomic.Int64  // counts those that have had the name
	cluster  atomic.Pointer[Cluster]
}

// New returns a network whose regions have no clusters yet.
func New(c Config) *Network {
	n := &Network{Config: c, kinds: partial.Kinds(c.Kinds...), cuts: map[route]int{}, streams: map[*stream]route{}}
	n.versions = partial.Versions(n.kinds)

	for _, name := range c.Names {
		n.regions = append(n.regions, &Region{Name: name, n: n, skew: model.UpTo(n.Millis("skew-ms"))})
	}

	return n
}

// Regions returns all regions, in the order of their names in Config.
func (n *Network) Regions() []*Region { return n.regions }

// Region returns the region with a name.
func (n *Network) Region(name string) *Region {
	for _, r := range n.regions {
		if r.Name == name {
			return r
		}
	}

	panic("there is no region " + name)
}

// Millis returns a draw that is in milliseconds.
func (n *Network) Millis(setting string) time.Duration {
	return time.Duration(n.Plan.Value(setting)) * time.Millisecond
}

func (n *Network) micros(setting string) time.Duration {
	return time.Duration(n.Plan.Value(setting)) * time.Microsecond
}

// Hold sleeps for d, or until the faults end.
func (n *Network) Hold(d time.Duration) { backoff.Sleep(n.Faulty, d) }

// Cut stops the frames from one region to another, and the requests for them, until heal is called. Open streams stand still.
func (n *Network) Cut(sender, receiver *Region) (heal func()) {
	change := func(by int) {
		n.mu.Lock()
		defer n.mu.Unlock()

		n.cuts[route{sender, receiver}] += by
	}

	n.Note("* the link from %s to %s is cut", sender.Name, receiver.Name)
	change(1)

	return func() {
		n.Note("* a cut of the link from %s to %s ends", sender.Name, receiver.Name)
		change(-1)
		n.healed.Raise()
	}
}

func (n *Network) isCut(r route) bool {
	n.mu.Lock()
	defer n.mu.Unlock()

	return n.cuts[r] > 0
}

// BreakStreams resets the connections that carry frames from one region to another.
func (n *Network) BreakStreams(sender, receiver *Region) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for s, r := range n.streams {
		if r == (route{sender, receiver}) {
			s.reset()
		}
	}
}

// Cluster returns the cluster that the region's address leads to. It is nil before the first, and may have been killed.
func (r *Region) Cluster() *Cluster { return r.cluster.Load() }

// Bootstrap starts an empty cluster at the region's address, and waits for nothing. An earlier one runs on until it is killed.
func (r *Region) Bootstrap(silos int) *Cluster {
	c := r.newCluster()
	for range silos {
		c.initialStores = append(c.initialStores, string(c.addMachine().id))
	}

	c.ledger.reference = partial.NewLedger(r.n.kinds, c.initialStores)
	c.start(nil)

	return c
}

func (r *Region) newCluster() *Cluster {
	c := &Cluster{ID: fmt.Sprint(r.Name, r.clusters.Add(1)), Region: r, Began: time.Now(), n: r.n}
	c.life, c.end = context.WithCancel(context.Background())

	return c
}

// settings returns the silo.Region of a process.
func (r *Region) settings(p *Process) *partial.Region {
	addresses := map[string]string{}
	for _, other := range r.n.regions {
		addresses[other.Name] = "https://" + other.Name
	}

	return &partial.Region{
		Name: r.Name, Addresses: addresses, Secrets: []string{"the secret of all simulated regions"},
		LogBytes: r.n.Plan.Value("log-bytes"), Transport: dialer{p},
	}
}
