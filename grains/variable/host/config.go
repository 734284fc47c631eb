package host

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/martinelli-go/martinelli/cluster/disk/pebblefs"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Transport reaches the hosts of other silos. It is safe for concurrent use.
type Transport interface {
	// Request sends a request to the host's ServeRequest and returns the reply. After a wire.ErrNotExecuted or a
	// wire.ErrTooLarge, the request was certainly not served. After any other error it may have been.
	Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error)
	// Notify delivers a message to the host's ServeNotify at most once. Messages arrive in order while a connection lasts.
	Notify(to view.SiloID, payload []byte) error
}

// Config configures a Host. Self, Incarnation, Actor, Views, Kinds, Requests and Replicas must be set.
type Config struct {
	// Self is this silo. Incarnation is its incarnation number in the views, which increases with each start.
	Self        view.SiloID
	Incarnation uint64
	// Actor mints the dots of this store. It has the same lifetime as the store's directory.
	Actor crdt.Actor
	// ActorOf returns the Actor of any store. Without it, this store does not know the actors of the other members.
	ActorOf func(view.SiloID) crdt.Actor
	Views   *view.Holder
	// Kinds has the declared kinds by name. The host keeps those that are variables.
	Kinds map[string]wire.Kind
	// OwnZoneFirst makes this silo ask the replicas in its own zone first. By default it asks them in the view's order.
	OwnZoneFirst bool

	// Requests carries operations and reads. Replicas carries the deltas that replicas send to each other.
	Requests, Replicas Transport
	// Repairs carries the notifications and requests that compare and transfer states, which are large and never urgent.
	// Default: Replicas for notifications, and Requests for requests.
	Repairs Transport

	// Dir is the directory of the store; "" keeps everything in memory.
	Dir string
	// FS is the file system of the store. The default is the disk, or memory if Dir is "". A caller that retains an in-memory FS
	// can reopen the same store.
	FS vfs.FS
	// Limit is the maximum size of one message in bytes. The default is 4 MiB. The limit for a single delta is slightly lower.
	Limit int
	// RepairLimit is the maximum size of one message of Repairs in bytes. Larger states are sent in chunks. The default is Limit.
	RepairLimit int
	// BlindWriters must be set if some clients may write variables that they may not read.
	BlindWriters bool
	// IdleAfter is the minimum time for which an unused variable stays in memory. The default is 10 minutes.
	IdleAfter time.Duration
	// Short reports whether memory is low, in which case variables are unloaded sooner. It is called every second. If it is nil,
	// memory is never considered low.
	Short func() bool
	// Now is the clock of timestamps; default time.Now.
	Now func() time.Time
	// MayChange returns an error if transactions may not change variables of a kind at present. If it is nil, they may change
	// all.
	MayChange func(kind string) error
	// MayApply is like MayChange, for one operation. It may be nil.
	MayApply func(variable wire.ID, op []byte) error
	// LedgerKeeps returns the writer state of the ledger's actor for a variable (such as its dot counter), as this silo's replica of
	// the ledger has it, and that replica's position. It may be nil.
	LedgerKeeps func(variable wire.ID) (writerState []byte, pos uint64)
	// CatchUp returns a ledger position that includes everything that was committed before the call. It may be nil.
	CatchUp func(context.Context) (pos uint64, err error)
	// Heir returns the successor of an actor, which inherits its rights to bounded counters. The result is zero unless the actor
	// is a store that has left the cluster and can no longer spend rights. A successor never changes. Stores returns the ids of
	// the cluster's stores. If Heir is nil, no rights are reclaimed.
	Heir   func(ctx context.Context, of crdt.Actor) (crdt.Actor, error)
	Stores func() []string
	// Retired reports whether there is no need to wait for the variables of a dead member, because it has handed them over or its
	// store was removed. If it is nil, no member is retired.
	Retired func(view.Member) bool
	// Leased reports whether this silo holds its lease, which proves that the other silos have not replaced it. If it is nil, the
	// silo is assumed to hold its lease.
	Leased func() bool
	// FirstView returns the number of the view with which a cluster that was restored from a backup began, or zero if the cluster
	// was not restored. It may be nil.
	FirstView func() uint64
	// Logger receives the errors that cannot be returned to a caller. The default is slog.Default.
	Logger *slog.Logger
	// Fatal, if set, is called once, from any goroutine, when the store cannot be written any more. The
	// host refuses everything from then on; the silo should stop.
	Fatal func(error)
	// Zoned, if set, is told whether the silo's directory depends on placement by zones. A build that is not aware of zones must
	// then refuse the directory, because it would serve variables that were never stored here. It is called for each view, and
	// must not call the host.
	Zoned func(bool)
	// OnTrial marks the directory as unverified: it may be an outdated copy. The host then exchanges nothing with other silos
	// until Trust is called.
	OnTrial bool
	// Misfit, if set, returns the error for Fatal when a message from reporter proves that the directory of some silo is
	// an outdated copy. If older is true, this store has lost a write of its own. Otherwise it has a write that another store has
	// lost.
	Misfit func(reporter view.SiloID, older bool) error

	hooks hooks
}

// hooks disable individual safety measures, so that tests can show that each is needed.
type hooks struct {
	skipWriterState faults.Switch // do not store the writer states of variables
	ackBeforeSync   faults.Switch // answer writers before their writes are durable

	serveWithoutCatchUp faults.Switch // a new replica serves before it has caught up
	trustOldViews       faults.Switch // omit deltas of the ledger even if the view is outdated: see Config.isReplaying

	ignoreGuarantees faults.Switch // levels, sessions and the ids of writes have no effect

	unloadImmediately faults.Switch // variables are unloaded as soon as they are empty
	forgetUnloaded    faults.Switch // an empty variable loses its state when it is unloaded
}

// splitTransport sends requests by one transport and notifications by another.
type splitTransport struct{ requests, notifications Transport }

func (b splitTransport) Request(ctx context.Context, dest view.SiloID, payload []byte) ([]byte, error) {
	return b.requests.Request(ctx, dest, payload)
}

func (b splitTransport) Notify(dest view.SiloID, payload []byte) error {
	return b.notifications.Notify(dest, payload)
}

// maxNameBytes limits the combined length of a variable's kind and key.
const maxNameBytes = 4 << 10

// messageOverhead is the space that a message needs in addition to one delta, for the variable's name and the framing.
const messageOverhead = maxNameBytes + 1<<10

func (c Config) withDefaults() (Config, error) {
	switch {
	case c.Self == "", c.Incarnation == 0, c.Actor == 0:
		return c, fmt.Errorf("variable host: Config.Self, Incarnation and Actor must be set")
	case c.Views == nil, c.Requests == nil, c.Replicas == nil:
		return c, fmt.Errorf("variable host: Config.Views, Requests and Replicas must be set")
	}

	c.Limit = effectiveLimit(c.Limit)
	if c.Repairs == nil {
		c.Repairs = splitTransport{c.Requests, c.Replicas}
	}

	c.RepairLimit = max(c.RepairLimit, c.Limit)
	if c.FS == nil {
		c.FS = vfs.Default
		if c.Dir == "" {
			c.FS = vfs.NewMem()
		}
	}

	if c.Dir == "" {
		c.Dir = "variables"
	}
	if c.IdleAfter <= 0 {
		c.IdleAfter = 10 * time.Minute
	}
	if c.Short == nil {
		c.Short = func() bool { return false }
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.MayChange == nil {
		c.MayChange = func(string) error { return nil }
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}

	return c, nil
}

func effectiveLimit(limit int) int {
	if limit <= 0 {
		return 4 << 20
	}
	return max(limit, 4*messageOverhead)
}

// Delta is a change to a variable that was computed elsewhere, and is applied without an operation.
type Delta struct {
	Variable wire.ID
	Bytes    []byte
}

// ForeignStore is the error for a directory that belongs to another store.
type ForeignStore struct {
	Dir         string
	Found, Want crdt.Actor
}

func (e *ForeignStore) Error() string {
	return fmt.Sprintf("variable host: %s holds the variables of another store (replica id %d, and this store has %d): "+
		"point the silo at its own directory, and give this one back to the silo that it belongs to",
		e.Dir, e.Found, e.Want)
}

// StoreError reports that stored data cannot be read or, if Write is set, that the store can no longer be written.
type StoreError struct {
	Dir      string
	Variable wire.ID // zero if the error does not concern a particular variable
	What     string
	Write    bool
	// OtherType is set if the bytes are intact, but this build's type of the variable cannot decode them.
	OtherType bool
	Err       error
}

const adviceOtherType = "another build has written it with another type. The data is intact: roll back to the previous build"

func (e *StoreError) Error() string {
	subject := ""
	advice := "keep the directory. If other silos serve, remove this one (siloctl remove) and start it with a new directory: " +
		"it fetches what they have. If none does, restore a backup"

	if !e.Variable.IsZero() {
		subject = fmt.Sprintf(" variable %v:", e.Variable)
	}

	switch {
	case e.Write:
		advice = "fix the disk and start the silo again"
	case e.OtherType:
		advice = adviceOtherType
	}

	return fmt.Sprintf("variable host: %s:%s %s: %v: %s", e.Dir, subject, e.What, pebblefs.Explain(e.Err), advice)
}

func (e *StoreError) Unwrap() error { return e.Err }
