package silos

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// maxNodes bounds the silos of a region.
const maxNodes = 5

// region is one cluster. A restore replaces it by another with the same name.
type region struct {
	w              *world
	name           string
	bootstrapSilos int
	network        *silo.Network
	admin          *cluster.Operator

	life    context.Context // ends when the cluster is destroyed
	destroy context.CancelFunc

	startedAt int64   // a tick
	backup    *backup // the one that it was restored from, or nil

	open     atomic.Bool  // users are routed to it
	commands atomic.Int64 // counts the administrator's commands that are under way
	changed  model.Signal

	mu       sync.Mutex
	nodes    []*node
	goneKeys []string // the erased principals that a search has found in none of its files
}

// backup is a complete backup of a region.
type backup struct {
	dir     string
	beganAt int64 // a tick
}

// newRegion returns a region without silos.
func (w *world) newRegion(name string, bootstrapSilos int) *region {
	r := &region{w: w, name: name, bootstrapSilos: bootstrapSilos, network: silo.NewNetwork(), startedAt: w.Tick()}
	r.life, r.destroy = context.WithCancel(context.Background())
	r.network.Delay(func(_, _ string) time.Duration { return model.UpTo(w.micros("latency-us")) })

	return r
}

// start starts the bootstrap silos, waits until they serve, and connects the administrator.
func (r *region) start() {
	w := r.w
	for range r.bootstrapSilos {
		r.addNode()
	}
	r.awaitSilos()

	config := cluster.Config{Silos: r.addrs(maxNodes), Listen: "admin:1", Network: r.network.Messages, Logger: w.Logger(r.name + "-admin")}
	w.eventually("recovery", func(ctx context.Context) (err error) {
		r.admin, err = cluster.Operate(ctx, config, "")
		return err
	})

	w.mu.Lock()
	defer w.mu.Unlock()
	w.regions = append(w.regions, r)
}

func (r *region) addr(index int) string { return fmt.Sprintf("%s%d:7000", r.name, index) }

// addrs lists the first n addresses.
func (r *region) addrs(n int) string {
	var all []string
	for i := range n {
		all = append(all, r.addr(i))
	}

	return strings.Join(all, ",")
}

// addNode starts a silo with a new directory, unless the region is full.
func (r *region) addNode() {
	r.mu.Lock()
	defer r.mu.Unlock()

	if len(r.nodes) < maxNodes {
		n := newNode(r, len(r.nodes))
		r.nodes = append(r.nodes, n)
		go n.supervise()
	}
}

// members returns the nodes that the administrator has not removed.
func (r *region) members() []*node {
	r.mu.Lock()
	defer r.mu.Unlock()

	return slices.DeleteFunc(slices.Clone(r.nodes), func(n *node) bool { return n.removed.Load() })
}

// serving returns the processes that have started, and were not told to end.
func (r *region) serving() (all []*process) {
	for _, n := range r.members() {
		if p := n.process.Load(); p != nil && p.serves() {
			all = append(all, p)
		}
	}

	return all
}

// anySilo returns a process that serves.
func (r *region) anySilo() (*process, error) {
	serving := r.serving()
	if len(serving) == 0 {
		return nil, fmt.Errorf("no silo of %s serves", r.name)
	}

	return model.Pick(serving...), nil
}

// awaitSilos waits until all silos serve, or the cluster is destroyed.
func (r *region) awaitSilos() {
	ctx, cancel := context.WithTimeout(r.life, faultTime+patience)
	defer cancel()

	allServe := func() bool { return len(r.serving()) == len(r.members()) }
	if !r.changed.Await(ctx, allServe) && r.life.Err() == nil {
		r.w.Fail("recovery", "only %d of the %d silos of %s serve", len(r.serving()), len(r.members()), r.name)
	}
}

// takeBackup returns a complete backup, or an error.
func (r *region) takeBackup(ctx context.Context) (*backup, error) {
	b := &backup{beganAt: r.w.Tick()}
	b.dir = fmt.Sprint("backup-", b.beganAt)

	_, err := r.admin.Backup(ctx, b.dir, cluster.BackupOptions{})
	r.w.Note("* %s of %s has ended: %v", b.dir, r.name, err)

	return b, err
}
