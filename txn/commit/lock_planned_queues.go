package commit

import (
	"hash/fnv"
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A transaction with a plan declares in advance which grains it will call. Each grain has a queue of such attempts, oldest first,
// and a place is an attempt's position in that queue. grains/host keeps the Lines of a silo under a lock. It calls Enter before
// an attempt runs, Go before each call, Returned after the call, and Leave at the end. An attempt has started at a grain once one
// of its calls has been admitted there.

// Lines holds the queues that order the planned attempts at the grains of one silo. Before such an attempt runs, it takes a place
// in the queue of each grain that it will call. Its calls wait until no older attempt is in the queue. So planned attempts visit
// all grains in the same order, and neither wound (abort) each other nor read each other's versions in a cycle (conservative timestamp
// ordering).
//
// Safety does not depend on Lines. The zero value is ready for use. It is not safe for concurrent use. The places that a method
// returns were waiting and may now proceed. The returned slice is valid until the next call of any method.
type Lines struct {
	queues          map[wire.ID][]*queueEntry // oldest first
	plans           map[Attempt][]queueEntry
	youngestStarted []Timestamp // the youngest attempt that has started, indexed by a hash of the grain
	woken           []Place     // the places whose calls may now proceed; reused for the results of methods

	allowOvertaking mutations.Switch // a fault for tests: an attempt gets a place ahead of one that has started
}

// Step is a grain in a plan, and how many calls the attempt will make to it.
type Step struct {
	Grain wire.ID
	Calls int
}

// Place identifies an attempt's position in the queue of a grain.
type Place struct {
	Attempt Attempt
	Grain   wire.ID
}

// queueEntry is the state that Lines keeps for a [Place].
type queueEntry struct {
	Step
	holder            Holder
	waiting, wasFirst bool // wasFirst: it was at the head of its queue at the last Tick
	left              bool
}

// startedSlots is the size of Lines.youngestStarted. Grains that hash to the same index refuse attempts more often.
const startedSlots = 4096

func (l *Lines) youngestStartedAt(grain wire.ID) *Timestamp {
	h := fnv.New32a()
	h.Write([]byte(grain.Kind()))
	h.Write([]byte(grain.Key()))
	return &l.youngestStarted[h.Sum32()%startedSlots]
}

// Enter gives an attempt a place in the queue of each step's grain, replacing any places that it had. The grains must be
// distinct. If a younger attempt has already started at one of them, the attempt gets no place, and must enter again with a time
// later than after.
func (l *Lines) Enter(holder Holder, steps []Step) (ok bool, after int64, woken []Place) {
	if l.youngestStarted == nil {
		l.queues = map[wire.ID][]*queueEntry{}
		l.plans = map[Attempt][]queueEntry{}
		l.youngestStarted = make([]Timestamp, startedSlots)
	}

	l.Leave(holder.Attempt)
	ok = true
	for _, s := range steps {
		if started := *l.youngestStartedAt(s.Grain); !started.Older(holder.Timestamp) && !l.allowOvertaking.On() {
			ok = false
			after = max(after, started.Time)
		}
	}

	if !ok {
		return false, after, l.woken
	}

	places := make([]queueEntry, len(steps))
	for i, s := range steps {
		places[i] = queueEntry{Step: s, holder: holder}
		queue := l.queues[s.Grain]
		index := len(queue)
		for index > 0 && holder.Timestamp.Older(queue[index-1].holder.Timestamp) {
			index--
		}

		l.queues[s.Grain] = slices.Insert(queue, index, &places[i])
	}

	l.plans[holder.Attempt] = places
	return true, 0, l.woken
}

func (l *Lines) find(place Place) *queueEntry {
	places := l.plans[place.Attempt]
	for i := range places {
		if p := &places[i]; p.Grain == place.Grain && !p.left {
			return p
		}
	}

	return nil
}

// Has reports whether an attempt holds the given place.
func (l *Lines) Has(place Place) bool { return l.find(place) != nil }

// Go reports whether a call may run now. If not, another method returns the place once the call may run. A call without a place
// runs immediately.
func (l *Lines) Go(place Place) bool {
	p := l.find(place)
	if p == nil {
		return true
	}

	p.waiting = l.queues[place.Grain][0] != p
	if p.waiting {
		return false
	}

	l.markStarted(p)
	return true
}

func (l *Lines) markStarted(p *queueEntry) {
	if started := l.youngestStartedAt(p.Grain); started.Older(p.holder.Timestamp) {
		*started = p.holder.Timestamp
	}
}

// Returned records that a call has returned, and reports whether it was the attempt's last planned call at the grain.
func (l *Lines) Returned(place Place) (last bool, woken []Place) {
	l.woken = l.woken[:0]
	p := l.find(place)
	if p == nil {
		return false, nil
	}

	p.Calls--
	if p.Calls > 0 {
		return false, nil
	}

	l.remove(p)
	return true, l.woken
}

// Leave releases all places of an attempt.
func (l *Lines) Leave(a Attempt) []Place {
	l.woken = l.woken[:0]
	places := l.plans[a]
	for i := range places {
		l.remove(&places[i])
	}

	delete(l.plans, a)
	return l.woken
}

// Tick is called periodically. It removes each attempt that has been at the head of its queue since the last Tick, while another
// attempt waits there. The attempt at the head may be slow, or it may be waiting for a non-transactional turn that is itself
// waiting for the other attempt.
func (l *Lines) Tick() []Place {
	l.woken = l.woken[:0]
	var stuck []*queueEntry
	for _, queue := range l.queues {
		if queue[0].wasFirst && slices.ContainsFunc(queue, func(p *queueEntry) bool { return p.waiting }) {
			stuck = append(stuck, queue[0])
		}
		queue[0].wasFirst = true
	}

	for _, p := range stuck {
		l.remove(p)
	}

	return l.woken
}

// Len returns the number of attempts that have entered and not left.
func (l *Lines) Len() int { return len(l.plans) }

// remove takes an entry out of its queue, and wakes the new head of the queue if that is waiting. A call that waits at the
// removed entry is woken too, because a call without a place runs immediately.
func (l *Lines) remove(p *queueEntry) {
	if p.left {
		return
	}

	p.left = true
	l.wake(p)
	queue := l.queues[p.Grain]
	if len(queue) == 1 {
		delete(l.queues, p.Grain)
		return
	}

	if i := slices.Index(queue, p); i > 0 {
		queue = slices.Delete(queue, i, i+1)
	} else {
		queue[0], queue = nil, queue[1:]
	}

	l.queues[p.Grain] = queue
	if queue[0].waiting {
		l.markStarted(queue[0])
		l.wake(queue[0])
	}
}

func (l *Lines) wake(p *queueEntry) {
	if p.waiting {
		p.waiting = false
		l.woken = append(l.woken, Place{p.holder.Attempt, p.Grain})
	}
}
