package indexes

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file gives each replica on this silo one indexer per stored view. A stored view is a flow.StoreBy: a sorted view that is
// kept on disk, as rows in the ledger's database. Its indexer is the goroutine that computes those rows. Replicas come and go, so
// Pages reconciles its indexers with them every second, and on every request. It also drops the rows that other builds have
// computed.

// Config is what [Pages] depends on.
type Config struct {
	Self    *identity.Self
	Life    *lifetime.Life
	Kinds   map[string]wire.Kind
	Ledgers *ledgers.Set
	Blocks  *txnhost.Coordinator
	Copies  *Copies
}

// Pages maintains and reads the stored views of an incarnation, which queries read one page at a time.
type Pages struct {
	Config
	storedViews map[string]*storedView
	hints       sync.Map // maps each ledger number to its hint
	work        sync.WaitGroup

	mu       sync.Mutex
	started  bool
	byLedger map[*commit.Ledger]*replicaIndexers
}

// replicaIndexers holds the indexers of one replica.
type replicaIndexers struct {
	*ledgers.Replica
	indexers map[string]*indexer // keyed by storedView.id
	stop     func()
}

const (
	// maintenanceInterval is how often a silo looks for new replicas, and for rows that other builds have left behind.
	maintenanceInterval = time.Second
	// maxWaitingReaders is how many readers can wait for one update of an indexer. Further readers wait for the next update.
	maxWaitingReaders = 256
)

// NewPages creates a Pages. It starts no background work.
func NewPages(c Config) *Pages {
	return &Pages{Config: c, storedViews: storedViewsOf(c.Kinds, c.Copies), byLedger: map[*commit.Ledger]*replicaIndexers{}}
}

// Has reports whether a view is a flow.StoreBy.
func (p *Pages) Has(view string) bool { return p.storedViews[view] != nil }

// Start maintains the stored views until the incarnation ends. Call it once the silo is serving.
func (p *Pages) Start() {
	p.setStarted(true)
	p.Life.Go(p.maintain)
}

func (p *Pages) maintain() {
	p.Life.Repeat(maintenanceInterval, func() {
		for _, replica := range p.replicas() {
			_ = replica.dropObsoleteRows(p.Life.Context()) // after an error, the next iteration retries
		}
	})

	p.setStarted(false)
	wire.RunOrAbandon(p.Life.Context(), p.work.Wait) // the application's code may hang
}

func (p *Pages) setStarted(started bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.started = started
}

// replicas starts indexers for new replicas, stops the indexers of closed replicas, and returns the current replicas. It returns
// nil before Start, and after the incarnation has ended.
func (p *Pages) replicas() (all []*replicaIndexers) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !p.started {
		return nil
	}

	for _, r := range p.Ledgers.All() {
		if p.byLedger[r.Ledger] == nil {
			p.byLedger[r.Ledger] = p.startIndexers(r)
		}
		all = append(all, p.byLedger[r.Ledger])
	}

	for ledger, replica := range p.byLedger {
		if !slices.Contains(all, replica) {
			replica.stop()
			delete(p.byLedger, ledger)
		}
	}

	return all
}

func (p *Pages) startIndexers(r *ledgers.Replica) *replicaIndexers {
	ctx, stop := context.WithCancel(p.Life.Context())
	replica := &replicaIndexers{Replica: r, indexers: map[string]*indexer{}, stop: stop}

	// An idle ledger takes no snapshot by itself, so the scan would be repeated after a crash. A failed snapshot costs no more
	// than that.
	snapshot := func() { p.work.Go(func() { _ = r.Group.Snapshot() }) }
	for _, o := range p.storedViews {
		k := &indexer{storedView: o, ledger: r.Ledger, onScanned: snapshot, syncRequests: make(chan chan<- error, maxWaitingReaders)}
		replica.indexers[o.id] = k
		p.work.Go(func() { k.run(ctx, p.Self.Views.Lull) })
	}

	return replica
}

// dropObsoleteRows removes the rows that other builds have computed: this silo's previous build, or the build of a leader that
// has sent this replica a snapshot of its database.
func (r *replicaIndexers) dropObsoleteRows(ctx context.Context) error {
	for _, name := range r.Ledger.DerivedNames() {
		if r.indexers[name] == nil {
			if err := r.Ledger.DropDerived(ctx, name); err != nil {
				return err
			}
		}
	}

	return nil
}

// Settle returns once no rows remain for the states that this silo's replicas have deleted.
func (p *Pages) Settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
	defer cancel()

	all := p.replicas()
	if all == nil {
		return identity.ErrStarting
	}

	for _, replica := range all {
		if err := replica.dropObsoleteRows(ctx); err != nil {
			return fmt.Errorf("it is still removing the stored pages of an earlier build: %w", err)
		}

		for _, k := range replica.indexers {
			if err := k.awaitUpdate(ctx); err != nil {
				return fmt.Errorf("the stored pages of view %s are behind the states, see siloctl status: %w", k.node.Name, err)
			}
		}
	}

	return nil
}

// Examine reports health warnings for stored views that fail or are behind.
func (p *Pages) Examine(f *wire.Findings) {
	for _, replica := range p.replicas() {
		for _, k := range replica.indexers {
			k.examine(f)
		}
	}

	for _, o := range p.storedViews {
		o.readFailure.Report(f, o.warning("its pages cannot be read", "See whether each ledger has a leader, and a replica on a silo with this build"))
	}
}
