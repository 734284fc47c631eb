package host

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	states "github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the Host: its configuration, its parts, its start and stop, and how it finds or makes the activation of a
// grain. It also has the interfaces between the host and the coordinator of atomic blocks. The host calls a Coordinator, and
// the coordinator calls back through an Opener. Calls come in through calls.go and serve.go.

// Coordinator is what a host asks of package txn/host: to run the blocks that its grains begin, and about the blocks
// that call them.
type Coordinator interface {
	// Atomic runs a block that is begun in the turn of opener.
	Atomic(ctx context.Context, c wire.Closure, opener Opener) error
	// Resume returns the reply of a retried call, if its block has committed. Otherwise the call shall run, and number
	// its attempts from after on. With anew it also runs if only parts of it have committed.
	Resume(ctx context.Context, id wire.BlockID, anew bool) (reply []byte, after uint32, done bool, err error)
	// Answered returns up to which sequence number this node's calls with that client number are all answered.
	Answered(client uint64) uint64
	// Load reads transactional state from the ledger, as of now or later.
	Load(ctx context.Context, key commit.StateKey) (version commit.Attempt, value []byte, err error)
	// LoadCut is Load for a block that reads a commit.Cut. Newest has the ledger's current version, if that is known.
	LoadCut(ctx context.Context, block commit.ID, key commit.StateKey) (v commit.Loaded, newest []commit.Read, err error)
	// Swap replaces a record by compare-and-swap, and begins again if that has changed. An empty record is none.
	Swap(ctx context.Context, key commit.StateKey, change func(stored []byte) ([]byte, error)) error
	// Deletes says whether all silos know deletions.
	Deletes() bool
	// Wound asks the coordinator at that address to stop an attempt.
	Wound(coordinator string, a commit.Attempt)
	// Forgo says that an attempt is aborted whose versions others may have read, and that no commit record of it will come.
	Forgo(a commit.Attempt)
	// Ask asks the coordinator at that address how far an attempt is. An error says nothing about the attempt, nor
	// about whether the coordinator is alive.
	Ask(ctx context.Context, coordinator string, a commit.Attempt) (link.Notice, error)
}

// Root is a call from outside.
type Root struct {
	// ReadOnly says that the turn's method has the directive readonly.
	ReadOnly bool
	ID       wire.BlockID // zero: there is none
	// Own says that a block that begins now has the call's id. That holds in the turn that serves the call, until a block
	// has committed changes under that id. Other blocks are parts of the call.
	Own bool
	// NoReply says that the ledger must not keep the block's value as the call's reply.
	NoReply bool
	// After is how many attempts the call's block had before the call was retried, and Used how many earlier blocks of this turn
	// have made since.
	After, Used uint32
	// Turn must be told how the block has ended. It may be nil.
	Turn EndingRecorder
	// Answered is up to which sequence number the caller has all answers, among the ids with the client number of ID.
	Answered uint64
	// Within is set with Own if the call ID is itself a part of another call. Its N is the After of that call.
	Within commit.Attempt
	// Silo is the coordinator of the turn's silo, if the transaction may have been begun at another node.
	Silo Coordinator
}

// Opener is the turn that a block is begun in.
type Opener interface {
	// Root is the call from outside that the turn serves, or that has led to it.
	Root() Root
	// Result is the codec of the turn's method.
	Result() any
	// Below is context.WithCancelCause, for one attempt at a time.
	Below(ctx context.Context) (context.Context, context.CancelCauseFunc)
	// Open says that the block holds the turn. It may wound the attempt at once. Close says that the block holds the turn no
	// longer. Yield gives the turn up between two attempts, and returns when it has come back. Its error ends the block.
	Open(b *link.Branch)
	Close(b *link.Branch)
	Yield(next commit.Holder) error
	// Queue calls wait before an attempt, and returns with the turn; an error ends the block. It gives the turn up meanwhile
	// if no program can notice. Next is zero, or a retry for which Queue takes the place of Yield.
	Queue(ctx context.Context, next commit.Holder, wait func()) error
	// Submitted says that the attempt waits for its commit. If mayEnd, no later turn can tell it from a committed one.
	Submitted(mayEnd bool)
	// Planner returns nil if a block that is begun in this turn cannot follow a plan.
	Planner(plan []wire.ID) Planner
}

// Config is what a host needs.
type Config struct {
	Self  view.SiloID
	Addr  string // where this silo is reached
	Views *view.Holder
	// Standing is what this silo may serve, never nil; Now is the clock of its lease. Both are asked often,
	// from many goroutines.
	Standing func() *view.Standing
	Now      func() time.Duration
	Kinds    map[string]wire.Kind
	// Format returns the newest format that all silos know. Nil stands for that of this build.
	Format func() int
	// Engine serves all that grains do besides calls, such as reads and writes of variables and views.
	Engine wire.Engine
	Router *link.Router
	// Prepare turns a write of a variable into an operation of ctx's block. It adds what the nearest replica observes.
	Prepare func(ctx context.Context, variable wire.ID, op []byte) (commit.Operation, error)
	// Blocks may be set after New, and before the first call.
	Blocks Coordinator
	// CommitPosition returns a position of ledger 0 that covers the commits of Blocks, or 0. It is set likewise, and may be nil.
	CommitPosition func() uint64
	// States keeps the durable state of grains. It may be set after New as well. Nil: grains with such state are refused.
	States states.Provider
	// Restored returns when the cluster was restored, if a provider has the states of a kind. Otherwise it is zero. It may be nil.
	Restored func(kind string) time.Time
	// Directory is required where a kind chooses slots. It may be set after New as well.
	Directory Directory
	// Schedulable says what is wrong with the schedule of a reminder. Nil: there are no reminders here.
	Schedulable func(wire.Schedule) error
	// Work may be set after New as well. Nil: all background work counts as wanted.
	Work Work
	// Observers has the observers of this silo, and calls those of other nodes. Nil: there are none.
	Observers wire.ObserverHost
	// Limit is the largest size of a reply, in bytes.
	Limit int
	// MaxKey bounds the keys that clients call, in bytes. Zero: no limit.
	MaxKey int
	// CountSlots counts the calls of each slot, for TakeSlotCalls.
	CountSlots bool
	// Meter measures the kinds whose placement may follow their transactions. It may be nil.
	Meter *Meter
	// IdleAfter is how long an activation is kept without calls, where its kind says nothing. Default 10
	// minutes.
	IdleAfter time.Duration
	// ActivationTimeout bounds the loading of a grain's durable state, OnActivate and TakeOver, all together. Default 5 minutes.
	ActivationTimeout time.Duration
	// MemoryLimit is how many bytes the process may use; when more than three quarters of it are alive on the
	// heap, the grains that were idle the longest go. Default: the limit of Go's runtime, if there is one;
	// negative: none go for this.
	MemoryLimit int64
	// Queue is how many calls may wait for their turn at one grain; one more is refused as overload.
	// Default 1,024.
	Queue int
	// Calls is how many calls may wait or run here. CallBytes bounds the arguments of those that came from other
	// nodes. Both limits are doubled for calls that grains make. Beyond that, calls are refused as overload. That may
	// begin at three quarters of Calls, because shards reserve room in batches. Open streams have another CallBytes,
	// of which each takes a full batch and its arguments. Defaults 16,384 and 128 MiB.
	Calls, CallBytes int
	// HandOver sends the memory of a grain that moves to its next silo: a request to link.ServiceHandover
	// there. Nil: grains move without.
	HandOver func(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error)
	// HandoverRoom is how many bytes of memory are kept here at most for grains that are to be activated
	// soon. Default 64 MiB.
	HandoverRoom int
	// FinishWithin is how long turns that run may go on in a slot that moves. Then their contexts are
	// cancelled, and what they do has no effect. Default 30 seconds, the deadline of calls that have none.
	FinishWithin time.Duration
	// CutOff is closed when FinishWithin is over early for background work, because the silo must stop. It may be nil.
	CutOff <-chan struct{}
	// AskAfter is how long an attempt may hold something here without news, before its coordinator is asked about it.
	// Default 1 second.
	AskAfter time.Duration
	// Silence is how long a client may give no sign of life before it counts as gone. Its attempts then lose their
	// locks, within half of AskAfter. A client that is alive runs them again. Default 4 seconds.
	Silence time.Duration
	// ReaderPause is for how long the reader of a stream may take before it asks for more. Default
	// wire.DefaultPause.
	ReaderPause time.Duration
	// Authorize is asked before a call runs here that a client has made, whoever sent it on. Its error is a
	// wire.ErrDenied. Nil: each may run.
	Authorize func(ctx context.Context, a wire.Access) error
	// MayUse says why a client may not use ids with that client number: a wire.ErrDenied, or a wire.ErrNotExecuted if
	// that is not known yet. Nil: each client may use all.
	MayUse func(ctx context.Context, principal string, client uint64) error
	// Incoming interceptors wrap the methods that run here, and Outgoing ones the calls that grains make here.
	Incoming, Outgoing []wire.Interceptor
	Logger             *slog.Logger
}

// Host runs the grains of one silo. Its methods are the ways in: calls, notices of blocks, moves of slots, and
// questions. Its parts own the state, and the package comment lists them.
type Host struct {
	erasing       atomic.Int32 // calls of Erase. Meanwhile no turn is given up early
	staleMethods  sync.Map     // by methodOf: see checkOneBlock
	fanOutMethods sync.Map     // by methodOf: see warnOfGoroutines
	reminderUses  sync.Map     // by reminderUse, a channel that is closed at the end of the use: see LockReminders
	replies       replyKeeping

	Config
	table        table
	gates        gateShared
	slotCalls    slotCalls
	paused       atomic.Pointer[pause]
	lastClient   atomic.Pointer[wire.Values] // see clientValues
	attempts     attemptTable
	lines        lines
	endWaits     endWaits
	timers       timers
	durable      durableStates
	observers    observerTable
	ownership    ownership
	handovers    handovers
	outbox       link.Outbox
	ordered      orderedQueues
	streams      wire.StreamRoom
	background   backgroundTries
	counts       counts
	limits       limits
	hot          hotGrains
	freedAtCycle uint64      // the last cycle of the garbage collector after which grains were ended for memory; only collect uses it
	draining     atomic.Bool // Stop has begun: calls from outside are refused
	flushed      atomic.Bool // one-way calls are refused too
	// deactivating has an element for each idle grain whose OnDeactivate runs.
	deactivating chan struct{}
	idleDeadline sharedDeadline
	unwatch      func()

	done       chan struct{}   // closed when Stop begins
	collecting sync.WaitGroup  // collect and watch, until done
	life       context.Context // ends when Stop has ended all activations, or is out of time
	end        context.CancelFunc
	monitoring sync.WaitGroup // the attemptMonitor, until the end of life
	leaving    backoff.Tasks  // activations that end, and questions about attempts: life bounds them
	sealing    backoff.Tasks  // seals and drops. Stop ends the activations of those that have begun
	closing    closingSlots

	faults faults
}

// faults switch safety checks off, for the tests that prove that somebody notices.
type faults struct {
	serveAnything    mutations.Switch // turns start, go on and reply though the grain has moved
	activateAnything mutations.Switch // activations begin where the grain is not held
	outliveLeases    mutations.Switch // leases are not checked
	admitStale       mutations.Switch // calls of grains that have successors are let in
	compareHolders   mutations.Switch // an activation ends only if the newest membership gives its slot to another silo
	forwardAgain     mutations.Switch // calls are sent on that were sent on before
	trustForwarded   mutations.Switch // what silos send on counts as theirs
	drainAtOnce      mutations.Switch // rows that are sealed are released while turns run
	applyOldMemory   mutations.Switch // memory is taken over whoever has served the grain since
	mixLineages      mutations.Switch // calls of interfaces are served whose numbers mean other things here

	readBeside     mutations.Switch // calls that only read run beside others
	unbounded      mutations.Switch // no call is refused because too many wait
	comeBackBeside mutations.Switch // a turn that was given up for a call goes on while another has the turn

	keepWaiters      mutations.Switch // an activation that ends does not refuse what waits
	waitInCycles     mutations.Switch // a call that comes back to a grain that waits for it waits too
	forgetWounds     mutations.Switch // a wound is sent once
	forgetReads      mutations.Switch // what a block has only read in its opener's turn is not validated
	readTwice        mutations.Switch // of a state that an attempt has seen in two versions the first is validated
	loadTwice        mutations.Switch // a state is loaded again when an attempt comes back to it, which else takes a rare failure
	reuseVisitNumber mutations.Switch // an attempt that was taken for lost and comes back gets the same visit number
	passFields       mutations.Switch // a planned block goes on without the turn of a grain that has plain fields
	admitLate        mutations.Switch // calls are let in that arrive after their attempt was aborted
	readersWrite     mutations.Switch // a method that only reads may update state
	breakSilent      mutations.Switch // an attempt that nothing was heard of counts as lost
	breakUnheard     mutations.Switch // an attempt whose coordinator could not be asked counts as lost
	noWoundAtEnd     mutations.Switch // a younger block that keeps an activation from ending is not wounded for an older one
	expectLate       func()           // a block holds its opener's turn before it can be wounded; called in between
}

// New returns a host that runs until Stop.
func New(c Config) *Host {
	if c.IdleAfter <= 0 {
		c.IdleAfter = 10 * time.Minute
	}
	if c.ActivationTimeout <= 0 {
		c.ActivationTimeout = 5 * time.Minute
	}
	if c.FinishWithin <= 0 {
		c.FinishWithin = 30 * time.Second
	}
	if c.AskAfter <= 0 {
		c.AskAfter = tuning.Get().AskAfter
	}
	if c.Silence <= 0 {
		c.Silence = 4 * time.Second
	}
	if c.HandoverRoom <= 0 {
		c.HandoverRoom = 64 << 20
	}
	if c.MemoryLimit == 0 {
		c.MemoryLimit = memoryLimit()
	}
	if c.Queue <= 0 {
		c.Queue = 1024
	}
	if c.Calls <= 0 {
		c.Calls = 16 << 10
	}
	if c.CallBytes <= 0 {
		c.CallBytes = 128 << 20
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}

	h := &Host{Config: c, done: make(chan struct{}), deactivating: make(chan struct{}, deactivators)}
	h.table.init()
	h.ownership = ownership{config: &h.Config, faults: &h.faults}
	h.limits = limits{config: &h.Config, faults: &h.faults}
	h.durable = durableStates{config: &h.Config}
	h.attempts = attemptTable{
		config: &h.Config, faults: &h.faults, table: &h.table, lines: &h.lines, epoch: rand.Uint64(), attempts: map[commit.Attempt]*attempt{},
	}
	h.gates = gateShared{wound: h.attempts.wound, faults: &h.faults}
	h.handovers = handovers{config: &h.Config, faults: &h.faults, ownership: &h.ownership, draining: &h.draining, all: map[wire.ID]*keptMemory{}}
	h.outbox.Limit, h.outbox.Logger, h.outbox.Deliver = c.Limit, c.Logger, h.deliverQueued
	h.ordered = orderedQueues{host: h, all: map[wire.ID]*orderedQueue{}, handedOver: map[view.Place]uint64{}}
	h.streams.Bytes = int64(c.CallBytes)
	h.hot.since = time.Now()
	h.slotCalls = newSlotCalls(c)
	h.faults.serveAnything, h.faults.forgetReads = mutations.Ownership.Switch(), mutations.Reads.Switch()
	h.faults.readTwice = mutations.Versions.Switch()
	h.faults.loadTwice = h.faults.readTwice
	h.life, h.end = context.WithCancel(context.Background())
	moved := make(chan struct{}, 1) // one: watch only needs to know that something has changed

	if t := c.Views.Current(); t != nil {
		h.ownership.fence.apply(t)
		h.handovers.observe(t)
	}

	h.unwatch = c.Views.Subscribe(func(t *view.Table) {
		h.ownership.fence.apply(t)
		h.handovers.observe(t)
		h.ordered.observe(t)

		select {
		case moved <- struct{}{}:
		default:
		}
	})

	h.collecting.Go(func() { h.watch(moved) })
	every := h.collectEvery()
	h.collecting.Go(func() { h.collect(every) })
	monitor := &attemptMonitor{config: &h.Config, faults: &h.faults, attempts: &h.attempts, lines: &h.lines, life: h.life, questions: &h.leaving}
	h.monitoring.Go(monitor.run)

	return h
}

// Stop refuses new calls, and waits until ctx ends for the one-way calls that are on their way and for the turns that
// run. It deactivates all grains, and ends the host's goroutines. Turns that run may call other grains here until they
// have ended.
func (h *Host) Stop(ctx context.Context) error {
	if h.draining.Swap(true) {
		return nil
	}

	h.flushOneWay(ctx)

	// The deferred steps run in reverse, once no activation is left or ctx has ended. First h.end ends h.life, which bounds
	// the goroutines that the later steps wait for.
	defer h.outbox.Close(ctx)

	h.unwatch()
	h.sealing.Close()
	defer h.handovers.forget()

	close(h.done)
	h.collecting.Wait()
	defer context.AfterFunc(ctx, h.end)()

	// The monitor runs until no turn is left: a turn may wait for a lock of an attempt that is over.
	defer h.leaving.Wait()
	defer h.monitoring.Wait()
	defer h.sealing.Wait()
	defer h.timers.endAll() // those of activations that have not ended in time
	defer h.leaving.Close() // a turn that was dropped may still end its activation afterwards
	defer h.end()

	for {
		// Turns that still run may activate other grains, so the walk is repeated until the table is empty.
		all := h.table.all()
		if len(all) == 0 {
			return nil
		}

		errs := make([]error, len(all))
		var stops sync.WaitGroup
		for i, a := range all {
			stop := func() { errs[i] = a.stop(ctx, ending{why: string(wire.DeactivatedShutdown), moves: true}) }
			if !a.gate.hasOnDeactivate() && a.gate.idleFor(h.now()) >= 0 { // there is nothing to wait for
				stop()
				continue
			}

			if a.gate.idleFor(h.now()) < 0 { // it takes as long as its turns do
				stops.Go(stop)
				continue
			}

			select {
			case h.deactivating <- struct{}{}:
				stops.Go(func() {
					defer func() { <-h.deactivating }()
					stop()
				})
			case <-ctx.Done():
				stops.Go(stop)
			}
		}

		stops.Wait()
		if err := errors.Join(errs...); err != nil || ctx.Err() != nil {
			return err
		}
	}
}

// stopInBackground stops an activation on a goroutine that Stop waits for.
func (h *Host) stopInBackground(a *activation, why string) {
	if a.gate.isStopping() {
		return
	}

	h.leaving.Go(func() {
		if err := a.stop(h.life, ending{why: why}); err != nil {
			h.Logger.Warn("deactivation", slog.String("grain", a.id().String()), slog.Any("error", err))
		}
	})
}

// findOrCreate returns the activation of a grain. It makes one if there is none and this silo may. The error is a
// *view.Refusal, or that of groupsUnknown. Whether a turn may start in the activation is asked later.
func (h *Host) findOrCreate(id wire.ID, kind *wire.GrainKind) (*activation, error) {
	s, hash := h.table.locate(id)
	s.mu.Lock()
	a := s.find(hash, id)
	s.mu.Unlock()

	if a != nil {
		return a, nil
	}

	grant, err := h.ownership.grantFor(id)
	if err == nil {
		err = h.groupsUnknown(id, kind)
	}

	if err != nil {
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	a = s.find(hash, id)
	if a == nil {
		a = newActivation(h, shardOf(hash), id, kind, grant)
		s.put(hash, a)
	}

	return a, nil
}

// watch ends the activations whose grains have moved away, after each change of the membership.
func (h *Host) watch(moved <-chan struct{}) {
	for {
		select {
		case <-h.done:
			return
		case <-moved:
			h.endLostActivations()
		}
	}
}

// endLostActivations ends the activations whose grant the silo does not hold any more. It compares tokens, not holders:
// of memberships that arrive together only the last is seen, and a slot that was away for a while may be back in that
// one.
func (h *Host) endLostActivations() {
	h.table.each(func(a *activation) bool {
		// Ask anew for each: a membership that is older than the activation knows nothing of its grant.
		if table := h.ownership.newest(); !h.ownership.held(table, a) {
			a.endLost(table)
		}
		return true
	})
}
