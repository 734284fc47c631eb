package host

import (
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file runs at the leader of a ledger, before entries reach the Raft log (cluster/silo/internal/ledgers). Submit asks the
// ledger which uncommitted versions a decision (a commit record) has read, and delays ("holds back") the decision until the
// decisions that create those versions are queued, which means passed to the [Log]. A timer releases the decisions that have waited
// too long, or wait for each other in a cycle.

// chainWaitFactor is how many times longer a decision waits if the decision that it depends on has arrived, but is held back
// itself.
const chainWaitFactor = 3

// Log accepts entries in the order in which they are to be applied. Queue returns immediately, and does not retain the slice.
type Log[E any] interface{ Queue([]E) }

// Order keeps decisions from overtaking each other on their way into one log. Locks are released before a decision has reached
// the leader, so the next transaction's decision may arrive first. It would be refused, and so would all decisions that build on
// it. Safety does not depend on Order. E stands for an entry in the log. The zero value is ready to use.
type Order[E any] struct {
	mu               sync.Mutex
	log              Log[E]
	queued           link.Ended[struct{}]          // recent attempts that no decision need wait for any more
	waitersByAttempt map[commit.Attempt]*waiter[E] // for each missing attempt, the head of the list of its waiters
	held             []*waiter[E]                  // in order of arrival; may include waiters that were already released
	expiryTimer      *time.Timer                   // calls expire; isExpiryArmed reports whether it is set
	isExpiryArmed    bool
	ready            []E          // the entries that can be queued in the log
	unblocked        []*waiter[E] // the work list of markArrived
	flushDeadline    time.Time    // when ready is queued at the latest; zero if ready is empty
	flushTimer       *time.Timer  // fires at flushDeadline
}

// waiter is a decision that is held back.
type waiter[E any] struct {
	entry      E
	attempt    commit.Attempt   // the attempt whose versions the entry installs
	missing    []commit.Attempt // the attempts that it still needs, of which it waits for the first; nil once it is released
	since      time.Time
	next       *waiter[E] // the next waiter for the same attempt
	missingBuf [2]commit.Attempt
}

// isOrdered reports whether an entry that begins with a command goes through Order.
func isOrdered(c commit.Command) bool {
	_, isFinish := c.(commit.Finish)
	return isFinish || mayReadUndecided(commit.ShareOf(c)) // ShareOf returns the part of a decision that the command carries
}

// mayReadUndecided reports whether a decision may have read a version that is not decided. A save (a write of durable state outside
// of a transaction) never has.
func mayReadUndecided(d commit.Decision) bool { return len(d.Reads) > 0 && !d.IsSave() }

// Submit queues entries, each after the decisions that it depends on, and returns immediately. entries[i] corresponds to
// proposals[i]. All entries that are then ready, including those that were held back, are queued together.
func (o *Order[E]) Submit(log Log[E], ledger *commit.Ledger, proposals []link.Proposed, entries []E) {
	var buf [8]commit.Attempt
	o.mu.Lock()
	defer o.mu.Unlock()

	o.log = log
	slack := link.MaxSlack
	for i, p := range proposals {
		slack = min(slack, p.Slack)
		var attempt commit.Attempt
		missing := buf[:0]

		// Locked is set by the sender for an entry that has to be ordered: see isOrdered. missing gets the versions that the
		// entry has read and that are not current. Each is the name of an attempt whose decision may still be in flight.
		if p.Locked && tuning.Get().OrderTime > 0 {
			attempt, missing = ledger.Dependencies(p.Entry, missing)
		}

		missing = o.skipQueued(missing)
		if len(missing) == 0 {
			o.release(entries[i], attempt)
			continue
		}

		w := &waiter[E]{entry: entries[i], attempt: attempt, since: time.Now()}
		w.missing = append(w.missingBuf[:0], missing...)
		o.held = append(o.held, w)
		o.addWaiter(w)
	}

	if slack > 0 && o.linger(slack) {
		o.armExpiryTimer()
		return
	}

	o.flush()
}

// linger reports whether the ready entries may wait for more entries, and sets the timer that queues them. Each batch costs every
// replica a disk write. slack is how long the entries of this Submit may wait. The earliest deadline applies.
func (o *Order[E]) linger(slack time.Duration) bool {
	now := time.Now()
	switch {
	case !o.flushDeadline.IsZero() && now.After(o.flushDeadline):
		return false
	case len(o.ready) == 0, !o.flushDeadline.IsZero() && o.flushDeadline.Before(now.Add(slack)):
		return true
	case o.flushTimer == nil:
		o.flushTimer = time.AfterFunc(slack, func() {
			o.mu.Lock()
			defer o.mu.Unlock()
			o.flush()
		})
	default:
		o.flushTimer.Reset(slack)
	}

	o.flushDeadline = now.Add(slack)
	return true
}

// Forgo queues the decisions that wait for an attempt which will have no decision. The ledger refuses them.
func (o *Order[E]) Forgo(a commit.Attempt) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.markArrived(a)
	o.flush()
}

// skipQueued drops attempts from the front of missing while they are queued.
func (o *Order[E]) skipQueued(missing []commit.Attempt) []commit.Attempt {
	for ; len(missing) > 0; missing = missing[1:] {
		if _, queued := o.queued.Get(missing[0]); !queued {
			break
		}
	}

	return missing
}

// addWaiter puts w at the head of the list of waiters for its first missing attempt.
func (o *Order[E]) addWaiter(w *waiter[E]) {
	if o.waitersByAttempt == nil {
		o.waitersByAttempt = map[commit.Attempt]*waiter[E]{}
	}
	w.next, o.waitersByAttempt[w.missing[0]] = o.waitersByAttempt[w.missing[0]], w
}

// release makes an entry ready, followed by all entries that were waiting only for it.
func (o *Order[E]) release(entry E, attempt commit.Attempt) {
	o.ready = append(o.ready, entry)
	o.markArrived(attempt)
}

// markArrived records that an attempt's decision is queued, or will never come. It makes ready the decisions that waited for
// nothing else, then those that waited only for these, and so on.
func (o *Order[E]) markArrived(a commit.Attempt) {
	for i := 0; ; i++ {
		if !a.IsZero() {
			o.queued.Put(a, struct{}{})
			o.wake(a)
		}

		if i == len(o.unblocked) {
			break
		}

		o.ready, a = append(o.ready, o.unblocked[i].entry), o.unblocked[i].attempt
	}

	clear(o.unblocked)
	o.unblocked = o.unblocked[:0]
}

// wake moves each waiter for an attempt on to its next missing attempt. Waiters that miss nothing else are unblocked, in order of
// arrival.
func (o *Order[E]) wake(a commit.Attempt) {
	w := o.waitersByAttempt[a]
	firstUnblocked := len(o.unblocked)
	if w == nil {
		return
	}

	delete(o.waitersByAttempt, a)
	for next := w; next != nil; {
		w = next
		next = next.next
		if w.missing == nil {
			continue
		}

		w.missing = o.skipQueued(w.missing[1:])
		if len(w.missing) > 0 {
			o.addWaiter(w)
			continue
		}

		w.missing = nil
		o.unblocked = append(o.unblocked, w)
	}

	slices.Reverse(o.unblocked[firstUnblocked:])
}

// flush queues the ready entries.
func (o *Order[E]) flush() {
	if len(o.ready) > 0 {
		o.log.Queue(o.ready)
		clear(o.ready)
		o.ready = o.ready[:0]
	}

	if !o.flushDeadline.IsZero() {
		o.flushDeadline = time.Time{}
		o.flushTimer.Stop()
	}

	o.armExpiryTimer()
}

// armExpiryTimer sets the expiry timer if any decision is held back. Its period is tuning.Values.RingTime, the interval at which
// the leader looks for cycles.
func (o *Order[E]) armExpiryTimer() {
	for len(o.held) > 0 && o.held[0].missing == nil {
		o.held[0], o.held = nil, o.held[1:]
	}

	if len(o.held) == 0 || o.isExpiryArmed {
		return
	}

	o.isExpiryArmed = true
	if o.expiryTimer == nil {
		o.expiryTimer = time.AfterFunc(tuning.Get().RingTime, o.expire)
	} else {
		o.expiryTimer.Reset(tuning.Get().RingTime)
	}
}

// expire queues the decisions that have timed out: they have waited for tuning.Values.OrderTime, or chainWaitFactor times as long
// if the decision that they need is held here too. The expiry timer calls it.
func (o *Order[E]) expire() {
	o.mu.Lock()
	defer o.mu.Unlock()

	o.isExpiryArmed = false
	if len(o.held) > 0 && time.Since(o.held[0].since) >= tuning.Get().RingTime {
		heldByAttempt := o.heldByAttempt()
		for _, w := range o.held {
			waited := time.Since(w.since)
			if w.missing != nil && waited >= tuning.Get().OrderTime &&
				(heldByAttempt[w.missing[0]] == nil || waited >= chainWaitFactor*tuning.Get().OrderTime) {
				o.giveUp(w)
			}
		}

		o.breakCycles(heldByAttempt)
	}

	o.flush()
}

// heldByAttempt returns the decisions that are held, by their attempts.
func (o *Order[E]) heldByAttempt() map[commit.Attempt]*waiter[E] {
	all := make(map[commit.Attempt]*waiter[E], len(o.held))
	for _, w := range o.held {
		if w.missing != nil {
			all[w.attempt] = w
		}
	}

	return all
}

// breakCycles releases one decision from each cycle of decisions that wait for each other. The ledger refuses them. From each
// held decision, a search follows the chain of decisions that it waits for. A search that meets its own number again has found a
// cycle.
func (o *Order[E]) breakCycles(heldByAttempt map[commit.Attempt]*waiter[E]) {
	visitedBy := make(map[*waiter[E]]int, len(heldByAttempt)) // the number of the search that has visited each waiter
	for i, w := range o.held {
		for w != nil && w.missing != nil && visitedBy[w] == 0 {
			visitedBy[w], w = i+1, heldByAttempt[w.missing[0]]
		}

		if w != nil && w.missing != nil && visitedBy[w] == i+1 {
			o.giveUp(w)
		}
	}
}

// giveUp releases a decision although its dependency has not arrived. The decision may stay in the list of waiters for that
// attempt, marked as released.
func (o *Order[E]) giveUp(w *waiter[E]) {
	a := w.missing[0]
	w.missing = nil
	first := o.waitersByAttempt[a]
	for first != nil && first.missing == nil {
		first = first.next
	}

	o.waitersByAttempt[a] = first
	if first == nil {
		delete(o.waitersByAttempt, a)
	}

	o.release(w.entry, w.attempt)
}
