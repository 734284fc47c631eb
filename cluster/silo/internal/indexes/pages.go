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
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file gives each replica on this silo a keeper for each order. Replicas come and go, so Pages compares them with its
// keepers each second, and whenever it is asked. It also drops the rows that other builds have made.

// Config is what [Pages] depends on.
type Config struct {
	Self    *identity.Self
	Life    *lifetime.Life
	Kinds   map[string]wire.Kind
	Ledgers *ledgers.Set
	Blocks  *blocks.Coordinator
	Copies  *Copies
}

// Pages keeps and reads the stored pages of an incarnation.
type Pages struct {
	Config
	orders map[string]*order
	hints  sync.Map // the hint of each ledger
	work   sync.WaitGroup

	mu      sync.Mutex
	started bool
	kept    map[*commit.Ledger]*replicaKeepers
}

// replicaKeepers is the keepers of one replica.
type replicaKeepers struct {
	*ledgers.Replica
	keepers map[string]*keeper // by the ids of their orders
	stop    func()
}

const (
	// tendEvery is how often a silo looks for new replicas, and for what other builds have left.
	tendEvery = time.Second
	// sharedRound is how many readers wait for one round of a keeper. Further ones wait for the next.
	sharedRound = 256
)

// NewPages starts nothing.
func NewPages(c Config) *Pages {
	return &Pages{Config: c, orders: ordersOf(c.Kinds, c.Copies), kept: map[*commit.Ledger]*replicaKeepers{}}
}

// Has says whether a view is a flow.StoreBy.
func (p *Pages) Has(view string) bool { return p.orders[view] != nil }

// Start keeps the pages until the incarnation ends. Call it when the silo serves.
func (p *Pages) Start() {
	p.setStarted(true)
	p.Life.Go(p.tend)
}

func (p *Pages) tend() {
	p.Life.Repeat(tendEvery, func() {
		for _, at := range p.replicas() {
			_ = at.dropOthers(p.Life.Context()) // again the next time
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

// replicas gives keepers to new replicas, and ends those of closed ones. It returns none before Start, and after the incarnation.
func (p *Pages) replicas() (all []*replicaKeepers) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !p.started {
		return nil
	}

	for _, r := range p.Ledgers.All() {
		if p.kept[r.Ledger] == nil {
			p.kept[r.Ledger] = p.keep(r)
		}
		all = append(all, p.kept[r.Ledger])
	}

	for ledger, at := range p.kept {
		if !slices.Contains(all, at) {
			at.stop()
			delete(p.kept, ledger)
		}
	}

	return all
}

func (p *Pages) keep(r *ledgers.Replica) *replicaKeepers {
	ctx, stop := context.WithCancel(p.Life.Context())
	at := &replicaKeepers{Replica: r, keepers: map[string]*keeper{}, stop: stop}

	// A quiet ledger takes no snapshot by itself, and would scan again after a crash. An error costs no more than that.
	snapshot := func() { p.work.Go(func() { _ = r.Group.Snapshot() }) }
	for _, o := range p.orders {
		k := &keeper{order: o, ledger: r.Ledger, scanned: snapshot, asks: make(chan chan<- error, sharedRound)}
		at.keepers[o.id] = k
		p.work.Go(func() { k.run(ctx, p.Self.Views.Lull) })
	}

	return at
}

// dropOthers removes the rows that other builds have made: this silo's last one, or that of a leader which has sent its files.
func (at *replicaKeepers) dropOthers(ctx context.Context) error {
	for _, name := range at.Ledger.DerivedNames() {
		if at.keepers[name] == nil {
			if err := at.Ledger.DropDerived(ctx, name); err != nil {
				return err
			}
		}
	}

	return nil
}

// Settle returns when no row is left of the states that this silo's replicas have deleted.
func (p *Pages) Settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
	defer cancel()

	all := p.replicas()
	if all == nil {
		return identity.ErrStarting
	}

	for _, at := range all {
		if err := at.dropOthers(ctx); err != nil {
			return fmt.Errorf("it still removes the stored pages of an earlier build: %w", err)
		}

		for _, k := range at.keepers {
			if err := k.settle(ctx); err != nil {
				return fmt.Errorf("the stored pages of view %s are behind the states, see siloctl status: %w", k.node.Name, err)
			}
		}
	}

	return nil
}

// Examine tells of the pages that fail or are behind.
func (p *Pages) Examine(f *wire.Findings) {
	for _, at := range p.replicas() {
		for _, k := range at.keepers {
			k.examine(f)
		}
	}

	for _, o := range p.orders {
		o.reading.Report(f, o.trouble("its pages cannot be read", "See whether each ledger has a leader, and a replica on a silo with this build"))
	}
}
