package stream

import (
	"maps"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the bookkeeping of one partitionDelivery (partition.go), which calls it under its lock. Events enter a window in the
// order of their positions, and each also joins the queue of its key. The window drops its oldest events once they are
// delivered, and the reader waits while it is full. If it is full because its oldest event fails or is slow, that event's
// queue is evicted from the window, which then no longer waits for it. An evicted queue keeps few events in memory, and reads the
// others from the log again by its key. So it holds up no other key, however many events it has.

// The limits of a partition's memory use.
const (
	windowEvents, windowBytes = 1024, 8 << 20
	// windowWait is how long a full window waits for its oldest event if most other events are undelivered too. That indicates a
	// general backlog, and not a failure of one key.
	windowWait = 2 * time.Second
	// queueBytes limits the events that an evicted queue has in memory. It may always have one event.
	queueBytes = 64 << 10
	// evictedBytes limits the events in memory of all evicted queues, and evictedKeyBytes limits the bytes of their keys in
	// the progress record. Beyond either limit the partition waits: so many keys fail only in an outage, and reading further
	// would only create more dead letters.
	evictedBytes, evictedKeyBytes = 64 << 20, 32 << 10
	// keyOverhead is how many bytes a key takes in the progress record in addition to its text.
	keyOverhead = 40
)

// tracker knows which events of a partition were read and are not delivered yet. It does no I/O, and its owner locks it.
type tracker struct {
	readUpTo uint64 // the partition was read up to here
	newest   newest
	window   []entry
	queues   map[string]*keyQueue // the queues that have undelivered events, by key
	// deliveredAhead and attempts come from the stored progress: which events were already delivered, and how often others have
	// failed. An entry is removed when its event is read again.
	deliveredAhead map[uint64]bool
	attempts       map[uint64]int
	// deleted has the position up to which each key's events were deleted, for as long as the reader may still yield those
	// events.
	deleted map[string]uint64

	windowUsage, evictedUsage usage // the memory use of the queues in the window, and of the evicted queues
	keyBytes                  int   // the bytes that the evicted keys take in the progress record
}

type usage struct{ events, bytes int }

// entry is an event in the window. queue is nil if it was delivered before the reading began.
type entry struct {
	position uint64
	queue    *keyQueue
	readAt   time.Time
}

func (e entry) delivered() bool { return e.queue == nil || e.position <= e.queue.deliveredUpTo() }

// keyQueue has the events of one key that were not delivered.
type keyQueue struct {
	key     string
	loaded  []wire.Event  // the events in memory. The first is being delivered
	bytes   int           // the size of loaded
	waiting int           // the number of undelivered events, including spilled ones, as far as this silo has seen them
	last    uint64        // the position of the key's newest event that the partition's reader has read
	deleted uint64        // the events up to here are skipped
	wake    chan struct{} // capacity one: a deletion ends the delay between attempts. Nil before the first delay

	evicted     bool
	lastEvicted uint64 // the position of the newest event that has left the window undelivered
	// spilled reports that the events after spilledAfter, up to last, are only in the log.
	spilled      bool
	spilledAfter uint64

	// Only the queue's goroutine uses these two.
	batchLen      int    // how many events may be sent with the first; 0 before the first batch
	unbatchedUpTo uint64 // the events up to here are sent one by one

	// The following fields describe the first event.
	attempts int      // the number of failed attempts
	warning  *warning // nil before the first failure
}

// deliveredUpTo returns the position up to which the queue's events were delivered, or wire.NoEvent if all were.
func (q *keyQueue) deliveredUpTo() uint64 {
	switch {
	case len(q.loaded) > 0:
		return q.loaded[0].Position - 1
	case q.spilled:
		return q.spilledAfter
	}

	return wire.NoEvent
}

func newTracker(p progress) *tracker {
	t := &tracker{
		readUpTo: p.upTo, newest: p.newest, queues: map[string]*keyQueue{},
		deliveredAhead: p.deliveredAhead, attempts: p.attemptCounts, deleted: map[string]uint64{},
	}
	for key, s := range p.evicted {
		t.queues[key] = &keyQueue{key: key, evicted: true, spilled: true, spilledAfter: s.after, lastEvicted: s.last, last: s.last, waiting: 1}
		t.keyBytes += len(key) + keyOverhead
	}

	return t
}

func (t *tracker) usageOf(q *keyQueue) *usage {
	if q.evicted {
		return &t.evictedUsage
	}
	return &t.windowUsage
}

// addUsage adds an event to the memory totals (n is 1), or subtracts it (n is -1).
func (t *tracker) addUsage(q *keyQueue, e wire.Event, n int) {
	sum := t.usageOf(q)
	sum.events, sum.bytes, q.bytes = sum.events+n, sum.bytes+n*eventSize(e), q.bytes+n*eventSize(e)
}

// freeWindowSpace returns 0 if the window can take an event. To get there, it evicts the queue of the oldest event if
// that event has failed, has waited for windowWait, or has been overtaken by most other events. Otherwise it returns how long to
// wait for a delivery, or a negative duration if too many keys are evicted.
func (t *tracker) freeWindowSpace(now time.Time) time.Duration {
	for len(t.window) >= windowEvents || t.windowUsage.bytes >= windowBytes {
		oldest := t.window[0]
		q := oldest.queue

		// The window is full, but most of its events are delivered: only a few keys hold it up.
		hasStragglers := len(t.window) >= windowEvents && t.windowUsage.events < windowEvents/2
		if wait := windowWait - now.Sub(oldest.readAt); wait > 0 && q.warning == nil && !hasStragglers {
			return wait
		}
		if t.keyBytes+len(q.key)+keyOverhead > evictedKeyBytes || t.evictedUsage.bytes >= evictedBytes {
			return -1
		}

		t.evict(q)
	}

	return 0
}

// evict removes a queue from the window, and drops from memory its events beyond queueBytes.
func (t *tracker) evict(q *keyQueue) {
	loaded := q.loaded
	for _, e := range loaded {
		t.addUsage(q, e, -1)
	}

	q.loaded = nil
	q.evicted = true
	t.keyBytes = t.keyBytes + len(q.key) + keyOverhead

	for _, e := range loaded {
		t.push(q, e)
	}

	t.trimWindow()
}

// push adds an event to a queue, or leaves it in the log. Once a queue has spilled, all later events stay there too, so that
// the order is kept.
func (t *tracker) push(q *keyQueue, e wire.Event) {
	switch {
	case q.spilled:
	case q.evicted && len(q.loaded) > 0 && q.bytes+eventSize(e) > queueBytes:
		q.spilled = true
		q.spilledAfter = e.Position - 1
	default:
		q.loaded = append(q.loaded, e)
		t.addUsage(q, e, 1)
	}
}

// trimWindow drops events from the window's beginning, as long as they are delivered or their queue is evicted.
func (t *tracker) trimWindow() {
	for ; len(t.window) > 0; t.window = t.window[1:] {
		switch e := t.window[0]; {
		case e.delivered():
		case e.queue.evicted:
			e.queue.lastEvicted = e.position
		default:
			return
		}
	}
}

// add adds the next event of the partition, for which the window must have space. It returns the event's queue if the queue is
// new.
func (t *tracker) add(e wire.Event, now time.Time) (newQueue *keyQueue) {
	defer t.trimWindow()

	if e.Position > t.newest.at {
		t.newest = newest{e.Position, e.Time}
	}

	t.readUpTo = e.Position
	if t.deliveredAhead[e.Position] || e.Position <= t.deleted[e.Key] {
		delete(t.deliveredAhead, e.Position)
		t.window = append(t.window, entry{position: e.Position})
		return nil
	}

	q := t.queues[e.Key]
	if q == nil {
		q = &keyQueue{key: e.Key}
		t.queues[e.Key] = q
		newQueue = q
	}

	t.push(q, e)
	q.last = e.Position
	q.waiting = q.waiting + 1
	t.window = append(t.window, entry{e.Position, q, now})

	return newQueue
}

// delete marks the events of a key up to a position as deleted, so that they are skipped.
func (t *tracker) delete(key string, upTo uint64) {
	t.deleted[key] = max(t.deleted[key], upTo)
	if q := t.queues[key]; q != nil {
		q.deleted = max(q.deleted, upTo)
		select {
		case q.wake <- struct{}{}:
		default:
		}
	}
}

// first returns the next event of a queue, if it is in memory. It sets the queue's attempts to the stored count of that event.
func (t *tracker) first(q *keyQueue) (e wire.Event, ok bool) {
	if len(q.loaded) == 0 {
		return e, false
	}

	e = q.loaded[0]
	q.attempts = t.attempts[e.Position]
	delete(t.attempts, e.Position)

	return e, true
}

// pop removes the first event of a queue after it was delivered or has become a dead letter, and reports whether the queue has
// more.
func (t *tracker) pop(q *keyQueue) (more bool) {
	t.addUsage(q, q.loaded[0], -1)
	q.loaded[0] = wire.Event{}
	q.loaded = q.loaded[1:]
	q.waiting = q.waiting - 1
	q.attempts = 0

	return t.hasMore(q)
}

// refill gives a spilled queue the events that were read from the log again: all events of its key up to the position upTo.
func (t *tracker) refill(q *keyQueue, events []wire.Event, upTo uint64) (more bool) {
	for _, e := range events {
		t.addUsage(q, e, 1)
	}

	q.loaded = events
	q.spilledAfter = upTo
	q.spilled = upTo < q.last

	return t.hasMore(q)
}

// hasMore trims the window, and reports whether a queue has events left. If not, it removes the queue.
func (t *tracker) hasMore(q *keyQueue) bool {
	t.trimWindow()
	if q.deliveredUpTo() != wire.NoEvent {
		return true
	}

	delete(t.queues, q.key)
	if q.evicted {
		t.keyBytes -= len(q.key) + keyOverhead
	}

	return false
}

// progress returns which events were delivered. Each event that was read is in the window or has left it. progress.upTo is right
// before the window, and progress.deliveredAhead lists the delivered events inside it. An event that has left the window was
// delivered, unless its queue is evicted: then it is in the span from the queue's first undelivered event up to
// keyQueue.lastEvicted. The next silo reads the partition after upTo, and those spans by their keys.
//
// progress also drops the entries of t.deliveredAhead, t.deleted and t.attempts that the reader has passed.
func (t *tracker) progress() progress {
	p := progress{upTo: t.readUpTo, newest: t.newest, deliveredAhead: map[uint64]bool{}, evicted: map[string]span{}, attemptCounts: map[uint64]int{}}
	if len(t.window) > 0 {
		p.upTo = t.window[0].position - 1
	}

	maps.DeleteFunc(t.deliveredAhead, func(position uint64, _ bool) bool { return position <= t.readUpTo }) // they have expired
	maps.DeleteFunc(t.deleted, func(_ string, upTo uint64) bool { return upTo <= t.readUpTo })
	maps.Copy(p.deliveredAhead, t.deliveredAhead)

	for _, e := range t.window {
		if e.delivered() {
			p.deliveredAhead[e.position] = true
		}
	}

	lowest := p.upTo
	for key, q := range t.queues {
		if max(q.deliveredUpTo(), q.deleted) < q.lastEvicted {
			p.evicted[key], lowest = span{q.deliveredUpTo(), q.lastEvicted}, min(lowest, q.deliveredUpTo())
		}
		if q.attempts > 0 {
			p.attemptCounts[q.loaded[0].Position] = q.attempts
		}
	}

	maps.DeleteFunc(t.attempts, func(position uint64, _ int) bool { return position <= lowest })
	maps.Copy(p.attemptCounts, t.attempts)
	return p
}
