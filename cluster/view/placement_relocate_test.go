package view

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// newRelocatingLog has three voters that host the kinds a, b, k and near. The last has //grain:place ledger.
func newRelocatingLog(t *testing.T, more ...Pair) *log {
	l := newLog(t)
	for n := range 3 {
		m := gatherer(n, 1, more...)
		m.Kinds = []string{"a", "b", "k", "near"}
		l.serve(m)
	}

	return l
}

func (l *log) relocate(withLedger bool, leader SiloID, kinds ...string) {
	l.t.Helper()

	applied := l.put(Relocate{View: l.Table().Number, Kinds: kinds, WithLedger: withLedger, Motive: MotiveContention, Leader: leader})
	require.Equal(l.t, []Outcome{Done}, applied.Outcomes)
	l.settle()
}

func TestARelocationLeavesOtherKindsAlone(t *testing.T) {
	t.Parallel()

	l := newRelocatingLog(t)
	leader := member(1, 1).ID
	l.relocate(true, leader, "b")
	others := []pool{*l.Table().kinds["k"], *l.Table().kinds["b"]}

	for range 3 {
		l.relocate(true, leader, "a")
		require.Equal(t, map[SiloID]int{leader: Slots}, slotsBySilo(l.Table(), "a"))
		require.Equal(t, leader, l.Table().WantedLeader())

		l.relocate(false, leader, "a")
		require.Len(t, slotsBySilo(l.Table(), "a"), 3)
	}

	// Another holder or token would end their activations.
	require.Equal(t, *others[0].rows, *l.Table().kinds["k"].rows)
	require.Equal(t, *others[1].rows, *l.Table().kinds["b"].rows)
	require.Equal(t, 3, l.Table().Pools())
}

func TestAttractedKindsFollowThoseWithTheDirective(t *testing.T) {
	t.Parallel()

	for n := range 3 {
		l := newRelocatingLog(t)
		l.put(Gather{})
		l.settle()
		wanted := l.Table().WantedLeader()

		l.relocate(true, member(n, 1).ID, "a", "b")
		for _, kind := range []string{"a", "b", "near"} {
			require.Equal(t, map[SiloID]int{wanted: Slots}, slotsBySilo(l.Table(), kind))
		}
	}
}

func TestAttractedKindsStayInTheLeadersZone(t *testing.T) {
	t.Parallel()

	l := newLog(t)
	for n, zone := range []string{"x", "y", "z"} {
		l.serve(gatherer(n, 1, ZoneVersion(zone, "z")))
	}

	l.relocate(true, member(0, 1).ID, "k")
	require.Equal(t, map[SiloID]int{member(2, 1).ID: Slots}, slotsBySilo(l.Table(), "k"))
}

func TestAttractedGrainsGoToTheirOwnLedgers(t *testing.T) {
	t.Parallel()

	ledgers := Ledgers{Count: 6, Replicas: 3}
	l := newRelocatingLog(t, ledgers.Versions()...)
	l.relocate(true, member(0, 1).ID, "a")

	placed := ledgers.PlaceIn(l.Table())
	for slot := range Slots {
		m, _ := l.Table().OwnerOfSlot("a", slot)
		require.Equal(t, placed[ledgers.OfSlot(slot)-1][0], m.ID)
	}
}

func TestRelocationsThatDoNotApply(t *testing.T) {
	t.Parallel()

	l := newRelocatingLog(t)
	number := l.Table().Number

	require.Equal(t, []Outcome{Outdated, Unknown, Already}, l.put(
		Relocate{View: number - 1, Kinds: []string{"a"}, WithLedger: true},
		Relocate{View: number, Kinds: []string{"a", "unknown"}, WithLedger: true},
		Relocate{View: number, Kinds: []string{"a"}},
	).Outcomes)
	require.Equal(t, number, l.Table().Number)
}

func TestARelocationLastsAsLongAsItsKind(t *testing.T) {
	t.Parallel()

	l := newRelocatingLog(t)
	l.relocate(true, member(0, 1).ID, "a")
	l.serve(member(3, 1, "k"))

	restored := NewRegistry()
	require.NoError(t, restored.Restore(bytes.NewReader(l.Snapshot())))
	require.Equal(t, l.Table().Relocations(), restored.Table().Relocations())

	for n := range 3 {
		require.Len(t, slotsBySilo(l.Table(), "a"), 1)
		require.True(t, l.Table().WithLedger("a"))

		l.put(Remove{Run: member(n, 1).Run})
		l.settle()
	}
	require.Empty(t, l.Table().Relocations())
}

// Clients of release 0.5 read tables too.
func TestOlderClientsSkipRelocations(t *testing.T) {
	t.Parallel()

	l := newRelocatingLog(t)
	l.relocate(true, member(0, 1).ID, "a")

	older := schema{hasFormatByte: nil, 1: nil, 2: memberSchema, 3: tableSchema[3], 4: nil}
	table, err := decodeTable(withoutUnknown(l.Table().Append(nil), older))
	require.NoError(t, err)
	require.Empty(t, table.Relocations())
	require.Equal(t, slotsBySilo(l.Table(), "a"), slotsBySilo(table, "a"))
}
