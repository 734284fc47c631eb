package reminder

import (
	"container/heap"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file contains the Service and its loop (run), which keeps the entries in memory in sync with the ledger. Each pass
// processes change notifications and membership changes (syncEntries), reloads the affected grains (refresh), and starts the
// attempts that are due (startDueAttempts). Twice a second, the loop also writes the progress of slots, and evicts, confirms and
// postpones work. Attempts and writes run on other goroutines, so ticks do not wait for them. Service.mu guards the entries,
// slots and queues.
//
// Work means ticks and durable calls. An entry is such work in memory, and its field Post is set for a durable call. A cursor
// reads one of the ledger's indexes of work (horizon.go), and scans read those of recurring reminders (scan.go). The progress of a
// slot records which ticks were delivered. Its exceptions are the reminders that it lists individually (progress.go). A slot is
// partial until those are loaded, and frozen once this silo has lost it (slot.go). A sweep removes finished work from the ledger
// (sweep.go).

// Config holds the dependencies of a service.
type Config struct {
	Ledger *commit.Ledger
	Blocks *txnhost.Coordinator
	Views  *view.Holder
	// Holds reports whether this silo serves a grain, and returns the grant of its slot: the slot and its fencing token.
	Holds func(id wire.ID) (view.Grant, bool)
	// View returns the number of the membership on which Holds bases its answers. Views announces that membership a moment later.
	View  func() uint64
	Kinds map[string]wire.Kind
	// Caller is used to call the methods.
	Caller wire.Caller
	// Active reports whether a grain is in memory here.
	Active func(id wire.ID) bool
	// Rewritten tells the host that the service has changed a grain's stored reminders, bypassing the grain.
	Rewritten func(id wire.ID)
	// Applied waits until Ledger has reached a position.
	Applied func(ctx context.Context, pos uint64) error
	// GiveUp stores a dead letter.
	GiveUp func(ctx context.Context, l wire.Letter) error
	// HasLetter reports whether there is such a dead letter, and DropLetter removes it.
	HasLetter  func(l wire.Letter) bool
	DropLetter func(ctx context.Context, l wire.Letter) error
	// Moving reports whether the slot of a grain is about to move, even if Holds is still true. It may be nil.
	Moving func(id wire.ID) bool
	// Pin delays the move of a slot until release is called. It may be nil.
	Pin func(g view.Grant) (release func())
	// LostSilo reports whether a grain has lost the silo that it had in the earlier membership, before. The zero ID stands for
	// any grain. It may wait briefly, and may be nil.
	LostSilo func(ctx context.Context, id wire.ID, before *view.Table) bool
	Logger   *slog.Logger
}

const (
	flushEvery = 500 * time.Millisecond
	// slotsPerWrite and bytesPerWrite limit the size of one entry of the ledger's log.
	slotsPerWrite, bytesPerWrite = 256, 32 << 10
	// forgetAfter is how long this silo remembers a slot that it no longer serves.
	forgetAfter = time.Minute
)

// Service delivers the ticks and durable calls of one silo. It runs until Stop.
type Service struct {
	Config
	source   source
	unwatch  func()
	lifetime context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup
	calling  sync.WaitGroup
	flushing atomic.Bool

	catchingUp, postponing, confirming atomic.Bool

	changes       changeSet
	view          uint64 // the membership in which the loop last began to read all indexes
	horizon       horizon
	takeover      takeover
	unloadedCalls unloadedCalls
	warnings      warnings
	finished      finished
	alwaysActive  alwaysActive
	// The failures of the service's own writes.
	progressFailures, sweepFailures wire.Failing

	mu                 sync.Mutex // taken before the ledger's lock, never under it
	stopping           bool       // no more attempts are started
	slots              map[slotKey]*slot
	partial            []*slot              // the slots that completeSlots has yet to update
	byOwner            map[wire.ID][]*entry // the entries in memory, by the grain that stores them
	awaitingTick       map[*entry]struct{}  // recurring reminders whose next tick is far away: see evict
	toConfirm          map[*entry]struct{}
	newestUncoveredSet time.Time // the latest Set time of a reminder that has ticked, and that its slot's progress cannot cover yet
	queues             map[queueKey]*queue
	ticks              map[grainMethod]int // how many ticks are in flight
	droppedTicks       droppedTicks        // see successor.go
	unreadable         map[wire.ID]error
	calls, slow        int // the calls in flight, by budget: see maxCalls
}

// changeSet collects the changes since the loop's last pass. The ledger reports changes while it holds its own lock. So changeSet
// has a separate lock, under which nothing else is called.
type changeSet struct {
	changed   chan struct{}             // capacity one: a second signal would add nothing
	knownUpTo atomic.Pointer[time.Time] // all commits before this time were reported

	mu            sync.Mutex
	grains        map[wire.ID]struct{} // the grains whose reminders have changed
	all           bool                 // the set of grains that this silo serves may have changed, or changesMissed is set
	changesMissed bool                 // changes were missed, so the reminders of any grain may have changed
}

// take returns the changes since the previous call, and resets the set.
func (n *changeSet) take() (grains map[wire.ID]struct{}, all, changesMissed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()

	grains = n.grains
	all = n.all
	changesMissed = n.changesMissed
	n.grains = map[wire.ID]struct{}{}
	n.all = false
	n.changesMissed = false

	return grains, all, changesMissed
}

// membershipChanged records that the membership has changed.
func (n *changeSet) membershipChanged(*view.Table) {
	n.mu.Lock()
	n.all = true
	n.mu.Unlock()
	n.wake()
}

func (n *changeSet) wake() {
	select {
	case n.changed <- struct{}{}:
	default:
	}
}

// entry is a reminder or a durable call in memory. Service.mu guards the fields that change.
type entry struct {
	wire.Reminder
	grain             wire.ID
	slot              *slot
	queue             *queue
	tickSchedule      tickSchedule
	maxAttempts       int64     // the work is given up after this many failed attempts
	deliveredUpTo     time.Time // all ticks up to this time were delivered
	due               time.Time // the first undelivered tick
	next              time.Time // when its queue starts the next attempt
	missed            int64     // the count of missed ticks, for the tick that is being retried
	failedAttempts    int64     // how many attempts of this tick or call have failed
	outageStart       time.Time // when this tick or call first failed because a silo was lost; zero if it has not
	uncountedFailures int       // consecutive calls that failed without using up an attempt
	busy              bool      // an attempt is in flight
	done              bool      // its only tick was delivered or given up, and it has to be swept
	mayHaveException  bool      // the stored progress of its slot may have an exception for it
	parked            bool      // it waits in its grainQueue
	order             eventOrder
	heapIndex         int    // its index in the queue, or -1
	successor         *entry // takes the result of the attempt, if this entry was dropped meanwhile: see successor.go

	row                commit.Mark // without its Brief
	cursor             *cursor     // the cursor of its index; nil unless the index is loaded lazily
	fetched            bool        // it counts against the capacity of its index until its first attempt
	partlyLoaded       bool        // other calls of its grain and index wait in the ledger for capacity
	unconfirmed        bool        // as last read from the source: see confirm.go
	deactivated        bool        // its grain is always active, and was deactivated during an attempt
	activationFailures int         // how many of the uncounted failures were failures to activate the grain
}

func (e *entry) name() name { return name{e.grain.Key(), e.Method, e.ID} }

// receiver returns the grain that is called.
func (e *entry) receiver() wire.ID {
	if e.To.IsZero() {
		return e.grain
	}
	return e.To
}

func newService(c Config) *Service {
	return &Service{
		Config: c, source: replica{c.Ledger}, changes: changeSet{changed: make(chan struct{}, 1), grains: map[wire.ID]struct{}{}, all: true},
		queues: map[queueKey]*queue{}, unreadable: map[wire.ID]error{}, slots: map[slotKey]*slot{}, byOwner: map[wire.ID][]*entry{},
		droppedTicks: droppedTicks{},
		ticks:        map[grainMethod]int{}, awaitingTick: map[*entry]struct{}{}, horizon: horizon{cursors: map[[2]string]*cursor{}},
		toConfirm: map[*entry]struct{}{},
	}
}

// Start starts a service.
func Start(c Config) *Service {
	s := newService(c)
	s.lifetime, s.cancel = context.WithCancel(context.Background())
	s.unwatch = c.Views.Subscribe(s.changes.membershipChanged)

	if ledgers := c.Blocks.Leader.Ledgers; ledgers.Whole { // the reminders are sharded
		s.followLedgers(ledgers.Count)
	} else {
		s.Ledger.Watch(wire.ReminderState, s.reportChange)
	}

	s.running.Go(s.run)
	return s
}

// maxStopWait bounds how long Stop waits for methods. They may run on other silos, and take a day.
const maxStopWait = 30 * time.Second

// Stop ends the service. Running methods get half of the time that remains of ctx, and at most 30 seconds: a method that waits
// for a majority may wait forever, and the components that stop after the service need time too. Ticks whose methods have not
// returned by then are delivered again by another silo.
func (s *Service) Stop(ctx context.Context) error {
	s.unwatch()
	s.mu.Lock()
	s.stopping = true
	s.mu.Unlock()

	wait := maxStopWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	graceCtx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	stop := context.AfterFunc(graceCtx, s.cancel)
	if !wire.RunOrAbandon(graceCtx, s.calling.Wait) {
		s.Logger.Warn("the silo stops while the method of a reminder ignores the end of its context")
	}
	flushCtx, cancel := context.WithTimeout(ctx, flushEvery) // short, because the writes cannot succeed without a majority
	s.writeProgress(flushCtx, s.collectProgress())
	s.sweepLeaving(flushCtx, func(wire.ID) bool { return true })
	cancel()
	stop()
	s.cancel()
	s.running.Wait()
	return nil
}

// reportChange notifies the loop that the reminders of a grain have changed; the zero ID stands for all. Any goroutine may call
// it.
func (s *Service) reportChange(id wire.ID) {
	s.changes.mu.Lock()
	if id.IsZero() {
		s.changes.all = true
		s.changes.changesMissed = true
	} else {
		s.changes.grains[id] = struct{}{}
	}
	s.changes.mu.Unlock()

	s.changes.wake()
}

func (s *Service) run() {
	flush := time.NewTicker(flushEvery)
	defer flush.Stop()

	due := time.NewTimer(0)
	defer due.Stop()

	for {
		select {
		case <-s.lifetime.Done():
			return
		case <-s.Views.Lull.Tick(flush): // flush.C, on a real network
			backoff.Align(flush, flushEvery)

			// syncEntries must precede the progress writes, which count the ticks of unknown reminders as delivered.
			s.syncEntries()
			if !s.horizon.advanced { // otherwise the slots do not know yet how far the scans are
				s.evict()
			}

			s.startCatchUp()
			s.confirm()
			s.postpone()
			s.startCounting()

			if s.flushing.CompareAndSwap(false, true) { // ticks do not wait for the ledger
				writes := s.collectProgress()
				s.running.Go(func() {
					s.writeProgress(s.lifetime, writes)
					s.flushing.Store(false)
				})
			}
		case <-s.changes.changed:
		case <-due.C:
		}

		s.syncEntries()
		due.Reset(min(s.startDueAttempts(time.Now()), s.untilFetch(), s.untilScan()))
	}
}

// syncEntries brings the entries up to date: it reloads the grains that have changed, advances the cursors, and after a
// membership change reads all indexes again. See source for reads that fail.
func (s *Service) syncEntries() {
	if knownUpTo := s.changes.knownUpTo.Swap(nil); knownUpTo != nil { // read first, so that the changes below include all commits before that time
		s.horizon.knownUpTo, s.horizon.advanced = *knownUpTo, true
	}

	changed, all, changesMissed := s.changes.take()
	if current := s.View(); current != s.view {
		s.view = current
		all = true
	}

	s.horizon.at = max(s.horizon.at, time.Now().Unix()+lookahead)
	if all {
		s.addStale(changed, changesMissed)
		s.rewind()
	}

	s.refreshAll(changed)
	if all {
		s.fetch(false) // the indexes that are not loaded lazily
	}
	if all || s.untilFetch() <= 0 {
		s.fetchLazy()
	}

	for _, c := range s.horizon.cursors {
		if c.scan != nil {
			s.advanceScan(c)
		}
	}

	s.refreshAll(s.unreadExceptions())
	s.completeSlots()
}

// addStale adds to dest the grains in memory whose slots have moved, or whose changes the source has missed.
func (s *Service) addStale(dest map[wire.ID]struct{}, changesMissed bool) {
	missed := func(wire.ID) bool { return false }
	if changesMissed {
		missed = s.source.missed()
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	for id, entries := range s.byOwner {
		if missed(id) || !s.serves(entries[0]) || slices.ContainsFunc(entries, (*entry).recursInFrozenSlot) {
			dest[id] = struct{}{}
		}
	}

	for id := range s.unreadable {
		dest[id] = struct{}{}
	}
}

// recursInFrozenSlot reports whether a reminder recurs, and its slot is frozen, so that nothing records its ticks. refresh replaces such
// an entry. s.mu is held.
func (e *entry) recursInFrozenSlot() bool {
	_, isOneShot := e.tickSchedule.(oneShotSchedule)
	return !isOneShot && e.slot.frozen != nil
}

// unreadExceptions returns the grains that have an exception in the progress of a new slot, and are not in memory yet. They must
// not wait for a cursor, because the stored progress of a complete slot has exceptions only for entries in memory.
func (s *Service) unreadExceptions() map[wire.ID]struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()

	unread := map[wire.ID]struct{}{}
	for _, sl := range s.partial {
		for n := range sl.exceptionUpTo {
			if id := wire.NewID(sl.grain.Kind(), n.key); s.byOwner[id] == nil {
				unread[id] = struct{}{}
			}
		}
	}

	return unread
}

// completeSlots ends a pass of syncEntries. It marks the slots as completely read, and tells them how far the scans have come.
// It does nothing if slots may have come or gone meanwhile.
func (s *Service) completeSlots() {
	s.changes.mu.Lock()
	moved := s.changes.all
	s.changes.mu.Unlock()

	if moved || s.View() != s.view {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.horizon.advanced {
		s.partial = slices.Collect(maps.Values(s.slots))
	}

	scanWatermarks := map[string][]watermark{}
	for _, c := range s.horizon.cursors {
		if c.scan != nil && len(s.partial) > 0 {
			scanWatermarks[c.Kind] = append(scanWatermarks[c.Kind], c.scanWatermarks()...)
		}
	}

	held := slices.DeleteFunc(slices.Clone(s.partial), func(sl *slot) bool {
		g, ok := s.Holds(sl.grain)
		return !ok || g.Token != sl.token
	})

	if s.View() != s.view { // after Holds: the slots of an unavailable ledger come back with the same tokens
		return
	}

	for _, sl := range held {
		sl.partial, sl.exceptionUpTo, sl.tickAttempts = false, nil, nil
		sl.scanWatermarks, sl.knownUpTo = scanWatermarks[sl.grain.Kind()], later(sl.knownUpTo, s.horizon.knownUpTo)
	}

	s.partial = nil
	s.horizon.advanced = false
}

// refresh makes the entries of a grain match the ledger, leaving out work that stays unloaded. An entry stays if it is still
// stored, and its slot has the same token. The other entries are dropped, and a slot that was lost is frozen first, while it
// still has them. Then each stored reminder without an entry gets one, if its index has capacity. fetcher is the cursor that found
// the grain, or nil.
func (s *Service) refresh(id wire.ID, fetcher *cursor) {
	var stored wire.Reminders
	var err error
	grant, ok := s.Holds(id)
	if ok {
		_, value, loadErr := s.source.load(s.lifetime, id)
		if loadErr != nil {
			return
		}

		stored, err = wire.ReminderCodec.Decode(value)
		stored = slices.DeleteFunc(stored, func(r wire.Reminder) bool { return err == nil && s.staysUnloaded(id, r) })
	}

	if len(stored) > 0 {
		s.awaitProgress(grant)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	delete(s.unreadable, id)
	if err != nil {
		s.Logger.Error("the reminders of a grain cannot be read", slog.String("grain", id.String()), slog.Any("error", err))
		s.unreadable[id] = err
	}

	unloadedIDs := make(map[uint64]bool, len(stored))
	for i := range stored {
		unloadedIDs[stored[i].ID] = true
	}

	var entries []*entry
	for _, e := range s.byOwner[id] {
		if e.slot.token == grant.Token && unloadedIDs[e.ID] && !e.recursInFrozenSlot() { // the slot was held all the time
			entries = append(entries, e)
			delete(unloadedIDs, e.ID)
			s.updateConfirmed(e, stored)
			continue
		}

		if !ok || e.slot.token != grant.Token {
			e.slot.freeze(time.Now())
		}

		s.drop(e)
	}

	if sl := s.slots[slotKey{grant.Kind, grant.Slot}]; sl != nil && ok && err == nil {
		sl.recentReminders.keepOnly(id, stored)
	}

	full := map[*cursor]bool{}
	for _, r := range stored {
		if !unloadedIDs[r.ID] {
			continue
		}

		e := &entry{Reminder: r, grain: id, slot: s.slotOf(id, grant), row: rowOf(r), heapIndex: -1, unconfirmed: isUnconfirmed(r)}
		e.Name, _ = r.SplitName() // logs, metrics and dead letters use the method's name
		e.row.Brief = ""

		if err == nil && s.loadsLazily(id.Kind(), e.row.List) {
			e.cursor = s.cursorOf(id.Kind(), e.row.List)
		}

		if s.admits(e, fetcher) {
			entries = append(entries, s.initEntry(e))
			e.reserveCapacity(fetcher)
		} else {
			full[e.cursor] = true
		}
	}

	for _, e := range entries {
		e.partlyLoaded = full[e.cursor]
	}

	s.setEntries(id, entries)
}

// setEntries replaces the entries of a grain. s.mu is held.
func (s *Service) setEntries(id wire.ID, entries []*entry) {
	if len(entries) == 0 {
		delete(s.byOwner, id)
	} else {
		s.byOwner[id] = entries
		s.releaseEvents(id)
	}
}

// initEntry finds the next tick of a new entry, and queues the entry. Ticks were delivered up to the entry's exception in the
// progress of its slot, if it has one. Otherwise, if it was set recently and has never ticked (recent.go), no tick was
// delivered. For any other entry, the ticks that the progress covers were delivered. s.mu is held.
func (s *Service) initEntry(e *entry) *entry {
	e.tickSchedule, e.queue, e.maxAttempts = s.storedSchedule(e), s.queueOf(e), s.maxAttemptsOf(e)
	e.slot.entries[e] = struct{}{}
	attempts := e.slot.tickAttempts[e.name()]
	e.deliveredUpTo = e.Set
	e.failedAttempts = attempts.count

	if !e.slot.recentReminders.isNew(e) {
		base := e.slot.baseProgress(time.Now())
		e.deliveredUpTo = later(e.slot.covered(e), base.covered(e))
	}

	if e.Post { // it may have been postponed
		e.failedAttempts = max(e.failedAttempts, -int64(e.Schedule.Tries))
	}

	if exceptionUpTo, ok := e.slot.exceptionUpTo[e.name()]; ok {
		e.deliveredUpTo = exceptionUpTo
		e.mayHaveException = true
	}

	dueAt, isOneShot := e.tickSchedule.(oneShotSchedule)
	if isOneShot { // it stays stored until it is delivered
		e.due = time.Time(dueAt)
	} else if !attempts.due.IsZero() { // a retry is for the same ticks
		e.due = attempts.due
		e.missed = attempts.missed
	} else {
		e.due = e.tickSchedule.next(e.deliveredUpTo)
	}

	e.done = s.Finished(e.grain, e.ID)
	switch {
	case e.done: // it waits for its sweep
	case e.tickSchedule == unreadableSchedule{}: // it stays undelivered, for a silo that can parse the schedule
		_, err := tickScheduleOf(e.Schedule, e.Set)
		e.recordFailure(noSchedule, err)
	case !s.declares(e): // it stays undelivered, for a silo whose build has the method
		s.warn(e, "this build lacks a method: its reminders and durable calls are kept for a build that has it")
		e.recordFailure(noMethod, nil)
	case s.droppedTicks.hasPredecessor(e):
		s.droppedTicks.link(e)
		s.setBusy(e, true)
	case e.IsAlwaysActive():
		s.alwaysActive.add(e)
		s.scheduleActivation(e, 0)
	case s.isEvent(e):
		e.order = waitingEvent // releaseEvents queues it when the events before it have been delivered
	default:
		s.enqueue(e, e.due)
		if !isOneShot {
			s.trackAwaitingTick(e)
		}
	}

	return e
}

// drop takes an entry out of all structures except s.byOwner. s.mu is held.
func (s *Service) drop(e *entry) {
	s.droppedTicks.remember(e)
	delete(e.slot.entries, e)
	delete(s.awaitingTick, e)
	delete(s.toConfirm, e)
	s.alwaysActive.remove(e)
	e.slot.recentReminders.remember(e)
	e.releaseCapacity()
	e.slot.dirty = e.slot.dirty || e.mayHaveException
	e.clearFailure()
	e.unqueue()
}

// unqueue takes an entry out of its queue, or out of the parked calls. s.mu is held.
func (e *entry) unqueue() {
	if e.parked {
		e.queue.unpark(e)
	}

	if e.heapIndex >= 0 {
		heap.Remove(e.queue, e.heapIndex)
		e.queue.refill(e.receiver())
	}
}

// slotOf returns the slot of a grant, with the progress that the ledger knows. s.mu is held.
func (s *Service) slotOf(id wire.ID, g view.Grant) *slot {
	key := slotKey{g.Kind, g.Slot}
	previous := s.slots[key]
	if previous != nil && previous.token == g.Token && previous.frozen == nil {
		return previous
	}

	sl := &slot{grain: id, token: g.Token, entries: map[*entry]struct{}{}, partial: true}
	s.partial = append(s.partial, sl)
	if previous != nil && previous.token == g.Token { // the slot did not move after all
		sl.progress, sl.version, sl.knownUpTo, sl.dirty = *previous.frozen, previous.version, previous.knownUpTo, true
		sl.recentReminders = previous.recentReminders
		s.slots[key] = sl
		return sl
	}

	version, value, _ := s.Ledger.Get(progressKey(key))
	sl.version = version
	var err error
	sl.progress, err = decodeProgress(value)
	if err != nil {
		s.Logger.Error("the progress of reminders cannot be read", slog.String("kind", key.kind), slog.Int("slot", key.slot), slog.Any("error", err))
	}

	sl.knownUpTo = later(sl.slotWideWatermark(0).writerKnownUpTo, time.Unix(1, 0)) // the zero time stands for an earlier release
	for _, c := range sl.watermarks {
		sl.knownUpTo = later(sl.knownUpTo, c.writerKnownUpTo)
	}

	sl.recentReminders = &recentReminders{since: sl.knownUpTo}
	s.slots[key] = sl
	return sl
}

func progressKey(key slotKey) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID(key.kind, strconv.Itoa(key.slot)), State: progressState}
}

// enqueue queues an entry for the given time. With the zero time, the entry stays outside the queue. s.mu is held.
func (s *Service) enqueue(e *entry, at time.Time) {
	e.next = at
	if at.IsZero() {
		return
	}
	heap.Push(e.queue, e)
}

// queueOf returns the queue of the method that an entry calls. s.mu is held.
func (s *Service) queueOf(e *entry) *queue {
	key := queueKey{e.receiver().Kind(), e.Method, e.Post, s.overlapsTick(e)}
	q := s.queues[key]
	if q == nil {
		q = &queue{name: e.Name, grainQueues: map[wire.ID]*grainQueue{}, failing: map[*entry]failure{}}
		if h := s.method(e); h != nil {
			q.name = h.Info().Name
		}
		s.queues[key] = q
	}

	return q
}

// leaderPosition returns a position of ledger 0 that includes all that was committed before the call.
func (s *Service) leaderPosition(ctx context.Context) (uint64, error) {
	return txnhost.Positions{Blocks: s.Blocks}.Shared(ctx)
}
