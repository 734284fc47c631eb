package host

import (
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file runs at the leader of a ledger, before entries reach the Raft log (cluster/silo/internal/ledgers). Submit asks
// the ledger which tentative versions a decision has read, and holds the decision back until the decisions that make them
// are queued. A timer lets those go that have waited too long, or wait for each other in a ring.

// chainFactor is how many times longer a decision waits if the one that it needs has arrived, but is held back itself.
const chainFactor = 3

// Log takes entries in the order in which they are to be applied. Queue returns at once, and does not keep the slice.
type Log[E any] interface{ Queue([]E) }

// Order keeps decisions from overtaking each other on their way into one log. Locks are released before a decision has
// reached the leader, so the next block's decision may arrive first. It would be refused, and so would all that were built
// on it. Safety does not depend on Order. E stands for an entry in the log. The zero value is ready.
type Order[E any] struct {
	mu      sync.Mutex
	log     Log[E]
	queued  link.Ended[struct{}]          // recent attempts that no decision need wait for any more
	awaited map[commit.Attempt]*waiter[E] // for each missing attempt, the head of the list of its waiters
	held    []*waiter[E]                  // by their arrival; also some that have left
	alarm   *time.Timer                   // calls expire; armed says that it is set
	armed   bool
	ready   []E          // for the log
	freed   []*waiter[E] // the work list of arrived
	due     time.Time    // when ready is queued at the latest; zero: it is empty
	late    *time.Timer  // at due
}

// waiter is a decision that is held.
type waiter[E any] struct {
	entry   E
	makes   commit.Attempt   // the attempt whose versions the entry installs
	missing []commit.Attempt // it waits for the first; nil when it has left
	since   time.Time
	next    *waiter[E] // waits for the same
	room    [2]commit.Attempt
}

// isOrdered says whether an entry that begins with a command goes through Order.
func isOrdered(c commit.Command) bool {
	_, finishes := c.(commit.Finish)
	return finishes || readsOthers(commit.ShareOf(c))
}

// readsOthers says whether a decision may have read a version that is not decided.
func readsOthers(d commit.Decision) bool { return len(d.Reads) > 0 && !d.IsSave() }

// Submit queues entries, each after the decisions that it depends on, and returns at once. Entries[i] stands for
// proposals[i]. All that can leave then, also those that have waited, are queued together.
func (o *Order[E]) Submit(log Log[E], ledger *commit.Ledger, proposals []link.Proposed, entries []E) {
	var room [8]commit.Attempt
	o.mu.Lock()
	defer o.mu.Unlock()

	o.log = log
	slack := link.MaxSlack
	for i, p := range proposals {
		slack = min(slack, p.Slack)
		var makes commit.Attempt
		missing := room[:0]

		// Locked is set by the sender for an entry that has to be ordered: see isOrdered. missing gets the versions that the
		// entry has read and that are not current. Each is the name of an attempt whose decision may still be on its way.
		if p.Locked && tuning.Get().OrderTime > 0 {
			makes, missing = ledger.Dependencies(p.Entry, missing)
		}

		missing = o.unqueued(missing)
		if len(missing) == 0 {
			o.release(entries[i], makes)
			continue
		}

		h := &waiter[E]{entry: entries[i], makes: makes, since: time.Now()}
		h.missing = append(h.room[:0], missing...)
		o.held = append(o.held, h)
		o.await(h)
	}

	if slack > 0 && o.linger(slack) {
		o.watch()
		return
	}

	o.flush()
}

// linger says whether what is ready may wait for more, and sets the timer that queues it. Each batch costs all replicas a
// write to their disks. slack is how long the entries of this Submit may wait. The earliest deadline holds.
func (o *Order[E]) linger(slack time.Duration) bool {
	now := time.Now()
	switch {
	case !o.due.IsZero() && now.After(o.due):
		return false
	case len(o.ready) == 0, !o.due.IsZero() && o.due.Before(now.Add(slack)):
		return true
	case o.late == nil:
		o.late = time.AfterFunc(slack, func() {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.flush()
		})
	default:
		o.late.Reset(slack)
	}

	o.due = now.Add(slack)
	return true
}

// Forgo queues the decisions that wait for an attempt which will have none. The ledger refuses them.
func (o *Order[E]) Forgo(a commit.Attempt) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.arrived(a)
	o.flush()
}

// unqueued drops attempts from the front of missing while they are queued.
func (o *Order[E]) unqueued(missing []commit.Attempt) []commit.Attempt {
	for ; len(missing) > 0; missing = missing[1:] {
		if _, queued := o.queued.Get(missing[0]); !queued {
			break
		}
	}

	return missing
}

// await puts h at the head of the list of those that wait for its first missing attempt.
func (o *Order[E]) await(h *waiter[E]) {
	if o.awaited == nil {
		o.awaited = map[commit.Attempt]*waiter[E]{}
	}
	h.next, o.awaited[h.missing[0]] = o.awaited[h.missing[0]], h
}

// release makes an entry ready, and behind it all that waited for nothing else.
func (o *Order[E]) release(entry E, makes commit.Attempt) {
	o.ready = append(o.ready, entry)
	o.arrived(makes)
}

// arrived notes that an attempt's decision is queued, or will never come. It makes ready the decisions that waited for
// nothing else, then those that waited only for these, and so on.
func (o *Order[E]) arrived(a commit.Attempt) {
	for i := 0; ; i++ {
		if !a.IsZero() {
			o.queued.Put(a, struct{}{})
			o.wake(a)
		}

		if i == len(o.freed) {
			break
		}

		o.ready, a = append(o.ready, o.freed[i].entry), o.freed[i].makes
	}

	clear(o.freed)
	o.freed = o.freed[:0]
}

// wake has those that wait for an attempt wait for their next one, or frees them in the order of their arrival.
func (o *Order[E]) wake(a commit.Attempt) {
	h := o.awaited[a]
	from := len(o.freed)
	if h == nil {
		return
	}

	delete(o.awaited, a)
	for next := h; next != nil; {
		h = next
		next = next.next
		if h.missing == nil {
			continue
		}

		h.missing = o.unqueued(h.missing[1:])
		if len(h.missing) > 0 {
			o.await(h)
			continue
		}

		h.missing = nil
		o.freed = append(o.freed, h)
	}

	slices.Reverse(o.freed[from:])
}

// flush queues what is ready.
func (o *Order[E]) flush() {
	if len(o.ready) > 0 {
		o.log.Queue(o.ready)
		clear(o.ready)
		o.ready = o.ready[:0]
	}

	if !o.due.IsZero() {
		o.due = time.Time{}
		o.late.Stop()
	}

	o.watch()
}

// watch sets the alarm for what waits.
func (o *Order[E]) watch() {
	for len(o.held) > 0 && o.held[0].missing == nil {
		o.held[0], o.held = nil, o.held[1:]
	}

	if len(o.held) == 0 || o.armed {
		return
	}

	o.armed = true
	if o.alarm == nil {
		o.alarm = time.AfterFunc(tuning.Get().RingTime, o.expire)
	} else {
		o.alarm.Reset(tuning.Get().RingTime)
	}
}

// expire queues the decisions that have waited in vain: for the tuning OrderTime, or chainFactor times as long if the
// decision that they need is held here too. The alarm calls it.
func (o *Order[E]) expire() {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.armed = false
	if len(o.held) > 0 && time.Since(o.held[0].since) >= tuning.Get().RingTime {
		here := o.waiting()
		for _, h := range o.held {
			waited := time.Since(h.since)
			if h.missing != nil && waited >= tuning.Get().OrderTime && (here[h.missing[0]] == nil || waited >= chainFactor*tuning.Get().OrderTime) {
				o.giveUp(h)
			}
		}

		o.breakRings(here)
	}

	o.flush()
}

// waiting returns the decisions that are held, by their attempts.
func (o *Order[E]) waiting() map[commit.Attempt]*waiter[E] {
	all := make(map[commit.Attempt]*waiter[E], len(o.held))
	for _, h := range o.held {
		if h.missing != nil {
			all[h.makes] = h
		}
	}

	return all
}

// breakRings releases one decision of each cycle of decisions that wait for each other. The ledger refuses them. From each
// held decision it follows what that waits for. A search that meets its own number again has found a cycle.
func (o *Order[E]) breakRings(here map[commit.Attempt]*waiter[E]) {
	reached := make(map[*waiter[E]]int, len(here)) // by which search
	for i, h := range o.held {
		for h != nil && h.missing != nil && reached[h] == 0 {
			reached[h], h = i+1, here[h.missing[0]]
		}

		if h != nil && h.missing != nil && reached[h] == i+1 {
			o.giveUp(h)
		}
	}
}

// giveUp releases a decision without what it waits for. It stays in the list of those that wait for the same.
func (o *Order[E]) giveUp(h *waiter[E]) {
	a := h.missing[0]
	h.missing = nil
	first := o.awaited[a]
	for first != nil && first.missing == nil {
		first = first.next
	}

	o.awaited[a] = first
	if first == nil {
		delete(o.awaited, a)
	}

	o.release(h.entry, h.makes)
}
