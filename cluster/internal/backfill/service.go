package backfill

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// Config is what a silo gives its backfill.
type Config struct {
	// States provides the silo's grains, its coordinator and its replica of ledger 0.
	States *txnhost.Providers
	// Ledgers describes whether there are several ledgers. Replica returns the silo's replica of one of them.
	Ledgers view.Ledgers
	Replica func(ledger int) (Replica, bool)
	// Builds returns the generation (Goal.Round) for a part of a kind, such as a state, and the silos that may store an older
	// version of it. A new generation begins whenever such a silo starts.
	Builds func(kind string, part wire.PartSchema) (generation uint64, older []string, err error)
	// Copies are the indexed fields at providers.
	Copies []Copying
	// IsOutside reports whether the Config has a provider for a kind, other than the ledger.
	IsOutside func(kind string) bool
	// Events has the events of all streams. It is nil if there are no streams.
	Events wire.EventLog
	// Limit is the maximum size of a value, in bytes.
	Limit  int
	Logger *slog.Logger
}

// Replica is this silo's replica of one ledger.
type Replica struct {
	Ledger *commit.Ledger
	// Applied returns when the replica has applied the log up to a position.
	Applied func(ctx context.Context, pos uint64) error
	Leader  view.SiloID // "" if none is known
}

// Service is the backfill of one incarnation of a silo. It works on one migration, or one move of a kind's values to another
// provider, at a time.
type Service struct {
	Config
	jobs []*job // the jobs for Copies come first

	mu       sync.Mutex
	orphaned []link.Migration // see findOrphaned

	hung    sync.Map     // the key of each record whose migration has not returned
	running atomic.Int64 // the number of keys in hung
}

// pollInterval is how often a silo looks for work.
const pollInterval = 500 * time.Millisecond

// New returns a service with a job for each migration of the silo's build, and each kind that its Config moves.
func New(c Config) *Service {
	s := &Service{Config: c}
	for _, field := range c.Copies {
		s.jobs = append(s.jobs, s.newCopying(field))
	}

	kinds := c.States.Host.Kinds
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		if c.States.Moves(name) && len(c.States.DurableFields(name)) > 0 {
			s.jobs = append(s.jobs, s.newMove(name))
		}

		if g := kinds[name].Grain(); g != nil && c.IsOutside(name) { // Stores calls the grain's constructor
			for _, store := range g.Stores() {
				if store.Durable() && store.Expires > 0 {
					s.jobs = append(s.jobs, s.newExpiring(name, store))
				}
			}
		}

		schema, _ := kinds[name].Schema()
		if schema == nil {
			continue
		}

		for _, part := range schema.Parts {
			if part.OldestRead() < part.Version() {
				s.jobs = append(s.jobs, s.newMigration(kinds[name], part))
			}
		}
	}

	for _, j := range s.jobs {
		j.replanning = make(chan struct{}, 1)
	}

	return s
}

// Run works until ctx ends. Call it when the silo serves.
func (s *Service) Run(ctx context.Context) {
	s.findOrphaned(ctx)
	if len(s.jobs) == 0 {
		return
	}

	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() { s.pollJobs(ctx, s.jobs, (*job).replan) }) // a long pass must not keep a move from beginning or ending
	for i := range s.Copies {
		wg.Go(func() { s.pollJobs(ctx, s.jobs[i:i+1], (*job).work) }) // runs separately, because an index waits for it
	}

	s.pollJobs(ctx, s.jobs[len(s.Copies):], (*job).work)
}

func (s *Service) pollJobs(ctx context.Context, jobs []*job, do func(*job, context.Context)) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()

	for {
		for _, j := range jobs {
			do(j, ctx)
		}

		s.States.Host.Views.Lull.Await(ctx.Done()) // waits only while a test skips idle time
		select {
		case <-tick.C:
			backoff.Align(tick, pollInterval)
		case <-ctx.Done():
			return
		}
	}
}

// findOrphaned records the orphaned kinds. Their values stay at the old provider of a move, because this build no longer declares
// their durable state.
func (s *Service) findOrphaned(ctx context.Context) {
	if !s.States.MovesAny() {
		return
	}

	var kinds []string
	s.States.Ledger.Records(func(w commit.Write) {
		// HomeOf recognizes the record that locates a kind at a provider outside of the ledger.
		if kind, ok := txnhost.HomeOf(w); ok && s.States.Moves(kind) && len(s.States.DurableFields(kind)) == 0 {
			kinds = append(kinds, kind)
		}
	})

	for _, kind := range kinds {
		bounded, cancel := context.WithTimeout(ctx, stepTimeout)
		orphaned, err := s.States.Stranded(bounded, kind) // whether it has states that have not reached the new provider
		cancel()

		if orphaned || err != nil {
			detail := "This build has no durable state of the kind, so it stays at the old provider. Keep that provider, or run a build that has it"
			if err != nil {
				detail += ". It may have moved before, which could not be found out: " + err.Error()
			}

			s.mu.Lock()
			s.orphaned = append(s.orphaned, link.Migration{Kind: kind, Phase: link.MigrationOnUse, Detail: detail})
			s.mu.Unlock()
		}
	}
}

// Refresh replans the jobs that wait for other silos. Otherwise a report may name a silo that was upgraded a moment ago.
func (s *Service) Refresh(ctx context.Context) {
	catchUp := sync.OnceValue(func() error { return s.States.CatchUp(ctx) })
	for _, j := range s.jobs {
		if p, _ := j.current(); p.phase == link.MigrationWaiting && catchUp() == nil {
			j.replan(ctx)
		}
	}
}

// Report returns the migrations and moves of this silo. It does not wait.
func (s *Service) Report() []link.Migration {
	all := make([]link.Migration, 0, len(s.jobs))
	for _, j := range s.jobs {
		if !j.omitFromReport {
			all = append(all, j.report())
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	table := s.States.Host.Standing().Table()
	for _, m := range s.orphaned {
		// A kind that only other silos host is left to their reports.
		if _, hosted := table.OfSlot(m.Kind, 0); !hosted || s.States.Host.Kinds[m.Kind].Grain() != nil {
			all = append(all, m)
		}
	}

	return all
}

// Examine reports the jobs that fail.
func (s *Service) Examine(f *wire.Findings) {
	for _, j := range s.jobs {
		j.examine(f)
	}
}

// maxHung bounds the migrations that have not returned. It is more than a batch.
const maxHung = 256

// Migrate runs a migration for a value that is not stored yet, with the same limits as for a stored record.
func (s *Service) Migrate(ctx context.Context, f func() ([]byte, error)) ([]byte, error) {
	return s.migrate(ctx, &f, f)
}

// migrate runs a migration of the application for one record, and abandons it after stepTimeout. Each attempt of a migration that
// hangs would leave a goroutine behind, so the record is not retried until the earlier attempt has returned.
func (s *Service) migrate(ctx context.Context, key any, f func() ([]byte, error)) ([]byte, error) {
	if s.running.Load() >= maxHung {
		return nil, fmt.Errorf("it was not tried, because the migrations of %d other values have not returned", maxHung)
	}
	if _, stillRunning := s.hung.LoadOrStore(key, true); stillRunning {
		return nil, errHangs
	}

	s.running.Add(1)
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()

	var value []byte
	err := errExited
	returned := wire.RunOrAbandon(ctx, func() {
		defer s.running.Add(-1)
		defer s.hung.Delete(key)

		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("the migration panicked: %v", p)
			}
		}()

		value, err = f()
	})

	switch {
	case !returned:
		return nil, errHangs
	case err == nil && len(value) > s.Limit:
		return nil, fmt.Errorf("the converted value has %d bytes, and the limit is %d (Config.MaxMessage): %w", len(value), s.Limit, wire.ErrTooLarge)
	}

	return value, err
}

var (
	errHangs  = fmt.Errorf("the migration has not returned within %v", stepTimeout)
	errExited = errors.New("the migration has ended its goroutine (runtime.Goexit)")
)
