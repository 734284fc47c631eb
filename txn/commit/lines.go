package commit

import (
	"hash/fnv"
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Lines orders the planned attempts at the grains of one silo. Such an attempt takes a place in the line of each grain that
// it will call, before it runs. Its calls wait until no older attempt is in the line. So planned attempts pass all grains in
// one order, and neither wound each other nor read each other's versions in a ring (conservative timestamp ordering).
//
// Safety does not depend on Lines. The zero value is ready. It is not safe for concurrent use. The places that a method
// returns had been waiting and may go now; they are valid until the next call of any method.
type Lines struct {
	lines map[wire.ID][]*linePlace // the oldest first
	plans map[Attempt][]linePlace
	begun []Timestamp // the youngest that has gone, by a hash of the grain
	out   []Place

	blind mutations.Switch // a fault for tests: an attempt gets a place before one that has gone
}

// Step is a grain in a plan.
type Step struct {
	Grain wire.ID
	Calls int
}

// Place is that of an attempt in the line of a grain.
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

// Enter gives an attempt its places, instead of those that it had. The grains are all different. If a younger attempt has
// gone at one of them, the attempt gets none, and must come again with a time after the one that is returned.
func (l *Lines) Enter(by Holder, steps []Step) (ok bool, after int64, out []Place) {
	if l.begun == nil {
		l.lines, l.plans, l.begun = map[wire.ID][]*linePlace{}, map[Attempt][]linePlace{}, make([]Timestamp, begunSlots)
	}
	l.Leave(by.Attempt)
	ok = true
	for _, s := range steps {
		if begun := *l.begunAt(s.Grain); !begun.Older(by.Timestamp) && !l.blind.On() {
			ok, after = false, max(after, begun.Time)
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
	if p.waits = l.lines[at.Grain][0] != p; p.waits {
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
	if p.Calls--; p.Calls > 0 {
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

// Tick takes the place from each attempt that has been the first of its line since the last Tick, while another waits. It may
// be slow, or wait for a turn outside of blocks that waits for that other one.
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
