package deadletter

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	"github.com/martinelli-go/martinelli/txn/host"
)

// This file keeps an index of all letters in memory, and changes their records. The ledger reports each write (written), and
// lock takes those into the index before any use. All changes of letters go through swap, which is a compare-and-swap, one
// at a time on each silo. Settle and Fence make sure that no write is still on its way, so that no letter arrives after a
// deletion.

// Config is what a store needs.
type Config struct {
	Ledger *commit.Ledger
	Blocks Writer
	Views  *view.Holder
	Kinds  map[string]wire.Kind
	Engine wire.Engine // makes the calls of retries
	// CatchUp waits until Ledger has all that was committed before the call.
	CatchUp func(ctx context.Context) error
	// Holds says whether this silo serves a grain.
	Holds func(id wire.ID) bool
	// Leased says whether this silo has a lease now, and so has not been removed.
	Leased func() bool
	// Reports is true on one silo. That one reports the letters of the whole cluster.
	Reports func() bool
	Logger  *slog.Logger
	// Room bounds the letters of the cluster. Default 16,384 letters with 64 MiB.
	Room Amount
}

// Writer is what a store uses of a [host.Coordinator].
type Writer interface {
	Write(context.Context, []commit.Read, []commit.Write) (commit.Attempt, error)
	Swap(ctx context.Context, key commit.StateKey, change func(stored []byte) ([]byte, error)) error
}

// Amount measures letters.
type Amount struct{ Letters, Bytes int }

func (a *Amount) add(l *letter, sign int) {
	a.Letters = a.Letters + sign
	a.Bytes = a.Bytes + sign*l.size
}

const (
	// ticksPerGrain bounds the letters of one reminder. One that fails each second would else take the room of all others.
	ticksPerGrain = 100
	// The sizes of a page.
	usualPage, largestPage = 100, 1000
)

var errNoLease = errors.New("this silo has no lease, so it keeps no dead letter. Check that it reaches a majority of the silos")

// Store runs until Stop. Its methods may be called from any goroutine.
type Store struct {
	Config
	life    context.Context
	end     context.CancelFunc
	unwatch []func()
	running sync.WaitGroup
	changed chan struct{}    // capacity one: a second signal would add nothing
	writing chan struct{}    // one: a lock that is held while the ledger is asked
	doubted map[int]struct{} // the records whose last write has failed, and may still arrive; guarded by writing

	newsMu   sync.Mutex       // the ledger takes it while it is locked
	news     map[int]struct{} // the records that were written since the last lock
	restored bool             // all records must be read again: at first, and after a snapshot

	mu       sync.Mutex
	records  []record // by their numbers
	byID     map[string]*letter
	total    Amount
	methods  map[method]*Amount
	ticks    map[reminder]int
	toRetry  map[*letter]struct{} // those with an ordered retry
	retrying map[wire.ID]bool     // the grains whose letter this silo tries now
	noting   wire.Failing         // of the results of retries
}

type record struct {
	version commit.Attempt
	letter  *letter // nil if it is vacant
}

type method struct{ source, kind, name string }

type reminder struct {
	grain  wire.ID
	method string
}

func (l *letter) method() method { return method{l.Source, l.Grain.Kind(), l.Method} }

// Open starts a store.
func Open(c Config) *Store {
	if c.Room == (Amount{}) {
		c.Room = Amount{16 << 10, 64 << 20}
	}

	s := &Store{
		Config: c, changed: make(chan struct{}, 1), writing: make(chan struct{}, 1), news: map[int]struct{}{}, doubted: map[int]struct{}{}, restored: true,
		byID: map[string]*letter{}, methods: map[method]*Amount{}, ticks: map[reminder]int{}, toRetry: map[*letter]struct{}{}, retrying: map[wire.ID]bool{},
	}

	s.life, s.end = context.WithCancel(context.Background())
	s.unwatch = []func(){c.Ledger.WatchWrites(s.written), c.Views.Subscribe(func(*view.Table) { s.wake() })}
	s.running.Go(s.run)

	return s
}

// Stop ends the retries that run. The next holders of their grains make them again.
func (s *Store) Stop(context.Context) error {
	for _, unwatch := range s.unwatch {
		unwatch()
	}

	s.end()
	s.running.Wait()
	return nil
}

func (s *Store) wake() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// written is called by the ledger under its own lock, with nil after a snapshot. It must not read the ledger, so it only
// notes which records to read.
func (s *Store) written(writes []commit.Write) {
	if writes == nil {
		s.newsMu.Lock()
		s.restored = true
		s.newsMu.Unlock()
		s.wake()
	}

	for i := range writes {
		if key := &writes[i].Key; key.State == wire.PlaceState && key.Grain.Kind() == recordsKind {
			n, _ := strconv.Atoi(key.Grain.Key())
			s.newsMu.Lock()
			s.news[n] = struct{}{}
			s.newsMu.Unlock()
			s.wake()
		}
	}
}

// lock locks mu, and takes in what the ledger has applied.
func (s *Store) lock() {
	s.mu.Lock()
	s.newsMu.Lock()
	news := s.news
	restored := s.restored
	s.news = map[int]struct{}{}
	s.restored = false
	s.newsMu.Unlock()

	for n := 0; restored; n++ {
		version, value, there := s.Ledger.Get(keyOf(n))
		if !there && n >= len(s.records) {
			break
		}
		s.set(n, version, value)
	}

	for n := range news {
		version, value, _ := s.Ledger.Get(keyOf(n))
		s.set(n, version, value)
	}
}

// set notes the value of a record. s.mu is held.
func (s *Store) set(n int, version commit.Attempt, value []byte) {
	for len(s.records) <= n {
		s.records = append(s.records, record{})
	}

	if old := s.records[n].letter; old != nil {
		s.count(old, -1)
		delete(s.toRetry, old)
		if s.byID[old.id] == old {
			delete(s.byID, old.id)
		}
	}

	l, err := decode(value)
	s.records[n] = (record{version, l})
	if l == nil {
		return
	}

	l.record = n
	if err != nil { // it stays, and can be dropped
		l.id, l.retry, l.Error = "record-"+strconv.Itoa(n), 0, "this build cannot read the letter: "+err.Error()
	}

	s.byID[l.id] = l
	s.count(l, 1)
	if l.retry != 0 {
		s.toRetry[l] = struct{}{}
	}
}

func (s *Store) count(l *letter, sign int) {
	m := l.method()
	r := reminder{l.Grain, l.Method}
	if s.methods[m] == nil {
		s.methods[m] = &Amount{}
	}

	s.total.add(l, sign)
	s.methods[m].add(l, sign)
	if l.Source == wire.FromTick {
		s.ticks[r] += sign
		if s.ticks[r] == 0 {
			delete(s.ticks, r)
		}
	}
}

// hasRoom says whether a method may have another letter. It has at most as much as is free, so half of all if it is alone.
// s.mu is held.
func (s *Store) hasRoom(m method) bool {
	var own Amount
	if a := s.methods[m]; a != nil {
		own = *a
	}
	return own.Letters < s.Room.Letters-s.total.Letters && own.Bytes < s.Room.Bytes-s.total.Bytes
}

// swap writes the record that choose returns, if the ledger has not changed it meanwhile, and else asks again. Choose runs
// while s.mu is held. It returns a nil value if there is nothing to write.
func (s *Store) swap(ctx context.Context, choose func() (n int, value []byte, err error)) error {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	if err := s.beginWriting(ctx); err != nil {
		return err
	}
	defer s.endWriting()

	for {
		s.lock()
		n, value, err := choose()
		read := s.read(n)
		reads := []commit.Read{read}
		if n > 0 {
			reads = append(reads, s.read(0)) // for Fence
		}
		s.mu.Unlock()

		if value == nil {
			return err
		}

		version, err := s.Blocks.Write(ctx, reads, []commit.Write{{Key: read.Key, Value: value}})
		if err == nil {
			delete(s.doubted, n)
			s.lock()
			if n >= len(s.records) || s.records[n].version == read.Version { // this silo's replica is behind
				s.set(n, version, value)
			}
			s.mu.Unlock()

			s.wake()
			return nil
		}

		if !errors.Is(err, host.ErrStale) {
			s.doubted[n] = struct{}{}
			return fmt.Errorf("writing a dead letter: %w", err)
		}

		if err := s.catchUp(ctx); err != nil {
			return err
		}
	}
}

// read returns the version of a record that this silo knows. s.mu is held.
func (s *Store) read(n int) commit.Read {
	read := commit.Read{Key: keyOf(n)}
	if n < len(s.records) {
		read.Version = s.records[n].version
	}
	return read
}

func (s *Store) beginWriting(ctx context.Context) error {
	select {
	case s.writing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("waiting for other changes of dead letters: %w", context.Cause(ctx))
	}
}

func (s *Store) endWriting() { <-s.writing }

// Settle returns when each failed write of this store has arrived, or never will. It gives their records new versions, so a
// write that is still on its way fails its compare-and-swap.
func (s *Store) Settle(ctx context.Context) error {
	if err := s.beginWriting(ctx); err != nil {
		return err
	}
	defer s.endWriting()

	for n := range s.doubted {
		if err := s.Blocks.Swap(ctx, keyOf(n), unchanged); err != nil {
			return fmt.Errorf("settling a dead letter: %w", err)
		}
		delete(s.doubted, n)
	}

	return nil
}

// Fence returns when each letter of a silo that was removed before the call has arrived, or never will. That includes the
// earlier incarnations of a silo. Nobody can ask those to Settle.
//
// Such a silo has lost its lease before the first record gets its new version. So it has either read the old version, which the
// ledger refuses, or it finds in Keep that it has no lease.
func (s *Store) Fence(ctx context.Context) error {
	if err := s.Blocks.Swap(ctx, keyOf(0), unchanged); err != nil {
		return fmt.Errorf("stopping the dead letters of removed silos: %w", err)
	}
	return nil
}

// unchanged is a change that only gives a record a new version.
func unchanged(stored []byte) ([]byte, error) {
	if len(stored) == 0 {
		return []byte(vacant), nil
	}
	return stored, nil
}

func (s *Store) catchUp(ctx context.Context) error {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	if err := s.CatchUp(ctx); err != nil {
		return fmt.Errorf("dead letters require a majority of the silos: %w", err)
	}

	return nil
}

// Keep stores a letter, and returns when it is durable. It does nothing if the letter is there already. After an error, such
// as wire.ErrNoRoom, the caller still has the work.
func (s *Store) Keep(ctx context.Context, given wire.Letter) error {
	l := &letter{Letter: given, id: idOf(&given), givenUp: time.Now()}
	return s.swap(ctx, func() (int, []byte, error) {
		switch {
		case s.byID[l.id] != nil:
			return 0, nil, nil
		case !s.Leased(): // Fence requires that this is asked after the versions were read
			return 0, nil, errNoLease
		case !s.hasRoom(l.method()), l.Source == wire.FromTick && s.ticks[reminder{l.Grain, l.Method}] >= ticksPerGrain:
			return 0, nil, wire.ErrNoRoom
		}

		n := slices.IndexFunc(s.records, func(r record) bool { return r.letter == nil })
		if n < 0 {
			n = len(s.records)
		}

		return n, l.encode(), nil
	})
}

// Has says whether this silo's replica has the letter that Keep would store.
func (s *Store) Has(l wire.Letter) bool {
	s.lock()
	defer s.mu.Unlock()
	return len(s.byID) > 0 && s.byID[idOf(&l)] != nil
}

// Of returns the ids of letters in this silo's replica: the durable calls from or to some grains, and their ticks and events.
func (s *Store) Of(grains []wire.ID) (calls, others []string) {
	s.lock()
	all := maps.Clone(s.byID)
	s.mu.Unlock()

	keepers := map[string][]wire.ID{}
	for _, id := range grains {
		hash, _ := callKey(wire.WithPost(context.Background(), id, wire.Reminder{}))
		keepers[hash] = append(keepers[hash], id)
	}

	for id, l := range all {
		switch to := slices.Contains(grains, l.Grain); {
		case to && l.Source == wire.FromCall, l.wasKeptBy(keepers):
			calls = append(calls, id)
		case to:
			others = append(others, id)
		}
	}

	return calls, others
}

// TakeBack removes the letter that Keep would store.
func (s *Store) TakeBack(ctx context.Context, l wire.Letter) error {
	return s.change(ctx, idOf(&l), func(letter) []byte { return []byte(vacant) })
}

// List returns the letters that a query selects.
func (s *Store) List(ctx context.Context, q cluster.DeadLetterQuery) (cluster.DeadLetterPage, error) {
	page := cluster.DeadLetterPage{Letters: []cluster.DeadLetter{}}
	if err := s.catchUp(ctx); err != nil {
		return page, err
	}

	selected := map[string]*letter{}
	s.lock()

	for _, r := range s.records {
		if r.letter == nil || !r.letter.matches(&q) {
			continue
		}

		if at := r.letter.cursor(); at > q.After {
			selected[at] = r.letter
		}

		page.Total++
	}
	s.mu.Unlock()

	if q.Limit <= 0 {
		q.Limit = usualPage
	}

	order := slices.Sorted(maps.Keys(selected))
	if limit := min(q.Limit, largestPage); len(order) > limit {
		order, page.Next = order[:limit], order[limit-1]
	}

	for _, at := range order {
		shown := selected[at].shown()
		if q.ID != "" {
			shown.Args = slices.Clone(selected[at].Args)
		}
		page.Letters = append(page.Letters, shown)
	}

	return page, nil
}

// Retry orders one more try of each letter, and returns the ids that no letter has.
func (s *Store) Retry(ctx context.Context, ids []string) (missing []string, err error) {
	return s.each(ctx, ids, func(l letter) []byte {
		if l.retry != 0 {
			return nil
		}
		l.retry = rand.Uint64() | 1
		return l.encode()
	})
}

// Drop removes letters, and returns the ids that no letter has.
func (s *Store) Drop(ctx context.Context, ids []string) (missing []string, err error) {
	return s.each(ctx, ids, func(letter) []byte { return []byte(vacant) })
}

// each replaces letters by what change returns, unless that is nil. It begins with the oldest.
func (s *Store) each(ctx context.Context, ids []string, change func(letter) []byte) (missing []string, err error) {
	if err := s.catchUp(ctx); err != nil {
		return nil, err
	}

	found := map[string]string{}
	s.lock()

	for _, id := range ids {
		if l := s.byID[id]; l != nil {
			found[l.cursor()] = id
		} else {
			missing = append(missing, id)
		}
	}
	s.mu.Unlock()

	for _, at := range slices.Sorted(maps.Keys(found)) {
		if err := s.change(ctx, found[at], change); err != nil {
			return missing, err
		}
	}

	return missing, nil
}

func (s *Store) change(ctx context.Context, id string, change func(letter) []byte) error {
	return s.swap(ctx, func() (int, []byte, error) {
		if l := s.byID[id]; l != nil {
			return l.record, change(*l), nil
		}
		return 0, nil, nil
	})
}

// Examine reports the letters.
func (s *Store) Examine(f *wire.Findings) {
	s.noting.Report(f, wire.Trouble{
		Area: wire.AreaDeadLetter,
		Name: "retries",
		What: "the result of a retry cannot be stored",
		Next: "Check that a majority of the silos is up",
	})

	if !s.Reports() {
		return
	}

	s.lock()
	defer s.mu.Unlock()

	oldest := map[method]*letter{}
	for _, r := range s.records {
		if l := r.letter; l != nil && (oldest[l.method()] == nil || l.givenUp.Before(oldest[l.method()].givenUp)) {
			oldest[l.method()] = l
		}
	}

	for m, amount := range s.methods {
		name := m.kind + "." + m.name
		f.Figure("martinelli_dead_letters", "Events, durable calls and ticks that were given up. One silo reports those of the whole cluster.",
			float64(amount.Letters), "source", m.source, "name", name)
		l := oldest[m]
		if l == nil {
			continue
		}

		t := wire.Trouble{
			Area: wire.AreaDeadLetter, Name: name, What: m.source + "s were given up", Count: amount.Letters, Since: l.givenUp,
			Next:  "List them with siloctl dead-letters, fix the cause, and run siloctl dead-letters retry",
			Cause: l.Grain.String() + ": " + l.Error,
		}

		if !s.hasRoom(m) {
			t.What += ", and there is no room for more"
		}

		f.Trouble(t)
	}
}
