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
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file keeps an in-memory index of all dead letters, and changes their records: each dead letter is stored in a numbered,
// reusable record of the ledger. The ledger reports each write (onWrites), and lockAndRefresh applies those writes to the index
// before any use. All changes of dead letters go through swap, which is a compare-and-swap that runs one at a time on each silo.
// Settle and Fence ensure that no write is still in flight, so that no dead letter arrives after a deletion.

// Config holds the dependencies and limits of a Store.
type Config struct {
	Ledger *commit.Ledger
	Blocks Writer       // commits transactions
	Views  *view.Holder // the current membership
	Kinds  map[string]wire.Kind
	Engine wire.Engine // makes the calls that retry dead letters
	// CatchUp waits until Ledger has applied everything that was committed before the call.
	CatchUp func(ctx context.Context) error
	// Holds reports whether this silo serves a grain.
	Holds func(id wire.ID) bool
	// Leased reports whether this silo has a lease now, and so has not been removed.
	Leased func() bool
	// Reports returns true on the one silo that reports the dead letters of the whole cluster.
	Reports func() bool
	Logger  *slog.Logger
	// Room is the cluster's capacity for dead letters. The default is 16,384 dead letters and 64 MiB.
	Room Amount
}

// Writer is the part of the transaction coordinator (Coordinator in package txn/host) that a Store uses.
type Writer interface {
	Write(context.Context, []commit.Read, []commit.Write) (commit.Attempt, error)
	Swap(ctx context.Context, key commit.StateKey, change func(stored []byte) ([]byte, error)) error
}

// Amount is a number of dead letters and their total size.
type Amount struct{ Letters, Bytes int }

func (a *Amount) add(l *deadLetter, sign int) {
	a.Letters = a.Letters + sign
	a.Bytes = a.Bytes + sign*l.size
}

const (
	// ticksPerGrain limits the dead letters of one reminder. A reminder that fails every second would otherwise use up the capacity
	// that other failed work needs.
	ticksPerGrain = 100
	// The default and the maximum number of dead letters in a page of List.
	defaultPageSize, maxPageSize = 100, 1000
)

var errNoLease = errors.New("this silo has no lease, so it keeps no dead letter. Check that it reaches a majority of the silos")

// Store manages the dead letters on one silo. It runs until Stop is called. Its methods may be called from any goroutine.
type Store struct {
	Config
	lifetime context.Context
	cancel   context.CancelFunc
	unwatch  []func()
	running  sync.WaitGroup
	changed  chan struct{}    // capacity one: a second signal would add nothing
	writing  chan struct{}    // capacity one: a lock that is held during requests to the ledger
	inDoubt  map[int]struct{} // the records whose last write has failed, but may still commit; guarded by writing

	dirtyMu   sync.Mutex       // the ledger takes dirtyMu while it holds its own lock
	dirty     map[int]struct{} // the records that were written since the last lockAndRefresh
	reloadAll bool             // all records must be read again: at the start, and after a snapshot

	mu           sync.Mutex
	records      []record // indexed by record number
	byID         map[string]*deadLetter
	total        Amount
	methods      map[method]*Amount
	ticks        map[reminder]int
	toRetry      map[*deadLetter]struct{} // the dead letters with a requested retry
	retrying     map[wire.ID]bool         // the grains for which this silo is currently retrying a dead letter
	resultWrites wire.Failing             // tracks failures to store the results of retries
}

type record struct {
	version    commit.Attempt
	deadLetter *deadLetter // nil if the record is vacant
}

type method struct{ source, kind, name string }

type reminder struct {
	grain  wire.ID
	method string
}

func (l *deadLetter) method() method { return method{l.Source, l.Grain.Kind(), l.Method} }

// Open starts a store.
func Open(c Config) *Store {
	if c.Room == (Amount{}) {
		c.Room = Amount{16 << 10, 64 << 20}
	}

	s := &Store{
		Config: c, changed: make(chan struct{}, 1), writing: make(chan struct{}, 1), dirty: map[int]struct{}{}, inDoubt: map[int]struct{}{}, reloadAll: true,
		byID: map[string]*deadLetter{}, methods: map[method]*Amount{}, ticks: map[reminder]int{}, toRetry: map[*deadLetter]struct{}{},
		retrying: map[wire.ID]bool{},
	}

	s.lifetime, s.cancel = context.WithCancel(context.Background())
	s.unwatch = []func(){c.Ledger.WatchWrites(s.onWrites), c.Views.Subscribe(func(*view.Table) { s.wake() })}
	s.running.Go(s.run)

	return s
}

// Stop cancels the running retries. The silos that serve their grains next will repeat them.
func (s *Store) Stop(context.Context) error {
	for _, unwatch := range s.unwatch {
		unwatch()
	}

	s.cancel()
	s.running.Wait()
	return nil
}

func (s *Store) wake() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// onWrites is called by the ledger under the ledger's lock, with nil after a snapshot. It must not read the ledger, so it only
// marks the records that need to be read.
func (s *Store) onWrites(writes []commit.Write) {
	if writes == nil {
		s.dirtyMu.Lock()
		s.reloadAll = true
		s.dirtyMu.Unlock()
		s.wake()
	}

	for i := range writes {
		if key := &writes[i].Key; key.State == wire.PlaceState && key.Grain.Kind() == recordsKind {
			n, _ := strconv.Atoi(key.Grain.Key())
			s.dirtyMu.Lock()
			s.dirty[n] = struct{}{}
			s.dirtyMu.Unlock()
			s.wake()
		}
	}
}

// lockAndRefresh locks mu, and updates the index with the writes that the ledger has applied.
func (s *Store) lockAndRefresh() {
	s.mu.Lock()
	s.dirtyMu.Lock()
	dirty := s.dirty
	reloadAll := s.reloadAll
	s.dirty = map[int]struct{}{}
	s.reloadAll = false
	s.dirtyMu.Unlock()

	for n := 0; reloadAll; n++ {
		version, value, exists := s.Ledger.Get(keyOf(n))
		if !exists && n >= len(s.records) {
			break
		}
		s.index(n, version, value)
	}

	for n := range dirty {
		version, value, _ := s.Ledger.Get(keyOf(n))
		s.index(n, version, value)
	}
}

// index updates the index with the value of record n. The caller holds s.mu.
func (s *Store) index(n int, version commit.Attempt, value []byte) {
	for len(s.records) <= n {
		s.records = append(s.records, record{})
	}

	if old := s.records[n].deadLetter; old != nil {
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
	if err != nil { // an unreadable dead letter stays in the index, so that it can be dropped
		l.id, l.retry, l.Error = "record-"+strconv.Itoa(n), 0, "this build cannot read the dead letter: "+err.Error()
	}

	s.byID[l.id] = l
	s.count(l, 1)
	if l.retry != 0 {
		s.toRetry[l] = struct{}{}
	}
}

func (s *Store) count(l *deadLetter, sign int) {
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

// hasCapacity reports whether a method may have another dead letter. A method may use at most as much capacity as is still free,
// which is half of the total if no other method has dead letters. The caller holds s.mu.
func (s *Store) hasCapacity(m method) bool {
	var used Amount
	if a := s.methods[m]; a != nil {
		used = *a
	}
	return used.Letters < s.Room.Letters-s.total.Letters && used.Bytes < s.Room.Bytes-s.total.Bytes
}

// swap writes the record that choose returns. If the record has changed in the ledger meanwhile, swap calls choose again. choose
// runs while s.mu is held, and returns a nil value if there is nothing to write.
func (s *Store) swap(ctx context.Context, choose func() (n int, value []byte, err error)) error {
	ctx, cancel := link.Bounded(ctx) // adds the default timeout if ctx has no deadline
	defer cancel()

	if err := s.beginWriting(ctx); err != nil {
		return err
	}
	defer s.endWriting()

	for {
		s.lockAndRefresh()
		n, value, err := choose()
		read := s.versionRead(n)
		reads := []commit.Read{read}
		if n > 0 {
			reads = append(reads, s.versionRead(0)) // for Fence
		}
		s.mu.Unlock()

		if value == nil {
			return err
		}

		version, err := s.Blocks.Write(ctx, reads, []commit.Write{{Key: read.Key, Value: value}})
		if err == nil {
			delete(s.inDoubt, n)
			s.lockAndRefresh()
			if n >= len(s.records) || s.records[n].version == read.Version { // this silo's replica is behind
				s.index(n, version, value)
			}
			s.mu.Unlock()

			s.wake()
			return nil
		}

		if !errors.Is(err, txnhost.ErrStale) {
			s.inDoubt[n] = struct{}{}
			return fmt.Errorf("writing a dead letter: %w", err)
		}

		if err := s.catchUp(ctx); err != nil {
			return err
		}
	}
}

// versionRead returns a read of record n, at the version that this silo knows. The caller holds s.mu.
func (s *Store) versionRead(n int) commit.Read {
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

// Settle returns once each failed write of this store has either committed or can no longer commit. It gives the records of those
// writes new versions, so that a write that is still in flight fails its compare-and-swap.
func (s *Store) Settle(ctx context.Context) error {
	if err := s.beginWriting(ctx); err != nil {
		return err
	}
	defer s.endWriting()

	for n := range s.inDoubt {
		if err := s.Blocks.Swap(ctx, keyOf(n), keepValue); err != nil {
			return fmt.Errorf("resolving an in-doubt write of a dead letter: %w", err)
		}
		delete(s.inDoubt, n)
	}

	return nil
}

// Fence returns once each dead letter written by a silo that was removed before the call has either committed or can no longer
// commit. That includes the earlier incarnations of a silo. Removed silos cannot be asked to call Settle.
//
// Such a silo has lost its lease before the first record gets its new version. So either it has read the old version, and the
// ledger refuses its write, or it finds in Keep that it has no lease.
func (s *Store) Fence(ctx context.Context) error {
	if err := s.Blocks.Swap(ctx, keyOf(0), keepValue); err != nil {
		return fmt.Errorf("fencing off dead-letter writes from removed silos: %w", err)
	}
	return nil
}

// keepValue is a change function that keeps a record's value, so that the write only gives the record a new version.
func keepValue(stored []byte) ([]byte, error) {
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

// Keep stores a dead letter, and returns once it is durable. It does nothing if the dead letter already exists. After an error,
// such as wire.ErrNoRoom, the caller is still responsible for the work.
func (s *Store) Keep(ctx context.Context, work wire.Letter) error {
	l := &deadLetter{Letter: work, id: idOf(&work), givenUp: time.Now()}
	return s.swap(ctx, func() (int, []byte, error) {
		switch {
		case s.byID[l.id] != nil:
			return 0, nil, nil
		case !s.Leased(): // Fence relies on this check coming after the versions were read
			return 0, nil, errNoLease
		case !s.hasCapacity(l.method()), l.Source == wire.FromTick && s.ticks[reminder{l.Grain, l.Method}] >= ticksPerGrain:
			return 0, nil, wire.ErrNoRoom
		}

		n := slices.IndexFunc(s.records, func(r record) bool { return r.deadLetter == nil })
		if n < 0 {
			n = len(s.records)
		}

		return n, l.encode(), nil
	})
}

// Has reports whether this silo's replica has the dead letter that Keep would store.
func (s *Store) Has(l wire.Letter) bool {
	s.lockAndRefresh()
	defer s.mu.Unlock()
	return len(s.byID) > 0 && s.byID[idOf(&l)] != nil
}

// Of returns the ids of the dead letters in this silo's replica that involve the given grains. calls are the durable calls from
// or to those grains, and others are their ticks and events.
func (s *Store) Of(grains []wire.ID) (calls, others []string) {
	s.lockAndRefresh()
	all := maps.Clone(s.byID)
	s.mu.Unlock()

	byHash := map[string][]wire.ID{}
	for _, id := range grains {
		// WithPost derives the key of a durable call that this grain has stored.
		hash, _ := callKey(wire.WithPost(context.Background(), id, wire.Reminder{}))
		byHash[hash] = append(byHash[hash], id)
	}

	for id, l := range all {
		switch isTarget := slices.Contains(grains, l.Grain); {
		case isTarget && l.Source == wire.FromCall, l.wasStoredBy(byHash):
			calls = append(calls, id)
		case isTarget:
			others = append(others, id)
		}
	}

	return calls, others
}

// TakeBack removes the dead letter that Keep would store for l.
func (s *Store) TakeBack(ctx context.Context, l wire.Letter) error {
	return s.change(ctx, idOf(&l), func(deadLetter) []byte { return []byte(vacant) })
}

// List returns the dead letters that a query selects.
func (s *Store) List(ctx context.Context, q cluster.DeadLetterQuery) (cluster.DeadLetterPage, error) {
	page := cluster.DeadLetterPage{Letters: []cluster.DeadLetter{}}
	if err := s.catchUp(ctx); err != nil {
		return page, err
	}

	selected := map[string]*deadLetter{}
	s.lockAndRefresh()

	for _, r := range s.records {
		if r.deadLetter == nil || !r.deadLetter.matches(&q) {
			continue
		}

		if cursor := r.deadLetter.cursor(); cursor > q.After {
			selected[cursor] = r.deadLetter
		}

		page.Total++
	}
	s.mu.Unlock()

	if q.Limit <= 0 {
		q.Limit = defaultPageSize
	}

	cursors := slices.Sorted(maps.Keys(selected))
	if limit := min(q.Limit, maxPageSize); len(cursors) > limit {
		cursors, page.Next = cursors[:limit], cursors[limit-1]
	}

	for _, cursor := range cursors {
		entry := selected[cursor].toDeadLetter()
		if q.ID != "" {
			entry.Args = slices.Clone(selected[cursor].Args)
		}
		page.Letters = append(page.Letters, entry)
	}

	return page, nil
}

// Retry requests one more attempt for each dead letter, and returns the ids that match no dead letter.
func (s *Store) Retry(ctx context.Context, ids []string) (missing []string, err error) {
	return s.changeEach(ctx, ids, func(l deadLetter) []byte {
		if l.retry != 0 {
			return nil
		}
		l.retry = rand.Uint64() | 1
		return l.encode()
	})
}

// Drop removes dead letters, and returns the ids that match no dead letter.
func (s *Store) Drop(ctx context.Context, ids []string) (missing []string, err error) {
	return s.changeEach(ctx, ids, func(deadLetter) []byte { return []byte(vacant) })
}

// changeEach replaces each dead letter by the result of change, unless that result is nil. It begins with the oldest dead letter.
func (s *Store) changeEach(ctx context.Context, ids []string, change func(deadLetter) []byte) (missing []string, err error) {
	if err := s.catchUp(ctx); err != nil {
		return nil, err
	}

	found := map[string]string{}
	s.lockAndRefresh()

	for _, id := range ids {
		if l := s.byID[id]; l != nil {
			found[l.cursor()] = id
		} else {
			missing = append(missing, id)
		}
	}
	s.mu.Unlock()

	for _, cursor := range slices.Sorted(maps.Keys(found)) {
		if err := s.change(ctx, found[cursor], change); err != nil {
			return missing, err
		}
	}

	return missing, nil
}

func (s *Store) change(ctx context.Context, id string, change func(deadLetter) []byte) error {
	return s.swap(ctx, func() (int, []byte, error) {
		if l := s.byID[id]; l != nil {
			return l.record, change(*l), nil
		}
		return 0, nil, nil
	})
}

// Examine reports health warnings and metrics about the dead letters.
func (s *Store) Examine(f *wire.Findings) {
	s.resultWrites.Report(f, wire.Trouble{
		Area: wire.AreaDeadLetter,
		Name: "retries",
		What: "the result of a retry cannot be stored",
		Next: "Check that a majority of the silos is up",
	})

	if !s.Reports() {
		return
	}

	s.lockAndRefresh()
	defer s.mu.Unlock()

	oldest := map[method]*deadLetter{}
	for _, r := range s.records {
		if l := r.deadLetter; l != nil && (oldest[l.method()] == nil || l.givenUp.Before(oldest[l.method()].givenUp)) {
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

		if !s.hasCapacity(m) {
			t.What += ", and there is no room for more"
		}

		f.Trouble(t)
	}
}
