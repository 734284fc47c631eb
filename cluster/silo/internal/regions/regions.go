package regions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/internal/region"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file creates and starts the Regions. The ledger, and not the Config, determines which variables are global and which
// regions are linked. So the leader of ledger 0 compares its own settings and build with the ledger periodically, and proposes
// what is missing.

const (
	// leaderRequestTimeout bounds a request to the ledger's leader, and proposalTimeout bounds the proposal of an entry.
	leaderRequestTimeout, proposalTimeout = 3 * time.Second, 15 * time.Second
	// configureRetryDelay is the delay before settings that the ledger has not accepted are proposed again.
	configureRetryDelay = 3 * time.Second
)

// Settings mirrors silo.Region, which documents the fields.
type Settings struct {
	Name      string
	Addresses map[string]string
	Secrets   []string
	LogBytes  int
	Transport http.RoundTripper
}

// Config is what [Regions] depends on.
type Config struct {
	Cluster   func() string // returns the cluster's id
	Views     *view.Holder
	Logger    *slog.Logger
	Life      *lifetime.Life
	Health    *health.Health
	Kinds     map[string]wire.Kind
	Builds    *versions.Builds
	Format    func() int // returns the newest format that the cluster may write
	Variables *variablehost.Host
	Blocks    *txnhost.Coordinator
	Settings  *Settings // nil without links

	// These fields belong to ledger 0. Lead answers a request if this silo leads it.
	Ledger  *commit.Ledger
	Log     Log
	History func() history.History
	Lead    func(context.Context, *link.LeaderRequest) *link.LeaderReply

	// FrameBytes and Page are passed to region.Sender. Only simulations set them, so that even a little data needs many frames.
	FrameBytes, Page int
}

// Log is this silo's replica of the log of ledger 0. consensus.Group describes the methods.
type Log interface {
	IsLeader() bool
	Leader() (consensus.Server, bool)
	WaitApplied(ctx context.Context, position uint64) error
}

// Regions serves the global variables of an incarnation. Start and Report do nothing on a nil Regions.
type Regions struct {
	Config
	global []string // the kinds of this build's global variables, sorted

	state   atomic.Pointer[state]
	visible atomic.Pointer[visibleWrites]
	status  atomic.Pointer[[]region.Status] // nil unless this silo leads

	// serving is read-locked by each responder, except while the responder is sending. So no responder uses the ledger after the
	// incarnation has closed it.
	serving        sync.RWMutex
	activeNonces   sync.Map // the nonces of the requests that are being answered, as keys
	problemTracker problemTracker
}

// Open creates the Regions, or returns nil if there are neither global variables nor settings. It starts no background work.
func Open(c Config) *Regions {
	s := &Regions{Config: c}
	for _, name := range slices.Sorted(maps.Keys(c.Kinds)) {
		if k := c.Kinds[name].Variable(); k != nil && k.Global {
			s.global = append(s.global, name)
		}
	}

	if len(s.global) == 0 && c.Settings == nil {
		return nil
	}

	s.Settings = cmp.Or(c.Settings, &Settings{})
	s.problemTracker = problemTracker{senders: map[string]senderMonitor{}, received: map[linkProblem]time.Time{}}
	s.state.Store(&state{replaced: make(chan struct{})})
	c.Variables.SetRegion(s)

	// On close, wait until the responses to other regions have stopped using the ledger.
	c.Life.Opened(func(context.Context) error {
		s.serving.Lock()
		defer s.serving.Unlock()
		return nil
	})

	return s
}

// Check refuses a build, or settings, that contradict the ledger. The settings may be nil. The function invalid creates a
// *silo.ConfigError.
func Check(r commit.Region, kinds map[string]wire.Kind, settings *Settings, invalid func(field, reason string) error) error {
	if settings != nil && r.ID.Name != "" && settings.Name != r.ID.Name {
		return invalid("Region.Name", fmt.Sprintf("is %q, and the cluster is region %q. Keep that name, or bootstrap a new cluster", settings.Name, r.ID.Name))
	}

	for _, kind := range r.Families {
		if k := kinds[kind].Variable(); k != nil && !k.Global { // the schema check has allowed this because of Config.AcceptSchemas
			return invalid("Grains", fmt.Sprintf("has the global variable %q without variable.Global. Put that back", kind))
		}
	}

	return nil
}

// Start starts the background work, which runs until the incarnation ends. Call it once the silo is serving.
func (s *Regions) Start() {
	if s == nil {
		return
	}

	// Chore returns a tracker that raises this health warning while the loop below keeps failing.
	failing := s.Health.Chore("region", "the ledger does not accept the settings of the region, so global variables may not work",
		"See the cause, and whether the ledger has a leader")
	s.Health.Watch(s.examine)
	s.Health.Watch(s.examineProblems)
	s.Health.Watch(s.examineSchemas)
	s.Life.Go(s.followLedger)
	s.Life.Go(s.maintainRecord)
	s.Life.Go(s.pullWhileLeading)
	s.Life.Go(s.republishRegainedWrites)

	s.Life.Go(func() {
		s.Life.Repeat(region.TickEvery, func() {
			err := s.configure()
			failing.Note(err)
			if err != nil {
				backoff.Sleep(s.Life.Context(), configureRetryDelay)
			}
		})
	})
}

// configure records in the ledger whatever this silo's settings and build add to its region, if this silo leads. That also makes
// a restored cluster a region again.
func (s *Regions) configure() error {
	if !s.Log.IsLeader() {
		return nil
	}

	r := s.Ledger.Region()

	// In the region and in the command, Families lists the kinds of global variables, and Others lists the linked regions.
	c := commit.SetRegion{Name: s.Settings.Name, Cluster: s.Cluster(), Now: time.Now().UnixNano()}
	for _, kind := range s.global {
		if !r.IsGlobal(kind) && s.mayBecomeGlobal(kind) == nil && s.isWanted(&r, kind) {
			c.Families = append(c.Families, kind)
		}
	}

	// A cluster becomes a region only with its first global variable.
	if len(r.Families)+len(c.Families) == 0 {
		return nil
	}

	for _, name := range slices.Sorted(maps.Keys(s.Settings.Addresses)) {
		if name != c.Name && r.Other(name) == nil {
			c.Others = append(c.Others, name)
		}
	}

	// Founded is false until the cluster has been set up as a region.
	differs := !r.Founded || len(c.Families)+len(c.Others) > 0
	if c.Name != "" { // only a silo with settings has a name, and only such a silo sets the log limit
		c.LogLimit = uint64(cmp.Or(s.Settings.LogBytes, commit.DefaultLogLimit))
		differs = differs || c.Name != r.ID.Name || c.LogLimit != r.LogLimit
	}

	if !differs {
		return nil
	}
	if err := s.beginJoining(&r, c); err != nil {
		return err
	}

	b, err := s.propose(s.Life.Context(), commit.EncodeEntry(c))
	if err != nil {
		return err
	}

	results, err := commit.DecodeResults(b)
	if err == nil && results[0].Code != commit.Done {
		err = errors.New(results[0].Reason)
	}

	return err
}

// mayBecomeGlobal returns an error if the ledger may not register a kind as global now. A replica would skip the deltas of a kind
// that its build lacks.
func (s *Regions) mayBecomeGlobal(kind string) error {
	if s.Format() < commit.RegionFormat {
		return fmt.Errorf("a silo has a release without global variables. Finish the upgrade, or remove that silo: %w", wire.ErrUnsupported)
	}
	return s.Builds.Everywhere(kind)
}

// propose appends an entry if this silo leads, and returns its result. The entry is handed to the local leader, so it need not
// fit into a message.
func (s *Regions) propose(ctx context.Context, entry []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, proposalTimeout)
	defer cancel()

	reply := s.Lead(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: entry})
	if reply.Status != link.LeaderOK {
		return nil, errors.New(reply.Detail)
	}

	return reply.Result, nil
}

// CatchUp implements variablehost.Region. It waits until this silo's replica of ledger 0 is up to date, without appending an
// entry, and returns the position.
func (s *Regions) CatchUp(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderRequestTimeout)
	defer cancel()

	pos, err := s.Blocks.Position(ctx, 0)
	if err == nil {
		err = s.Log.WaitApplied(ctx, pos)
	}

	if err != nil {
		// WithoutFate removes the cause's own statement about whether a call was executed.
		return 0, fmt.Errorf("the ledger of the region does not answer (%s): %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}

	return pos, nil
}
