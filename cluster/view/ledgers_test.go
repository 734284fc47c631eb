package view

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func siloIDs(n int, seed uint64) (ids []SiloID) {
	for i := range n {
		ids = append(ids, SiloID(fmt.Sprint("store-", seed, "-", i)))
	}
	return ids
}

func TestLedgersArePlacedEvenly(t *testing.T) {
	t.Parallel()
	for _, l := range []Ledgers{
		{Count: 2, Replicas: 3}, {Count: 3, Replicas: 3}, {Count: 6, Replicas: 3}, {Count: 12, Replicas: 3},
		{Count: 12, Replicas: 5}, {Count: 7, Replicas: 5}, {Count: MaxLedgers, Replicas: 3},
	} {
		for silos := 1; silos <= 13; silos++ {
			ids := siloIDs(silos, uint64(l.Count))
			placed := l.Place(ids)
			slices.Reverse(ids)
			require.Equal(t, placed, l.Place(ids), "the order of the silos")

			leads, has := make([]int, silos), make([]int, silos)
			for _, replicas := range placed {
				require.Len(t, slices.Compact(slices.Sorted(slices.Values(replicas))), min(l.Replicas, silos))
				leads[slices.Index(ids, replicas[0])]++
				for _, id := range replicas {
					has[slices.Index(ids, id)]++
				}
			}

			require.LessOrEqual(t, slices.Max(leads)-slices.Min(leads), 1, "%v on %d silos: %v", l, silos, leads)
			require.LessOrEqual(t, slices.Max(has)-slices.Min(has), 1, "%v on %d silos: %v", l, silos, has)
		}
	}
}

// Bootstrap silos of different builds must agree on the initial replicas.
func TestThePlacementOfLedgersNeverChanges(t *testing.T) {
	t.Parallel()
	require.Equal(t, "[[b d a] [a c e] [e d b] [b d c] [d a e] [c b a]]", fmt.Sprint(Ledgers{Count: 6, Replicas: 3}.Place([]SiloID{"a", "b", "c", "d", "e"})))
}

func TestMostReplicasStayWhenASiloComes(t *testing.T) {
	t.Parallel()

	l := Ledgers{Count: 24, Replicas: 3}
	moved := 0
	const seeds = 20
	for seed := range uint64(seeds) {
		ids := siloIDs(12, seed)
		before := l.Place(ids[1:])
		for i, after := range l.Place(ids) {
			moved += len(slices.DeleteFunc(after, func(id SiloID) bool { return slices.Contains(before[i], id) }))
		}
	}

	t.Log(float64(moved)/seeds, "of 72 replicas move; 6 must")
	require.Less(t, moved/seeds, 72/4)
}

func TestMembersShowTheLedgers(t *testing.T) {
	t.Parallel()
	for _, l := range []Ledgers{{}, {Count: 2, Replicas: 3}, {Count: MaxLedgers, Replicas: 5}} {
		require.Equal(t, l, (&Table{Members: []Member{{Versions: append(l.Versions(), FormatVersion())}}}).Ledgers())
	}
	require.Zero(t, (&Table{Members: []Member{{Versions: Ledgers{Count: MaxLedgers + 1, Replicas: 3}.Versions()}}}).Ledgers())
}

// Silos die, leave and come back at random, also in the middle of a replacement. No change leaves the silos that are up
// without a majority, and the ledger ends up where it is wanted.
func TestReplicasAreReplacedWithoutLosingTheMajority(t *testing.T) {
	t.Parallel()
	for seed := range uint64(400) {
		rng := rand.New(rand.NewPCG(seed, 0))
		l := Ledgers{Count: 1, Replicas: 3 + 2*int(seed%2)}
		table := &Table{}
		up := map[SiloID]bool{}
		for _, id := range siloIDs(2+rng.IntN(7), seed) {
			table.Members = append(table.Members, Member{Run: Run{id, 1}, State: Active, Addr: string(id)})
			up[id] = true
		}

		r := Roster{
			Table:    table,
			Replicas: l.Replicas,
			Addr:     func(m Member) string { return m.Addr },
			CaughtUp: func(id SiloID) bool { return up[id] },
			Gone:     func(SiloID) bool { return false },
		}

		for _, id := range l.Place(table.Staying())[0] {
			r.Servers = append(r.Servers, Server{id, string(id), true})
		}

		r.Leader = r.Servers[0].ID
		majority := func() bool { return 2*r.countVoters(r.CaughtUp) > r.countVoters(anySilo) }
		step := func() bool {
			r.Wanted = l.Place(table.Staying())[0]
			c, ok := r.Next()
			at := slices.IndexFunc(r.Servers, func(s Server) bool { return s.ID == c.ID })
			switch {
			case !ok:
				if next, can := r.Successor(); can {
					r.Leader = next
					ok = true
				}
			case c.Op == AddServer:
				r.Servers = append(r.Servers, Server{c.ID, c.Addr, false})
			case c.Op == RemoveServer:
				require.False(t, r.Servers[at].Voting, "seed %d", seed)
				r.Servers = slices.Delete(r.Servers, at, at+1)
			default:
				require.NotEqual(t, r.Leader, c.ID, "seed %d", seed)
				r.Servers[at].Voting = c.Op == PromoteVoter
			}

			require.True(t, majority(), "seed %d: %v leaves %v", seed, c, r.Servers)
			require.LessOrEqual(t, len(r.Servers)-r.countVoters(anySilo), 1, "seed %d: one copy at a time", seed)
			return ok
		}

		for range 60 {
			m := &table.Members[rng.IntN(len(table.Members))]
			switch was := up[m.ID]; rng.IntN(8) {
			case 0: // it dies, and the view does not know yet
				up[m.ID] = false
				if m.ID == r.Leader || !majority() {
					up[m.ID] = was
				}
			case 1: // it is found dead, or has left and still runs
				m.State = Dead
			case 2:
				m.State, up[m.ID] = Active, true
			default:
				step()
			}
		}

		for i, m := range table.Members {
			table.Members[i].State = Dead
			if up[m.ID] {
				table.Members[i].State = Active
			}
		}

		for steps := 0; step(); steps++ {
			require.Less(t, steps, 40, "seed %d: it goes on changing", seed)
		}

		require.Equal(t, len(r.Wanted), r.countVoters(r.isWanted), "seed %d: %v, wanted %v", seed, r.Servers, r.Wanted)
		require.LessOrEqual(t, len(r.Servers), l.Replicas, "seed %d", seed)
		require.Equal(t, r.Wanted[0], r.Leader, "seed %d", seed)
	}
}
