package hosts

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/backfill"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file connects package backfill with the ledgers and the providers of an incarnation. The backfill must not convert a value
// while a silo's build could not read the result, so olderBuilds lists such silos.

// openBackfill creates the service that converts and moves stored values.
func (s *Hosts) openBackfill() {
	s.Backfill = backfill.New(backfill.Config{
		States: s.indexed.Providers, Copies: s.indexed.Backfills(), Builds: (&olderBuilds{
			ledger: s.Ledgers.Ledger,
			views:  s.Self.Views,
			kinds:  s.Kinds,
		}).find, Limit: s.MaxMessage, Logger: s.Self.Log,
		Ledgers: s.Ledgers.Layout, Events: s.Events, IsOutside: func(kind string) bool { return len(txnhost.Outside(s.States, kind)) > 0 },
		Replica: func(number int) (backfill.Replica, bool) {
			r := s.Ledgers.Replica(number)
			if r == nil {
				return backfill.Replica{}, false
			}

			leader, _ := s.Self.LeaderIn(r.Group)
			return backfill.Replica{Ledger: r.Ledger, Applied: r.Group.WaitApplied, Leader: leader.ID}, true
		},
	})
}

// StartBackfill runs the backfill until the incarnation is closed.
func (s *Hosts) StartBackfill() {
	ctx, cancel := context.WithCancel(s.Life.Context())
	var running sync.WaitGroup
	running.Go(func() { s.Backfill.Run(ctx) })

	s.Life.Opened(func(context.Context) error {
		cancel()
		running.Wait()
		return nil
	})
}

// olderBuilds tells the backfill which silos it must wait for.
type olderBuilds struct {
	ledger *commit.Ledger
	views  *view.Holder
	kinds  map[string]wire.Kind

	mu      sync.Mutex
	version commit.Attempt // the version of the ledger record from which known was decoded
	known   builds.Known
}

// find implements backfill.Config.Builds. It returns the silos whose builds have an older version of something that a kind
// stores, such as one of its states, than this build has. It checks the live silos, and all stores (data directories) that the
// ledger knows, because those may come back. builds.Known is the ledger's record of the versions that each store has.
//
// generation counts the kind's rollbacks, that is, the starts of builds that may write an older version than an earlier build had.
// Such a build may undo conversions, so a backfill is valid only for the generation in which it ran.
func (b *olderBuilds) find(kind string, part wire.PartSchema) (generation uint64, older []string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if version, _, _ := b.ledger.Get(builds.Key); version != b.version {
		b.known, err = builds.Read(b.ledger.Get)
		if err != nil {
			return 0, nil, err
		}
		b.version = version
	}

	ownSchema, _ := schema.Of(b.kinds[kind])
	table := b.views.Current()
	stores := b.ledger.Silos()
	for _, m := range table.Living() {
		stores = append(stores, string(m.ID))
	}

	slices.Sort(stores)
	for _, store := range slices.Compact(stores) {
		if b.known.Lowest(ownSchema, part, []string{store}, table) >= part.Version() {
			continue
		}

		if m, ok := table.Member(view.SiloID(store)); ok {
			store = m.Addr
		}

		older = append(older, store)
	}

	return b.known.Kinds[kind].Setbacks, older, nil
}

// checkStatesTimeout is how long startup waits for the providers to identify themselves. Some providers respond only once the
// silos are serving. Each kind is checked again at its first load.
const checkStatesTimeout = 2 * time.Second

// CheckStates returns an error if Config.States does not cover states that are moving, or have moved, to another provider.
func (s *Hosts) CheckStates(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkStatesTimeout)
	defer cancel()

	for _, kind := range slices.Sorted(maps.Keys(s.Kinds)) {
		var misplaced *txnhost.Misplaced
		err := s.Backfill.States.Check(ctx, kind)
		if errors.As(err, &misplaced) { // this silo's replica may be behind
			err = s.Leaders.CatchUp(ctx)
			if err == nil {
				err = s.Backfill.States.Check(ctx, kind)
			}
		}

		if errors.As(err, &misplaced) && len(s.Backfill.States.DurableFields(kind)) > 0 {
			return s.Invalid("States", "does not fit: "+misplaced.Error())
		}
	}

	return nil
}
