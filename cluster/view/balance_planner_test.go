package view

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

// balancing has three silos that allow moves by load. The first two also host the rare kinds.
func balancing(t *testing.T, rare ...string) *log {
	l := newLog(t)
	for n, kinds := range [][]string{rare, rare, nil} {
		m := member(n, 1, append([]string{"k"}, kinds...)...)
		m.Versions = []Pair{BalanceVersion()}
		l.put(Join{m}, Ready{m.Run})
	}

	l.settle()
	return l
}

// loadAt gives calls to the first slots of a kind that each silo holds.
func loadAt(t *Table, kind string, silos ...[]uint64) []Load {
	loads := make([]Load, len(silos))
	for i, calls := range silos {
		for slot := 0; len(calls) > 0; slot++ {
			if r, _ := t.OfSlot(kind, slot); r.Holder == t.Members[i].Run {
				loads[i].Slots = append(loads[i].Slots, SlotLoad{r.Pool, slot, calls[0]})
				calls = calls[1:]
			}
		}
	}

	return loads
}

// balance gives rounds to a new planner, carries its plans out, and returns how many slots have moved.
func (l *log) balance(rounds ...[]Load) (moved int) {
	var p Planner
	for _, loads := range slices.Repeat(rounds, 9) {
		if steer := p.Round(l.Table(), loads); len(steer.Moves) > 0 {
			require.Equal(l.t, []Outcome{Done}, l.put(steer).Outcomes)
			l.settle()
			moved += len(steer.Moves)
		}
	}

	return moved
}

func TestPlans(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		kind  string
		silos [][]uint64
		moved int
		want  []float64
	}{
		"idle":                          {"k", nil, 0, []float64{0, 0, 0}},
		"one hot slot":                  {"k", [][]uint64{{9000}}, 0, []float64{9000, 0, 0}},
		"a small gain":                  {"k", [][]uint64{{90000, 2000}}, 0, []float64{92000, 0, 0}},
		"too few calls to tell":         {"k", [][]uint64{{50, 20}}, 0, []float64{70, 0, 0}},
		"the neighbours of a hot slot":  {"k", [][]uint64{{1000, 9000, 1000}}, 2, []float64{9000, 1000, 1000}},
		"one slot makes room":           {"k", [][]uint64{{3000, 3000}, {2000}, {2000}}, 2, []float64{3000, 3000, 4000}},
		"a kind that only some do host": {"r", [][]uint64{{2000, 2000, 2000, 2000}}, 2, []float64{4000, 4000, 0}},
	} {
		l := balancing(t, "r")
		loads := loadAt(l.Table(), c.kind, c.silos...)
		require.Equal(t, c.moved, l.balance(loads), name)
		require.Equal(t, c.want, newRound(l.Table(), loads, nil).siloCalls, name)
	}
}

func TestBurstsMoveNothing(t *testing.T) {
	t.Parallel()
	l := balancing(t)
	burst := []uint64{5000, 5000}
	require.Zero(t, l.balance(loadAt(l.Table(), "k", burst), loadAt(l.Table(), "k", nil, burst), loadAt(l.Table(), "k", burst), nil))
}

func TestASiloThatDoesNotBalanceEndsMovesByLoad(t *testing.T) {
	t.Parallel()
	l := balancing(t)
	require.Greater(t, l.balance(loadAt(l.Table(), "k", slices.Repeat([]uint64{100}, 1300))), 800)
	restored := NewRegistry()
	require.NoError(t, restored.Restore(bytes.NewReader(l.Snapshot())))
	require.Equal(t, holders(l.Table(), "k"), holders(restored.Table(), "k"))

	l.join(3, 1)
	l.settle()
	requireEven(t, holders(l.Table(), "k"), 4, "after a join")
	require.Zero(t, l.balance(loadAt(l.Table(), "k", []uint64{5000, 5000})))
}

func TestSteerIsGuarded(t *testing.T) {
	t.Parallel()

	l := balancing(t, "r")
	old := l.Table()
	encoded := old.Append(nil)
	at := loadAt(old, "r", []uint64{1})[0].Slots[0]
	good := Move{at.Pool, at.Slot, 1}
	for _, bad := range []Move{{at.Pool, at.Slot, 2}, {at.Pool, at.Slot, 3}, {99, at.Slot, 1}} {
		require.Equal(t, []Outcome{Unknown}, l.put(Steer{old.Number, []Move{good, bad}}).Outcomes)
	}

	for _, bad := range []Move{{at.Pool, Slots, 1}, {at.Pool, -1, 1}, {at.Pool, 0, -1}} {
		_, err := l.Apply(EncodeCommands(Steer{old.Number, []Move{bad}}))
		require.ErrorIs(t, err, ErrMalformed)
	}

	require.Equal(t, []Outcome{Done}, l.put(Steer{old.Number, []Move{good}}).Outcomes)
	require.Equal(t, []Outcome{Outdated}, l.put(Steer{old.Number, []Move{good}}).Outcomes)
	require.Equal(t, encoded, old.Append(nil), "tables are immutable")

	want, _ := old.OfSlot("r", at.Slot)
	want.Target = old.Members[1].Run
	row, _ := l.Table().OfSlot("r", at.Slot)
	require.Equal(t, want, row, "only a release changes the holder")
	require.Equal(t, []Outcome{Done, Outdated}, l.put(Leave{want.Target}, Steer{l.Table().Number, []Move{good}}).Outcomes)
}

// Whatever a planner decides, and whenever: no grain acts twice at once, and all slots come to rest.
func TestSteeredSlotsUnderFaults(t *testing.T) {
	t.Parallel()
	sim.Run(t, simSeeds(10), simNetwork(), func(t *testing.T, s *sim.Sim[message]) {
		w := newSimWorld(s, 3+int(s.Seed()%3), hooks{})
		for at := time.Second; at < 14*time.Second; at += 100 * time.Millisecond {
			s.After(at, func() {
				table := w.log.registry.Table()
				if r, ok := table.Of(w.ids[s.Rand().IntN(len(w.ids))]); ok && w.log.leader != 0 {
					move := Move{r.Pool, r.Slot, s.Rand().IntN(len(table.Members))}
					w.log.propose(w.log.leader, w.log.term, EncodeCommands(Steer{table.Number, []Move{move}}))
				}
			})
		}

		require.NoError(t, w.run())
	})
}

func TestGoldenBytesOfBalancing(t *testing.T) {
	decodetest.Golden(t, "Load", func(l Load) []byte { return l.Append(nil)[1:] }, behindFormat(DecodeLoad))
	decodetest.Golden(t, "Entry/steer", func(s Steer) []byte { return EncodeCommands(s)[1:] }, behindFormat(DecodeCommands))
}

func FuzzLoad(f *testing.F) {
	f.Add(Load{[]SlotLoad{{1, 2, 3}}}.Append(nil))
	table := Frozen(1, nil, member(0, 1), member(1, 1))
	f.Fuzz(func(_ *testing.T, b []byte) {
		if load, err := DecodeLoad(b); err == nil {
			newRound(table, []Load{load}, nil).plan()
		}
	})
}
