// Package partial, which is internal, assembles the components of a silo that serve global variables (those that linked regions
// share), for simulations. Go does not let packages outside cluster/silo import those components. It is an engine, and not for
// applications: see docs/stability.md.
//
// A [Silo] has the real replica of ledger 0, variable host, transaction coordinator, and links between regions. It has no Raft,
// membership, network port or grains. The caller models those: it sets the views (the versions of the membership), applies the
// entries of the log, and delivers messages. Each function names the code in a full silo that it mirrors. Change both together.
package partial

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/epochs"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/regions"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/rights"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/stamps"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// maxMessage is the default of silo.Config.MaxMessage.
const maxMessage = 4 << 20

// Region has the fields of silo.Region.
type Region = regions.Settings

// Config holds the dependencies of a [Silo].
type Config struct {
	view.Run
	Cluster  string
	Founders []string             // the initial members: the stores that bootstrapped the cluster; none if it was restored
	Kinds    map[string]wire.Kind // see Kinds
	Region   *Region

	Views     *view.Holder
	Log       Log
	Transport variablehost.Transport
	FS        vfs.FS                 // the file system that stores the variables
	Retired   func(view.Member) bool // as in variablehost.Config
	Now       func() time.Time       // the clock for timestamps

	// FrameBytes is the approximate size of a frame sent to another region, and Page is how many variables a state transfer to
	// another region reads at once. Zero selects the default.
	FrameBytes, Page int

	Logger *slog.Logger
	Fatal  func(error) // called with the error that would stop the silo
}

// Silo is one incarnation. It is a grains.Caller for variables and transactions. Its exported fields do not change after Open.
type Silo struct {
	Config
	wire.AtCaller

	Life      *lifetime.Life
	Health    *health.Health
	Ledger    *commit.Ledger
	Eras      *epochs.Eras // the history of the ledger: its restores, and its epochs, of which each leader begins one
	Builds    *versions.Builds
	Variables *variablehost.Host
	Blocks    *txnhost.Coordinator
	Regions   *regions.Regions
	Engine    *engine.Engine
	Logins    *Directory

	fsm     *ledgers.FSM
	leader  leader
	handler *regions.Handler
	serving atomic.Bool
}

// Kinds returns the kinds of a build by name, with the built-in global variables.
func Kinds(declared ...wire.Kind) map[string]wire.Kind {
	kinds := map[string]wire.Kind{}
	for _, k := range slices.Concat(builtin.Kinds(), declared) {
		kinds[k.Name()] = k
	}

	return kinds
}

// Versions returns the name-value pairs that a member with these kinds advertises about its build.
func Versions(kinds map[string]wire.Kind) []view.Pair {
	return append(versions.OfVariables(kinds), view.FormatVersion(), builds.Shown)
}

// NewLedger returns an empty replica of ledger 0, in memory.
func NewLedger(kinds map[string]wire.Kind, initialMembers []string) *commit.Ledger {
	lattices := versions.NewLattices(versions.LatticesConfig{Views: &view.Holder{}, Kinds: kinds, Ran: func(string) []schema.Kind { return nil }})

	config := lattices.LedgerConfig(nil)
	config.Silos = initialMembers

	return commit.NewLedger(config)
}

// Open opens the variables, and creates the other components. It mirrors cluster/silo/run_open.go and hosts.Open.
func Open(c Config) (*Silo, error) {
	s := &Silo{Config: c, Ledger: NewLedger(c.Kinds, c.Founders)}
	s.Life = lifetime.New(nil, func(error) {}, c.Fatal)
	s.Life.Started()
	s.Health = health.New(s.Life)

	self := &identity.Self{ID: c.ID, Config: identity.Config{Incarnation: c.Incarnation, Views: c.Views, Log: c.Logger}}
	s.Eras = epochs.New(epochs.Config{Self: self, Ledger: s.Ledger})
	s.Builds = versions.New(versions.Config{Self: self, Kinds: c.Kinds, Ledger: s.Ledger})
	s.leader.amend = stamps.Amend(c.Kinds, s.Ledger) // gives the writes of a transaction one timestamp

	err := s.openVariables()
	if err != nil {
		return nil, err
	}

	s.fsm = ledgers.NewFSM(ledgers.FSMConfig{Life: s.Life, Ledger: s.Ledger, Eras: s.Eras, Variables: s.Variables})
	s.openTransactions()
	s.openRegions()

	s.Engine = &engine.Engine{Variables: s.Variables, Blocks: s.Blocks, Kinds: c.Kinds, Deleter: deleter{s}, MaxMessage: maxMessage}
	s.AtCaller = wire.NewCaller(s.Engine)
	s.Logins = s.newDirectory()

	return s, nil
}

func (s *Silo) openVariables() (err error) {
	// OnTrial marks the directory as unverified, because after a restart it may be an outdated copy.
	s.Variables, err = variablehost.Open(s.Life.Context(), variablehost.Config{
		Self: s.ID, Incarnation: s.Incarnation, Actor: rights.ActorOf(s.ID), ActorOf: rights.ActorOf, Views: s.Views, Kinds: s.Kinds,
		Requests: s.Transport, Replicas: s.Transport, FS: s.FS, Now: s.Now, Logger: s.Logger, Fatal: s.Life.Fail,
		CatchUp: s.catchUp, Retired: s.Retired, Stores: s.Ledger.Silos, LedgerKeeps: s.Ledger.Keeps,
		FirstView: func() uint64 { return s.Eras.History().Founding().View },
		MayChange: s.Builds.MayChange, MayApply: s.Builds.MayApply, OnTrial: s.Incarnation > 1,
	})
	if err != nil {
		return err
	}

	s.Life.Opened(func(context.Context) error { return s.Variables.Close() })

	return nil
}

// openTransactions creates the coordinator. Its link.Leader knows no other silo, so each request goes to Log.AskLeader.
func (s *Silo) openTransactions() {
	toLeader := &link.Leader{
		Peers: link.Peers{Views: &view.Holder{}}, Self: s.ID, Local: s.Log.AskLeader,
		Hint: func() (link.LeaderAt, bool) { return link.LeaderAt{ID: s.ID}, true },
	}

	s.Blocks = txnhost.New(txnhost.Config{
		Addr: string(s.ID), Silo: true, Tell: func(string, link.Notice) {}, Logger: s.Logger, Now: s.Now, Format: format,
		Committed: s.Variables.Committed, Check: s.checkDecision, Replica: s.Ledger, Leader: toLeader, Kinds: s.Kinds,
	})
	s.Variables.SetLeaderPosition(txnhost.Positions{Blocks: s.Blocks}.Shared)

	s.Life.Opened(func(context.Context) error {
		s.Blocks.Stop()
		return nil
	})
}

func (s *Silo) openRegions() {
	s.Regions = regions.Open(regions.Config{
		Cluster: func() string { return s.Cluster }, Views: s.Views, Logger: s.Logger, Life: s.Life, Health: s.Health, Kinds: s.Kinds,
		Builds: s.Builds, Format: format, Variables: s.Variables, Blocks: s.Blocks, Settings: s.Region,
		Ledger: s.Ledger, Log: s.Log, History: s.Eras.History, Lead: s.Lead, FrameBytes: s.FrameBytes, Page: s.Page,
	})

	s.handler = &regions.Handler{Secrets: s.Regions.Settings.Secrets, Serving: func() *regions.Regions {
		if !s.serving.Load() || s.Life.Err() != nil {
			return nil
		}
		return s.Regions
	}}
}

func format() int { return view.Format }

// checkDecision mirrors access.Policy.CheckDecision.
func (s *Silo) checkDecision(d commit.Decision) error {
	for _, o := range d.Ops {
		err := s.Builds.MayChange(o.Variable.Kind())
		if err != nil {
			return err
		}
	}

	return variablehost.AdmitBlock(s.Kinds, d.Ops)
}

// catchUp mirrors catchUp in cluster/silo/guard.go.
func (s *Silo) catchUp(ctx context.Context) (uint64, error) {
	if !s.serving.Load() {
		return 0, errors.New("the silo does not serve yet")
	}

	pos, err := s.Blocks.Position(ctx, 0)
	if err != nil {
		return 0, err
	}

	return pos, s.Log.WaitApplied(ctx, pos)
}

// Serve starts the background work of a silo that has become an active member of the cluster.
func (s *Silo) Serve() {
	s.serving.Store(true)
	s.Regions.Start()
}

// Close ends the incarnation, and closes its store.
func (s *Silo) Close() error {
	return s.Life.Close(context.Background(), func() bool { return false })
}

// RegionHandler returns the handler for requests from other regions.
func (s *Silo) RegionHandler() http.Handler { return s.handler }

// Apply applies the next entry of the log, and returns its result. Apply and Restore are called one at a time.
func (s *Silo) Apply(pos uint64, entry []byte) []byte { return s.fsm.Apply(pos, entry) }

// Restore replaces the ledger with a snapshot.
func (s *Silo) Restore(snapshot io.Reader) error { return s.fsm.Restore(snapshot) }

// Applied returns the position up to which the variables have received the ledger's deltas.
func (s *Silo) Applied() uint64 { return s.fsm.Drained() }

// Propose asks the leader to append one entry, and returns a position that includes it. The error also reports a refused command.
func (s *Silo) Propose(ctx context.Context, commands ...commit.Command) (uint64, error) {
	reply, err := s.Blocks.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commands...)})
	if err != nil {
		return 0, err
	}

	results, err := commit.DecodeResults(reply.Result)
	for _, result := range results {
		if result.Code == commit.Invalid {
			return reply.Applied, errors.New(result.Reason)
		}
	}

	return reply.Applied, err
}

// deleter mirrors hosts/delete.go.
type deleter struct{ *Silo }

// DeleteVariable implements wire.VariableDeleter.
func (d deleter) DeleteVariable(ctx context.Context, id wire.ID) error {
	if d.Kinds[id.Kind()].Variable().Global {
		err := d.Regions.MayDelete(ctx, id.Kind())
		if err != nil {
			return err
		}
	}

	pos, err := d.Propose(ctx, commit.Erase{Grain: id, Variable: true})
	if err == nil {
		d.Variables.Committed(id, pos)
		err = d.Log.WaitApplied(ctx, pos)
	}
	if err != nil {
		// WithoutFate removes the cause's own statement about whether a call was executed.
		return fmt.Errorf("deleting variable %v: %s: %w", id, wire.WithoutFate(err.Error()), wire.ErrUnknown)
	}

	return nil
}

// KeysToDelete implements wire.VariableDeleter.
func (deleter) KeysToDelete(context.Context, wire.ID) ([]string, error) {
	return nil, fmt.Errorf("a partial silo deletes no prefixes: %w", wire.ErrUnsupported)
}
