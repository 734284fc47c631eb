package ledgers

import (
	"bytes"
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// In this file, the leader of a ledger answers link.OpFollow: it tells the silos that run an index what has changed. index.go is
// the client side. The first request for a field creates its feed, from a scan of the ledger and a watch of its writes. A
// subscriber polls with a cursor, and a request waits for up to longPollTimeout if nothing is new. Feeds exist only in memory, so
// a new leader sends everything again.
//
// The subscriber sends back the link.Cursor of the last reply:
//
//	Feed       the id of the feed; if it differs, the subscriber starts from scratch, and receives all states
//	Seq        the last change that the subscriber has
//	Began      the feed's seq when the subscriber started; the subscriber needs no earlier deletion
//	Position   the ledger's position; a leader that is behind it refuses, so the subscriber never sees older states

// field names one txn.State of all grains of a kind.
type field struct {
	kind   string
	number uint32
}

// feeds holds the feeds of one replica. Each feed is created on its first request.
type feeds struct {
	mu  sync.Mutex
	all map[field]*feed
}

// feed holds the newest value of a field for each grain, in the order of their last changes. So a single cursor first reads all
// existing values, and then the changes. Deletions are kept for a while. A cursor that has missed one starts from scratch.
type feed struct {
	id          uint64
	cancel      func()
	fillOnce    sync.Once
	lastRequest time.Time // the time of the last request by a subscriber; guarded by feeds.mu

	mu      sync.Mutex
	log     []feedEntry       // sorted by seq; superseded entries are dropped from time to time
	newest  map[string]uint64 // the seq of each key's newest entry
	seq     uint64
	stale   bool          // the ledger was restored, or is not watched any more
	changed chan struct{} // closed by the next change; nil while nobody waits

	filling bool // while set, deletions must be kept, or the scan would bring their states back
	// Deletions expire in two stages. lastDeleted is the seq of the last deletion. The deletions up to expiringUpTo are dropped
	// at nextExpiry, and those up to forgottenUpTo are already gone.
	lastDeleted, expiringUpTo, forgottenUpTo uint64
	nextExpiry                               time.Time
}

// feedEntry is one change in a feed, with its sequence number.
type feedEntry struct {
	seq uint64
	link.Change
}

// get returns the feed of a field, after filling it. The watch begins before the scan, so no write falls between the two. The
// scan skips the keys that the watch has already delivered, because those values are at least as new.
func (fs *feeds) get(ledger *commit.Ledger, target field) *feed {
	matches := func(w commit.Write) bool { return w.Key.State == target.number && w.Key.Grain.Kind() == target.kind }
	fs.mu.Lock()
	f := fs.all[target]
	if f == nil || f.isStale() {
		if f != nil {
			f.cancel()
		}

		created := &feed{id: rand.Uint64() | 1, newest: map[string]uint64{}, filling: true}
		created.cancel = ledger.WatchWrites(func(writes []commit.Write) { created.onWrites(writes, matches) })
		f = created

		if fs.all == nil {
			fs.all = map[field]*feed{}
		}

		fs.all[target] = f
	}

	f.lastRequest = time.Now()
	fs.mu.Unlock()

	f.fillOnce.Do(func() {
		err := ledger.Scan(commit.OfKind(target.kind), func(w commit.Write) bool {
			if matches(w) {
				f.mu.Lock()
				defer f.mu.Unlock()

				if f.newest[w.Key.Grain.Key()] == 0 { // otherwise it was written after the watch began
					f.put(link.Change{Key: w.Key.Grain.Key(), Value: w.Value})
				}

				return !f.stale
			}

			return true
		})
		if err != nil {
			f.onWrites(nil, nil)
		}

		f.mu.Lock()
		defer f.mu.Unlock()

		f.filling = false
	})

	return f
}

// dropIdle ends the feed of a field, if it has no subscribers any more.
func (fs *feeds) dropIdle(target field) {
	fs.mu.Lock()
	defer fs.mu.Unlock()

	if f := fs.all[target]; f != nil && time.Since(f.lastRequest) >= feedIdleTimeout {
		f.cancel()
		f.onWrites(nil, nil)
		delete(fs.all, target)
	}
}

// close drops all feeds.
func (fs *feeds) close() {
	fs.mu.Lock()
	defer fs.mu.Unlock()

	for _, f := range fs.all {
		f.cancel()
		f.onWrites(nil, nil)
	}

	fs.all = nil
}

func (f *feed) isStale() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stale
}

// onWrites adds the writes of one transaction to the feed. If writes is nil, it ends the feed.
func (f *feed) onWrites(writes []commit.Write, matches func(commit.Write) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	before := f.seq
	f.stale = f.stale || writes == nil

	for _, w := range writes {
		if matches(w) {
			f.put(link.Change{Key: w.Key.Grain.Key(), Value: bytes.Clone(w.Value), Deleted: w.Delete})
		}
	}

	f.expireDeletions()
	if f.changed != nil && (f.stale || f.seq > before) {
		close(f.changed)
		f.changed = nil
	}
}

// put appends a change, and drops the superseded entries when they make up most of the log. f.mu is held.
func (f *feed) put(c link.Change) {
	f.seq++
	f.log = append(f.log, feedEntry{f.seq, c})
	f.newest[c.Key] = f.seq

	if c.Deleted {
		f.lastDeleted = f.seq
	}
	if len(f.log) > 2*len(f.newest) {
		f.log = slices.DeleteFunc(f.log, func(e feedEntry) bool { return f.newest[e.Key] != e.seq })
	}
}

// expireDeletions drops the deletions that subscribers have had time to read. f.mu is held.
func (f *feed) expireDeletions() {
	if f.lastDeleted == f.forgottenUpTo || f.filling || time.Now().Before(f.nextExpiry) {
		return
	}

	f.forgottenUpTo, f.expiringUpTo, f.nextExpiry = f.expiringUpTo, f.lastDeleted, time.Now().Add(tuning.Get().DeletionTime)
	f.log = slices.DeleteFunc(f.log, func(e feedEntry) bool {
		if e.Deleted && e.seq <= f.forgottenUpTo && f.newest[e.Key] == e.seq {
			delete(f.newest, e.Key)
		}
		return f.newest[e.Key] != e.seq
	})
}

// page returns the changes after a cursor: about maxBytes of them, and at least one. If there are none, it also returns a channel
// that is closed at the next change.
func (f *feed) page(after link.Cursor, maxBytes int) (*link.LeaderReply, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.stale {
		return &link.LeaderReply{Status: link.LeaderRefused, Detail: "the replica is starting from scratch"}, nil
	}

	// A cursor of another feed starts from scratch, and so does a cursor that may have missed a deletion that has since expired.
	f.expireDeletions()
	if after.Feed != f.id || max(after.Seq, after.Began) < f.forgottenUpTo {
		after = link.Cursor{Feed: f.id, Began: f.seq}
	}

	reply := &link.LeaderReply{Status: link.LeaderOK, Next: after}
	start, _ := slices.BinarySearchFunc(f.log, after.Seq+1, func(e feedEntry, seq uint64) int { return cmp.Compare(e.seq, seq) })
	for _, e := range f.log[start:] {
		if f.newest[e.Key] != e.seq {
			continue
		}

		maxBytes -= len(e.Key) + len(e.Value) + changeOverhead
		if maxBytes < 0 && len(reply.Changes) > 0 {
			reply.More = true
			break
		}

		reply.Changes = append(reply.Changes, e.Change)
		reply.Next.Seq = e.seq
	}

	// Keep the deletions while a subscriber is still reading the initial states. Otherwise a slow subscriber would restart forever.
	if reply.More && after.Seq < after.Began {
		f.nextExpiry = time.Now().Add(tuning.Get().DeletionTime)
	}

	if len(reply.Changes) > 0 {
		return reply, nil
	}

	if f.changed == nil {
		f.changed = make(chan struct{})
	}

	return reply, f.changed
}

const (
	// changeOverhead is the maximum number of bytes that a change takes in a reply, in addition to its key and value.
	changeOverhead = 16
	// longPollTimeout is how long a request waits for a change: less than link.Leader waits for an answer.
	longPollTimeout = time.Second
	// feedIdleTimeout is the time without requests after which a feed is considered to have no subscriber.
	feedIdleTimeout = time.Minute
)

// answerPoll answers link.OpFollow, a long poll for the next changes in a feed, on the leader.
func (s *Leaders) answerPoll(ctx context.Context, r *Replica, q *link.LeaderRequest) *link.LeaderReply {
	if r.Ledger.Pos() < q.Follow.Position {
		return &link.LeaderReply{Status: link.LeaderRefused, Detail: "silo " + s.Self.Addr + " is behind another replica"}
	}

	f := r.feeds.get(r.Ledger, field{q.Key.Grain.Kind(), q.Key.State})
	maxBytes := min(s.MaxMessage, 256<<10)
	reply, changed := f.page(q.Follow, maxBytes)
	if changed != nil && q.Follow.Feed == f.id { // a new subscriber does not wait: it learns immediately that there is no state
		t := time.NewTimer(longPollTimeout)
		defer t.Stop()

		select {
		case <-changed:
			reply, _ = f.page(q.Follow, maxBytes)
		case <-t.C:
		case <-ctx.Done():
		}
	}

	reply.Next.Position = r.Ledger.Pos()
	return reply
}
