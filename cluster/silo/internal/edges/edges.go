package edges

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/internal/conceal"
	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/idempotency"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/access"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/epochs"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/hosts"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// Config is what [Edges] depends on.
type Config struct {
	Self       *identity.Self
	Kinds      map[string]wire.Kind
	Dir        disks.Dir
	Membership *membership.Membership
	LedgerLog  *consensus.Group // the log of ledger 0
	Ledger     *commit.Ledger   // ledger 0
	Eras       *epochs.Eras
	Builds     *versions.Builds
	Variables  *variablehost.Host
	Policy     *access.Policy
	Hosts      *hosts.Hosts
	Past       *epochs.Past
	Logins     *logins.Registry
	Activity   *activity.Log // nil without a dashboard
	Simulated  bool          // the silo uses an in-memory network
	HasStaff   bool          // the application's staff sign in to the dashboard, which needs the time of each revocation

	// As in silo.Config.
	MaxMessage    int
	MaxKey        int
	Authorize     func(context.Context, wire.Access) error
	AuthorizeRead func(context.Context, wire.Reading) error
	Quota         gateway.Quota
	QuotaOf       func(principal string) gateway.Quota
	Friends       *gateway.Friends
}

// Edges holds the sessions of an incarnation. A session is one connection of a device or a client. Silos send each other commands
// about sessions: a revocation ends those of a principal, and a recheck authorizes those that read a variable again.
type Edges struct {
	Config
	friendStats       friend.Tally
	revocableRequests revocableRequests
	suspendedAt       atomic.Pointer[time.Duration] // the membership's clock at the last Suspend

	revocationsPending atomic.Bool // revocations of other regions may have arrived since applyRemoteRevocations has last run
	mergingStates      bool        // the ledger is merging the states of another region; only onApply uses this field
	toRelay            chan []byte // encoded commands
	earlyRevocations   earlyRevocations

	mu            sync.Mutex
	host          *gateway.Host // nil until the first session arrives
	closed        bool
	missedCommand bool // a revocation or a recheck arrived before the host was created
}

// New returns the Edges of an incarnation. It starts nothing.
func New(c Config) *Edges {
	return &Edges{Config: c}
}

// Host returns the host of the sessions. The first call creates it, unless Close was called before.
func (s *Edges) Host() *gateway.Host {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.host == nil && !s.closed {
		// The filter hides the addresses of silos, and the amounts of counters, in the errors that sessions get. Without
		// AuthorizeRead every session may read every counter, so amounts stay.
		filter := conceal.New(s.Self.Views, s.Self.Log)
		filter.Activity = s.Activity
		filter.Counters = s.AuthorizeRead == nil

		s.host = &gateway.Host{
			Errors: filter, Cluster: s.Self.Store.Cluster(), MaxMessage: s.MaxMessage, Logger: s.Self.Log,
			Authorize: s.Authorize, AuthorizeRead: s.afterRelayed(s.AuthorizeRead), Parts: s.sessionHandlers(),
			Quotas: s.newQuotas(), Logins: s.Logins, Activity: s.Activity, KeepWorkers: !s.Simulated, IsSuspended: s.isSuspended,
			Keys: idempotency.New(txnhost.Directory{
				Blocks:  s.Hosts.Blocks,
				Ledger:  s.Ledger,
				Applied: s.LedgerLog.WaitApplied,
				Self:    s.Self.Run(),
			}, s.Self.Views),
		}

		if s.missedCommand || s.Self.Incarnation > 1 { // A silo that was down has missed the commands that were sent meanwhile.
			// For a while, the authorization hooks then read from all replicas, so that they see any change of permissions.
			s.host.ReadFresh()
		}
	}

	return s.host
}

// hostForCommand returns the current host or nil, like Present, for a revocation or a recheck. If there is no host yet, it
// records that the host, once it is created, has missed a command.
func (s *Edges) hostForCommand() *gateway.Host {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.missedCommand = s.missedCommand || s.host == nil
	return s.host
}

// sessionHandlers returns the request handlers that serve the sessions of this incarnation. It is called once, for the first session.
func (s *Edges) sessionHandlers() []gateway.Part {
	clients := s.edgeClients()
	return []gateway.Part{s.newHolds(clients), gateway.NewViews(&s.Hosts.Engine, s.Kinds), s.PeerPart(), clients}
}

// edgeClients returns the handler that runs the calls and transactions of sessions. It asks the Policy as for any other client.
func (s *Edges) edgeClients() *gateway.Clients {
	return gateway.NewClients(gateway.Silo{
		Self: s.Self.ID, Views: s.Self.Views, Kinds: s.Kinds, MaxMessage: s.MaxMessage, MaxKey: s.MaxKey,
		CopyBytes: max(s.Hosts.Grains.MemoryLimit, 0) / 2,
		Router:    s.Hosts.Grains.Router, Blocks: s.Hosts.Blocks, Observers: &s.Hosts.Observers,
		Replicas:  link.Transport{Peers: s.Self.Peers.With(link.ServiceVariables)},
		ServeCall: s.Hosts.Grains.Serve, ServeRequest: s.Hosts.Grains.ServeRequest, MayUse: s.Policy.MayUse, MayAsk: s.Policy.MayAsk,
		ServeVariables: func(ctx context.Context, b []byte) ([]byte, error) { return s.Variables.ServeRequest(ctx, "", b) },
		MayDecide: func(ctx context.Context, principal string, d commit.Decision) error {
			return s.Policy.DecisionDenied(ctx, actor.Peer{Principal: principal}, d)
		},
	})
}

// Close ends the sessions. Work that they have begun may finish until ctx ends.
func (s *Edges) Close(ctx context.Context) {
	s.mu.Lock()
	host := s.host
	s.closed = true
	s.mu.Unlock()

	if host != nil {
		host.Drain(ctx)
		host.Close()
	}
}

// Present returns the current host, or nil if no session has arrived yet.
func (s *Edges) Present() *gateway.Host {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.host
}

// Sessions returns the number of sessions.
func (s *Edges) Sessions() int {
	if host := s.Present(); host != nil {
		return host.Sessions()
	}
	return 0
}

// Examine reports the idempotency keys, the logins, and the work for friends.
func (s *Edges) Examine(f *wire.Findings) {
	for _, source := range s.Logins.Sources() {
		source.Examine(f)
	}

	if s.Friends != nil {
		s.friendStats.Examine(f)
	}
	if host := s.Present(); host != nil {
		host.Keys.Examine(f)
	}
}
