package device

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// collect adds some actions to a group. Later ones remove or replace what earlier ones have added.
func (w *world) collect(d *simDevice, g *Group, from, to int) {
	d.meta.maxMessage = 1 << 20
	for id := from; id < to; id++ {
		state := must(d.ReadIn(g, w.id)).(*tracedState)
		if op := w.subject.operation(state.inner, action{id, id % 2, id / 4 % 3, id + 1}); op != nil {
			ok(d.Add(g, w.id, trace(1<<id, op)))
		}
	}
}

func (w *world) storeGroup(d *simDevice, records []Record) {
	w.act(d)
	d.drafts = append(d.drafts, draft{Record: records[0], rest: records[1:]})
	w.sync(d)
}

func TestARefusedGroupIsMadeAgainAsOne(t *testing.T) {
	t.Parallel()
	for _, s := range slices.Concat(plain(), drafted()) {
		w, d := alone(&s)
		w.mutated.groups = true
		g := d.NewGroup()
		empty := w.shown(d)
		w.collect(d, g, 0, 11)
		want := s.read(must(d.ReadIn(g, w.id)).(*tracedState).inner)
		require.Equal(t, empty, w.shown(d), s.kind.Name())
		w.storeGroup(d, must(d.MakeGroup(g)))
		require.Equal(t, want, w.shown(d), s.kind.Name())

		w.denied, _ = untrace(g.entries[len(g.entries)-1].Op)
		w.runUntilIdle()
		w.restart(d)
		require.Equal(t, []reading{empty, empty}, []reading{w.shown(d), w.atSilo()}, s.kind.Name())
		refused := d.Refused()
		require.Len(t, refused, len(g.entries))

		w.denied, d.answered, d.meta.maxMessage = 0, 0, 1<<20
		w.storeGroup(d, must(d.Remake(refused[len(refused)-1])))
		require.Empty(t, d.Refused())
		w.restart(d)
		w.runUntilIdle()
		require.Empty(t, d.Refused())
		require.Equal(t, []reading{want, want}, []reading{w.shown(d), w.atSilo()}, s.kind.Name())
	}
}

// The ledger records no refusal of a principal that has had too many. The later changes of that sequence cannot be applied then.
func TestAGroupAfterAnUncountedDenialBlamesNoClone(t *testing.T) {
	t.Parallel()

	w, d := alone(&plain()[0])
	other := w.key("other")
	ok(d.Hold(other))
	w.runUntilIdle()
	w.disconnect(d)

	flood := commit.HandIn{Owner: commit.OwnerOf("p"), Now: w.now}
	for i := range 1 << 12 {
		c := commit.Change{Opening: commit.Opening{Name: crdt.FirstOpening + 1, Device: 1, Born: w.now}, Variable: w.key(fmt.Sprint(i)), Number: 1}
		c.Refusal = commit.CauseDenied
		flood.Changes = append(flood.Changes, c)
	}

	w.apply(commit.EncodeEntry(flood))

	add := func(id int) []byte {
		return trace(1<<id, w.subject.operation(w.subject.lattice().New(), action{id: id, x: id, how: 1}))
	}
	w.storeGroup(d, []Record{must(d.Make(w.id, add(0)))})
	g := d.NewGroup()
	ok(d.Add(g, other, add(1)))
	ok(d.Add(g, w.id, add(2)))
	w.storeGroup(d, must(d.MakeGroup(g)))
	w.storeGroup(d, []Record{must(d.Make(other, add(3)))})
	w.denied = 1
	w.runUntilIdle()
	require.Len(t, d.Refused(), 4)

	for _, r := range d.Refused() {
		require.Equal(t, commit.CauseDenied, r.Refusal, "change %d of %v", r.Number, r.Variable)
	}
}

func TestAGroupRemovesNothingThatWasAddedBesideIt(t *testing.T) {
	t.Parallel()

	w, d := alone(&plain()[0])
	g := d.NewGroup()
	w.collect(d, g, 0, 3) // adds 0, adds 1 and 0, removes 0
	w.do(d, action{id: 5, x: 2, y: 2, how: 1})
	w.storeGroup(d, must(d.MakeGroup(g)))
	require.Equal(t, "[1 2]", w.shown(d).elements)

	w.runUntilIdle()
	require.Equal(t, "[1 2]", w.atSilo().elements)
}

func TestAGroupDoesNotOutliveStartOver(t *testing.T) {
	t.Parallel()

	w, d := alone(&plain()[0])
	g := d.NewGroup()
	w.collect(d, g, 0, 1)
	w.disconnect(d)
	d.StartOver()
	_, err := d.MakeGroup(g)
	require.ErrorIs(t, err, wire.ErrNotExecuted)
}

// Earlier releases give every record that begins with the prefix to loadMeta.
func TestAGroupKeepsEarlierReleasesFromTheStore(t *testing.T) {
	t.Parallel()
	require.ErrorAs(t, New(Config{}).meta.load(groupRecord(1).Value), new(*NewerStore))
}

func TestAPrefixKeepsWhatHoldsSomething(t *testing.T) {
	t.Parallel()

	w, d := alone(&plain()[0])
	prefix := w.key("p/")
	full := w.key("p/1")
	empty := w.key("p/2")
	w.disconnect(d)
	ok(d.HoldPrefix(prefix, false))
	require.False(t, d.Presume(full), "no silo has listed the prefix")

	w.runUntilIdle()
	require.True(t, d.Presume(empty))
	w.storeGroup(d, []Record{must(d.Make(full, trace(1, w.subject.operation(w.subject.lattice().New(), action{how: 1}))))})
	w.runUntilIdle()

	for d.Release(full); d.Shed(); {
	}

	require.Equal(t, []wire.ID{w.id, full}, d.Held(""))
	d.ReleasePrefix(prefix)
	w.runUntilIdle()
	w.restart(d)
	require.Equal(t, []wire.ID{w.id}, d.Held(""))
	require.Empty(t, d.ranges.all)
}

func TestLimitsOfPrefixes(t *testing.T) {
	t.Parallel()
	w, d := alone(&plain()[0])
	require.ErrorIs(t, d.HoldPrefix(w.key(strings.Repeat("x", MaxPrefix+1)), false), wire.ErrTooLarge)
	for i := range MaxPrefixes {
		ok(d.HoldPrefix(w.key(fmt.Sprint(i, "/")), false))
	}
	require.ErrorIs(t, d.HoldPrefix(w.key("more"), false), wire.ErrTooLarge)
	for _, p := range slices.Clone(d.ranges.all[1:]) {
		d.ReleasePrefix(p.id)
	}

	l := &Listed{Prefix: w.key("0/"), Number: d.ranges.all[0].number, Ends: true}
	for i := range MaxHeld {
		l.Keys = append(l.Keys, fmt.Sprint("0/", i))
	}
	d.ranges.handleListed(l, true, d.holds.holdForRead)
	_, _, err := d.Keys(l.Prefix, false)
	require.ErrorIs(t, err, wire.ErrTooLarge, "a part of the keys is not shown as all")
}
