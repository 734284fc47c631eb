package device

import (
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A state has the elements that its changes would give on ideal replicas. Two kinds of dots may have either of two outcomes:
//
//   - A dot is orphaned if a device has abandoned its change. If its author pushes that later, it lives until the rest of its
//     removal has arrived.
//   - A dot is forked if Mallory has signed two changes for it. The removal of the one may hit the other.
//
// The oracle tries all their outcomes. One choice must give exactly the elements that are shown. Once the system is idle, no dot
// is orphaned.

// ideal is a state of ideal replicas.
type ideal struct {
	wire.Object
	elements string
}

func (p *party) checkElements(holder string, id wire.ID, state *tracedState) {
	key := [2]uint64{uint64(state.ids), state.Hash()}
	if state.ids == 0 || slices.Contains(p.checked, key) {
		return
	}

	got := p.subject.read(state.inner)
	wrong := p.wrongApartFromElements(state, got, id != forNobody)
	if want := p.explain(state.ids, got.elements); want.elements != got.elements {
		wrong = fmt.Sprintf("shows %s, not %s", got.elements, want.elements)
	}

	p.checked = append(p.checked, key)
	if wrong != "" {
		p.require(false, "%s, with %b of %v, %s", holder, state.ids, id, wrong)
	}
}

// checkWhenIdle checks the silo's state when all has arrived.
func (p *party) checkWhenIdle(id wire.ID) {
	p.orphaned, p.checked = 0, nil
	p.checkElements("the silo at rest", id, p.states[id])
}

func (p *party) propose(state *tracedState) ([]byte, event) {
	if state.ids&(p.orphaned|p.forked) == 0 {
		return p.proposeAs(state, p.plainly(state.ids).Object)
	}
	return p.proposeAs(state, p.explain(state.ids, p.subject.read(state.inner).elements).Object)
}

// plainly returns the state in which each change has removed what it has seen.
func (p *party) plainly(of ids) ideal {
	if _, known := p.ideals[of]; !known {
		state := p.ideal(of)
		p.ideals[of] = ideal{state, p.subject.read(state).elements}
	}
	return p.ideals[of]
}

// explain returns a state that some changes may give. It has those elements, if any has.
func (p *party) explain(of ids, elements string) ideal {
	plain := p.plainly(of)
	if plain.elements == elements {
		return plain
	}

	dots := p.doubtful(of)
	for choice := range 1 << len(dots) {
		survivors := map[crdt.Dot]bool{}
		for i, dot := range dots {
			survivors[dot] = choice&(1<<i) != 0
		}

		if state := p.withSurvivors(of, survivors); p.subject.read(state).elements == elements {
			p.varied = true
			return ideal{state, elements}
		}
	}

	return plain
}

func makerOf(a crdt.Actor) int { return int(a - idealActor(0)) }

// forkedDots is the most dots that the second version of a change has.
const forkedDots = 2

// doubtful returns the forked dots of some changes, and the orphaned ones that one of them has observed.
func (p *party) doubtful(of ids) (dots []crdt.Dot) {
	add := func(r crdt.Run) {
		for n := r.From; n <= r.To; n++ {
			if dot := (crdt.Dot{Actor: r.Actor, Counter: n}); !slices.Contains(dots, dot) {
				dots = append(dots, dot)
			}
		}
	}

	for id, e := range p.events {
		if !of.known(id) || e.op == nil {
			continue
		}

		if p.forked.known(id) {
			add(crdt.Run{Actor: idealActor(id), From: 1, To: forkedDots})
		}

		for _, r := range (&variable{lattice: p.subject.lattice()}).observed(e.op, true) {
			if (of & p.orphaned).known(makerOf(r.Actor)) {
				add(r)
			}
		}
	}

	return dots
}

func (p *party) withSurvivors(of ids, survivors map[crdt.Dot]bool) wire.Object {
	l := p.subject.lattice()
	state := l.New()
	for id, e := range p.events {
		if !of.known(id) || len(e.delta) == 0 {
			continue
		}

		op := must(l.(renamer).Renamed(e.op, func(r crdt.Run, each func(crdt.Run)) {
			each(crdt.Run{Actor: idealActor(-1), From: 1, To: 1}) // some types cannot decode an operation that has observed nothing
			for n := r.From; n <= r.To; n++ {
				if !survivors[crdt.Dot{Actor: r.Actor, Counter: n}] {
					each(crdt.Run{Actor: r.Actor, From: n, To: n})
				}
			}

			for dot, lives := range survivors {
				if !lives && p.forked.known(makerOf(r.Actor)) && p.forked.known(makerOf(dot.Actor)) && makerOf(dot.Actor) != id {
					each(crdt.Run{Actor: dot.Actor, From: dot.Counter, To: dot.Counter})
				}
			}
		}))

		delta, _, err := l.Effect(idealActor(id), nil, op)
		must(state.Join(must(delta, err)))
	}

	return state
}
