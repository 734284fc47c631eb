package commit

import (
	"hash/fnv"
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A block with a plan names beforehand the grains that it will call. A line is the queue of such attempts at one grain,
// oldest first, and a place is an attempt's position in it. grains/host keeps the Lines of a silo under a lock. It calls
// Enter before an attempt runs, Go before each call, Returned after it, and Leave at the end. An attempt "has gone" at a
// grain once a call of it was let through there.

// Lines orders the planned attempts at the grains of one silo. Such an attempt takes a place in the line of each grain that
// it will call, before it runs. Its calls wait until no older attempt is in the line. So planned attempts pass all grains in
// one order, and neither wound each other nor read each other's versions in a ring (conservative timestamp ordering).
//
// Safety does not depend on Lines. The zero value is ready. It is not safe for concurrent use. The places that a method
// returns had been waiting and may go now; they are valid until the next call of any method.
type Lines struct {
	lines map[wire.ID][]*linePlace // the oldest first
	plans map[Attempt][]linePlace
	begun []Timestamp // the youngest attempt that has gone, by a hash of the grain
	out   []Place     // reused for the results of methods

	blind mutations.Switch // a fault for tests: an attempt gets a place before one that has gone
}

// Step is a grain in a plan, and how many calls the attempt will make to it.
type Step struct {
	Grain wire.ID
	Calls int
}

// Place names an attempt's position in the line of a grain.
type Place struct {
	Attempt Attempt
	Grain   wire.ID
}

// linePlace is what Lines keeps for a [Place].
type linePlace struct {
	Step
	by              Holder
	waits, wasFirst bool // wasFirst: it was the first at the last Tick
	left            bool
}

// begunSlots is how many timestamps stand for all grains. Grains that share one refuse an attempt more often.
const begunSlots = 4096

func (l *Lines) begunAt(grain wire.ID) *Timestamp {
	h := fnv.New32a()
	h.Write([]byte(grain.Kind()))
	h.Write([]byte(grain.Key()))
	return &l.begun[h.Sum32()%begunSlots]
}

// Enter gives an attempt a place in the line of each step's grain, instead of the places that it had. The grains must all
// differ. If a younger attempt has already gone at one of them, the attempt gets no place, and must enter again with a time
// later than after.
func (l *Lines) Enter(by Holder, steps []Step) (ok bool, after int64, out []Place) {
	if l.begun == nil {
		l.lines = map[wire.ID][]*linePlace{}
		l.plans = map[Attempt][]linePlace{}
		l.begun = make([]Timestamp, begunSlots)
	}

	l.Leave(by.Attempt)
	ok = true
	for _, s := range steps {
		if begun := *l.begunAt(s.Grain); !begun.Older(by.Timestamp) && !l.blind.On() {
			ok = false
			after = max(after, begun.Time)
		}
	}

	if !ok {
		return false, after, l.out
	}

	places := make([]linePlace, len(steps))
	for i, s := range steps {
		places[i] = linePlace{Step: s, by: by}
		line := l.lines[s.Grain]
		at := len(line)
		for at > 0 && by.Timestamp.Older(line[at-1].by.Timestamp) {
			at--
		}

		l.lines[s.Grain] = slices.Insert(line, at, &places[i])
	}

	l.plans[by.Attempt] = places
	return true, 0, l.out
}

func (l *Lines) find(at Place) *linePlace {
	places := l.plans[at.Attempt]
	for i := range places {
		if p := &places[i]; p.Grain == at.Grain && !p.left {
			return p
		}
	}

	return nil
}

// Has says whether an attempt has that place.
func (l *Lines) Has(at Place) bool { return l.find(at) != nil }

// Go says whether a call may run. If not, another method returns the place when it may. A call without a place runs at once.
func (l *Lines) Go(at Place) bool {
	p := l.find(at)
	if p == nil {
		return true
	}

	p.waits = l.lines[at.Grain][0] != p
	if p.waits {
		return false
	}

	l.begin(p)
	return true
}

func (l *Lines) begin(p *linePlace) {
	if begun := l.begunAt(p.Grain); begun.Older(p.by.Timestamp) {
		*begun = p.by.Timestamp
	}
}

// Returned notes that a call has returned, and says whether it was the last that the attempt has planned at the grain.
func (l *Lines) Returned(at Place) (last bool, out []Place) {
	l.out = l.out[:0]
	p := l.find(at)
	if p == nil {
		return false, nil
	}

	p.Calls--
	if p.Calls > 0 {
		return false, nil
	}

	l.remove(p)
	return true, l.out
}

// Leave gives up all places of an attempt.
func (l *Lines) Leave(a Attempt) []Place {
	l.out = l.out[:0]
	places := l.plans[a]
	for i := range places {
		l.remove(&places[i])
	}

	delete(l.plans, a)
	return l.out
}

// Tick removes each attempt that has been first in its line since the last Tick, while another attempt waits there. The
// first may be slow, or it may wait for a turn outside of blocks that in turn waits for the other attempt.
func (l *Lines) Tick() []Place {
	l.out = l.out[:0]
	var stuck []*linePlace
	for _, line := range l.lines {
		if line[0].wasFirst && slices.ContainsFunc(line, func(p *linePlace) bool { return p.waits }) {
			stuck = append(stuck, line[0])
		}
		line[0].wasFirst = true
	}

	for _, p := range stuck {
		l.remove(p)
	}

	return l.out
}

// Len is how many attempts have not left.
func (l *Lines) Len() int { return len(l.plans) }

// remove takes a place out of its line, and lets the next first go if that waits. If a call waits at the removed place, it
// goes too: a call without a place runs at once.
func (l *Lines) remove(p *linePlace) {
	if p.left {
		return
	}

	p.left = true
	l.wake(p)
	line := l.lines[p.Grain]
	if len(line) == 1 {
		delete(l.lines, p.Grain)
		return
	}

	if i := slices.Index(line, p); i > 0 {
		line = slices.Delete(line, i, i+1)
	} else {
		line[0], line = nil, line[1:]
	}

	l.lines[p.Grain] = line
	if line[0].waits {
		l.begin(line[0])
		l.wake(line[0])
	}
}

func (l *Lines) wake(p *linePlace) {
	if p.waits {
		p.waits = false
		l.out = append(l.out, Place{p.by.Attempt, p.Grain})
	}
}
