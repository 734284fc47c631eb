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

// Here the leader of a ledger answers link.OpFollow: it tells the silos that run an index what has changed. index.go is the
// other side. The first request for a field makes its feed, from a scan of the ledger and a watch of its writes. A follower
// polls with a cursor, and a request waits for followWait if nothing is new. Feeds are only in memory, so a new leader tells
// everything again.
//
// The follower sends back the link.Cursor of the last reply:
//
//	Feed       the id of the feed; with another id the follower begins again, and is told all states
//	Seq        the last change that the follower has
//	Began      the feed's seq when the follower began; it needs no deletion from before that
//	Position   of the ledger; a leader that is behind it refuses, so the follower never goes back in time

// field names one txn.State of all grains of a kind.
type field struct {
	kind   string
	number uint32
}

// feeds are those of one replica. Each is made when somebody first asks for it.
type feeds struct {
	mu  sync.Mutex
	all map[field]*feed
}

// feed has the newest value of a field for each grain, in the order of their last changes. So one cursor reads first all
// that there is, and then what changes. Deletions are kept for a while. A cursor that has missed one begins again.
type feed struct {
	id     uint64
	cancel func()
	fill   sync.Once
	asked  time.Time // by a follower, the last time. feeds.mu guards it

	mu      sync.Mutex
	log     []feedEntry       // by seq; those that are not their key's newest are dropped now and then
	newest  map[string]uint64 // by key
	seq     uint64
	stale   bool          // the ledger was restored, or is not watched any more
	changed chan struct{} // closed by the next change; nil while nobody waits

	filling bool // deletions must stay, or the scan would bring their states back
	// Deletions are forgotten in two stages. deleted is the seq of the last one. Those up to aged are forgotten when due has
	// come, and those up to forgotten are gone.
	deleted, aged, forgotten uint64
	due                      time.Time
}

// feedEntry is one change in a feed, with its sequence number.
type feedEntry struct {
	seq uint64
	link.Change
}

// of returns the feed of a field, filled. The watch begins before the scan, so no write falls between the two. The scan
// leaves out the keys that the watch has brought, because those values are at least as new.
func (fs *feeds) of(ledger *commit.Ledger, of field) *feed {
	has := func(w commit.Write) bool { return w.Key.State == of.number && w.Key.Grain.Kind() == of.kind }
	fs.mu.Lock()
	f := fs.all[of]
	if f == nil || f.isStale() {
		if f != nil {
			f.cancel()
		}

		made := &feed{id: rand.Uint64() | 1, newest: map[string]uint64{}, filling: true}
		made.cancel = ledger.WatchWrites(func(writes []commit.Write) { made.written(writes, has) })
		f = made

		if fs.all == nil {
			fs.all = map[field]*feed{}
		}

		fs.all[of] = f
	}

	f.asked = time.Now()
	fs.mu.Unlock()

	f.fill.Do(func() {
		err := ledger.Scan(commit.OfKind(of.kind), func(w commit.Write) bool {
			if has(w) {
				f.mu.Lock()
				defer f.mu.Unlock()

				if f.newest[w.Key.Grain.Key()] == 0 { // else it was written since
					f.put(link.Change{Key: w.Key.Grain.Key(), Value: w.Value})
				}

				return !f.stale
			}

			return true
		})
		if err != nil {
			f.written(nil, nil)
		}

		f.mu.Lock()
		defer f.mu.Unlock()

		f.filling = false
	})

	return f
}

// dropIdle ends the feed of a field, if nobody follows it any more.
func (fs *feeds) dropIdle(of field) {
	fs.mu.Lock()
	defer fs.mu.Unlock()

	if f := fs.all[of]; f != nil && time.Since(f.asked) >= idleFeed {
		f.cancel()
		f.written(nil, nil)
		delete(fs.all, of)
	}
}

// close drops all feeds.
func (fs *feeds) close() {
	fs.mu.Lock()
	defer fs.mu.Unlock()

	for _, f := range fs.all {
		f.cancel()
		f.written(nil, nil)
	}

	fs.all = nil
}

func (f *feed) isStale() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stale
}

// written takes the writes of one block; nil ends the feed.
func (f *feed) written(writes []commit.Write, has func(commit.Write) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	before := f.seq
	f.stale = f.stale || writes == nil

	for _, w := range writes {
		if has(w) {
			f.put(link.Change{Key: w.Key.Grain.Key(), Value: bytes.Clone(w.Value), Deleted: w.Delete})
		}
	}

	f.forget()
	if f.changed != nil && (f.stale || f.seq > before) {
		close(f.changed)
		f.changed = nil
	}
}

// put appends a change, and drops the superseded entries when they are most of the log. It is called under mu.
func (f *feed) put(c link.Change) {
	f.seq++
	f.log = append(f.log, feedEntry{f.seq, c})
	f.newest[c.Key] = f.seq

	if c.Deleted {
		f.deleted = f.seq
	}
	if len(f.log) > 2*len(f.newest) {
		f.log = slices.DeleteFunc(f.log, func(e feedEntry) bool { return f.newest[e.Key] != e.seq })
	}
}

// forget drops the deletions that followers have had time to read. It is called under mu.
func (f *feed) forget() {
	if f.deleted == f.forgotten || f.filling || time.Now().Before(f.due) {
		return
	}

	f.forgotten, f.aged, f.due = f.aged, f.deleted, time.Now().Add(tuning.Get().DeletionTime)
	f.log = slices.DeleteFunc(f.log, func(e feedEntry) bool {
		if e.Deleted && e.seq <= f.forgotten && f.newest[e.Key] == e.seq {
			delete(f.newest, e.Key)
		}
		return f.newest[e.Key] != e.seq
	})
}

// page returns the changes after a cursor, about room bytes of them and at least one. If there are none, the channel is closed
// when that changes.
func (f *feed) page(after link.Cursor, room int) (*link.LeaderReply, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.stale {
		return &link.LeaderReply{Status: link.LeaderRefused, Detail: "the replica begins anew"}, nil
	}

	// A cursor of another feed begins again, and so does one that may have missed a deletion that is now forgotten.
	f.forget()
	if after.Feed != f.id || max(after.Seq, after.Began) < f.forgotten {
		after = link.Cursor{Feed: f.id, Began: f.seq}
	}

	reply := &link.LeaderReply{Status: link.LeaderOK, Next: after}
	from, _ := slices.BinarySearchFunc(f.log, after.Seq+1, func(e feedEntry, seq uint64) int { return cmp.Compare(e.seq, seq) })
	for _, e := range f.log[from:] {
		if f.newest[e.Key] != e.seq {
			continue
		}

		room -= len(e.Key) + len(e.Value) + changeOverhead
		if room < 0 && len(reply.Changes) > 0 {
			reply.More = true
			break
		}

		reply.Changes = append(reply.Changes, e.Change)
		reply.Next.Seq = e.seq
	}

	// Keep the deletions while a follower still reads all states. Otherwise a slow one would begin again for ever.
	if reply.More && after.Seq < after.Began {
		f.due = time.Now().Add(tuning.Get().DeletionTime)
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
	// changeOverhead is the most that a change takes in a reply beside its key and value.
	changeOverhead = 16
	// followWait is how long a request waits for a change: less than link.Leader waits for an answer.
	followWait = time.Second
	// idleFeed is after how long without a request a feed has no follower.
	idleFeed = time.Minute
)

// follow answers link.OpFollow on the leader.
func (s *Leaders) follow(ctx context.Context, r *Replica, q *link.LeaderRequest) *link.LeaderReply {
	if r.Ledger.Pos() < q.Follow.Position {
		return &link.LeaderReply{Status: link.LeaderRefused, Detail: "silo " + s.Self.Addr + " is behind another replica"}
	}

	f := r.feeds.of(r.Ledger, field{q.Key.Grain.Kind(), q.Key.State})
	room := min(s.MaxMessage, 256<<10)
	reply, changed := f.page(q.Follow, room)
	if changed != nil && q.Follow.Feed == f.id { // a new follower does not wait: it learns at once that there is no state
		t := time.NewTimer(followWait)
		defer t.Stop()

		select {
		case <-changed:
			reply, _ = f.page(q.Follow, room)
		case <-t.C:
		case <-ctx.Done():
		}
	}

	reply.Next.Position = r.Ledger.Pos()
	return reply
}
