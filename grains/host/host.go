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

// This file has the Host: its configuration, its parts, its start and stop, and how it finds or creates the activation of a
// grain. It also has the interfaces between the host and the transaction coordinator. The host calls a Coordinator, and the
// coordinator calls back through an Opener. Calls enter through calls.go and serve.go.

// Coordinator is the host's interface to package txn/host. It runs the transactions that the host's grains begin, and answers
// queries about the transactions that call those grains.
type Coordinator interface {
	// Atomic runs a transaction that begins in the turn of initiator.
	Atomic(ctx context.Context, c wire.Closure, initiator Opener) error
	// Resume returns the reply of a retried call, if its transaction has committed. Otherwise the call must run, and number its
	// attempts after priorAttempts. If rerun is set, the call also runs if only parts of it have committed.
	Resume(ctx context.Context, id wire.BlockID, rerun bool) (reply []byte, priorAttempts uint32, done bool, err error)
	// Answered returns the sequence number up to which all of this node's calls with that client number have been answered.
	Answered(client uint64) uint64
	// Load reads transactional state from the ledger, as of now or later.
	Load(ctx context.Context, key commit.StateKey) (version commit.Attempt, value []byte, err error)
	// LoadCut is Load for a transaction that reads a snapshot (commit.Cut). newest has the ledger's current version, if that is
	// known.
	LoadCut(ctx context.Context, txID commit.ID, key commit.StateKey) (v commit.Loaded, newest []commit.Read, err error)
	// Swap replaces a record by compare-and-swap, and retries if the record has changed. An empty record stands for an absent
	// one.
	Swap(ctx context.Context, key commit.StateKey, change func(stored []byte) ([]byte, error)) error
	// Deletes reports whether all silos support the deletion of transactional state.
	Deletes() bool
	// Wound asks the coordinator at that address to abort an attempt.
	Wound(coordinator string, a commit.Attempt)
	// Forgo announces that an attempt whose versions others may have read is aborted, and that no commit record for it will
	// arrive.
	Forgo(a commit.Attempt)
	// Ask queries the coordinator at that address for the status of an attempt. An error implies nothing about the attempt, nor
	// about whether the coordinator is alive.
	Ask(ctx context.Context, coordinator string, a commit.Attempt) (link.Notice, error)
}

// Root describes the external call that a transaction belongs to, which is a call that no grain has made.
type Root struct {
	// ReadOnly is true if the turn's method has the directive readonly.
	ReadOnly bool
	ID       wire.BlockID // zero if there is no such call
	// Own is true if a transaction that begins now gets the call's id. That holds in the turn that serves the call, until a
	// transaction has committed changes under that id. Other transactions are parts of the call.
	Own bool
	// NoReply is true if the ledger must not store the transaction's result as the call's reply.
	NoReply bool
	// After is how many attempts the call's transaction made before the call was retried. Used is how many attempts earlier
	// transactions of this turn have made since then.
	After, Used uint32
	// Turn must be told how the transaction has ended. It may be nil.
	Turn EndingRecorder
	// Answered is the sequence number up to which the caller has received all replies, among the ids with the client number of
	// ID.
	Answered uint64
	// Within is set with Own if the call ID is itself a part of another call. Its N is the After of that call.
	Within commit.Attempt
	// Silo is the coordinator of the turn's silo, if the transaction may have been begun at another node.
	Silo Coordinator
}

// Opener is the turn in which a transaction begins.
type Opener interface {
	// Root returns the external call that the turn serves, or that has led to it.
	Root() Root
	// Result returns the codec for the result of the turn's method.
	Result() any
	// Below derives the context of an attempt, like context.WithCancelCause. It supports one attempt at a time.
	Below(ctx context.Context) (context.Context, context.CancelCauseFunc)
	// Open records that the transaction holds the turn, and may wound the attempt immediately. Close records that the transaction
	// no longer holds the turn. Yield releases the turn between two attempts, and returns when it has reacquired it. An error
	// from Yield ends the transaction.
	Open(b *link.Branch)
	Close(b *link.Branch)
	Yield(next commit.Holder) error
	// Queue calls wait before an attempt, and returns with the turn held. An error ends the transaction. Queue yields the turn
	// during the wait if no program can notice that. next is zero, or a retry for which Queue also does the work of Yield.
	Queue(ctx context.Context, next commit.Holder, wait func()) error
	// Submitted records that the attempt is waiting for its commit. mayEnd is true if no later turn can distinguish it from a
	// committed attempt.
	Submitted(mayEnd bool)
	// Planner returns nil if a transaction that begins in this turn cannot follow a plan, which lists the grains that it will call.
	Planner(plan []wire.ID) Planner
}

// Config configures a Host.
type Config struct {
	Self  view.SiloID
	Addr  string // the address at which this silo is reached
	Views *view.Holder
	// Standing returns the lease state, which lists the slots that this silo may serve, and never nil. Now reads the clock of its
	// lease. Both are called often, from many goroutines.
	Standing func() *view.Standing
	Now      func() time.Duration
	Kinds    map[string]wire.Kind
	// Format returns the newest format that all silos know. If it is nil, the format of this build is assumed.
	Format func() int
	// Engine serves everything that grains do besides calls, such as reads and writes of variables and views.
	Engine wire.Engine
	Router *link.Router
	// Prepare turns a write of a variable into an operation of ctx's transaction. It adds what the nearest replica observes.
	Prepare func(ctx context.Context, variable wire.ID, op []byte) (commit.Operation, error)
	// Blocks coordinates transactions. It may be set after New, and before the first call.
	Blocks Coordinator
	// CommitPosition returns a position of ledger 0 that is not before any commit that Blocks has made, or 0. Like Blocks, it may
	// be set after New, and may be nil.
	CommitPosition func() uint64
	// States stores the durable state of grains. It may be set after New as well. If it is nil, grains with such state are
	// refused.
	States states.Provider
	// Restored returns when the cluster was restored, if a provider has the states of a kind. Otherwise it is zero. It may be nil.
	Restored func(kind string) time.Time
	// Directory is required if any kind chooses its slots. It may be set after New as well.
	Directory Directory
	// Schedulable validates the schedule of a reminder. If it is nil, reminders are not supported here.
	Schedulable func(wire.Schedule) error
	// Work may be set after New as well. If it is nil, all background work counts as wanted.
	Work Work
	// Observers has the observers of this silo, and calls those of other nodes. If it is nil, observers are not supported.
	Observers wire.ObserverHost
	// Limit is the largest size of a reply, in bytes.
	Limit int
	// MaxKey bounds the keys that clients call, in bytes. Zero means no limit.
	MaxKey int
	// CountSlots counts the calls of each slot, for TakeSlotCalls.
	CountSlots bool
	// Meter measures the kinds whose grains may be moved to the silo of the ledger's leader. It may be nil.
	Meter *Meter
	// IdleAfter is how long an activation is kept without calls, unless its kind sets its own time. Default 10 minutes.
	IdleAfter time.Duration
	// ActivationTimeout bounds the loading of a grain's durable state, OnActivate and TakeOver, all together. Default 5 minutes.
	ActivationTimeout time.Duration
	// MemoryLimit is how many bytes the process may use. When the live heap exceeds three quarters of it, the grains that have
	// been idle the longest are deactivated. The default is the memory limit of the Go runtime, if there is one. A negative value
	// disables this.
	MemoryLimit int64
	// Queue is how many calls may wait for their turn at one grain. Further calls are refused as overload. Default 1,024.
	Queue int
	// Calls is how many calls may wait or run here. CallBytes limits the total size of the arguments of the calls that came from
	// other nodes. Both limits are doubled for calls that grains make. Beyond them, calls are refused as overload. Refusals may
	// begin at three quarters of Calls, because shards reserve capacity in batches. Open iterators have a separate budget of
	// CallBytes, from which each iterator takes a full batch and its arguments. Defaults 16,384 and 128 MiB.
	Calls, CallBytes int
	// HandOver sends the in-memory state of a moving grain to its next silo, as a request to link.ServiceHandover. If it is nil,
	// grains move without their in-memory state.
	HandOver func(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error)
	// HandoverRoom is the capacity, in bytes, for the handed-over state of grains that are not activated here yet. Default 64
	// MiB.
	HandoverRoom int
	// FinishWithin is how long running turns may continue in a slot that moves. After that their contexts are cancelled, and they
	// have no further effect. Default 30 seconds, which is the timeout of calls without a deadline.
	FinishWithin time.Duration
	// CutOff is closed to cancel background work before FinishWithin has passed, because the silo must stop. It may be nil.
	CutOff <-chan struct{}
	// AskAfter is how long an attempt may hold a lock here without being heard from, before its coordinator is queried about it.
	// Default 1 second.
	AskAfter time.Duration
	// Silence is how long a client may be unresponsive before it is considered gone. Its attempts then lose their locks, within
	// half of AskAfter. A client that is still alive retries them. Default 4 seconds.
	Silence time.Duration
	// ReaderPause is how long the reader of an iterator may take before it asks for more elements. Default wire.DefaultPause.
	ReaderPause time.Duration
	// Authorize is called before a client's call runs here, even if another silo has forwarded the call. Its error is a
	// wire.ErrDenied. If Authorize is nil, all calls may run.
	Authorize func(ctx context.Context, a wire.Access) error
	// MayUse returns an error if a client may not use ids with that client number: a wire.ErrDenied, or a wire.ErrNotExecuted if
	// the answer is not known yet. If MayUse is nil, each client may use all ids.
	MayUse func(ctx context.Context, principal string, client uint64) error
	// Incoming interceptors wrap the methods that run here, and Outgoing ones the calls that grains make here.
	Incoming, Outgoing []wire.Interceptor
	Logger             *slog.Logger
}

// Host runs the grains of one silo. Its methods are the entry points for calls, notices about transactions, moves of slots, and
// status queries. Its parts own the state, and the package comment lists them.
type Host struct {
	erasing       atomic.Int32 // the number of running calls of Erase; while it is positive, no turn is yielded early
	staleMethods  sync.Map     // by methodKey: see checkSingleTxn
	fanOutMethods sync.Map     // by methodKey: see warnOfGoroutines
	reminderUses  sync.Map     // by reminderUse, a channel that is closed at the end of the use: see LockReminders
	replies       replyStorage

	Config
	table            table
	schedulerShared  schedulerShared
	slotCalls        slotCalls
	paused           atomic.Pointer[slotPause]
	lastClientValues atomic.Pointer[wire.Values] // see clientValues
	attempts         attemptTable
	planQueues       planQueues
	endWaits         endWaits
	timers           timers
	durable          durableStates
	observers        observerTable
	ownership        ownership
	handovers        handovers
	outbox           link.Outbox
	ordered          orderedQueues
	streams          wire.StreamRoom
	background       backgroundDeliveries
	counts           counts
	limits           limits
	hot              hotGrains
	freedAtCycle     uint64      // the last GC cycle after which grains were deactivated to free memory; only collect uses it
	draining         atomic.Bool // Stop has begun: external calls are refused
	flushed          atomic.Bool // one-way calls are refused too
	// deactivating is a semaphore, with an element for each idle grain whose OnDeactivate is running.
	deactivating chan struct{}
	idleDeadline sharedDeadline
	unwatch      func()

	done           chan struct{}   // closed when Stop begins
	collectorGroup sync.WaitGroup  // the goroutines of collect and watch, which run until done is closed
	lifeCtx        context.Context // ends when Stop has ended all activations, or is out of time
	cancelLife     context.CancelFunc
	monitorGroup   sync.WaitGroup // the attemptMonitor, which runs until lifeCtx ends
	stopTasks      backoff.Tasks  // deactivations and queries about attempts; lifeCtx bounds them
	sealTasks      backoff.Tasks  // calls of Seal and Drop; Stop ends the activations of those that have begun
	closing        closingSlots

	faults faults
}

// faults has switches that turn safety checks off, for the tests which prove that a missing check is detected.
type faults struct {
	serveAnything    mutations.Switch // turns start, continue and reply although the grain has moved
	activateAnything mutations.Switch // activations begin on a silo that does not hold the grain
	outliveLeases    mutations.Switch // leases are not checked
	admitStale       mutations.Switch // calls from activations that have been replaced are admitted
	compareHolders   mutations.Switch // an activation ends only if the newest membership gives its slot to another silo
	forwardAgain     mutations.Switch // calls that were already forwarded are forwarded again
	trustForwarded   mutations.Switch // calls that silos forward count as those silos' own calls
	drainAtOnce      mutations.Switch // moving slots are released while turns are still running
	useStaleHandover mutations.Switch // handed-over state is used even if another silo has served the grain since
	skipCompatCheck  mutations.Switch // calls are served although the caller's build numbers the methods and fields differently

	overlapReads  mutations.Switch // read-only calls run concurrently with other calls
	unbounded     mutations.Switch // no call is refused because too many are waiting
	skipReacquire mutations.Switch // a turn that was yielded for a call continues while another call has the turn

	keepWaiters        mutations.Switch // an ending activation does not refuse the waiting calls
	waitInCycles       mutations.Switch // a call that reenters a grain which waits for it also waits, instead of failing
	forgetWounds       mutations.Switch // a wound is sent only once
	forgetReads        mutations.Switch // a transaction's reads in its initiator's turn are not validated
	readTwice          mutations.Switch // if an attempt has seen two versions of a state, only the first is validated
	loadTwice          mutations.Switch // a state is reloaded whenever an attempt uses it again, which is otherwise rare
	reuseParticipantID mutations.Switch // an attempt that was presumed lost and calls again gets the same participant number
	releaseWithFields  mutations.Switch // a planned transaction continues without the turn of a grain that has non-transactional fields
	admitLate          mutations.Switch // calls are admitted although they arrive after their attempt was aborted
	readersWrite       mutations.Switch // a readonly method may update state
	lostIfSilent       mutations.Switch // an attempt that has not been heard from counts as lost
	lostIfNoAnswer     mutations.Switch // an attempt whose coordinator could not be queried counts as lost
	noWoundAtEnd       mutations.Switch // a younger transaction that keeps an activation from ending is not wounded
	beforeWoundable    func()           // called after a transaction holds its initiator's turn, and before it can be wounded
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

	h := &Host{Config: c, done: make(chan struct{}), deactivating: make(chan struct{}, maxDeactivators)}
	h.table.init()
	h.ownership = ownership{config: &h.Config, faults: &h.faults}
	h.limits = limits{config: &h.Config, faults: &h.faults}
	h.durable = durableStates{config: &h.Config}
	h.attempts = attemptTable{
		config: &h.Config, faults: &h.faults, table: &h.table, planQueues: &h.planQueues, numberBase: rand.Uint64(), attempts: map[commit.Attempt]*attempt{},
	}
	h.schedulerShared = schedulerShared{wound: h.attempts.wound, faults: &h.faults}
	h.handovers = handovers{config: &h.Config, faults: &h.faults, ownership: &h.ownership, draining: &h.draining, byGrain: map[wire.ID]*storedHandover{}}
	h.outbox.Limit, h.outbox.Logger, h.outbox.Deliver = c.Limit, c.Logger, h.deliverQueued
	h.ordered = orderedQueues{host: h, byGrain: map[wire.ID]*orderedQueue{}, handedOver: map[view.Place]uint64{}}
	h.streams.Bytes = int64(c.CallBytes)
	h.hot.since = time.Now()
	h.slotCalls = newSlotCalls(c)
	h.faults.serveAnything, h.faults.forgetReads = mutations.Ownership.Switch(), mutations.Reads.Switch()
	h.faults.readTwice = mutations.Versions.Switch()
	h.faults.loadTwice = h.faults.readTwice
	h.lifeCtx, h.cancelLife = context.WithCancel(context.Background())
	moved := make(chan struct{}, 1) // capacity 1: watch only needs to know that something has changed

	if t := c.Views.Current(); t != nil {
		h.ownership.tokens.apply(t)
		h.handovers.applyMembership(t)
	}

	h.unwatch = c.Views.Subscribe(func(t *view.Table) {
		h.ownership.tokens.apply(t)
		h.handovers.applyMembership(t)
		h.ordered.applyMembership(t)

		select {
		case moved <- struct{}{}:
		default:
		}
	})

	h.collectorGroup.Go(func() { h.watch(moved) })
	interval := h.collectInterval()
	h.collectorGroup.Go(func() { h.collect(interval) })
	monitor := &attemptMonitor{
		config:     &h.Config,
		faults:     &h.faults,
		attempts:   &h.attempts,
		planQueues: &h.planQueues,
		lifeCtx:    h.lifeCtx,
		queries:    &h.stopTasks,
	}
	h.monitorGroup.Go(monitor.run)

	return h
}

// Stop refuses new calls, and waits until ctx ends for the pending one-way calls and for the running turns. It deactivates all
// grains, and ends the host's goroutines. Running turns may call other grains here until they have ended.
func (h *Host) Stop(ctx context.Context) error {
	if h.draining.Swap(true) {
		return nil
	}

	h.flushOneWay(ctx)

	// The deferred steps run in reverse order, once no activation is left or ctx has ended. First h.cancelLife ends h.lifeCtx,
	// which bounds the goroutines that the later steps wait for.
	defer h.outbox.Close(ctx)

	h.unwatch()
	h.sealTasks.Close()
	defer h.handovers.dropAll()

	close(h.done)
	h.collectorGroup.Wait()
	defer context.AfterFunc(ctx, h.cancelLife)()

	// The monitor runs until no turn is left: a turn may wait for a lock of an attempt that is over.
	defer h.stopTasks.Wait()
	defer h.monitorGroup.Wait()
	defer h.sealTasks.Wait()
	defer h.timers.endAll()   // the timers of activations that have not ended in time
	defer h.stopTasks.Close() // a turn whose activation was killed may still end it afterwards
	defer h.cancelLife()

	for {
		// Turns that still run may activate other grains, so the walk is repeated until the table is empty.
		all := h.table.all()
		if len(all) == 0 {
			return nil
		}

		errs := make([]error, len(all))
		var stops sync.WaitGroup
		for i, a := range all {
			stop := func() { errs[i] = a.stop(ctx, stopOptions{reason: string(wire.DeactivatedShutdown), moves: true}) }
			if !a.scheduler.hasOnDeactivate() && a.scheduler.idleFor(h.now()) >= 0 { // there is nothing to wait for
				stop()
				continue
			}

			if a.scheduler.idleFor(h.now()) < 0 { // it takes as long as its turns do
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
func (h *Host) stopInBackground(a *activation, reason string) {
	if a.scheduler.isStopping() {
		return
	}

	h.stopTasks.Go(func() {
		if err := a.stop(h.lifeCtx, stopOptions{reason: reason}); err != nil {
			h.Logger.Warn("deactivation", slog.String("grain", a.id().String()), slog.Any("error", err))
		}
	})
}

// findOrCreate returns the activation of a grain. It creates one if there is none and this silo may host the grain. The error is
// a *view.Refusal, or comes from checkGroupSupport. Whether a turn may start in the activation is checked later.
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
		err = h.checkGroupSupport(id, kind)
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

// endLostActivations ends the activations whose grant (a slot with its fencing token) the silo no longer holds. It compares
// tokens, not holders: when several memberships arrive together only the last is seen, and a slot that was elsewhere for a while
// may be back here in that membership.
func (h *Host) endLostActivations() {
	h.table.each(func(a *activation) bool {
		// Fetch the membership again for each activation: a membership that is older than the activation does not contain its
		// grant.
		if table := h.ownership.newestMembership(); !h.ownership.holdsGrant(table, a) {
			a.endLost(table)
		}
		return true
	})
}
