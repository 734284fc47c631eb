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
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

const (
	// The buffers of a silo share totalBufferBytes, but each gets at least minBufferBytes.
	totalBufferBytes, minBufferBytes = 64 << 20, 4 << 20
	// retentionMinutes is how long a buffer keeps an entry, and how long it outlasts its last reader.
	retentionMinutes = 15
	// notifyEvery is how often the other silos are notified that there is a reader.
	notifyEvery = time.Second
	// waitTimeout is how long a request waits for the ledger. It is longer than the ledgers take to finish a prepare (one
	// ledger's part of a two-phase commit) whose transaction was interrupted.
	waitTimeout = 5 * time.Second
)

// Config is what [Feeds] depends on.
type Config struct {
	Self    *identity.Self
	Life    *lifetime.Life
	Ledgers *ledgers.Set
	Blocks  *txnhost.Coordinator
}

// Feeds serves the change feed, by which administrators follow what the ledgers commit. While there is a reader, it keeps a
// buffer of the latest entries of each replica.
type Feeds struct {
	Config

	mu           sync.Mutex                       // acquired before the locks of ledgers
	buffers      map[*commit.Ledger]*changeBuffer // nil while there is no reader
	lastRead     time.Time                        // the time of the last read
	lastNotified time.Time                        // when the other silos were last notified of a read
}

// New returns the Feeds of an incarnation. It starts nothing.
func New(c Config) *Feeds { return &Feeds{Config: c} }

// Answer answers an administrator, or another silo. After an error another replica may answer.
func (s *Feeds) Answer(ctx context.Context, q records.FeedRequest) (*records.FeedReply, error) {
	reply := &records.FeedReply{Cluster: s.Ledgers.Cluster}
	if q.Op == records.FeedSchemas {
		s.Ledgers.Ledger.Records(func(w commit.Write) {
			if kind, elsewhere := txnhost.HomeOf(w); elsewhere {
				reply.Provided = append(reply.Provided, kind)
			}
		})

		return reply, nil
	}

	r, buffer := s.keepBuffers(q.Ledger)
	switch {
	case q.Op == records.FeedKeep:
		return reply, nil
	case r == nil:
		return nil, fmt.Errorf("it has no replica of ledger %d", q.Ledger)
		// Only the requests for ledger 0 are passed on. One is enough, because keepBuffers starts the buffers of all ledgers.
	case q.Ledger == 0:
		s.notifyOthers()
	}

	leader, _ := s.Self.LeaderIn(r.Group)
	reply.Leader = leader.Addr
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()

	switch q.Op {
	case records.FeedBegin:
		_, err := s.catchUp(ctx, r, false)
		reply.Reached = buffer.end()
		return reply, err
	case records.FeedRead:
		return reply, s.readBuffer(ctx, r, buffer, q, reply)
	case records.FeedCopy:
		return reply, copyPage(ctx, r, q, reply)
	}

	return nil, fmt.Errorf("%.50q is not a step of a feed that this build knows", q.Op)
}

// readBuffer answers records.FeedRead with a page of the entries after q.After. It first waits for the position q.Until. If that
// is 0, it catches up, and tells the reader which position that was. The reply has Lost set if the buffer does not contain
// q.After.
func (s *Feeds) readBuffer(ctx context.Context, r *ledgers.Replica, buffer *changeBuffer, q records.FeedRequest, reply *records.FeedReply) (err error) {
	reply.Until = q.Until
	if q.Until == 0 {
		reply.Until, err = s.catchUp(ctx, r, q.Settled) // Settled asks to wait for the prepares too
	} else {
		err = awaitPosition(ctx, r, q.Until)
	}

	if err != nil {
		return err
	}

	entries, reached, ok := buffer.page(q.After)
	reply.Entries = filterByKinds(entries, q.Kinds)
	reply.Reached = reached
	reply.Lost = !ok

	return nil
}

// catchUp waits until a replica has everything that is committed now, and returns its position. With awaitPrepares it also waits
// until the prepares that the replica has now are finished.
func (s *Feeds) catchUp(ctx context.Context, r *ledgers.Replica, awaitPrepares bool) (uint64, error) {
	pos, err := s.Blocks.Position(ctx, r.Number)
	if err == nil {
		err = awaitPosition(ctx, r, pos)
	}
	if err == nil && awaitPrepares {
		err = r.Ledger.AwaitPrepared(ctx)
	}

	return r.Ledger.Pos(), err
}

// awaitPosition waits until a replica has applied a position.
func awaitPosition(ctx context.Context, r *ledgers.Replica, pos uint64) error {
	if err := r.Group.WaitApplied(ctx, pos); err != nil {
		return err
	}
	if r.Ledger.Pos() < pos || r.Ledger.Halted() != nil {
		return fmt.Errorf("its replica of ledger %d has halted", r.Number)
	}

	return nil
}

// copyPage answers records.FeedCopy with a page of the current states of one kind. It leaves out the duplicates of external
// states that package indexes keeps in the ledgers.
func copyPage(ctx context.Context, r *ledgers.Replica, q records.FeedRequest, reply *records.FeedReply) error {
	if err := awaitPosition(ctx, r, q.After.Pos); err != nil {
		return err
	}

	from := q.From.StateKey()
	scanRange := commit.OfKind(q.From.Kind)
	remainingBytes := records.FeedPage
	scanRange.From = from.Grain.Key()
	scanRange.Sorted = true

	return r.Ledger.Scan(scanRange, func(w commit.Write) bool {
		// The scan begins at the grain of q.From, so it skips that grain's earlier states. Next is the first state that does not
		// fit into the page.
		switch state := records.StoredOf(w); {
		case w.Key.Compare(from) < 0, commit.IsCopy(w.Key.State):
		case remainingBytes > 0:
			reply.States, remainingBytes = append(reply.States, state), remainingBytes-state.Size()
		default:
			reply.Next = &records.Stored{Kind: state.Kind, Key: state.Key, Number: state.Number}
		}

		return reply.Next == nil
	})
}

// keepBuffers records that there is a reader, and gives each replica a buffer. It returns the replica and the buffer of one
// ledger, or nil.
func (s *Feeds) keepBuffers(number int) (replica *ledgers.Replica, replicaBuffer *changeBuffer) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.lastRead = time.Now()
	if s.buffers == nil {
		s.buffers = map[*commit.Ledger]*changeBuffer{}
		go func() { // ends with the incarnation, or after the last reader
			for backoff.Sleep(s.Life.Context(), time.Minute) && s.expireEntries() {
			}
		}()
	}

	all := s.Ledgers.All()
	for ledger := range s.buffers {
		if !slices.ContainsFunc(all, func(r *ledgers.Replica) bool { return r.Ledger == ledger }) {
			delete(s.buffers, ledger) // the replica has moved away
		}
	}

	limit := max(totalBufferBytes/len(all), minBufferBytes)
	for _, r := range all {
		buffer := s.buffers[r.Ledger]
		if buffer == nil {
			buffer = &changeBuffer{limit: limit}
			s.buffers[r.Ledger] = buffer
			r.Ledger.SetTrail(buffer)
		}

		buffer.resize(limit)
		if r.Number == number {
			replica = r
			replicaBuffer = buffer
		}
	}

	return replica, replicaBuffer
}

// Erase removes the values of some grains from the buffers, as far as the replicas have applied their deletion.
func (s *Feeds) Erase(grains []wire.ID) {
	erased := map[wire.ID]bool{}
	for _, id := range grains {
		erased[id] = true
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	for _, buffer := range s.buffers {
		buffer.erase(erased)
	}
}

// expireEntries is called once per minute. It drops old entries, and drops the buffers if there has been no reader for too long.
// It reports whether there are still buffers.
func (s *Feeds) expireEntries() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	hasReader := time.Since(s.lastRead) < retentionMinutes*time.Minute
	for ledger, buffer := range s.buffers {
		buffer.expire(retentionMinutes)
		if !hasReader {
			ledger.SetTrail(nil)
		}
	}

	if !hasReader {
		s.buffers = nil
	}

	return hasReader
}

// notifyOthers makes all silos keep buffers.
func (s *Feeds) notifyOthers() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if time.Since(s.lastNotified) < notifyEvery {
		return
	}

	s.lastNotified = time.Now()
	request, _ := json.Marshal(records.Request{Feed: &records.FeedRequest{Op: records.FeedKeep}}) // cannot fail: it encodes only numbers and strings
	for _, m := range s.Self.Views.Current().Living() {
		if m.ID == s.Self.ID {
			continue
		}

		go func() {
			ctx, cancel := context.WithTimeout(s.Life.Context(), waitTimeout)
			defer cancel()
			_, _ = s.Self.Peers.With(link.ServiceRecords).Request(ctx, m.ID, request) // on failure, a later read notifies it again
		}()
	}
}
