package device

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	vars "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// sequences are the subjects whose changes build on each other. Each action has its own pen, so a seed repeats its history.
func sequences() []subject {
	text := vars.Text("text")
	list := vars.MovableList[int]("list")
	as := func(a action) *crdt.Minter { return crdt.NewPen("", uint64(a.id+1), 0).Draft() }
	return []subject{{
		kind: vars.TextKind(text), builds: true,
		do: func(p wire.Place, a action) {
			t := must(text.On(p).Handle.Value(ctx))
			pos := a.how % (t.Len() + 1)
			ok(text.On(p).Join(ctx, must(t.Splice(as(a), pos, min(a.x, t.Len()-pos), fmt.Sprint(a.id, " ")))))
		},
		look: func(p wire.Place) reading { return elements(must(text.On(p).Value(ctx))) },
	}, {
		kind: vars.MovableListKind(list, ints), builds: true,
		do: func(p wire.Place, a action) {
			l := must(list.On(p).Value(ctx))
			if pos := a.how % (l.Len() + 1); a.y == 0 && pos < l.Len() {
				ok(list.On(p).Join(ctx, must(l.Move(as(a), pos, a.x%l.Len()))))
			} else {
				ok(list.On(p).Join(ctx, must(l.Splice(as(a), pos, min(a.x/2, l.Len()-pos), a.id))))
			}
		},
		look: func(p wire.Place) reading { return elements(must(list.On(p).Value(ctx)).String()) },
	}}
}

// dependenciesOf returns the changes whose insertions some changes follow, delete or move.
func (w *world) dependenciesOf(of ids) (needed ids) {
	if !w.subject.builds {
		return 0
	}

	var all []crdt.Footprint
	for id := len(w.events) - 1; id >= 0; id-- {
		for _, f := range w.lattice.Sequences(trace(0, w.events[id].op)).Sequences {
			for _, later := range all {
				if later.BuildsOn(&f.Made) {
					needed |= 1 << id
				}
			}

			if of.known(id) {
				all = append(all, f)
			}
		}
	}

	return needed
}

// admitEdits plays a replica that has caught up. The rules allow a change whose refusal the ledger has recorded, so only the
// ledger can refuse what builds on that.
func (w *world) admitEdits(changes, sent []commit.Change) {
	state := w.replicas[0].state.(*tracedState).Clone().(*tracedState)
	for _, d := range w.replicas[0].queue {
		must(state.Join(d.Bytes))
	}

	var earlier crdt.Context
	for i := range changes {
		c := &changes[i]
		if id, _ := untrace(sent[i].Op); w.refusedEver&id != 0 {
			*c = sent[i]
		}

		if c.Refusal != 0 {
			continue
		}

		a := crdt.Admission{Maker: commit.Actor, Now: w.now, Stranger: true, Handed: true, Earlier: &earlier}
		must(state.Admit(c.Op, &a))
		if a.Refused != nil {
			c.Op = nil
			c.Refusal = commit.CauseInvalid
			c.Reason = a.Refused.Reason
		} else {
			earlier.Join(&a.Made)
		}
	}
}

func TestHistoriesOfSequences(t *testing.T) {
	t.Parallel()
	for seed := *firstSeed; seed <= *firstSeed+*histories/20; seed++ {
		_, err := run(seed, sequences(), mutation{})
		require.NoError(t, err)
	}
}

func TestHastyEditsAreCaught(t *testing.T) {
	t.Parallel()

	mutations.Need(t)
	var err error
	for seed := uint64(0); seed < 1_000 && err == nil; seed++ {
		_, err = run(seed, sequences(), mutation{faults: faults{prematureEdits: true}})
	}

	require.ErrorContains(t, err, "needless refusal")
}

// The answer to the first edit is lost, and the ledger forgets the device.
func TestEditsMayBuildOnAForgottenOne(t *testing.T) {
	t.Parallel()

	w, d := alone(&sequences()[0])
	for id := range 3 {
		w.do(d, action{id: id, how: 2 * id})
	}

	w.small(d)
	w.until(func() bool { return w.applied != 0 })
	require.Equal(t, ids(0b001), w.applied)

	w.restart(d)
	w.age()
	w.runUntilIdle()
	require.Equal(t, []ids{0b111, 0b001}, []ids{w.applied, refusedIDs(d)})
	require.Equal(t, elements("0 1 2 "), w.atSilo())
}

func TestAGroupWaitsWholeForTheEditOfAnotherOpening(t *testing.T) {
	t.Parallel()

	w, d := alone(&sequences()[0])
	group := func(actions ...action) {
		g := d.NewGroup()
		for _, a := range actions {
			ok(d.Add(g, w.id, trace(1<<a.id, w.subject.operation(must(d.ReadIn(g, w.id)).(*tracedState).inner, a))))
		}

		records := must(d.MakeGroup(g))
		d.drafts = append(d.drafts, draft{Record: records[0], rest: records[1:]})
		w.act(d)
		w.sync(d)
	}

	w.do(d, action{id: 0})
	w.runUntilIdle()
	w.disconnect(d)
	group(action{id: 1, how: 2}, action{id: 2, how: 4})
	w.restart(d)
	group(action{id: 3}, action{id: 4})          // elsewhere
	group(action{id: 5}, action{id: 6, how: 12}) // only the second follows the first group
	w.mutated.groups = true                      // so the messages have enough capacity
	w.connect(d)
	w.until(func() bool { return w.applied != 1 })
	require.Equal(t, ids(0b11111), w.applied)

	w.runUntilIdle()
	require.Equal(t, elements("5 4 3 0 1 2 6 "), w.atSilo())
}
