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
	"github.com/martinelli-go/martinelli/txn/host"
)

// This file has the Service and its loop (run), which keeps the entries in memory equal to the ledger. Each pass takes in
// the news and changes of the membership (learn), reloads the grains concerned (refresh), and starts the tries that are due
// (begin). Twice a second the loop also writes the progress of slots, and evicts, confirms and postpones work. Tries and
// writes run on other goroutines, so ticks do not wait for them. Service.mu guards the entries, slots and queues.

// Config is what a service needs.
type Config struct {
	Ledger *commit.Ledger
	Blocks *host.Coordinator
	Views  *view.Holder
	// Holds says whether this silo serves a grain, and since when.
	Holds func(id wire.ID) (view.Grant, bool)
	// View returns the number of the view by which Holds answers. Views tells of it a moment later.
	View  func() uint64
	Kinds map[string]wire.Kind
	// Caller is what the methods are called by.
	Caller wire.Caller
	// Active says whether a grain is in memory here.
	Active func(id wire.ID) bool
	// Rewritten tells the host that the service has changed a grain's stored reminders, and not through the grain.
	Rewritten func(id wire.ID)
	// Applied waits until Ledger has reached a position.
	Applied func(ctx context.Context, pos uint64) error
	// GiveUp stores a dead letter.
	GiveUp func(ctx context.Context, l wire.Letter) error
	// HasLetter says whether there is such a dead letter, and DropLetter removes it.
	HasLetter  func(l wire.Letter) bool
	DropLetter func(ctx context.Context, l wire.Letter) error
	// Moving reports whether the slot of a grain is about to move, even if Holds is still true. It may be nil.
	Moving func(id wire.ID) bool
	// Pin delays the move of a slot until release is called. It may be nil.
	Pin func(g view.Grant) (release func())
	// LostSilo says whether a grain has lost the silo that it had in the membership before. The zero ID stands for any
	// grain. It may wait briefly, and may be nil.
	LostSilo func(ctx context.Context, id wire.ID, before *view.Table) bool
	Logger   *slog.Logger
}

const (
	flushEvery = 500 * time.Millisecond
	// slotsPerWrite and bytesPerWrite bound an entry of the ledger.
	slotsPerWrite, bytesPerWrite = 256, 32 << 10
	// forgetAfter is how long a slot is remembered that this silo serves no more.
	forgetAfter = time.Minute
)

// Service runs until Stop.
type Service struct {
	Config
	source   source
	unwatch  func()
	life     context.Context
	end      context.CancelFunc
	running  sync.WaitGroup
	calling  sync.WaitGroup
	flushing atomic.Bool

	catchingUp, postponing, confirming atomic.Bool

	news          news
	view          uint64 // in which the loop last began to read all lists
	horizon       horizon
	takeover      takeover
	sleepingCalls sleepingCalls
	warnings      warnings
	finished      finished
	alwaysActive  alwaysActive
	// What fails of the service's own writes.
	noting, sweeping wire.Failing

	mu          sync.Mutex // taken before the ledger's lock, never under it
	over        bool       // nothing more begins
	slots       map[slotKey]*slot
	partial     []*slot              // those that completeSlots has yet to update
	held        map[wire.ID][]*entry // the entries in memory, by the grain that stores them
	resting     map[*entry]struct{}  // see evict
	toConfirm   map[*entry]struct{}
	youngest    time.Time // the latest Set of a reminder that has ticked, and is too young for its slot's progress
	queues      map[queueKey]*queue
	ticks       map[grainMethod]int // that are under way
	unreadable  map[wire.ID]error
	calls, slow int // see atOnce
}

// news is what has changed since the loop last looked. The ledger reports changes while it holds its own lock. So news has a
// separate lock, under which nothing else is called.
type news struct {
	changed chan struct{}             // capacity one: a second signal would add nothing
	heard   atomic.Pointer[time.Time] // all commits before it were told

	mu       sync.Mutex
	grains   map[wire.ID]struct{} // whose reminders have changed
	all      bool                 // other grains may be served here, or restored is set
	restored bool                 // the reminders of any grain may have changed
}

// take returns what has changed since the last time.
func (n *news) take() (grains map[wire.ID]struct{}, all, restored bool) {
	n.mu.Lock()
	defer n.mu.Unlock()

	grains = n.grains
	all = n.all
	restored = n.restored
	n.grains = map[wire.ID]struct{}{}
	n.all = false
	n.restored = false

	return grains, all, restored
}

// moved says that the membership has changed.
func (n *news) moved(*view.Table) {
	n.mu.Lock()
	n.all = true
	n.mu.Unlock()
	n.wake()
}

func (n *news) wake() {
	select {
	case n.changed <- struct{}{}:
	default:
	}
}

// entry is a reminder or a durable call in memory. Service.mu guards the fields that change.
type entry struct {
	wire.Reminder
	grain     wire.ID
	slot      *slot
	queue     *queue
	plan      plan
	tries     int64     // after so many that have failed it is given up
	after     time.Time // ticks were delivered up to here
	due       time.Time // the first that was not
	next      time.Time // when to look at it
	missed    int64     // of the tick that is tried again
	try       int64     // how many tries of this tick or call have failed
	outage    time.Time // when this tick or call first failed because a silo was lost; zero if it has not
	failed    int       // calls in a row that no grain has taken
	busy      bool      // a try is under way
	done      bool      // its only tick was delivered or given up, and it has to be swept
	named     bool      // the stored progress of its slot may have an exception for it
	parked    bool      // in its grainQueue
	order     order
	heapIndex int // in the queue, -1 outside

	mark        commit.Mark // without its brief
	list        *cursor     // nil if it never sleeps
	fetched     bool        // its list counts it until its first call
	partly      bool        // other calls of its grain and list wait in the ledger for room
	unconfirmed bool        // as the source has last said
	deactivated bool        // its grain is always active, and was deactivated during a try
	unactivated int         // of the failed calls, those whose grain has failed to activate
}

func (e *entry) name() name { return name{e.grain.Key(), e.Method, e.ID} }

// to is the grain that is called.
func (e *entry) to() wire.ID {
	if e.To.IsZero() {
		return e.grain
	}
	return e.To
}

func newService(c Config) *Service {
	return &Service{
		Config: c, source: replica{c.Ledger}, news: news{changed: make(chan struct{}, 1), grains: map[wire.ID]struct{}{}, all: true},
		queues: map[queueKey]*queue{}, unreadable: map[wire.ID]error{}, slots: map[slotKey]*slot{}, held: map[wire.ID][]*entry{},
		ticks: map[grainMethod]int{}, resting: map[*entry]struct{}{}, horizon: horizon{cursors: map[[2]string]*cursor{}},
		toConfirm: map[*entry]struct{}{},
	}
}

// Start starts a service.
func Start(c Config) *Service {
	s := newService(c)
	s.life, s.end = context.WithCancel(context.Background())
	s.unwatch = c.Views.Subscribe(s.news.moved)

	if ledgers := c.Blocks.Leader.Ledgers; ledgers.Whole {
		s.followLedgers(ledgers.Count)
	} else {
		s.Ledger.Watch(wire.ReminderState, s.noteChange)
	}

	s.running.Go(s.run)
	return s
}

// maxStopWait bounds how long Stop waits for methods. They may run on other silos, and take a day.
const maxStopWait = 30 * time.Second

// Stop ends the service. Methods that run get half of the time that ctx leaves, and at most 30 seconds: a method that waits for
// a majority may wait for ever, and what ends after the service needs time, too. Ticks whose methods have not returned then are
// delivered again by another silo.
func (s *Service) Stop(ctx context.Context) error {
	s.unwatch()
	s.mu.Lock()
	s.over = true
	s.mu.Unlock()

	wait := maxStopWait
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2)
	}
	patient, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	stop := context.AfterFunc(patient, s.end)
	if !wire.RunOrAbandon(patient, s.calling.Wait) {
		s.Logger.Warn("the silo stops while the method of a reminder ignores the end of its context")
	}
	last, cancel := context.WithTimeout(ctx, flushEvery) // without a majority there is nobody to tell
	s.write(last, s.notes())
	s.handOver(last, func(wire.ID) bool { return true })
	cancel()
	stop()
	s.end()
	s.running.Wait()
	return nil
}

// noteChange says that the reminders of a grain have changed; the zero ID stands for all. Any goroutine may call it.
func (s *Service) noteChange(id wire.ID) {
	s.news.mu.Lock()
	if id.IsZero() {
		s.news.all = true
		s.news.restored = true
	} else {
		s.news.grains[id] = struct{}{}
	}
	s.news.mu.Unlock()

	s.news.wake()
}

func (s *Service) run() {
	flush := time.NewTicker(flushEvery)
	defer flush.Stop()

	due := time.NewTimer(0)
	defer due.Stop()

	for {
		select {
		case <-s.life.Done():
			return
		case <-s.Views.Lull.Tick(flush): // flush.C, on a real network
			backoff.Align(flush, flushEvery)

			// learn comes before the notes, which count the ticks of unknown reminders as delivered.
			s.learn()
			if !s.horizon.advanced { // else the slots do not know yet how far the rounds are
				s.evict()
			}

			s.startCatchUp()
			s.confirm()
			s.postpone()
			s.startCounting()

			if s.flushing.CompareAndSwap(false, true) { // ticks do not wait for the ledger
				notes := s.notes()
				s.running.Go(func() {
					s.write(s.life, notes)
					s.flushing.Store(false)
				})
			}
		case <-s.news.changed:
		case <-due.C:
		}

		s.learn()
		due.Reset(min(s.begin(time.Now()), s.untilFetch(), s.untilRound()))
	}
}

// learn brings the entries up to date: it reloads the grains in the news, moves the cursors on, and after a change of the
// membership reads all lists again. See source for reads that fail.
func (s *Service) learn() {
	if heard := s.news.heard.Swap(nil); heard != nil { // read first, so that the news below have all commits before it
		s.horizon.heard, s.horizon.advanced = *heard, true
	}

	news, all, restored := s.news.take()
	if now := s.View(); now != s.view {
		s.view = now
		all = true
	}

	s.horizon.at = max(s.horizon.at, time.Now().Unix()+ahead)
	if all {
		s.addStale(news, restored)
		s.rewind()
	}

	s.refreshAll(news)
	if all {
		s.fetch(false) // the lists whose work never sleeps
	}
	if all || s.untilFetch() <= 0 {
		s.wakeUp()
	}

	for _, c := range s.horizon.cursors {
		if c.round != nil {
			s.advanceRound(c)
		}
	}

	s.refreshAll(s.unreadExceptions())
	s.completeSlots()
}

// addStale adds the grains in memory whose slots have moved, or whose news the source has missed.
func (s *Service) addStale(to map[wire.ID]struct{}, restored bool) {
	missed := func(wire.ID) bool { return false }
	if restored {
		missed = s.source.missed()
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	for id, entries := range s.held {
		if missed(id) || !s.serves(entries[0]) || slices.ContainsFunc(entries, (*entry).isStranded) {
			to[id] = struct{}{}
		}
	}

	for id := range s.unreadable {
		to[id] = struct{}{}
	}
}

// isStranded says that a reminder recurs, and that its slot is frozen, so that nothing records its ticks. refresh replaces
// such an entry. s.mu is held.
func (e *entry) isStranded() bool {
	_, single := e.plan.(once)
	return !single && e.slot.frozen != nil
}

// unreadExceptions returns the grains that have an exception in the progress of a new slot, and are not in memory yet. They
// must not wait for a cursor, because the notes of a complete slot have exceptions only for entries in memory.
func (s *Service) unreadExceptions() map[wire.ID]struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()

	unread := map[wire.ID]struct{}{}
	for _, o := range s.partial {
		for n := range o.after {
			if id := wire.NewID(o.grain.Kind(), n.key); s.held[id] == nil {
				unread[id] = struct{}{}
			}
		}
	}

	return unread
}

// completeSlots ends a pass of learn. It marks the slots as completely read, and tells them how far the rounds have come. It
// does nothing if slots may have come or gone meanwhile.
func (s *Service) completeSlots() {
	s.news.mu.Lock()
	moved := s.news.all
	s.news.mu.Unlock()

	if moved || s.View() != s.view {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.horizon.advanced {
		s.partial = slices.Collect(maps.Values(s.slots))
	}

	reach := map[string][]claim{}
	for _, c := range s.horizon.cursors {
		if c.round != nil && len(s.partial) > 0 {
			reach[c.Kind] = append(reach[c.Kind], c.reach()...)
		}
	}

	held := slices.DeleteFunc(slices.Clone(s.partial), func(o *slot) bool {
		g, ok := s.Holds(o.grain)
		return !ok || g.Token != o.token
	})

	if s.View() != s.view { // after Holds: the slots of a lost ledger come back with the same tokens
		return
	}

	for _, o := range held {
		o.partial, o.after, o.tries = false, nil, nil
		o.reach, o.current = reach[o.grain.Kind()], later(o.current, s.horizon.heard)
	}

	s.partial = nil
	s.horizon.advanced = false
}

// refresh makes the entries of a grain what the ledger says, without those that sleep. An entry stays if it is still stored,
// and its slot has the same token. The others are dropped, and a slot that was lost is frozen first, while it still has
// them. Then each stored reminder without an entry gets one, if its list has room. by is the cursor that asks, or nil.
func (s *Service) refresh(id wire.ID, by *cursor) {
	var set wire.Reminders
	var err error
	grant, ok := s.Holds(id)
	if ok {
		_, value, halted := s.source.load(s.life, id)
		if halted != nil {
			return
		}

		set, err = wire.ReminderCodec.Decode(value)
		set = slices.DeleteFunc(set, func(r wire.Reminder) bool { return err == nil && s.sleeps(id, r) })
	}

	if len(set) > 0 {
		s.awaitProgress(grant)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	delete(s.unreadable, id)
	if err != nil {
		s.Logger.Error("the reminders of a grain cannot be read", slog.String("grain", id.String()), slog.Any("error", err))
		s.unreadable[id] = err
	}

	fresh := make(map[uint64]bool, len(set))
	for i := range set {
		fresh[set[i].ID] = true
	}

	var kept []*entry
	for _, e := range s.held[id] {
		if e.slot.token == grant.Token && fresh[e.ID] && !e.isStranded() { // the slot was held all the time
			kept = append(kept, e)
			delete(fresh, e.ID)
			s.learnConfirmed(e, set)
			continue
		}

		if !ok || e.slot.token != grant.Token {
			e.slot.freeze(time.Now())
		}

		s.drop(e)
	}

	if o := s.slots[slotKey{grant.Kind, grant.Slot}]; o != nil && ok && err == nil {
		o.newcomers.keepOnly(id, set)
	}

	full := map[*cursor]bool{}
	for _, r := range set {
		if !fresh[r.ID] {
			continue
		}

		e := &entry{Reminder: r, grain: id, slot: s.slotOf(id, grant), mark: markOf(r), heapIndex: -1, unconfirmed: isUnconfirmed(r)}
		e.Name, _ = r.SplitName() // logs, metrics and dead letters go by the method
		e.mark.Brief = ""

		if err == nil && s.maySleep(id.Kind(), e.mark.List) {
			e.list = s.cursorOf(id.Kind(), e.mark.List)
		}

		if s.admits(e, by) {
			kept = append(kept, s.adopt(e))
			e.count(by)
		} else {
			full[e.list] = true
		}
	}

	for _, e := range kept {
		e.partly = full[e.list]
	}

	s.hold(id, kept)
}

// hold replaces the entries of a grain. s.mu is held.
func (s *Service) hold(id wire.ID, kept []*entry) {
	if len(kept) == 0 {
		delete(s.held, id)
	} else {
		s.held[id] = kept
		s.releaseEvents(id)
	}
}

// adopt finds the next tick of a new entry, and queues the entry. Ticks were delivered up to the entry's exception in the
// progress of its slot, if it has one. Otherwise none was delivered if it is a newcomer, and else all that the progress
// covers. s.mu is held.
func (s *Service) adopt(e *entry) *entry {
	e.plan, e.queue, e.tries = s.storedPlan(e), s.queueOf(e), s.triesOf(e)
	e.slot.entries[e] = struct{}{}
	before := e.slot.tries[e.name()]
	e.after = e.Set
	e.try = before.count

	if !e.slot.newcomers.isNew(e) {
		claimed := e.slot.claimed(time.Now())
		e.after = later(e.slot.covered(e), claimed.covered(e))
	}

	if e.Post { // it may have been postponed
		e.try = max(e.try, -int64(e.Schedule.Tries))
	}

	if after, ok := e.slot.after[e.name()]; ok {
		e.after = after
		e.named = true
	}

	o, single := e.plan.(once)
	if single { // it is there until it was delivered
		e.due = time.Time(o)
	} else if !before.due.IsZero() { // another try is for the same ticks
		e.due = before.due
		e.missed = before.missed
	} else {
		e.due = e.plan.next(e.after)
	}

	e.done = s.Finished(e.grain, e.ID)
	switch {
	case e.done: // it waits for its sweep
	case e.plan == unread{}: // it stays undelivered, for a silo that reads it
		_, err := planOf(e.Schedule, e.Set)
		e.fails(noSchedule, err)
	case !s.declares(e): // it stays undelivered, for a silo whose build does
		s.warn(e, "this build lacks a method: its reminders and durable calls are kept for a build that has it")
		e.fails(noMethod, nil)
	case e.IsAlwaysActive():
		s.alwaysActive.add(e)
		s.planActivation(e, 0)
	case s.isEvent(e):
		e.order = waiting // releaseEvents queues it when the events before it have gone out
	default:
		s.plan(e, e.due)
		if !single {
			s.noteResting(e)
		}
	}

	return e
}

// drop takes an entry out of all structures except s.held. s.mu is held.
func (s *Service) drop(e *entry) {
	delete(e.slot.entries, e)
	delete(s.resting, e)
	delete(s.toConfirm, e)
	s.alwaysActive.remove(e)
	e.slot.newcomers.remember(e)
	e.unfetch()
	e.slot.dirty = e.slot.dirty || e.named
	e.recovers()
	e.unqueue()
}

// unqueue takes an entry out of its queue, or out of the parked calls. s.mu is held.
func (e *entry) unqueue() {
	if e.parked {
		e.queue.unpark(e)
	}

	if e.heapIndex >= 0 {
		heap.Remove(e.queue, e.heapIndex)
		e.queue.refill(e.to())
	}
}

// slotOf returns the slot of a grant, with the progress that the ledger knows. s.mu is held.
func (s *Service) slotOf(id wire.ID, g view.Grant) *slot {
	at := slotKey{g.Kind, g.Slot}
	before := s.slots[at]
	if before != nil && before.token == g.Token && before.frozen == nil {
		return before
	}

	o := &slot{grain: id, token: g.Token, entries: map[*entry]struct{}{}, partial: true}
	s.partial = append(s.partial, o)
	if before != nil && before.token == g.Token { // it was not given away after all
		o.progress, o.version, o.current, o.dirty = *before.frozen, before.version, before.current, true
		o.newcomers = before.newcomers
		s.slots[at] = o
		return o
	}

	version, value, _ := s.Ledger.Get(progressKey(at))
	o.version = version
	var err error
	o.progress, err = decodeProgress(value)
	if err != nil {
		s.Logger.Error("the progress of reminders cannot be read", slog.String("kind", at.kind), slog.Int("slot", at.slot), slog.Any("error", err))
	}

	o.current = later(o.general(0).heard, time.Unix(1, 0)) // the zero time stands for an earlier release
	for _, c := range o.claims {
		o.current = later(o.current, c.heard)
	}

	o.newcomers = &newcomers{since: o.current}
	s.slots[at] = o
	return o
}

func progressKey(at slotKey) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID(at.kind, strconv.Itoa(at.slot)), State: progressState}
}

// plan queues an entry for a time. With the zero time it stays outside the queue. s.mu is held.
func (s *Service) plan(e *entry, at time.Time) {
	e.next = at
	if at.IsZero() {
		return
	}
	heap.Push(e.queue, e)
}

// queueOf returns the queue of the method that an entry calls. s.mu is held.
func (s *Service) queueOf(e *entry) *queue {
	of := queueKey{e.to().Kind(), e.Method, e.Post, s.overlapsTick(e)}
	q := s.queues[of]
	if q == nil {
		q = &queue{name: e.Name, grainQueues: map[wire.ID]*grainQueue{}, failing: map[*entry]failure{}}
		if h := s.method(e); h != nil {
			q.name = h.Info().Name
		}
		s.queues[of] = q
	}

	return q
}

// leaderPosition returns a position of ledger 0 that includes all that was committed before the call.
func (s *Service) leaderPosition(ctx context.Context) (uint64, error) {
	return host.Positions{Blocks: s.Blocks}.Shared(ctx)
}
