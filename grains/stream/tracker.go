package stream

import (
	"maps"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the bookkeeping of one partDelivery (part.go), which calls it under its lock. Events enter a window in the
// order of their positions, and each also joins the queue of its key. The window drops its oldest events once they are
// delivered, and the reader waits while it is full. If it is full because its oldest event fails or is slow, that event's
// queue falls behind: the window no longer waits for it. Such a queue keeps few events in memory, and reads the others from
// the log again by its key. So it holds up no other key, however many events it has.

// The bounds of a part's memory.
const (
	windowEvents, windowBytes = 1024, 8 << 20
	// windowWait is how long a full window waits for its oldest event if most others are on their way too. That is a backlog,
	// and no trouble of one key.
	windowWait = 2 * time.Second
	// queueBytes bounds the events that a queue has in memory while it is behind. It may always have one.
	queueBytes = 64 << 10
	// behindBytes bounds the events in memory of all queues that are behind, and behindKeys the bytes of their keys in the
	// record of progress. Beyond either bound the part waits: so many keys fail only in an outage, and reading on would only
	// make more dead letters.
	behindBytes, behindKeys = 64 << 20, 32 << 10
	// keyCost is what a key takes in the record beside its text.
	keyCost = 40
)

// tracker knows which events of a part were read and are not delivered yet. It does no I/O, and its owner locks it.
type tracker struct {
	readUpTo uint64 // the part was read up to here
	newest   newest
	window   []entry
	queues   map[string]*keyQueue // those with events that were not delivered
	// had and tries come from the stored progress: which events were delivered, and how often others have failed. An entry is
	// removed when its event comes up again.
	had   map[uint64]bool
	tries map[uint64]int
	// deleted says up to where keys have lost their events, while the reader may still bring those.
	deleted map[string]uint64

	inside, outside load // of the queues in the window, and of those that are behind
	keys            int  // the bytes that the keys that are behind take in the record of progress
}

type load struct{ events, bytes int }

// entry is an event in the window. queue is nil if it was delivered before the reading began.
type entry struct {
	at    uint64
	queue *keyQueue
	read  time.Time
}

func (e entry) delivered() bool { return e.queue == nil || e.at <= e.queue.after() }

// keyQueue has the events of one key that were not delivered.
type keyQueue struct {
	key     string
	loaded  []wire.Event  // the events in memory. The first is being delivered
	bytes   int           // of loaded
	waiting int           // undelivered events, spilled ones too, as far as this silo has seen them
	last    uint64        // the position of the key's newest event that the part's reader has read
	deleted uint64        // the events up to here are skipped
	wake    chan struct{} // capacity one: a deletion ends the pause between tries. Nil before the first pause

	behind bool
	left   uint64 // the position of the newest event that has left the window undelivered
	// spilled says that the events after from, up to last, are only in the log.
	spilled bool
	from    uint64

	// Only the queue's goroutine uses these two.
	series    int    // how many events may travel with the first; 0 before the first series
	aloneUpTo uint64 // the events up to here travel alone

	// The following are of the first event.
	tries   int      // that have failed
	trouble *trouble // nil before the first failure
}

// after returns the position up to which the queue's events were delivered, or wire.NoEvent if all were.
func (q *keyQueue) after() uint64 {
	switch {
	case len(q.loaded) > 0:
		return q.loaded[0].Position - 1
	case q.spilled:
		return q.from
	}

	return wire.NoEvent
}

func newTracker(p progress) *tracker {
	t := &tracker{readUpTo: p.upTo, newest: p.newest, queues: map[string]*keyQueue{}, had: p.had, tries: p.tries, deleted: map[string]uint64{}}
	for key, s := range p.behind {
		t.queues[key] = &keyQueue{key: key, behind: true, spilled: true, from: s.after, left: s.last, last: s.last, waiting: 1}
		t.keys += len(key) + keyCost
	}

	return t
}

func (t *tracker) loadOf(q *keyQueue) *load {
	if q.behind {
		return &t.outside
	}
	return &t.inside
}

// count adds an event to the sums of what is in memory (n is 1), or subtracts it (n is -1).
func (t *tracker) count(q *keyQueue, e wire.Event, n int) {
	sum := t.loadOf(q)
	sum.events, sum.bytes, q.bytes = sum.events+n, sum.bytes+n*cost(e), q.bytes+n*cost(e)
}

// makeRoom returns 0 if the window can take an event. To get there, it lets the queue of the oldest event fall behind if
// that event has failed, has waited for windowWait, or is overtaken by most others. Otherwise it returns how long to wait
// for a delivery, or a negative time if too many keys are behind.
func (t *tracker) makeRoom(now time.Time) time.Duration {
	for len(t.window) >= windowEvents || t.inside.bytes >= windowBytes {
		oldest := t.window[0]
		q := oldest.queue

		// The window is full, but most of its events are delivered: only a few keys hold it up.
		straggles := len(t.window) >= windowEvents && t.inside.events < windowEvents/2
		if wait := windowWait - now.Sub(oldest.read); wait > 0 && q.trouble == nil && !straggles {
			return wait
		}
		if t.keys+len(q.key)+keyCost > behindKeys || t.outside.bytes >= behindBytes {
			return -1
		}

		t.fallBehind(q)
	}

	return 0
}

// fallBehind marks a queue as behind, and drops from memory what it has beyond queueBytes.
func (t *tracker) fallBehind(q *keyQueue) {
	loaded := q.loaded
	for _, e := range loaded {
		t.count(q, e, -1)
	}

	q.loaded = nil
	q.behind = true
	t.keys = t.keys + len(q.key) + keyCost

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
	case q.behind && len(q.loaded) > 0 && q.bytes+cost(e) > queueBytes:
		q.spilled = true
		q.from = e.Position - 1
	default:
		q.loaded = append(q.loaded, e)
		t.count(q, e, 1)
	}
}

// trimWindow drops events from the window's beginning, as long as they are delivered or their queue is behind.
func (t *tracker) trimWindow() {
	for ; len(t.window) > 0; t.window = t.window[1:] {
		switch e := t.window[0]; {
		case e.delivered():
		case e.queue.behind:
			e.queue.left = e.at
		default:
			return
		}
	}
}

// begin takes the next event of the part, for which there is room. It returns the event's queue if that is new.
func (t *tracker) begin(e wire.Event, now time.Time) (begun *keyQueue) {
	defer t.trimWindow()

	if e.Position > t.newest.at {
		t.newest = newest{e.Position, e.Time}
	}

	t.readUpTo = e.Position
	if t.had[e.Position] || e.Position <= t.deleted[e.Key] {
		delete(t.had, e.Position)
		t.window = append(t.window, entry{at: e.Position})
		return nil
	}

	q := t.queues[e.Key]
	if q == nil {
		q = &keyQueue{key: e.Key}
		t.queues[e.Key] = q
		begun = q
	}

	t.push(q, e)
	q.last = e.Position
	q.waiting = q.waiting + 1
	t.window = append(t.window, entry{e.Position, q, now})

	return begun
}

// delete has the events of a key skipped, up to a position.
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

// first returns the next event of a queue, if that is in memory. It sets the queue's tries to the stored count of that
// event.
func (t *tracker) first(q *keyQueue) (e wire.Event, ok bool) {
	if len(q.loaded) == 0 {
		return e, false
	}

	e = q.loaded[0]
	q.tries = t.tries[e.Position]
	delete(t.tries, e.Position)

	return e, true
}

// end notes that the first event of a queue was delivered or given up, and says whether the queue has more.
func (t *tracker) end(q *keyQueue) (more bool) {
	t.count(q, q.loaded[0], -1)
	q.loaded[0] = wire.Event{}
	q.loaded = q.loaded[1:]
	q.waiting = q.waiting - 1
	q.tries = 0

	return t.hasMore(q)
}

// refill gives a spilled queue the events that were read from the log again: all of its key up to the position upTo.
func (t *tracker) refill(q *keyQueue, events []wire.Event, upTo uint64) (more bool) {
	for _, e := range events {
		t.count(q, e, 1)
	}

	q.loaded = events
	q.from = upTo
	q.spilled = upTo < q.last

	return t.hasMore(q)
}

// hasMore trims the window, and says whether a queue has events left. If not, it removes the queue.
func (t *tracker) hasMore(q *keyQueue) bool {
	t.trimWindow()
	if q.after() != wire.NoEvent {
		return true
	}

	delete(t.queues, q.key)
	if q.behind {
		t.keys -= len(q.key) + keyCost
	}

	return false
}

// progress says what was delivered. Each event that was read is in the window or has left it. upTo is right before the
// window, and had lists the delivered events inside it. An event that has left was delivered, unless its queue is behind:
// then the span from the queue's first undelivered event up to left says so. The next silo reads the part after upTo, and
// those spans by their keys.
//
// progress also drops the entries of had, deleted and tries that the reading has passed.
func (t *tracker) progress() progress {
	p := progress{upTo: t.readUpTo, newest: t.newest, had: map[uint64]bool{}, behind: map[string]span{}, tries: map[uint64]int{}}
	if len(t.window) > 0 {
		p.upTo = t.window[0].at - 1
	}

	maps.DeleteFunc(t.had, func(at uint64, _ bool) bool { return at <= t.readUpTo }) // they have expired
	maps.DeleteFunc(t.deleted, func(_ string, upTo uint64) bool { return upTo <= t.readUpTo })
	maps.Copy(p.had, t.had)

	for _, e := range t.window {
		if e.delivered() {
			p.had[e.at] = true
		}
	}

	least := p.upTo
	for key, q := range t.queues {
		if max(q.after(), q.deleted) < q.left {
			p.behind[key], least = span{q.after(), q.left}, min(least, q.after())
		}
		if q.tries > 0 {
			p.tries[q.loaded[0].Position] = q.tries
		}
	}

	maps.DeleteFunc(t.tries, func(at uint64, _ int) bool { return at <= least })
	maps.Copy(p.tries, t.tries)
	return p
}
