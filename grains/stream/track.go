package stream

import (
	"maps"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The events of a part pass through a window, in which each key has a lane. When the window is full because its oldest
// event fails or takes long, that event's lane leaves the window: it is behind. A lane that is behind keeps few events in
// memory, and reads the others from the log again, by its key. So it holds up no other key, however many events it has.
const (
	windowEvents, windowBytes = 1024, 8 << 20
	// patience is how long a full window waits for its oldest event if most others are on their way too. That is a backlog,
	// and no trouble of one key.
	patience = 2 * time.Second
	// laneBytes bounds the events that a lane has in memory while it is behind. It may always have one.
	laneBytes = 64 << 10
	// behindBytes bounds those of all such lanes, and behindKeys what they take in the record of progress. Beyond either the
	// part waits: so many keys fail in an outage, and reading on would only make more dead letters.
	behindBytes, behindKeys = 64 << 20, 32 << 10
	// keyCost is what a key takes in the record beside its text.
	keyCost = 40
)

// track knows which events of a part are on their way. It does no I/O, and its owner locks it.
type track struct {
	front  uint64 // the part was read up to here
	newest newest
	window []entry
	lanes  map[string]*lane // those with events that were not delivered
	// had and tries are what was noted of events that were not read again yet.
	had   map[uint64]bool
	tries map[uint64]int
	// deleted says up to where keys have lost their events, while the reader may still bring those.
	deleted map[string]uint64

	inside, outside load // of the lanes in the window, and of those that are behind
	keys            int  // the cost of those that are behind
}

type load struct{ events, bytes int }

// entry is an event in the window. Lane is nil if it was delivered before the reading began.
type entry struct {
	at   uint64
	lane *lane
	read time.Time
}

func (e entry) delivered() bool { return e.lane == nil || e.at <= e.lane.after() }

// lane has the events of one key that were not delivered.
type lane struct {
	key     string
	queue   []wire.Event  // the first is on its way
	bytes   int           // of queue
	waiting int           // events, as far as they were seen
	last    uint64        // the newest that was read with the part
	deleted uint64        // the events up to here are skipped
	wake    chan struct{} // one: ends a pause, if there has been one

	behind bool
	left   uint64 // the newest that has left the window
	// spilled says that the events after from, up to last, are only in the log.
	spilled bool
	from    uint64

	// Only the lane's goroutine uses these two.
	series int    // how many events may travel with the first; 0 before the first series
	singly uint64 // the events up to here travel alone

	// The following are of the first event.
	tries   int      // that have failed
	trouble *trouble // nil before the first failure
}

// after is the position up to which the lane's events were delivered.
func (l *lane) after() uint64 {
	switch {
	case len(l.queue) > 0:
		return l.queue[0].Position - 1
	case l.spilled:
		return l.from
	}
	return wire.NoEvent
}

func newTrack(p progress) *track {
	t := &track{front: p.upTo, newest: p.newest, lanes: map[string]*lane{}, had: p.had, tries: p.tries, deleted: map[string]uint64{}}
	for key, s := range p.behind {
		t.lanes[key] = &lane{key: key, behind: true, spilled: true, from: s.after, left: s.last, last: s.last, waiting: 1}
		t.keys += len(key) + keyCost
	}
	return t
}

func (t *track) loadOf(l *lane) *load {
	if l.behind {
		return &t.outside
	}
	return &t.inside
}

// count adds an event to what a lane has in memory, or takes it away.
func (t *track) count(l *lane, e wire.Event, n int) {
	sum := t.loadOf(l)
	sum.events, sum.bytes, l.bytes = sum.events+n, sum.bytes+n*cost(e), l.bytes+n*cost(e)
}

// makeRoom returns 0 if the window can take an event. Otherwise it returns how long to wait for a delivery, which is negative
// if too many keys are behind.
func (t *track) makeRoom(now time.Time) time.Duration {
	for len(t.window) >= windowEvents || t.inside.bytes >= windowBytes {
		oldest := t.window[0]
		l := oldest.lane
		straggles := len(t.window) >= windowEvents && t.inside.events < windowEvents/2
		if wait := patience - now.Sub(oldest.read); wait > 0 && l.trouble == nil && !straggles {
			return wait
		}
		if t.keys+len(l.key)+keyCost > behindKeys || t.outside.bytes >= behindBytes {
			return -1
		}
		t.fallBehind(l)
	}
	return 0
}

func (t *track) fallBehind(l *lane) {
	queue := l.queue
	for _, e := range queue {
		t.count(l, e, -1)
	}
	l.queue, l.behind, t.keys = nil, true, t.keys+len(l.key)+keyCost
	for _, e := range queue {
		t.push(l, e)
	}
	t.settle()
}

// push adds an event to a lane, or leaves it in the log.
func (t *track) push(l *lane, e wire.Event) {
	switch {
	case l.spilled:
	case l.behind && len(l.queue) > 0 && l.bytes+cost(e) > laneBytes:
		l.spilled, l.from = true, e.Position-1
	default:
		l.queue = append(l.queue, e)
		t.count(l, e, 1)
	}
}

// settle takes from the window's beginning what it need not wait for.
func (t *track) settle() {
	for ; len(t.window) > 0; t.window = t.window[1:] {
		switch e := t.window[0]; {
		case e.delivered():
		case e.lane.behind:
			e.lane.left = e.at
		default:
			return
		}
	}
}

// begin takes the next event of the part, for which there is room. It returns the event's lane if that is new.
func (t *track) begin(e wire.Event, now time.Time) (begun *lane) {
	defer t.settle()
	if e.Position > t.newest.at {
		t.newest = newest{e.Position, e.Time}
	}
	if t.front = e.Position; t.had[e.Position] || e.Position <= t.deleted[e.Key] {
		delete(t.had, e.Position)
		t.window = append(t.window, entry{at: e.Position})
		return nil
	}
	l := t.lanes[e.Key]
	if l == nil {
		l = &lane{key: e.Key}
		t.lanes[e.Key], begun = l, l
	}
	t.push(l, e)
	l.last, l.waiting = e.Position, l.waiting+1
	t.window = append(t.window, entry{e.Position, l, now})
	return begun
}

// delete has the events of a key skipped, up to a position.
func (t *track) delete(key string, upTo uint64) {
	t.deleted[key] = max(t.deleted[key], upTo)
	if l := t.lanes[key]; l != nil {
		l.deleted = max(l.deleted, upTo)
		select {
		case l.wake <- struct{}{}:
		default:
		}
	}
}

// first returns the event of a lane that is next, if that is in memory.
func (t *track) first(l *lane) (e wire.Event, ok bool) {
	if len(l.queue) == 0 {
		return e, false
	}
	e = l.queue[0]
	l.tries = t.tries[e.Position]
	delete(t.tries, e.Position)
	return e, true
}

// end notes that the first event of a lane was delivered or given up, and says whether the lane has more.
func (t *track) end(l *lane) (more bool) {
	t.count(l, l.queue[0], -1)
	l.queue[0] = wire.Event{}
	l.queue, l.waiting = l.queue[1:], l.waiting-1
	l.tries = 0
	return t.goesOn(l)
}

// refill gives a lane that has spilled what was read of it again: all its events up to a position.
func (t *track) refill(l *lane, events []wire.Event, upTo uint64) (more bool) {
	for _, e := range events {
		t.count(l, e, 1)
	}
	l.queue, l.from, l.spilled = events, upTo, upTo < l.last
	return t.goesOn(l)
}

func (t *track) goesOn(l *lane) bool {
	t.settle()
	if l.after() != wire.NoEvent {
		return true
	}
	if delete(t.lanes, l.key); l.behind {
		t.keys -= len(l.key) + keyCost
	}
	return false
}

// progress says what was delivered.
func (t *track) progress() progress {
	p := progress{upTo: t.front, newest: t.newest, had: map[uint64]bool{}, behind: map[string]span{}, tries: map[uint64]int{}}
	if len(t.window) > 0 {
		p.upTo = t.window[0].at - 1
	}
	maps.DeleteFunc(t.had, func(at uint64, _ bool) bool { return at <= t.front }) // they have expired
	maps.DeleteFunc(t.deleted, func(_ string, upTo uint64) bool { return upTo <= t.front })
	maps.Copy(p.had, t.had)
	for _, e := range t.window {
		if e.delivered() {
			p.had[e.at] = true
		}
	}
	least := p.upTo
	for key, l := range t.lanes {
		if max(l.after(), l.deleted) < l.left {
			p.behind[key], least = span{l.after(), l.left}, min(least, l.after())
		}
		if l.tries > 0 {
			p.tries[l.queue[0].Position] = l.tries
		}
	}
	maps.DeleteFunc(t.tries, func(at uint64, _ int) bool { return at <= least })
	maps.Copy(p.tries, t.tries)
	return p
}
