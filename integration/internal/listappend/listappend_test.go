package listappend

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func app(key string, element int64) Step { return Step{Key: key, Append: element} }

func see(key string, list ...int64) Step { return Step{Key: key, Read: list} }

// at is a committed transaction whose number is its process, too.
func at(id, invoke, returned int64, steps ...Step) Txn {
	return Txn{ID: id, Process: int(id), Invoke: invoke, Return: returned, Outcome: Committed, Steps: steps}
}

// once is one that is under way all the time.
func once(id int64, steps ...Step) Txn { return at(id, 0, 1000, steps...) }

func as(t Txn, o Outcome) Txn {
	t.Outcome = o
	return t
}

func by(t Txn, process int) Txn {
	t.Process = process
	return t
}

// Each class by hand, with the transactions that are to be named.
func TestPlantedAnomalies(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		history []Txn
		want    map[Class][]int64
	}{
		{"nothing", nil, nil},
		{"one after the other", []Txn{at(1, 0, 1, app("x", 1)), at(2, 2, 3, see("x", 1), app("x", 2), see("x", 1, 2)), at(3, 4, 5, see("x", 1, 2))}, nil},
		{"a write of unknown fate that is seen", []Txn{as(once(1, app("x", 1), app("y", 2)), Unknown), at(2, 0, 1, see("x", 1), see("y", 2))}, nil},
		{"one that is not", []Txn{as(at(1, 0, 1, app("x", 1)), Unknown), at(2, 2, 3, see("x")), at(3, 4, 5, see("x", 1))}, nil},
		{"what one of unknown fate has read", []Txn{as(at(1, 5, 6, see("x", 7), app("y", 1)), Unknown), at(2, 7, 8, see("x"))}, nil},
		{"what an aborted one has read", []Txn{as(at(1, 5, 6, see("x", 7)), Aborted)}, nil},
		{"an element from nowhere", []Txn{once(1, see("x", 7))}, map[Class][]int64{Garbage: {1}}},
		{"one from another list", []Txn{once(1, app("y", 7)), once(2, see("x", 7))}, map[Class][]int64{Garbage: {2}}},
		{"an element twice", []Txn{once(1, app("x", 1)), once(2, see("x", 1, 1))}, map[Class][]int64{Duplicate: {2, 1}}},
		{"an append that is gone", []Txn{at(1, 0, 1, app("x", 1)), at(2, 2, 3, see("x"))}, map[Class][]int64{Lost: {1, 2}, GSingle + Realtime: {1, 2}}},
		{
			"one of two",
			[]Txn{at(1, 0, 1, app("x", 1)), at(2, 2, 3, app("x", 2)), at(3, 4, 5, see("x", 2))},
			map[Class][]int64{Lost: {1, 3}, G0 + Realtime: {1, 2}},
		},
		{
			"one that was seen by one of unknown fate alone",
			[]Txn{as(at(1, 0, 1, app("x", 1), app("y", 1)), Unknown), at(2, 2, 3, see("y", 1)), at(3, 4, 5, see("x"))},
			map[Class][]int64{GSingle + Realtime: {1, 2, 3}},
		},
		{
			"lists that do not fit",
			[]Txn{once(1, app("x", 1)), once(2, app("x", 2)), once(3, see("x", 1, 2)), once(4, see("x", 2))},
			map[Class][]int64{Order: {4, 3}},
		},
		{"a read that changes", []Txn{once(1, app("x", 1)), once(2, see("x"), see("x", 1))}, map[Class][]int64{Internal: {2}, GSingle: {1, 2}}},
		{"an own append that is not read", []Txn{once(1, app("x", 1), see("x"))}, map[Class][]int64{Internal: {1}}},
		{"one that is read before", []Txn{once(1, see("x", 1), app("x", 1))}, map[Class][]int64{Internal: {1}}},
		{
			"an own append after a read, behind another's",
			[]Txn{once(1, app("x", 1)), once(2, see("x"), app("x", 2), see("x", 1, 2))},
			map[Class][]int64{Internal: {2}, GSingle: {1, 2}},
		},
		{"an aborted read", []Txn{as(once(1, app("x", 1)), Aborted), once(2, see("x", 1))}, map[Class][]int64{G1a: {2, 1}}},
		{
			"an aborted read in the middle",
			[]Txn{as(once(1, app("x", 1)), Aborted), once(2, app("x", 2)), once(3, see("x", 1, 2))},
			map[Class][]int64{G1a: {3, 1}},
		},
		{
			"an intermediate read",
			[]Txn{once(1, app("x", 1), app("x", 2)), once(2, see("x", 1)), once(3, see("x", 1, 2))},
			map[Class][]int64{G1b: {2, 1}, GSingle: {1, 2}},
		},
		{
			"writes in two orders",
			[]Txn{once(1, app("x", 1), app("y", 1)), once(2, app("x", 2), app("y", 2)), once(3, see("x", 1, 2)), once(4, see("y", 2, 1))},
			map[Class][]int64{G0: {1, 2}},
		},
		{"two that read each other", []Txn{once(1, app("x", 1), see("y", 2)), once(2, app("y", 2), see("x", 1))}, map[Class][]int64{G1c: {1, 2}}},
		{"a lost update", []Txn{once(1, see("x"), app("x", 1)), once(2, see("x"), app("x", 2)), once(3, see("x", 1, 2))}, map[Class][]int64{GSingle: {1, 2}}},
		{"half of what another did", []Txn{once(1, app("x", 1), app("y", 1)), once(2, see("x", 1), see("y"))}, map[Class][]int64{GSingle: {1, 2}}},
		{"a write skew", []Txn{once(1, see("x"), app("y", 1)), once(2, see("y"), app("x", 2))}, map[Class][]int64{G2: {1, 2}}},
		{
			"a write skew that is read later",
			[]Txn{once(1, see("x"), app("y", 1)), once(2, see("y"), app("x", 2)), once(3, see("x", 2), see("y", 1))},
			map[Class][]int64{G2: {1, 2}},
		},
		{
			"a long fork",
			[]Txn{once(1, app("x", 1)), once(2, app("y", 2)), once(3, see("x", 1), see("y")), once(4, see("x"), see("y", 2))},
			map[Class][]int64{G2: {1, 3, 2, 4}},
		},
		{"a read of the past", []Txn{at(1, 0, 1, app("x", 1)), at(2, 2, 3, see("x")), at(3, 4, 5, see("x", 1))}, map[Class][]int64{GSingle + Realtime: {1, 2}}},
		{
			"writes against real time",
			[]Txn{at(1, 2, 3, app("x", 1)), at(2, 0, 1, app("x", 2)), at(3, 4, 5, see("x", 1, 2))},
			map[Class][]int64{G0 + Realtime: {1, 2}},
		},
		{"a read of what comes later", []Txn{at(1, 0, 1, see("x", 1)), at(2, 2, 3, app("x", 1))}, map[Class][]int64{G1c + Realtime: {1, 2}}},
		{
			"a skew against real time",
			[]Txn{at(1, 0, 9, see("x"), app("y", 1)), at(2, 0, 3, app("x", 2)), at(3, 4, 9, see("y"))},
			map[Class][]int64{G2 + Realtime: {1, 2, 3}},
		},
		{
			"a write that is seen and then not",
			[]Txn{at(1, 0, 9, app("x", 1)), at(2, 0, 3, see("x", 1)), at(3, 4, 9, see("x"))},
			map[Class][]int64{GSingle + Realtime: {1, 2, 3}},
		},
		{
			"a process that forgets",
			[]Txn{by(at(1, 0, 1, app("x", 1)), 7), by(at(2, 1, 3, see("x")), 7), at(3, 0, 5, see("x", 1))},
			map[Class][]int64{GSingle + Process: {1, 2}},
		},
		{
			"a process whose writes are turned round",
			[]Txn{by(at(1, 0, 1, app("x", 1)), 7), by(at(2, 1, 3, app("x", 2)), 7), at(3, 0, 5, see("x", 2, 1))},
			map[Class][]int64{G0 + Process: {1, 2}},
		},
		{"a process that reads the future", []Txn{by(at(1, 0, 1, see("x", 1)), 7), by(at(2, 1, 3, app("x", 1)), 7)}, map[Class][]int64{G1c + Process: {1, 2}}},
		{"two that go back", []Txn{
			at(1, 0, 9, app("x", 1)), at(2, 0, 9, app("y", 2)),
			by(at(3, 0, 5, see("x", 1)), 7), by(at(4, 5, 9, see("y")), 7), by(at(5, 0, 5, see("y", 2)), 8), by(at(6, 5, 9, see("x")), 8),
		}, map[Class][]int64{G2 + Process: {1, 3, 4, 2, 5, 6}}},
		{
			"one process later and later",
			[]Txn{
				by(at(1, 0, 1, app("x", 1)), 7),
				by(at(2, 1, 2, see("y")), 7),
				by(at(3, 2, 3, see("z")), 7),
				by(at(4, 3, 5, see("x")), 7),
				at(5, 0, 9, see("x", 1)),
			},
			map[Class][]int64{GSingle + Process: {1, 4}},
		},
		{
			"after one of unknown fate nothing is known",
			[]Txn{by(as(at(1, 0, 1, app("x", 1)), Unknown), 7), by(at(2, 1, 3, see("x")), 7), at(3, 0, 5, see("x", 1))},
			nil,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			found, err := Check(c.history)
			require.NoError(t, err)
			got := map[Class][]int64{}
			for _, a := range found {
				require.NotContains(t, got, a.Class, "%s", a)
				got[a.Class] = a.Txns
				for _, id := range a.Txns {
					require.Contains(t, a.Detail, fmt.Sprintf("transaction %d of process", id), "it shows what they did")
				}
			}

			if len(c.want) == 0 {
				require.Empty(t, found)
				return
			}

			require.Equal(t, c.want, got, "%v", found)
		})
	}
}

func TestHistoriesThatSayNothing(t *testing.T) {
	t.Parallel()
	for _, h := range [][]Txn{
		{once(1, app("x", 1)), once(2, app("x", 1))},
		{as(once(1, app("x", 1)), 0)},
		{at(1, 2, 1)},
	} {
		_, err := Check(h)
		require.ErrorIs(t, err, ErrMalformed)
	}
}

// What somebody reads who looks for the cause.
func TestCyclesAreToldInWords(t *testing.T) {
	t.Parallel()

	found, err := Check([]Txn{once(1, see("x"), app("x", 1)), once(2, see("x"), app("x", 2)), once(3, see("x", 1, 2))})
	require.NoError(t, err)
	require.Len(t, found, 1)

	require.Equal(t, strings.TrimSpace(`
G-single: each of 2 transactions comes before the next, and the last before the first:
  - 1 before 2: 2 appended 2 to x behind what 1 appended
  - 2 before 1: 2 read x without the element 1, which 1 appended
  transaction 1 of process 1 (committed): read x = []; append 1 to x
  transaction 2 of process 2 (committed): read x = []; append 2 to x`), found[0].String())
}
