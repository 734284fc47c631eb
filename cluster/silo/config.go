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
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// Config says what a silo hosts, and where. With Grains alone it is a cluster of one silo, in memory, that only its own
// process can reach.
type Config struct {
	// Grains is everything that the silo can host: what the Grains functions of your packages return, in one slice.
	// Give all silos of a cluster the same.
	Grains []grains.Kind
	// AcceptSchemas names kinds whose types may differ from those of earlier builds. Without it, Start refuses a build that
	// would misread them (*WrongBuild). Name only kinds of which nothing was ever stored: the cluster forgets their
	// earlier schemas, and stored values may be misread. Remove it when all silos have the build. It also resolves a conflict
	// between linked regions: see docs/regions.md. Default: none.
	AcceptSchemas []string
	// AcceptMixedCopies lets silos serve whose directories are copies of different ages. Blocks may be split then, and new writes
	// lost. It is for taking a backup if there is none. Default: Start fails with a *consensus.MixedCopies.
	AcceptMixedCopies bool

	// Listen is the host:port where other silos and clients reach this one. The cluster's logs use the next port.
	// An address that is not a loopback address requires TLS or TrustNetwork. Default: only this process reaches the
	// silo.
	Listen string
	// Advertise is the host:port that others use to reach Listen, if it differs: behind NAT, or if Listen has no host.
	// Default: Listen.
	Advertise string
	// Join says where the other silos are: their Advertise addresses separated by commas, or dns:name:port,
	// dns+srv:_service._tcp.name, file:/path or nats://host:port/name (see package discovery). A silo whose DataDir
	// already belongs to a cluster only needs to know that there is one.
	//
	// A cluster is founded once, by all silos of a list, when all of them have been started. The list is either
	// written out in Join, with this silo's own address, or found there, with Expect. Any other silo joins: it waits
	// until it reaches one silo of Join that belongs to a cluster. If the silos of the list have founded the cluster
	// without this one, it joins them. Silos that all wait can be told to found a cluster (siloctl init). Default:
	// this silo founds a cluster of one.
	//
	// A silo announces itself in the file or on NATS when it serves (with Expect, when it starts), and withdraws when
	// it stops.
	Join string
	// Expect is how many silos found the cluster, if Join is not a list that is written out. The silos wait until
	// Join yields that many, including this one. Founding requires it, because a part of the silos would look like a
	// smaller cluster. Once one of them belongs to a cluster, this silo joins it, however many there are. Default 0:
	// this silo joins a cluster.
	Expect int
	// Rejoin is for silos that an orchestrator starts and stops; set it on all. If the cluster has removed the silo of
	// DataDir, Start renames that directory to DATADIR.removed-ID, and joins with a new one. So DataDir must not be a mount
	// point. Such a silo founds no cluster. A new silo may also take the address of a dead one. Default: Start returns
	// *consensus.StoreRemoved, and a new silo waits until the dead one at its address is removed.
	Rejoin bool
	// DataDir is the directory for everything that must survive a restart. It belongs to this silo alone and is its
	// identity in the cluster. A silo that lost its directory comes back as a new silo: remove the old one (siloctl
	// remove). An older copy, or a second one, is refused (*consensus.OldCopy). Default: everything is in memory, and
	// nothing survives. While any silo of the cluster has a DataDir, those without one have no vote in the Raft logs. They
	// vote again if the only such silo leaves gracefully.
	DataDir string
	// Labels are facts about this silo: {"gpu": "a100", "disk": "ssd"}. Grains with //grain:place label=gpu are only on
	// silos that have that label. siloctl members shows them.
	Labels map[string]string
	// Zone names the silos that may fail together with this one: an availability zone, a rack or a region. Voters and
	// replicas are spread over the zones, so that a cluster in three zones or more goes on without any one. It has at
	// most 63 letters, digits, hyphens, underscores and dots. Set it on all silos. Default: no zone.
	Zone string
	// LeaderZone is the zone in which the leaders of the membership and of all ledgers are, while a silo there can lead.
	// Choose the zone that is nearest to the callers. It requires Zone, and counts unless two silos name different ones.
	// Default: leaders are in any zone.
	LeaderZone string
	// DistantZones says that the zones are far apart, with round trips of up to 150 ms. The logs then allow for the distance, Lease
	// has a longer default, and the silo uses the replicas of variables in its own zone first. It requires Zone. Set it on all
	// silos. Setting or clearing it one silo at a time is safe although their leases then differ, because a silo's grains fail
	// over only after that silo's own lease has expired. See docs/regions.md. Default: the zones are within a few milliseconds.
	DistantZones bool
	// Region links the cluster with others, which share its global variables. Set it on all silos. Default: no link.
	Region *Region
	// BalanceEvery lets slots move from busy silos to others, and is how often their calls are compared: 10 seconds suit most
	// clusters, and 100 ms is the least. Any grain may then move at any time, and loses what it neither saves nor hands over.
	// Set it on all silos. See docs/ledgers.md. Default: no slots move by the number of their calls.
	BalanceEvery time.Duration
	// FixedPlacement keeps placement from following transactions. Without it, the kinds of grains that have only txn.State
	// fields move to their ledger's leader while their transactions run faster there, and spread again when they no longer do.
	// It applies to the whole cluster while any silo has it. See docs/transactions.md. Default: placement follows transactions.
	FixedPlacement bool

	// TLS names the files of certificates by which silos and clients authenticate each other, at both ports. They
	// are read again when they change; open connections stay open. A node whose certificate has the DNS name
	// TLS.SiloName is a silo. A node with any other certificate of the same CA is a client, and its principal is
	// the common name.
	TLS TLS
	// Secret is known to all silos of the cluster and to nobody else. Silos prove that they know it without sending
	// it. Without TLS it keeps strangers from joining as silos. They can still read the traffic, and connect as
	// clients. With TLS, a silo needs both.
	Secret string
	// Operators are the common names of certificates whose owners may drain, remove and back up silos, and found
	// clusters, with siloctl. It requires TLS. Anyone with a silo's certificate and the Secret may
	// do so too. Without TLS, anyone who knows the Secret may. Without either, anyone may who reaches a silo that
	// listens on a loopback address. Default: none.
	Operators []string
	// TrustNetwork lets a silo listen without TLS on an address that is not a loopback address. Everybody on that
	// network can then read and write everything.
	TrustNetwork bool
	// Rules say what clients and devices may do; see package rules. Unless it is nil, all that no rule allows is denied. The
	// hooks below are asked too, after the rules. Default: none, which allows everything.
	Rules []rules.Rule
	// Authorize is asked before a call of a grain, a write of a variable, or a change of a grain's state by an atomic
	// block takes effect, if it comes from outside the silos; see grains.Call. If it returns an error, the caller
	// gets grains.ErrDenied with the error's text. It runs during each call, on the silo that serves it, on any
	// goroutine, so it must be fast. It is not asked about calls between grains, nor about reads: see
	// AuthorizeRead. Setting the reminder of a method, or ending it, counts as a call of that method; grains.Reminders and
	// grains.ClearReminder count as methods of these names. Its context has the rest of the request: see grains.HookOf,
	// grains.Arguments and variable.Elements. Default: everything is allowed.
	Authorize func(ctx context.Context, c grains.Call) error
	// AuthorizeRead is asked before a client reads a variable, lists the keys of a family of variables, or begins to
	// follow a view; see grains.Reading. If it returns an error, the client gets grains.ErrDenied with the error's
	// text. It runs during each read, like Authorize. Reads by grains are not asked about. Default: clients can read
	// everything.
	AuthorizeRead func(ctx context.Context, r grains.Reading) error
	// AuthorizeEvents has AuthorizeRead asked about reading the events of a stream too. Reading.Variable is then the name of the
	// stream with the key. Default: only Authorize is asked, about the method Events.
	AuthorizeEvents bool
	// AuthorizeRanges shows AuthorizeRead the prefix of an edge.Range, as the key of a Reading with Keys. Default: the key is
	// empty, so a range requires the right to list the whole family.
	AuthorizeRanges bool

	// Ledgers is among how many ledgers the states, journals and reminders of grains are divided, from 2 to 64. Each has a leader
	// and LedgerReplicas replicas, 3 or 5, so more silos hold and commit more. A block over several ledgers costs more.
	// Both are fixed when the cluster is founded, and must be the same on all silos. Defaults: one ledger, on all silos; 3.
	Ledgers, LedgerReplicas int

	// States is where the values of grains.State are kept. It must be the same on all silos. Default: the replicated log.
	States states.Provider

	// Streams is where the events of streams are kept: see package grains/stream. It must be the same on all silos. Default:
	// memory, which requires a silo in memory; others with streams refuse to start without it.
	Streams grains.EventProvider

	// Files is the files.Provider that keeps the bytes of files: see package grains/files. It must be the same on all silos.
	// Default: the DataDir or memory, which requires that a silo with stores stays alone.
	Files seam.Provider

	// Incoming interceptors run around every call that this silo serves, and Outgoing ones around every call that its
	// grains or its own code make. The first of a list is the outermost. Default: none, which costs nothing.
	Incoming, Outgoing []grains.Interceptor

	// Services run on this silo while it serves, beside its grains; see [Service]. Tasks for its start are services that
	// end. Default: none.
	Services []Service

	// Accounts says what grains.DeleteAccount erases. Default: that call is refused.
	Accounts Accounts

	// MaxMessage is the largest size in bytes of a call's arguments, of its result, and of one change of a variable,
	// all encoded. It must be the same on all nodes. Each connection holds more memory if it is larger. Default 1
	// MiB.
	MaxMessage int
	// MaxKey is the largest size in bytes of the key of a grain that a client or a device calls. Code that runs in a silo may
	// use longer keys. Default 32 KiB.
	MaxKey int
	// Connections is how many connections others may have to this silo. More are refused, and an eighth is reserved
	// for silos. Each silo has four. A client has one or two, and up to four while it follows views. Default 4,096.
	Connections int
	// PeerCalls is how many requests of one silo or client are served at a time on each channel. More are refused as
	// not executed. Default 8,192.
	PeerCalls int
	// BulkRate is how many bytes per second this silo sends of states and snapshots, to all others together. A higher
	// rate brings new replicas up to date sooner, and delays calls more meanwhile. Default 64 MiB; negative: no limit.
	BulkRate int
	// IdleAfter is how long a grain stays in memory without calls, unless its implementation says otherwise. A variable
	// that nobody uses stays for between once and twice that time. Default 10 minutes.
	IdleAfter time.Duration
	// ActivationTimeout is how long a grain may take to load its state and to run OnActivate and TakeOver. It does not depend on the
	// deadlines of the calls that wait. When it has passed, they fail, and the next call activates the grain again. Default 5 minutes.
	ActivationTimeout time.Duration
	// ReaderPause is how long the reader of a stream may take before it asks for more elements. After that the stream
	// is lost. A longer pause keeps grains in memory for readers that are gone. Default 1 minute.
	ReaderPause time.Duration
	// MemoryLimit is how many bytes the process may use. When more than three quarters of that are alive on the heap,
	// idle variables and the grains that were idle the longest leave memory early. The copies of variables for the watches
	// and queries of Silo.API may take half of it. Default: GOMEMLIMIT, if it is set; negative: no limit.
	MemoryLimit int64
	// StateCache is about how many bytes of memory hold the states, journals and reminders of the ledgers. The rest is read from
	// DataDir when it is needed. A silo without a DataDir keeps all in memory. Default 128 MiB.
	StateCache int
	// HeapFloor is how many bytes of heap the process reserves and never touches. Without it, Go collects garbage
	// tens of times per second while little is in memory, which costs a silo that answers many small calls a fifth of
	// its processors. It takes address space, and lets as much garbage pile up; Go's own figures count it as heap in
	// use. Default 32 MiB; none if it is negative, if there is a MemoryLimit or GOGC is set, and without Listen.
	HeapFloor int
	// Queue is how many calls may wait for their turn at one grain. One more is refused (grains.ErrOverloaded). A
	// longer queue absorbs longer bursts, but calls that are refused in the end have waited longer. Default 1,024.
	Queue int
	// Calls is how many calls may wait or run at this silo, and CallBytes is how many bytes the arguments of those
	// from other nodes may have together. More are refused. Calls that grains make have separate limits of the same
	// size, so that calls that have begun can finish. A waiting call costs about 12 KiB in addition. Open streams
	// have a separate limit of CallBytes, of which each uses 64 KiB and the size of its arguments. Defaults 16,384
	// and 128 MiB.
	Calls, CallBytes int
	// Quota bounds what the devices and the clients by WebSocket of each principal take of this silo. Default: each
	// principal has a share, and borrows what others do not need.
	Quota Quota
	// QuotaOf gives some principals more, or less. Its fields that are zero are those of Quota. It is asked when a session
	// begins, on any goroutine. Default: all principals have Quota.
	QuotaOf func(principal string) Quota
	// Friends lets the devices of different principals exchange variables offline, and hand in each other's changes. Set it on all
	// silos that serve devices. Default: only the devices of one principal do.
	Friends *Friends
	// Silence is how long a silo can go without answering before the others consider it dead. A pause of half that
	// time does no harm. If it is shorter, grains move sooner, but also away from silos that were only slow. Default
	// 2 seconds.
	Silence time.Duration
	// Lease is how long a silo may serve grains without hearing from a majority. If the others find it dead, they
	// serve its grains once 1.1 times Lease has passed since it last renewed its lease. If it is shorter, the grains
	// of a dead silo are back sooner. If it is longer, the membership log may be without a leader for longer before
	// all silos stop serving grains. It must be the same on all silos. Default 2.5 seconds, or 7.5 with
	// DistantZones. Those two defaults may meet in one cluster.
	Lease time.Duration
	// DiskTimeout is how long one sync, write or read may take. Each moves 8 MiB at most. After that the disk has stalled: the silo
	// leaves its grains and its leadership to the others, and fails with a *consensus.DiskFailed. Until then calls wait, in
	// the whole cluster if this silo leads. If it is shorter, a disk that only hesitates ends its silo. The time for which
	// the process was paused does not count. Default 15 seconds.
	DiskTimeout time.Duration
	// StopTimeout is how long [Run] and [Serve] let the silo hand its grains and variables over when it is told to stop. Raise it
	// for much data, together with the time after which the process is killed. Default 15 seconds.
	StopTimeout time.Duration
	// Forget is how long a silo must be silent before it is removed for good. Then it has no part in the cluster's logs
	// any more, and cannot come back with its DataDir. If it is longer, the logs keep more for silos that are away.
	// Writes to variables that only the removed silo has are lost. So a silo that has recorded an [ErrNotHandedOver] is
	// removed only by an administrator. Default 1 hour.
	Forget time.Duration
	// Logger gets what administrators want to know: of each message 20 lines in 10 seconds, and how many more there were.
	// Default slog.Default().
	Logger *slog.Logger
	// Monitor, if set, says over HTTP how this silo is, also while it starts. Silo.Handler returns one for later.
	Monitor *Monitor
	// Live has the Monitor, and Silo.Handler, serve a page that shows the cluster at /live/. Default: no page.
	Live Live

	// Network connects silos of one process in memory, instead of Listen; the silo's address there is
	// Advertise. For tests.
	Network *Network
	// Memory is what a silo without DataDir keeps over a restart in one process. For tests.
	Memory *Memory
	// Disk is what DataDir is on, instead of this machine's files. For tests.
	Disk *Disk

	watched *disk.Watched // what DataDir is on, in the Config of an incarnation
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

// inMemory gives a silo without Listen a network in memory, and every silo a Memory.
func (c Config) inMemory() Config {
	if c.Network == nil && c.Listen == "" {
		c.Network = NewNetwork()
	}
	if c.Memory == nil {
		c.Memory = NewMemory()
	}

	return c
}

// check refuses what cannot work, before anything is opened. It runs before withDefaults, so an empty field is one that the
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

	for field, around := range map[string][]grains.Interceptor{"Incoming": c.Incoming, "Outgoing": c.Outgoing} {
		for i, one := range around {
			if one == nil {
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

	for field, set := range map[string]bool{"Authorize": c.Authorize != nil, "AuthorizeRead": c.AuthorizeRead != nil, "Rules": c.Rules != nil} {
		if set && c.TLS.IsZero() && c.Secret == "" {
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

	ports := map[string]string{} // by the address of a log
	for _, addr := range append(slices.Clone(addrs), c.Listen) {
		at, err := address.OfLog(addr)
		if err != nil {
			return &ConfigError{"Join", err.Error()}
		}
		ports[at] = addr
	}

	for _, addr := range addrs {
		if other, taken := ports[addr]; taken {
			return &ConfigError{"Join", fmt.Sprintf("%s is the port after %s, where that silo keeps the log: leave it free", addr, other)}
		}
	}

	return nil
}

// source is where the addresses of Join come from.
func (c Config) source() (discovery.Source, error) {
	if c.Expect > 1 && c.Join == "" {
		return nil, &ConfigError{"Expect", fmt.Sprintf("is %d, and Join is empty. Set Join to where the other silos are, or leave Expect out", c.Expect)}
	}
	if c.Join == "" {
		return discovery.Static(c.spell([]string{cmp.Or(c.Advertise, c.Listen)})), nil
	}

	source, err := discovery.Parse(c.Join)
	if err != nil {
		return nil, &ConfigError{"Join", err.Error()}
	}
	if list, ok := source.(discovery.Static); ok && c.Expect > 0 && c.Expect != len(list) {
		return nil, &ConfigError{"Expect", fmt.Sprintf("is %d, and Join lists %d silos. Leave Expect out, or correct the list", c.Expect, len(list))}
	}
	if list, ok := source.(discovery.Static); ok {
		return discovery.Static(c.spell(list)), nil
	}

	return source, nil
}

// spell writes addresses in their canonical form. On a network in memory any text is an address, and stays as it is.
func (c Config) spell(addrs []string) []string {
	if c.Network != nil {
		return addrs
	}
	return address.AllCanonical(addrs)
}

// TLS names the files of a node's certificates.
//
//	Cert, Key string // this node's certificate, with those between it and the CA, and its private key, in PEM
//	CA        string // the certificates, in PEM, from which those of all nodes derive
//	SiloName  string // the DNS name that only the certificates of silos have. Default "silo.martinelli"
type TLS = actor.TLS

// usualLease is Lease without what DistantZones adds.
func (c Config) usualLease() time.Duration {
	if c.DistantZones {
		return min(c.Lease, defaultLease)
	}
	return c.Lease
}

// times derives the times of leases and of failure detection from Lease and Silence. The fractions are those of the defaults
// in package view. DistantZones does not slow down renewals: all that it adds to the lease is for elections.
func (c Config) times() (view.Times, view.DetectorConfig) {
	usual := c.usualLease()
	t := view.Times{Lease: c.Lease, Renew: usual / 5, Batch: usual * 2 / 25, Retry: usual * 3 / 25, Stall: usual * 3 / 50}
	every := c.Silence / 4
	return t, view.DetectorConfig{Interval: every, Timeout: every * 2 / 5}
}

// Memory takes the place of a disk for a silo without DataDir.
type Memory struct {
	store *consensus.Store
	log   *consensus.MemoryStore // of the ledger
	views *consensus.MemoryStore // of the membership log
	files vfs.FS
	more  *moreMemory // nil before the first start. It is a pointer, so that a Memory can be compared
	// incarnation is the number of the last incarnation.
	incarnation uint64
}

// moreMemory is the rest of a Memory.
type moreMemory struct {
	// ledgers has a store for each of several, by number.
	ledgers   map[int]*consensus.MemoryStore
	ledgersMu sync.Mutex
	// schemas is the silo's copy of the cluster's schemas.
	schemas []byte
	files   memoryOfFiles
}

// NewMemory returns an empty disk.
func NewMemory() *Memory {
	return &Memory{log: consensus.NewMemoryStore(), views: consensus.NewMemoryStore(), files: vfs.NewMem()}
}

// heapFloor is HeapFloor, or none with a MemoryLimit: the reserved bytes would count as live heap against that limit.
func (c Config) heapFloor() int {
	if c.MemoryLimit > 0 {
		return -1
	}
	return c.HeapFloor
}

// canList says whether States can list all durable state of a kind.
func (c Config) canList(kind string) bool {
	for _, p := range blocks.Outside(c.States, kind) {
		if _, lists := p.(states.Lister); !lists {
			return false
		}
	}

	return true
}

// maxZone is the length of a label's value in Kubernetes.
const maxZone = 63

// isOddName says that tables and metrics could not show the name of a zone or a region.
func isOddName(name string) bool {
	return len(name) > maxZone || strings.ContainsFunc(name, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-_.", r))
	})
}

func (c Config) checkZones() error {
	for _, f := range []struct{ field, name string }{{"Zone", c.Zone}, {"LeaderZone", c.LeaderZone}} {
		if isOddName(f.name) {
			return &ConfigError{f.field, fmt.Sprintf("is %q. Use at most %d letters, digits, hyphens, underscores and dots, as in eu-west-1a", f.name, maxZone)}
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
