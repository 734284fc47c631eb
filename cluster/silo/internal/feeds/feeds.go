package feeds

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

const (
	// The trails of a silo share trailBytes, and each has leastTrail at least.
	trailBytes, leastTrail = 64 << 20, 4 << 20
	// keptMinutes is how long a trail keeps an entry, and how long it outlasts its last reader.
	keptMinutes = 15
	// spreadEvery is how often the other silos hear that somebody reads.
	spreadEvery = time.Second
	// patience is how long a request waits for the ledger. It outlasts the recovery of a prepare.
	patience = 5 * time.Second
)

// Config is what [Feeds] depends on.
type Config struct {
	Self    *identity.Self
	Life    *lifetime.Life
	Ledgers *ledgers.Set
	Blocks  *blocks.Coordinator
}

// Feeds has the trails of an incarnation.
type Feeds struct {
	Config

	mu     sync.Mutex                // before those of ledgers
	trails map[*commit.Ledger]*trail // nil while nobody reads
	read   time.Time                 // when somebody last read
	spread time.Time                 // when the other silos were last told of that
}

// New returns the Feeds of an incarnation. It starts nothing.
func New(c Config) *Feeds { return &Feeds{Config: c} }

// Answer answers an administrator, or another silo. After an error another replica may answer.
func (s *Feeds) Answer(ctx context.Context, q records.FeedRequest) (*records.FeedReply, error) {
	reply := &records.FeedReply{Cluster: s.Ledgers.Cluster}
	if q.Op == records.FeedSchemas {
		s.Ledgers.Ledger.Records(func(w commit.Write) {
			if kind, elsewhere := blocks.HomeOf(w); elsewhere {
				reply.Provided = append(reply.Provided, kind)
			}
		})

		return reply, nil
	}

	r, t := s.keep(q.Ledger)
	switch {
	case q.Op == records.FeedKeep:
		return reply, nil
	case r == nil:
		return nil, fmt.Errorf("it has no replica of ledger %d", q.Ledger)
	// Only the requests for ledger 0 are passed on. One is enough, because keep starts the trails of all ledgers.
	case q.Ledger == 0:
		s.tellOthers()
	}

	leader, _ := s.Self.LeaderIn(r.Group)
	reply.Leader = leader.Addr
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	switch q.Op {
	case records.FeedBegin:
		_, err := s.catchUp(ctx, r, false)
		reply.Reached = t.end()
		return reply, err
	case records.FeedRead:
		return reply, s.readTrail(ctx, r, t, q, reply)
	case records.FeedCopy:
		return reply, copyPage(ctx, r, q, reply)
	}

	return nil, fmt.Errorf("%.50q is no step of a feed that this build knows", q.Op)
}

// readTrail answers records.FeedRead with a page of the entries after q.After. It first waits for the position q.Until. If
// that is 0, it catches up, and tells the reader which position that was. Lost says that the trail does not pass q.After.
func (s *Feeds) readTrail(ctx context.Context, r *ledgers.Replica, t *trail, q records.FeedRequest, reply *records.FeedReply) (err error) {
	reply.Until = q.Until
	if q.Until == 0 {
		reply.Until, err = s.catchUp(ctx, r, q.Settled)
	} else {
		err = reach(ctx, r, q.Until)
	}

	if err != nil {
		return err
	}

	entries, reached, ok := t.page(q.After)
	reply.Entries = concerning(entries, q.Kinds)
	reply.Reached = reached
	reply.Lost = !ok

	return nil
}

// catchUp waits until a replica has all that is committed now, and returns its position. With settled it also waits until
// the prepares that the replica has now are finished.
func (s *Feeds) catchUp(ctx context.Context, r *ledgers.Replica, settled bool) (uint64, error) {
	pos, err := s.Blocks.Position(ctx, r.Number)
	if err == nil {
		err = reach(ctx, r, pos)
	}
	if err == nil && settled {
		err = r.Ledger.AwaitPrepared(ctx)
	}

	return r.Ledger.Pos(), err
}

// reach waits until a replica has applied a position.
func reach(ctx context.Context, r *ledgers.Replica, pos uint64) error {
	if err := r.Group.WaitApplied(ctx, pos); err != nil {
		return err
	}
	if r.Ledger.Pos() < pos || r.Ledger.Halted() != nil {
		return fmt.Errorf("its replica of ledger %d has halted", r.Number)
	}

	return nil
}

// copyPage answers records.FeedCopy with a page of the present states of one kind. It leaves out the copies that indexes
// keep.
func copyPage(ctx context.Context, r *ledgers.Replica, q records.FeedRequest, reply *records.FeedReply) error {
	if err := reach(ctx, r, q.After.Pos); err != nil {
		return err
	}

	from := q.From.StateKey()
	within := commit.OfKind(q.From.Kind)
	room := records.FeedPage
	within.From = from.Grain.Key()
	within.Sorted = true

	return r.Ledger.Scan(within, func(w commit.Write) bool {
		// The scan begins at the grain of q.From, so it skips that grain's earlier states. Next is the first state without
		// room.
		switch state := records.StoredOf(w); {
		case w.Key.Compare(from) < 0, commit.IsCopy(w.Key.State):
		case room > 0:
			reply.States, room = append(reply.States, state), room-state.Size()
		default:
			reply.Next = &records.Stored{Kind: state.Kind, Key: state.Key, Number: state.Number}
		}

		return reply.Next == nil
	})
}

// keep notes that somebody reads, and gives each replica a trail. It returns the replica and the trail of one ledger, or
// nil.
func (s *Feeds) keep(number int) (found *ledgers.Replica, its *trail) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.read = time.Now()
	if s.trails == nil {
		s.trails = map[*commit.Ledger]*trail{}
		go func() { // ends with the incarnation, or after the last reader
			for backoff.Sleep(s.Life.Context(), time.Minute) && s.age() {
			}
		}()
	}

	all := s.Ledgers.All()
	for ledger := range s.trails {
		if !slices.ContainsFunc(all, func(r *ledgers.Replica) bool { return r.Ledger == ledger }) {
			delete(s.trails, ledger) // the replica has moved away
		}
	}

	limit := max(trailBytes/len(all), leastTrail)
	for _, r := range all {
		t := s.trails[r.Ledger]
		if t == nil {
			t = &trail{limit: limit}
			s.trails[r.Ledger] = t
			r.Ledger.SetTrail(t)
		}

		t.resize(limit)
		if r.Number == number {
			found = r
			its = t
		}
	}

	return found, its
}

// Erase takes the values of some grains out of the trails, as far as the replicas have applied their deletion.
func (s *Feeds) Erase(grains []wire.ID) {
	erased := map[wire.ID]bool{}
	for _, id := range grains {
		erased[id] = true
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	for _, t := range s.trails {
		t.erase(erased)
	}
}

// age is called once a minute. It says whether there are still trails.
func (s *Feeds) age() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	isRead := time.Since(s.read) < keptMinutes*time.Minute
	for ledger, t := range s.trails {
		t.age(keptMinutes)
		if !isRead {
			ledger.SetTrail(nil)
		}
	}

	if !isRead {
		s.trails = nil
	}

	return isRead
}

// tellOthers has all silos keep trails.
func (s *Feeds) tellOthers() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if time.Since(s.spread) < spreadEvery {
		return
	}

	s.spread = time.Now()
	request, _ := json.Marshal(records.Request{Feed: &records.FeedRequest{Op: records.FeedKeep}}) // numbers and texts
	for _, m := range s.Self.Views.Current().Living() {
		if m.ID == s.Self.ID {
			continue
		}

		go func() {
			ctx, cancel := context.WithTimeout(s.Life.Context(), patience)
			defer cancel()
			_, _ = s.Self.Peers.With(link.ServiceRecords).Request(ctx, m.ID, request) // it is told again
		}()
	}
}
