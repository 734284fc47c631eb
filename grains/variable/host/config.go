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
	// Request sends a request to the host's ServeRequest and returns its answer. An error that is a
	// wire.ErrNotExecuted or wire.ErrTooLarge says that the request surely was not served; after any
	// other it may have been.
	Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error)
	// Notify hands a message to the host's ServeNotify at most once, in order while a connection lives.
	Notify(to view.SiloID, payload []byte) error
}

// Config is what a Host needs. Self, Incarnation, Actor, Views, Kinds, Requests and Replicas must be set.
type Config struct {
	// Self is this silo. Incarnation is the number that views give it; it is greater after each start.
	Self        view.SiloID
	Incarnation uint64
	// Actor mints the dots of this store. It lives and ends with the store's directory.
	Actor crdt.Actor
	// ActorOf returns the Actor of any store. Without it, this store does not know the actors of the other members.
	ActorOf func(view.SiloID) crdt.Actor
	Views   *view.Holder
	// Kinds by name; those that are variables are kept here.
	Kinds map[string]wire.Kind
	// OwnZoneFirst has this silo ask the replicas in its zone before the others. Default: in the view's order.
	OwnZoneFirst bool

	// Requests carries operations and reads, Replicas the novelties.
	Requests, Replicas Transport
	// Repairs carries the notifications and requests that compare and transfer states, which are large and never urgent.
	// Default: Replicas for notifications, and Requests for requests.
	Repairs Transport

	// Dir is the directory of the store; "" keeps everything in memory.
	Dir string
	// FS is the file system of the store; nil: the disk, or memory where Dir is "". A caller that keeps an FS in memory can
	// open the same store again.
	FS vfs.FS
	// Limit is the most bytes of one message; default 4 MiB. A single delta is a little smaller.
	Limit int
	// RepairLimit is the most bytes of one message of Repairs. Larger states travel in pieces. Default Limit.
	RepairLimit int
	// BlindWriters says that some clients may write what they may not read.
	BlindWriters bool
	// IdleAfter is how long a variable stays in memory without being used, at least; default 10 minutes.
	IdleAfter time.Duration
	// Short says whether memory is short. Variables then leave it sooner. It is asked every second; nil: never.
	Short func() bool
	// Now is the clock of timestamps; default time.Now.
	Now func() time.Time
	// MayChange says why atomic blocks may not change variables of a kind now; nil: they may change all.
	MayChange func(kind string) error
	// MayApply says the same of one operation. It may be nil.
	MayApply func(variable wire.ID, op []byte) error
	// LedgerKeeps returns what this silo's replica of the ledger keeps of a variable, and its position. It may be nil.
	LedgerKeeps func(variable wire.ID) (own []byte, pos uint64)
	// CatchUp returns a position of the ledger that includes all that was committed before the call. It may be nil.
	CatchUp func(context.Context) (pos uint64, err error)
	// Heir returns the successor of an actor: the actor that gets its rights to bounded counters. The result is zero unless
	// of is a store that is gone and takes nothing any more. A successor never changes. Stores returns the ids of the
	// cluster's stores. If Heir is nil, no rights are reclaimed.
	Heir   func(ctx context.Context, of crdt.Actor) (crdt.Actor, error)
	Stores func() []string
	// Retired says that nobody needs to wait for the variables of a dead member: it has handed them over, or its store was
	// removed. If it is nil, no member is retired.
	Retired func(view.Member) bool
	// Leased says that this silo holds its lease, so the others have not replaced it. If it is nil, they never have.
	Leased func() bool
	// FirstView returns the number of the view with which a restored cluster began, and else zero. It may be nil.
	FirstView func() uint64
	// Logger gets the errors that no caller can be told; default slog.Default.
	Logger *slog.Logger
	// Fatal, if set, is called once, from any goroutine, when the store cannot be written any more. The
	// host refuses everything from then on; the silo should stop.
	Fatal func(error)
	// Zoned, if set, is told whether a build without zones must refuse the silo's directory: it would serve variables that were
	// never here. It is called for each view, and must not call the host.
	Zoned func(bool)
	// OnTrial says that the directory may be a copy. The host then exchanges nothing with other silos until Trust is called.
	OnTrial bool
	// Misfit, if set, returns the error for Fatal when a message of witness proves that one of the directories is an old
	// copy. With older, this store has lost a write of its own. Otherwise it has a write that another store has lost.
	Misfit func(witness view.SiloID, older bool) error

	hooks hooks
}

// hooks switch off single safety measures, so that tests can show that each is needed.
type hooks struct {
	skipOwn faults.Switch // do not store the own records of variables
	ackNow  faults.Switch // answer writers before the disk has

	countAtOnce   faults.Switch // a new replica serves before it has caught up
	trustOldViews faults.Switch // deltas of the ledger are left out by old views too: see Host.isReplaying

	ignoreDemands faults.Switch // levels, sessions and the ids of writes have no effect

	unloadAtOnce   faults.Switch // variables are unloaded as soon as they hold nothing
	forgetUnloaded faults.Switch // an empty variable loses its state when it is unloaded
}

// splitTransport sends requests by one transport and notifications by another.
type splitTransport struct{ requests, notifications Transport }

func (b splitTransport) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	return b.requests.Request(ctx, to, payload)
}

func (b splitTransport) Notify(to view.SiloID, payload []byte) error {
	return b.notifications.Notify(to, payload)
}

// keyLimit bounds the length of a variable's kind and key together.
const keyLimit = 4 << 10

// overhead is what a message needs beside one delta: the variable's name and the framing.
const overhead = keyLimit + 1<<10

func (c Config) withDefaults() (Config, error) {
	switch {
	case c.Self == "", c.Incarnation == 0, c.Actor == 0:
		return c, fmt.Errorf("variable host: Config.Self, Incarnation and Actor must be set")
	case c.Views == nil, c.Requests == nil, c.Replicas == nil:
		return c, fmt.Errorf("variable host: Config.Views, Requests and Replicas must be set")
	}
	c.Limit = limitOf(c.Limit)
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

func limitOf(limit int) int {
	if limit <= 0 {
		return 4 << 20
	}
	return max(limit, 4*overhead)
}

// Delta is a change of a variable that was made elsewhere and needs no operation.
type Delta struct {
	Variable wire.ID
	Bytes    []byte
}

// ForeignStore says that the directory belongs to another store.
type ForeignStore struct {
	Dir         string
	Found, Want crdt.Actor
}

func (e *ForeignStore) Error() string {
	return fmt.Sprintf("variable host: %s holds the variables of another store (replica id %d, and this store has %d): point the silo at its own directory, and give this one back to the silo that it belongs to",
		e.Dir, e.Found, e.Want)
}

// StoreError says that what is stored cannot be read, or, when Write is set, that nothing more can be
// stored.
type StoreError struct {
	Dir      string
	Variable wire.ID // zero when it is not about one
	What     string
	Write    bool
	// OtherType says that the bytes are as they were written, and that this build's type of the variable cannot read them.
	OtherType bool
	Err       error
}

const adviceOtherType = "another build has written it with another type. The data is whole: go back to the previous build"

func (e *StoreError) Error() string {
	of, help := "", "keep the directory. If other silos serve, remove this one (siloctl remove) and start it with a new directory: it fetches what they have. If none does, restore a backup"
	if !e.Variable.IsZero() {
		of = fmt.Sprintf(" variable %v:", e.Variable)
	}
	switch {
	case e.Write:
		help = "fix the disk and start the silo again"
	case e.OtherType:
		help = adviceOtherType
	}
	return fmt.Sprintf("variable host: %s:%s %s: %v: %s", e.Dir, of, e.What, pebblefs.Explain(e.Err), help)
}

func (e *StoreError) Unwrap() error { return e.Err }
