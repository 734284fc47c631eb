package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// tick is how often the machine is told of the passing of time.
const tick = 50 * time.Millisecond

var (
	errClosed = fmt.Errorf("the silo's variables are closed: %w", wire.ErrNotExecuted)
	errFailed = fmt.Errorf("the silo's store of variables has failed: %w", wire.ErrNotExecuted)
)

// Host keeps the variables of one silo. Its methods may be called from any goroutine.
type Host struct {
	cfg    Config
	logger *slog.Logger
	remote *Client // to the other silos
	bulk   *Client // likewise, for what is large
	store  any     // see storeOf
	table  table
	queue  *queue
	start  time.Time

	handing, announcing wire.Failing // see Examine

	unsynced atomic.Bool // deltas of the ledger wait for an fsync
	short    atomic.Bool // of memory

	unlogged unlogged
	lastKind lastKind
	position position
	progress progress
	notes    notes
	states   states
	trails   trails
	vouching vouching
	receipts receipts
	promises promises
	placing  placingPointer // for reading without mu; changed under mu
	watchers watchers

	subscribers subscribers

	others   sync.Mutex // held, before mu, by who takes a message: a writer waits for one of them, not for all
	mu       sync.Mutex
	machine  *replica.Machine
	effects  []replica.Effect
	changed  []change // announced by the machine in the step at hand
	peers    map[machine.NodeID]*peer
	reported map[report]bool
	settled  *view.Table // who kept variables when this silo had last heard all, see newcomer.go

	announce   chan struct{}              // capacity 1: there is something to tell the others
	handedOver atomic.Pointer[view.Table] // as of this view all was handed over; nil before the first
	displaced  chan struct{}              // capacity 1: there may be something to hand over, see former.go
	arrived    chan struct{}              // capacity 1: there may be something to hear, see newcomer.go
	wanted     chan wire.ID               // capacity wants: what somebody waits for until it is heard
	ended      chan struct{}              // closed, under mu, when no more goroutines may begin
	running    sync.WaitGroup             // all goroutines but the one that commits
	commitsEnd chan struct{}
	halted     context.Context // ends with Halt
	halt       context.CancelCauseFunc
	life       context.Context // ends when ended is closed
	stop       func()
	closing    sync.Once
	failing    sync.Once
	closeErr   error
}

// Open loads what is stored and begins to serve and to synchronise. The host runs until Close; ctx bounds
// the loading only. It costs reading everything once.
//
// A directory of another store gives a *ForeignStore, one that cannot be read a *StoreError.
func Open(ctx context.Context, cfg Config) (*Host, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	s, err := openStore(cfg)
	if err != nil {
		return nil, err
	}
	h := &Host{
		cfg: cfg, logger: cfg.Logger, store: s, queue: newQueue(), start: cfg.Views.Lull.Now(),
		notes:    notes{trusted: make(chan struct{}), versions: map[uint64]uint64{}},
		peers:    map[machine.NodeID]*peer{},
		trails:   trails{of: map[wire.ID]*trail{}},
		vouching: vouching{to: map[view.SiloID]*unvouched{}, by: map[machine.NodeID][]vouched{}},
		reported: map[report]bool{},
		announce: make(chan struct{}, 1), displaced: make(chan struct{}, 1), arrived: make(chan struct{}, 1), wanted: make(chan wire.ID, wants),
		ended: make(chan struct{}), commitsEnd: make(chan struct{}),
	}
	h.cfg.Requests, h.cfg.Repairs = noting{cfg.Requests, h}, noting{cfg.Repairs, h}
	h.remote = NewClient(cfg.Views, cfg.Kinds, h.cfg.Requests, cfg.Limit)
	h.bulk = NewClient(cfg.Views, cfg.Kinds, patient{h.cfg.Repairs}, cfg.RepairLimit)
	h.halted, h.halt = context.WithCancelCause(context.Background())
	h.table = table{kinds: map[string]*family{}, active: line{bit: 1}, emptied: line{bit: 2}, written: line{bit: 4},
		fetch: h.fetchResting}
	h.placing.Store(&placing{self: cfg.Self})
	if h.settled, err = s.keepers(); err == nil {
		h.notes.now, err = s.seen()
	}
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	if !cfg.OnTrial {
		h.Trust()
	}
	delta := cfg.Limit - slack
	h.machine = replica.New(replica.Config{
		Self: nodeOf(cfg.Self), Incarnation: machine.Incarnation(cfg.Incarnation),
		Empty: func(id wire.ID) replica.Object { return cfg.Kinds[id.Kind()].Variable().Lattice.New() },
		Open:  h.open, Shares: h.shares, Fetching: h.fetching,
		MaxDelta: cfg.RepairLimit - slack, MaxDeltaTo: func(machine.NodeID) int { return h.whole() }, MaxMessage: min(256<<10, delta), MaxPage: min(128<<10, delta),
	})
	if err = h.load(ctx); err == nil {
		err = s.beginRun(&h.progress, cfg.Incarnation)
	}
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	running, stop := context.WithCancel(context.Background())
	h.life = running
	go func() { defer close(h.commitsEnd); h.commits() }()
	unsubscribe := cfg.Views.Subscribe(h.onView)
	h.stop = func() {
		unsubscribe()
		h.mu.Lock()
		close(h.ended)
		h.mu.Unlock()
		stop()
		h.running.Wait()
	}
	if v := cfg.Views.Current(); v != nil {
		h.onView(v)
	}
	h.running.Go(func() { h.ticks(running) })
	h.running.Go(func() { h.announcements(running) })
	h.running.Go(func() { h.handOver(running) })
	h.running.Go(func() { h.catchUp(running) })
	h.running.Go(func() { h.audits(running) })
	return h, nil
}

// begin runs f on a goroutine that Close waits for, unless the host is closed.
func (h *Host) begin(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-h.ended:
	default:
		h.running.Go(f)
	}
}

// fail stops the host because the store cannot be written any more.
func (h *Host) fail(err error) {
	h.queue.close(fmt.Errorf("%w: %w", errFailed, err))
	h.failing.Do(func() {
		h.logger.Error("variable: the store has failed; nothing is served any more", "error", err)
		if h.cfg.Fatal != nil {
			go h.cfg.Fatal(err)
		}
	})
}

// Halt refuses writes from now on, because the disk does not answer. Those that wait for it end with wire.ErrUnknown.
func (h *Host) Halt(why error) {
	h.queue.close(fmt.Errorf("%w: %w", errFailed, why))
	h.halt(why)
}

// Close writes what is queued, and stops. Writes that come later are refused with wire.ErrNotExecuted.
func (h *Host) Close() error {
	h.closing.Do(func() {
		_ = h.queue.put(&entry{logs: true, replayed: true}, false) // it fails if nothing can be written
		h.queue.close(errClosed)
		<-h.commitsEnd
		h.stop()
		h.closeErr = storeOf(h).close()
	})
	return h.closeErr
}

func (h *Host) ticks(ctx context.Context) {
	t := time.NewTicker(tick)
	defer t.Stop()
	for ran := tick; ; ran += tick {
		h.cfg.Views.Lull.Await(ctx.Done())
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			backoff.Align(t, tick)
		}
		h.states.mu.Lock()
		h.states.expire(time.Now().Add(-statesTime))
		h.states.mu.Unlock()
		if ran%time.Second == 0 {
			h.short.Store(h.cfg.Short())
			h.trails.expire(time.Now())
		}
		h.rests()
		h.table.packIdle(packAfter)
		h.table.sweep()
		h.mu.Lock()
		h.tendUnlogged()
		h.step(replica.Tick{})
		h.mu.Unlock()
	}
}

// Durable returns when everything that was handed over before is durable.
func (h *Host) Durable(ctx context.Context) error {
	lines := []*entry{{done: make(chan error, 1)}, {done: make(chan error, 1), bulk: true}}
	for _, e := range lines {
		if err := h.queue.put(e, false); err != nil {
			return err
		}
	}
	return firstOf(h.wait(ctx, lines[0]), h.wait(ctx, lines[1]))
}

// wait waits for an entry that is queued.
func (h *Host) wait(ctx context.Context, e *entry) error {
	select {
	case err := <-e.done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: waiting for the disk: %w", wire.ErrUnknown, ctx.Err())
	case <-h.halted.Done():
		return fmt.Errorf("%w: %w", wire.ErrUnknown, context.Cause(h.halted))
	}
}

// Synced says whether this silo counts wherever it is a replica, and whether all variables that it shares with
// silos that are up were found equal, and all that happened since was acknowledged by them and is durable here.
// Deltas of the ledger may still wait for an fsync: Durable waits for those.
func (h *Host) Synced() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	at := h.placing.Load()
	return at.view != nil && len(at.arrivals) == 0 && h.unlogged.idle() && h.queue.idle() && h.machine.Idle()
}

// Kept returns how many variables this silo keeps, and what Synced says.
func (h *Host) Kept() (n int, synced bool) {
	h.mu.Lock()
	n = h.machine.Len()
	h.mu.Unlock()
	return n, h.Synced()
}

// kindOf returns how variables of that kind are kept.
func kindOf(kinds map[string]wire.Kind, kind string) (*wire.VariableKind, error) {
	k := kinds[kind].Variable()
	if k == nil || k.Lattice == nil {
		return nil, fmt.Errorf("variables of kind %s: %w: add the Shared() of its package to Config.Grains", kind, wire.ErrNoSuchKind)
	}
	return k, nil
}

// CheckID refuses a variable whose name is too long to be kept. The error is a wire.ErrTooLarge.
func CheckID(id wire.ID) error {
	if n := len(id.Kind()) + len(id.Key()); n > keyLimit {
		return fmt.Errorf("variable of kind %.100s: %w: its name has %d bytes, the limit is %d", id.Kind(), wire.ErrTooLarge, n, keyLimit)
	}
	return nil
}

// isReplica says whether silo s is among the silos that the view keeps the variable on.
func isReplica(v *view.Table, k *wire.VariableKind, id wire.ID, s view.SiloID) bool {
	return v != nil && v.IsReplica(id, k.Replicas, s)
}
