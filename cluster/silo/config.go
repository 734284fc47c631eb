package silo

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/rules"
	states "github.com/martinelli-go/martinelli/grains/state"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// Config describes what a silo hosts, and where it runs. With only Grains set, the silo is an in-memory cluster of one, which
// only its own process can reach.
type Config struct {
	// Grains is everything that the silo can host: what the Grains functions of your packages return, in one slice. It should be
	// the same on all silos of a cluster.
	Grains []grains.Kind
	// AcceptSchemas names kinds whose types may differ from those of earlier builds. Without it, Start refuses a build that
	// would misread them (*WrongBuild). Name only kinds of which nothing was ever stored: the cluster forgets their
	// earlier schemas, and stored values may be misread. Remove it when all silos have the build. It also resolves a conflict
	// between linked regions: see docs/regions.md. Default: none.
	AcceptSchemas []string
	// AcceptMixedCopies lets silos serve even though their directories are copies of different ages. Transactions may then be
	// applied only in part, and new writes may be lost. Use it to take a backup if you have none. Default: Start fails with a
	// *consensus.MixedCopies.
	AcceptMixedCopies bool

	// Listen is the host:port where other silos and clients reach this one. The cluster's logs use the next port.
	// An address that is not a loopback address requires TLS or TrustNetwork. Default: only this process reaches the
	// silo.
	Listen string
	// Advertise is the host:port that others use to reach Listen, if it differs: behind NAT, or if Listen has no host.
	// Default: Listen.
	Advertise string
	// Join says where the other silos are: their Advertise addresses separated by commas, or dns:name:port,
	// dns+srv:_service._tcp.name, file:/path or nats://host:port/name (see package discovery). A silo whose DataDir already
	// belongs to a cluster only needs to know that the cluster exists.
	//
	// A cluster is bootstrapped once, by its initial members, when all of them have been started. Their list is either written out
	// in Join, including this silo's own address, or discovered through Join, with Expect. Any other silo joins: it waits until
	// it reaches one silo of Join that belongs to a cluster. If the silos of the list have bootstrapped the cluster without this
	// silo, it joins them. If all silos are waiting, you can tell them to bootstrap a cluster (siloctl init). Default: this silo
	// bootstraps a cluster of one.
	//
	// A silo announces itself in the file or on NATS when it serves (with Expect, when it starts), and withdraws when
	// it stops.
	Join string
	// Expect is how many silos bootstrap the cluster, if Join is not an explicit list. The silos wait until Join yields that many
	// addresses, including this silo's. Bootstrapping requires it, because a subset of the silos would look like a smaller
	// cluster. Once one of the discovered silos belongs to a cluster, this silo joins that cluster, however many silos there are.
	// Default 0: this silo joins a cluster.
	Expect int
	// Rejoin is for silos that an orchestrator starts and stops; set it on all. If the cluster has removed the silo of DataDir,
	// Start renames that directory to DATADIR.removed-ID, and joins with a new directory. So DataDir must not be a mount point.
	// Such a silo never bootstraps a cluster. A new silo may also take the address of a dead one. Default: Start returns
	// *consensus.StoreRemoved, and a new silo waits until the dead one at its address is removed.
	Rejoin bool
	// DataDir is the directory for everything that must survive a restart. It belongs to this silo alone and is its
	// identity in the cluster. A silo that lost its directory comes back as a new silo: remove the old one (siloctl
	// remove). An older copy, or a second one, is refused (*consensus.OldCopy). Default: everything is in memory, and
	// nothing survives. While any silo of the cluster has a DataDir, those without one have no vote in the Raft logs. They
	// vote again if the only such silo leaves gracefully.
	DataDir string
	// Labels describe this silo: {"gpu": "a100", "disk": "ssd"}. Grains with //grain:place label=gpu run only on silos that have
	// that label. siloctl members shows them.
	Labels map[string]string
	// Zone names the silos that may fail together with this one: an availability zone, a rack or a region. Voters and replicas
	// are spread over the zones, so that a cluster in three zones or more survives the loss of any one zone. The name has at most
	// 63 letters, digits, hyphens, underscores and dots. Set it on all silos. Default: no zone.
	Zone string
	// LeaderZone is the zone that hosts the leaders of the membership and of all ledgers, while a silo there can lead. Choose the
	// zone that is nearest to the callers. It requires Zone, and applies unless two silos name different zones. Default: leaders
	// are in any zone.
	LeaderZone string
	// DistantZones declares that the zones are far apart, with round trips of up to 150 ms. The logs then allow for the distance,
	// Lease has a longer default, and the silo uses the replicas of variables in its own zone first. It requires Zone. Set it on
	// all silos. Setting or clearing it one silo at a time is safe although their leases then differ, because a silo's grains
	// fail over only after that silo's own lease has expired. See docs/regions.md. Default: the zones are within a few
	// milliseconds.
	DistantZones bool
	// Region links the cluster with others, which share its global variables. Set it on all silos. Default: no link.
	Region *Region
	// BalanceEvery lets slots move from busy silos to others, and is how often their calls are compared: 10 seconds suits most
	// clusters, and 100 ms is the minimum. Any grain may then move at any time, and loses what it neither saves nor hands over.
	// Set it on all silos. See docs/ledgers.md. Default: no load balancing.
	BalanceEvery time.Duration
	// FixedPlacement keeps placement from following transactions. Without it, the kinds of grains that have only txn.State
	// fields move to their ledger's leader while their transactions run faster there, and spread again when they no longer do.
	// It applies to the whole cluster while any silo has it. See docs/transactions.md. Default: placement follows transactions.
	FixedPlacement bool

	// TLS names the certificate files with which silos and clients authenticate each other, at both ports. They are read again
	// when they change; open connections stay open. A node whose certificate has the DNS name TLS.SiloName is a silo. A node with
	// any other certificate of the same CA is a client, and its principal is the common name.
	TLS TLS
	// Secret is known to all silos of the cluster and to nobody else. Silos prove that they know it without sending it. Without
	// TLS it keeps outsiders from joining as silos. They can still read the traffic, and connect as clients. With TLS, a silo
	// needs both.
	Secret string
	// Operators are the common names of certificates whose owners may use siloctl to drain, remove and back up silos, and to
	// bootstrap clusters. It requires TLS. Anyone with a silo's certificate and the Secret may do so too. Without TLS, anyone who
	// knows the Secret may do so. Without either, a silo that listens on a loopback address accepts anyone who reaches it.
	// Default: none.
	Operators []string
	// TrustNetwork lets a silo listen without TLS on an address that is not a loopback address. Everybody on that
	// network can then read and write everything.
	TrustNetwork bool
	// Rules say what clients and devices may do; see package rules. Unless it is nil, everything that no rule allows is denied.
	// The hooks below are called too, after the rules. Default: none, which allows everything.
	Rules []rules.Rule
	// Authorize is called before a grain call, a write to a variable, or a transaction's change to a grain's state takes effect,
	// if the request comes from outside the silos; see grains.Call. If it returns an error, the caller gets grains.ErrDenied with
	// the error's text. It runs during each call, on the silo that serves the call, on any goroutine, so it must be fast. It is
	// not called for calls between grains, nor for reads: see AuthorizeRead. Setting or ending the reminder of a method counts as
	// a call of that method; grains.Reminders and grains.ClearReminder count as methods of these names. Its context carries the
	// rest of the request: see grains.HookOf, grains.Arguments and variable.Elements. Default: everything is allowed.
	Authorize func(ctx context.Context, c grains.Call) error
	// AuthorizeRead is called before a client reads a variable, lists the keys of a family of variables, or begins to follow a
	// view; see grains.Reading. If it returns an error, the client gets grains.ErrDenied with the error's text. It runs during
	// each read, like Authorize. It is not called for reads by grains. Default: clients can read everything.
	AuthorizeRead func(ctx context.Context, r grains.Reading) error
	// AuthorizeEvents makes the silo also call AuthorizeRead before the events of a stream are read. Reading.Variable is then the
	// name of the stream with the key. Default: only Authorize is called, for the method Events.
	AuthorizeEvents bool
	// AuthorizeRanges passes the prefix of an edge.Range to AuthorizeRead, as the key of a Reading with Keys. Default: the key is
	// empty, so a range requires the right to list the whole family.
	AuthorizeRanges bool

	// Ledgers is the number of ledgers (shards) among which the states, journals and reminders of grains are divided, from 2 to
	// 64. Each ledger has a leader and LedgerReplicas replicas, 3 or 5, so more silos can store and commit more. A transaction
	// that spans several ledgers costs more. Both fields are fixed when the cluster is bootstrapped, and must be the same on all
	// silos. Defaults: one ledger, on all silos; 3 replicas.
	Ledgers, LedgerReplicas int

	// States is where the values of grains.State are kept. It must be the same on all silos. Default: the replicated log.
	States states.Provider

	// Streams is where the events of streams are kept: see package grains/stream. It must be the same on all silos. Default:
	// memory, which requires an in-memory silo. Any other silo that has streams refuses to start without this field.
	Streams grains.EventProvider

	// Files is the files.Provider that stores the contents of files: see package grains/files. It must be the same on all silos.
	// Default: the DataDir or memory, which requires that a silo with file stores is the only silo of its cluster.
	Files seam.Provider

	// Incoming interceptors run around every call that this silo serves, and Outgoing ones around every call that its
	// grains or its own code make. The first of a list is the outermost. Default: none, which costs nothing.
	Incoming, Outgoing []grains.Interceptor

	// Services run on this silo while it serves, alongside its grains; see [Service]. A startup task is a service that returns.
	// Default: none.
	Services []Service

	// Accounts configures what grains.DeleteAccount erases. Default: that call is refused.
	Accounts Accounts

	// MaxMessage is the largest size in bytes of a call's arguments, of its result, and of one change of a variable,
	// all encoded. It must be the same on all nodes. Each connection holds more memory if it is larger. Default 1
	// MiB.
	MaxMessage int
	// MaxKey is the largest size in bytes of the key of a grain that a client or a device calls. Code that runs in a silo may
	// use longer keys. Default 32 KiB.
	MaxKey int
	// Connections is how many connections other nodes may have to this silo. More are refused, and an eighth is reserved for
	// silos. Each silo uses four. A client uses one or two, and up to four while it follows views. Default 4,096.
	Connections int
	// PeerCalls is how many requests of one silo or client are served at a time on each channel. More are refused as
	// not executed. Default 8,192.
	PeerCalls int
	// BulkRate is how many bytes of states and snapshots this silo sends per second, to all other silos together. A higher rate
	// brings new replicas up to date sooner, and delays calls more meanwhile. Default 64 MiB; negative: no limit.
	BulkRate int
	// IdleAfter is how long a grain stays in memory without calls, unless its implementation says otherwise. A variable
	// that nobody uses stays for between once and twice that time. Default 10 minutes.
	IdleAfter time.Duration
	// ActivationTimeout is how long a grain may take to load its state and to run OnActivate and TakeOver. It does not depend on
	// the deadlines of the waiting calls. When it has passed, those calls fail, and the next call activates the grain again.
	// Default 5 minutes.
	ActivationTimeout time.Duration
	// ReaderPause is how long the caller of a method that returns an iterator may take before it asks for more elements. After
	// that the iteration fails with grains.ErrStreamLost. A longer pause keeps grains in memory for readers that are gone.
	// Default 1 minute.
	ReaderPause time.Duration
	// MemoryLimit is how many bytes the process may use. When more than three quarters of that are live on the heap, idle
	// variables and the grains that were idle the longest are evicted early. The copies of variables for the watches and queries
	// of Silo.API may take half of it. Default: GOMEMLIMIT, if it is set; negative: no limit.
	MemoryLimit int64
	// StateCache is about how many bytes of memory hold the states, journals and reminders of the ledgers. The rest is read from
	// DataDir when it is needed. A silo without a DataDir keeps all in memory. Default 128 MiB.
	StateCache int
	// HeapFloor is how many bytes of heap the process reserves and never touches. Without it, Go collects garbage tens of times
	// per second while the heap is small, which costs a silo that answers many small calls a fifth of its CPU time. It takes
	// address space, and lets the same amount of garbage accumulate; Go's own statistics count it as heap in use. Default 32 MiB;
	// none if it is negative, if there is a MemoryLimit or GOGC is set, and without Listen.
	HeapFloor int
	// Queue is how many calls may wait for their turn at one grain. Further calls are refused (grains.ErrOverloaded). A longer
	// queue absorbs longer bursts, but calls that are refused in the end have waited longer. Default 1,024.
	Queue int
	// Calls is how many calls may wait or run at this silo, and CallBytes is how many bytes the arguments of the calls from other
	// nodes may have together. More are refused. Calls that grains make have separate limits of the same size, so that calls that
	// have begun can finish. A waiting call costs about 12 KiB in addition. Open iterators have a separate limit of CallBytes, of
	// which each uses 64 KiB and the size of its arguments. Defaults 16,384 and 128 MiB.
	Calls, CallBytes int
	// Quota limits how much of this silo's resources the devices and WebSocket clients of each principal may use. Default: each
	// principal has the default amounts that [Quota] lists, and borrows the capacity that other principals do not need.
	Quota Quota
	// QuotaOf gives individual principals a higher or lower quota. Zero fields of its result take their values from Quota. It is
	// called when a session begins, on any goroutine. Default: all principals have Quota.
	QuotaOf func(principal string) Quota
	// Friends lets the devices of different principals exchange variables offline, and push each other's changes. Set it on all
	// silos that serve devices. Default: only the devices of one principal do.
	Friends *Friends
	// Silence is how long a silo can go without answering before the others consider it dead. A pause of half that
	// time does no harm. If it is shorter, grains move sooner, but also away from silos that were only slow. Default
	// 2 seconds.
	Silence time.Duration
	// Lease is how long a silo may serve grains without hearing from a majority. If the others consider it dead, they serve its
	// grains once 1.1 times Lease has passed since it last renewed its lease. If it is shorter, the grains of a dead silo are
	// available again sooner. If it is longer, the membership log may be without a leader for longer before all silos stop
	// serving grains. It must be the same on all silos. Default 2.5 seconds, or 7.5 with DistantZones. Those two defaults may
	// coexist in one cluster.
	Lease time.Duration
	// DiskTimeout is how long one sync, write or read may take. Each operation moves 8 MiB at most. After that the disk has
	// stalled: the silo leaves its grains and its leadership to the others, and fails with a *consensus.DiskFailed. Until then
	// calls wait, in the whole cluster if this silo leads. If it is shorter, even a disk that is only briefly slow stops its
	// silo. The time for which the process was paused does not count. Default 15 seconds.
	DiskTimeout time.Duration
	// StopTimeout is how long [Run] and [Serve] let the silo hand its grains and variables over when it is told to stop. Raise it
	// for large amounts of data, together with the time after which the process is killed. Default 15 seconds.
	StopTimeout time.Duration
	// Forget is how long a silo must be silent before it is removed permanently. Then it has no replica of the cluster's logs any
	// more, and cannot come back with its DataDir. If it is longer, the logs keep more for silos that are down. Writes to
	// variables that only the removed silo has are lost. So a silo that has recorded an [ErrNotHandedOver] is removed only by an
	// administrator. Default 1 hour.
	Forget time.Duration
	// Logger receives the messages that administrators need. Each message is limited to 20 lines in 10 seconds, followed by the
	// number of suppressed lines. Default slog.Default().
	Logger *slog.Logger
	// Monitor, if set, reports the silo's status over HTTP, even while the silo starts. Silo.Handler returns such a handler for a
	// silo that has already started.
	Monitor *Monitor
	// Live makes the Monitor, and Silo.Handler, serve the dashboard at /live/. Default: no dashboard.
	Live Live

	// Network connects silos of one process in memory, instead of Listen; the silo's address there is
	// Advertise. For tests.
	Network *Network
	// Memory holds the data that a silo without DataDir keeps across a restart within one process. For tests.
	Memory *Memory
	// Disk is the file system that DataDir is on, instead of this machine's. For tests.
	Disk *Disk

	watchedDisk *disk.Watched // the file system of DataDir, with stall detection; set only in the Config of an incarnation
}

// The defaults of Config.Lease. When the membership's leader dies, the other silos serve on what is left of their leases until
// a new leader renews them. Between regions an election takes seconds, and a split vote adds one or two.
const (
	defaultLease = 2500 * time.Millisecond
	distantLease = 7500 * time.Millisecond
)

func (c Config) withDefaults() Config {
	if c.MaxMessage <= 0 {
		c.MaxMessage = 1 << 20
	}
	if c.MaxKey <= 0 {
		c.MaxKey = 32 << 10
	}
	if c.IdleAfter <= 0 {
		c.IdleAfter = 10 * time.Minute
	}
	if c.Silence <= 0 {
		c.Silence = 2 * time.Second
	}
	if c.DiskTimeout <= 0 {
		c.DiskTimeout = 15 * time.Second
	}
	if c.StopTimeout <= 0 {
		c.StopTimeout = stopTimeout
	}
	if c.Forget <= 0 {
		c.Forget = time.Hour
	}

	if c.Lease <= 0 {
		c.Lease = defaultLease
		if c.DistantZones {
			c.Lease = distantLease
		}
	}

	if c.Logger == nil {
		c.Logger = slog.Default()
	}

	c.Logger = slog.New(sparse.New(c.Logger.Handler()))
	if c.Advertise == "" {
		c.Advertise = c.Listen
	}
	if c.Advertise == "" {
		c.Advertise = "silo:1"
	}

	return c
}

// withInMemoryDefaults gives a silo without Listen an in-memory network, and gives every silo a Memory.
func (c Config) withInMemoryDefaults() Config {
	if c.Network == nil && c.Listen == "" {
		c.Network = NewNetwork()
	}
	if c.Memory == nil {
		c.Memory = NewMemory()
	}

	return c
}

// check rejects an invalid Config, before anything is opened. It runs before withDefaults, so an empty field is one that the
// application has left out.
func (c Config) check() error {
	for field, negative := range map[string]bool{
		"MaxMessage":        c.MaxMessage < 0,
		"MaxKey":            c.MaxKey < 0,
		"Connections":       c.Connections < 0,
		"PeerCalls":         c.PeerCalls < 0,
		"Queue":             c.Queue < 0,
		"Calls":             c.Calls < 0,
		"CallBytes":         c.CallBytes < 0,
		"IdleAfter":         c.IdleAfter < 0,
		"ActivationTimeout": c.ActivationTimeout < 0,
		"ReaderPause":       c.ReaderPause < 0,
		"Silence":           c.Silence < 0,
		"Lease":             c.Lease < 0,
		"DiskTimeout":       c.DiskTimeout < 0,
		"StopTimeout":       c.StopTimeout < 0,
		"Forget":            c.Forget < 0,
		"Expect":            c.Expect < 0,
		"StateCache":        c.StateCache < 0,
	} {
		if negative {
			return &ConfigError{field, "is negative. Leave it out for the default"}
		}
	}

	if c.BalanceEvery != 0 && c.BalanceEvery < 100*time.Millisecond {
		return &ConfigError{"BalanceEvery", fmt.Sprintf("is %v. Use 100 ms or more, such as 10 * time.Second, or leave it out", c.BalanceEvery)}
	}

	for field, interceptors := range map[string][]grains.Interceptor{"Incoming": c.Incoming, "Outgoing": c.Outgoing} {
		for i, interceptor := range interceptors {
			if interceptor == nil {
				return &ConfigError{field, fmt.Sprintf("has a nil function at index %d. Remove it", i)}
			}
		}
	}

	if err := cmp.Or(checkServices(c.Services), c.checkLedgers(), c.checkZones(), c.Region.check()); err != nil {
		return err
	}
	if err := checkFriends(c.Friends); err != nil {
		return err
	}
	if err := c.TLS.Check(); err != nil {
		return &ConfigError{"TLS", err.Error()}
	}
	if len(c.Operators) > 0 && c.TLS.IsZero() {
		return &ConfigError{"Operators", "names owners of certificates, which requires TLS. Set TLS, or use a Secret in place of Operators"}
	}
	if err := c.checkLive(); err != nil {
		return err
	}

	source, err := c.source()
	if err != nil {
		return err
	}
	if c.Network != nil {
		return nil
	}

	if c.Listen == "" {
		if c.Join != "" || c.Advertise != "" {
			return &ConfigError{"Listen", "is empty, so no other silo can reach this one. Set it to a host:port"}
		}
		return nil
	}

	host, _, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return &ConfigError{"Listen", fmt.Sprintf("is not a host:port: %v", err)}
	}

	if ip := net.ParseIP(host); c.Advertise == "" && (host == "" || ip != nil && ip.IsUnspecified()) {
		return &ConfigError{
			"Advertise",
			fmt.Sprintf("is empty, and Listen %q stands for all addresses of this machine. Set it to the one that others reach", c.Listen),
		}
	}

	if c.TLS.IsZero() && !c.TrustNetwork && !actor.Loopback(c.Listen) {
		return &ConfigError{
			"TLS",
			fmt.Sprintf("is empty, and Listen %q is not a loopback address: anybody on the network could read and write everything. "+
				"Set TLS, or listen on 127.0.0.1. If you trust everybody on the network, set TrustNetwork", c.Listen),
		}
	}

	for field, isSet := range map[string]bool{"Authorize": c.Authorize != nil, "AuthorizeRead": c.AuthorizeRead != nil, "Rules": c.Rules != nil} {
		if isSet && c.TLS.IsZero() && c.Secret == "" {
			return &ConfigError{
				field,
				"is set without TLS or Secret: any client could claim to be a silo, and would not be checked. Set one of them on all silos",
			}
		}
	}

	list, _ := source.(discovery.Static)
	return c.checkPorts(list)
}

// checkPorts refuses addresses that leave no port for the Raft logs, which use the port after a silo's own.
func (c Config) checkPorts(addrs []string) error {
	if c.Network != nil {
		return nil
	}

	ports := map[string]string{} // silo addresses, by the address of their Raft logs
	for _, addr := range append(slices.Clone(addrs), c.Listen) {
		logAddr, err := address.OfLog(addr)
		if err != nil && addr == c.Listen {
			return &ConfigError{"Listen", err.Error()}
		}
		if err != nil {
			return &ConfigError{"Join", err.Error()}
		}

		ports[logAddr] = addr
	}

	for _, addr := range addrs {
		if other, taken := ports[addr]; taken {
			return &ConfigError{"Join", fmt.Sprintf("%s is the port after %s, where that silo keeps the log: leave it free", addr, other)}
		}
	}

	return nil
}

// source returns the discovery source that yields the addresses of Join.
func (c Config) source() (discovery.Source, error) {
	if c.Expect > 1 && c.Join == "" {
		return nil, &ConfigError{"Expect", fmt.Sprintf("is %d, and Join is empty. Set Join to where the other silos are, or leave Expect out", c.Expect)}
	}
	if c.Join == "" {
		return discovery.Static(c.canonicalAddrs([]string{cmp.Or(c.Advertise, c.Listen)})), nil
	}

	source, err := discovery.Parse(c.Join)
	if err != nil {
		return nil, &ConfigError{"Join", err.Error()}
	}
	if list, ok := source.(discovery.Static); ok && c.Expect > 0 && c.Expect != len(list) {
		return nil, &ConfigError{"Expect", fmt.Sprintf("is %d, and Join lists %d silos. Leave Expect out, or correct the list", c.Expect, len(list))}
	}
	if list, ok := source.(discovery.Static); ok {
		return discovery.Static(c.canonicalAddrs(list)), nil
	}

	return source, nil
}

// canonicalAddrs returns addresses in their canonical form. On an in-memory network any text is an address, and stays as it is.
func (c Config) canonicalAddrs(addrs []string) []string {
	if c.Network != nil {
		return addrs
	}
	return address.AllCanonical(addrs)
}

// TLS names the files of a node's certificates.
//
//	Cert, Key string // this node's certificate, with any intermediate certificates, and its private key, in PEM
//	CA        string // the root certificates, in PEM, of all nodes' certificates
//	SiloName  string // the DNS name that only the certificates of silos have. Default "silo.martinelli"
type TLS = actor.TLS

// baseLease returns Lease without the extra time that DistantZones adds.
func (c Config) baseLease() time.Duration {
	if c.DistantZones {
		return min(c.Lease, defaultLease)
	}
	return c.Lease
}

// timeouts derives the timing of leases and of failure detection from Lease and Silence. The fractions are those of the defaults
// in package view. DistantZones does not slow down renewals: all that it adds to the lease is for elections.
func (c Config) timeouts() (view.Times, view.DetectorConfig) {
	lease := c.baseLease()
	t := view.Times{Lease: c.Lease, Renew: lease / 5, Batch: lease * 2 / 25, Retry: lease * 3 / 25, Stall: lease * 3 / 50}
	probeInterval := c.Silence / 4
	return t, view.DetectorConfig{Interval: probeInterval, Timeout: probeInterval * 2 / 5}
}

// Memory takes the place of a disk for a silo without DataDir.
type Memory struct {
	store *consensus.Store
	log   *consensus.MemoryStore // of ledger 0
	views *consensus.MemoryStore // of the membership log
	files vfs.FS
	extra *memoryExtra // nil before the first start. It is a pointer, so that Memory is comparable
	// incarnation is the number of the last incarnation.
	incarnation uint64
}

// memoryExtra holds the remaining fields of a Memory.
type memoryExtra struct {
	// ledgers has the log storage of each of the sharded ledgers, by ledger number.
	ledgers   map[int]*consensus.MemoryStore
	ledgersMu sync.Mutex
	// schemas is the silo's copy of the cluster's schemas.
	schemas []byte
	files   inMemoryFiles
}

// NewMemory returns an empty disk.
func NewMemory() *Memory {
	return &Memory{log: consensus.NewMemoryStore(), views: consensus.NewMemoryStore(), files: vfs.NewMem()}
}

// heapFloor returns HeapFloor, or -1 (none) if there is a MemoryLimit: the reserved bytes would count as live heap against that
// limit.
func (c Config) heapFloor() int {
	if c.MemoryLimit > 0 {
		return -1
	}
	return c.HeapFloor
}

// canList reports whether States can list all durable state of a kind.
func (c Config) canList(kind string) bool {
	for _, p := range txnhost.Outside(c.States, kind) { // the providers other than the ledger
		if _, isLister := p.(states.Lister); !isLister {
			return false
		}
	}

	return true
}

// maxZoneLength is the maximum length of a label's value in Kubernetes.
const maxZoneLength = 63

// isInvalidName reports whether the name of a zone or a region could not be shown in tables and metrics.
func isInvalidName(name string) bool {
	return len(name) > maxZoneLength || strings.ContainsFunc(name, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-_.", r))
	})
}

func (c Config) checkZones() error {
	for _, f := range []struct{ field, name string }{{"Zone", c.Zone}, {"LeaderZone", c.LeaderZone}} {
		if isInvalidName(f.name) {
			return &ConfigError{
				f.field,
				fmt.Sprintf("is %q. Use at most %d letters, digits, hyphens, underscores and dots, as in eu-west-1a", f.name, maxZoneLength),
			}
		}
	}

	if c.LeaderZone != "" && c.Zone == "" {
		return &ConfigError{"LeaderZone", "is set, and Zone is empty. Set Zone to the zone of this silo"}
	}
	if c.DistantZones && c.Zone == "" {
		return &ConfigError{"DistantZones", "is set, and Zone is empty. Set Zone to the zone of this silo"}
	}

	return nil
}
