package view

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// region is members in zones, and the servers of one of their logs. The first member leads.
type region struct {
	t       testing.TB
	members []Member
	servers []Server
	gone    map[SiloID]bool
}

// newRegion has a silo for each letter, in that zone. A hyphen is a silo without a zone, and a question mark one of an older build.
// The first five vote.
func newRegion(t testing.TB, seed uint64, zones, leaders string) *region {
	r := &region{t: t, gone: map[SiloID]bool{}}
	for i, id := range siloIDs(len(zones), seed) {
		m := Member{Run: Run{id, 1}, State: Active, Addr: string(id), Versions: []Pair{ZoneVersion(strings.Trim(zones[i:i+1], "-"), leaders)}}
		if zones[i] == '?' {
			m.Versions = nil
		}
		r.members, r.servers = append(r.members, m), append(r.servers, Server{id, m.Addr, i < 5})
	}

	return r
}

func (r *region) table() *Table {
	for i := range r.members {
		r.members[i].Voter = slices.Contains(r.voters(), r.members[i].ID)
	}
	return Frozen(1, nil, r.members...)
}

func (r *region) voters() (ids []SiloID) {
	for _, v := range r.servers {
		if v.Voting {
			ids = append(ids, v.ID)
		}
	}

	return ids
}

func (r *region) set(zone string, s State) {
	for i := range r.members {
		if r.members[i].Zone() == zone {
			r.members[i].State = s
		}
	}
}

func (r *region) electorate() Electorate {
	t := r.table()
	return Electorate{
		Table: t, Servers: r.servers, Leader: r.members[0].ID, Addr: func(m Member) string { return m.Addr },
		CaughtUp: func(id SiloID) bool {
			m, _ := t.Member(id)
			return m.Alive()
		}, Gone: func(id SiloID) bool { return r.gone[id] },
	}
}

func (r *region) apply(c VoterChange) {
	switch i := slices.IndexFunc(r.servers, func(s Server) bool { return s.ID == c.ID }); c.Op {
	case AddServer:
		r.servers = append(r.servers, Server{c.ID, c.Addr, false})
	case RemoveServer:
		r.servers = slices.Delete(r.servers, i, i+1)
	default:
		r.servers[i].Voting = c.Op == PromoteVoter
	}
}

// elect makes all changes, and returns the zones of the voters.
func (r *region) elect() string {
	for range 50 {
		c, ok := r.electorate().Next()
		if !ok {
			return r.zonesOf(r.voters())
		}

		r.apply(c)
		require.LessOrEqual(r.t, len(r.voters()), 7)
	}

	r.t.Fatal("the voters go on changing")
	return ""
}

// zonesOf has a letter for each silo, sorted.
func (r *region) zonesOf(ids []SiloID) string {
	var all []string
	for i := range r.members {
		if slices.Contains(ids, r.members[i].ID) {
			all = append(all, r.members[i].Zone())
		}
	}

	slices.Sort(all)
	return strings.Join(all, "")
}

func idsOfMembers(members []Member) (ids []SiloID) {
	for _, m := range members {
		ids = append(ids, m.ID)
	}
	return ids
}

func someVariable(n int) wire.ID { return wire.NewID("v", fmt.Sprint(n)) }

// randomZones has 6 to 12 silos in three zones of any sizes.
func randomZones(rng *rand.Rand) string {
	zones := []byte("abc")
	for n := 6 + rng.IntN(7); len(zones) < n; {
		zones = append(zones, "abc"[rng.IntN(3)])
	}

	rng.Shuffle(len(zones), func(i, j int) { zones[i], zones[j] = zones[j], zones[i] })
	return string(zones)
}

func TestNoZoneHasAMajority(t *testing.T) {
	t.Parallel()

	const clusters = 2000
	var with, without, lopsided int
	for seed := range uint64(clusters) {
		zones := randomZones(rand.New(rand.NewPCG(seed, 0)))
		told := newRegion(t, seed, zones, []string{"", "a"}[seed%2])
		replicas := []int{3, 5}
		if min(strings.Count(zones, "a"), 2)+min(strings.Count(zones, "b"), 2)+min(strings.Count(zones, "c"), 2) < 5 {
			replicas, lopsided = replicas[:1], lopsided+1 // two zones of one silo: no five silos will do
		}

		loses := func(r *region, replicas []int) bool {
			r.elect()
			table := r.table()
			all := [][]SiloID{r.voters()}
			for _, n := range replicas {
				all = append(all, Ledgers{Count: 12, Replicas: n}.PlaceIn(table)...)
				for v := range 20 {
					all = append(all, idsOfMembers(table.Replicas(someVariable(v), n)))
				}
			}

			return slices.ContainsFunc(all, func(ids []SiloID) bool {
				in := told.zonesOf(ids)
				return len(in) < 3 || 2*max(strings.Count(in, "a"), strings.Count(in, "b"), strings.Count(in, "c")) >= len(in)
			})
		}
		if loses(told, replicas) {
			with++
		}
		if loses(newRegion(t, seed, strings.Repeat("-", len(zones)), ""), replicas[:1]) {
			without++
		}
	}

	t.Logf("of %d clusters %d lose a majority with one zone, and %d if their silos name none; %d have no room for five replicas",
		clusters, with, without, lopsided)
	require.Zero(t, with)
	require.Greater(t, without, clusters*99/100)
}

func TestWithoutZonesAllIsWhereItWas(t *testing.T) {
	t.Parallel()

	old := newRegion(t, 1, "????????", "")
	old.elect()

	for _, zones := range []string{"--------", "aaabbbc?", "a-------"} {
		r := newRegion(t, 1, zones, "")
		r.elect()
		require.Equal(t, old.voters(), r.voters(), zones)
		require.Equal(t, Ledgers{Count: 12, Replicas: 3}.Place(siloIDs(8, 1)), Ledgers{Count: 12, Replicas: 3}.PlaceIn(r.table()), zones)

		for v := range 100 {
			require.Equal(t, idsOfMembers(old.table().Replicas(someVariable(v), 3)), idsOfMembers(r.table().Replicas(someVariable(v), 3)), zones)
		}
	}
}

func TestAnOlderBuildEndsZonesWhileItLivesOrVotes(t *testing.T) {
	t.Parallel()

	r := newRegion(t, 1, "aabbcc?", "a")
	r.members[6].State = Joining
	require.False(t, r.table().Zoned())
	require.Empty(t, r.table().LeaderZone())

	r.members[6].State = Dead
	require.True(t, r.table().Zoned())
	require.Equal(t, "a", r.table().LeaderZone())

	r.servers[6].Voting = true
	require.False(t, r.table().Zoned())
}

func TestAllQuestionsAboutReplicasAgreeWithZones(t *testing.T) {
	t.Parallel()
	for seed, zones := range []string{"aabbcc", "aaaabbc", "aaabbb", "aa--bc", "aaaa", "abcdefghijkk"} {
		r := newRegion(t, uint64(seed), zones, "")
		whole := r.table()
		plain := newRegion(t, uint64(seed), strings.Repeat("?", len(zones)), "").table()
		last := len(zones) - 1
		r.members[last].State = Dead
		r.servers[last].Voting = false

		less := r.table()
		for _, n := range []int{1, 2, 3, 5, wire.Everywhere} {
			most := 0
			some := siloIDs(3, uint64(seed))
			for v := range 300 {
				id := someVariable(v)
				all := idsOfMembers(whole.Replicas(id, n))
				fewer := idsOfMembers(less.Replicas(id, n))
				require.Equal(t, plain.Replicas(id, 1)[0].ID, all[0], "older clients ask this one first")

				for _, m := range r.members {
					is := slices.Contains(all, m.ID)
					require.Equal(t, is, whole.IsReplica(id, n, m.ID))
					require.False(t, is && m.Alive() && !slices.Contains(fewer, m.ID), "a keeper that comes has made another one a replica")
				}

				require.Equal(t, slices.Contains(all, r.members[last].ID), less.WouldBeReplica(id, n, r.members[last].ID))
				most = max(most, len(slices.DeleteFunc(all, func(id SiloID) bool { return !slices.Contains(some, id) })))
			}

			if len(zones) < 8 { // or the worst variable is too rare
				require.Equal(t, most, whole.MostReplicas(n, some), "%d replicas in %s", n, zones)
			}
		}
	}
}

func TestZonesCostNoAllocations(t *testing.T) {
	table := newRegion(t, 1, "aaabbbccc", "").table()
	id := someVariable(1)
	require.Zero(t, testing.AllocsPerRun(10, func() { table.IsReplica(id, 3, table.Members[4].ID) }))
	require.EqualValues(t, 1, testing.AllocsPerRun(10, func() { table.Replicas(id, 3) }), "the answer")
}

func TestLedgersAreEvenWithinZones(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		zones := randomZones(rand.New(rand.NewPCG(seed, 1)))
		leaders := []string{"", "b"}[seed%2]
		r := newRegion(t, seed, zones, leaders)
		placed := Ledgers{Count: 12, Replicas: 3}.PlaceIn(r.table())
		has := map[string][]int{}
		leads := []int{}
		for _, m := range r.members {
			replicas, led := 0, 0
			for _, ids := range placed {
				if at := slices.Index(ids, m.ID); at >= 0 {
					replicas = replicas + 1
					led = led + 1 - min(at, 1)
				}
			}

			has[m.Zone()] = append(has[m.Zone()], replicas)
			if leaders == "" || m.Zone() == leaders {
				leads = append(leads, led)
			} else {
				require.Zero(t, led, zones)
			}
		}

		require.LessOrEqual(t, slices.Max(leads)-slices.Min(leads), 1, "%s: %v", zones, leads)
		for _, counts := range has {
			require.LessOrEqual(t, slices.Max(counts)-slices.Min(counts), 1, "%s: %v", zones, has)
		}
	}
}

func TestVotersAreSpread(t *testing.T) {
	t.Parallel()

	for _, c := range []struct{ zones, leaders, want string }{
		{"aaaaabbc", "", "aabbc"}, {"aaaabc", "", "abc"}, {"aaaaabbb", "", "aaabb"}, {"aabc", "", "abc"}, {"abcdef", "f", "abcdf"},
	} {
		require.Equal(t, c.want, newRegion(t, 1, c.zones, c.leaders).elect(), c.zones)
	}

	r := newRegion(t, 1, "aaaaabbc", "b")
	e := r.electorate()
	e.CaughtUp = func(id SiloID) bool { return id != r.members[1].ID }
	_, changes := e.Next()
	require.False(t, changes, "a voter does not answer")

	r.elect()
	successor, _ := r.electorate().Successor()
	require.Equal(t, "b", r.zonesOf([]SiloID{successor}))
}

func TestALostZoneKeepsItsVariables(t *testing.T) {
	t.Parallel()
	for _, zones := range []string{"abcabc", "abcabcabc", "abcdabcdabcd"} {
		r := newRegion(t, 1, zones, "")
		r.elect()
		whole := r.table()
		r.set("b", Dead)
		require.Equal(t, 1, strings.Count(r.elect(), "b"), zones)
		require.Len(t, r.voters(), 5)

		if lost := r.table(); !strings.Contains(zones, "d") {
			for v := range 200 {
				for _, m := range lost.Replicas(someVariable(v), 3) {
					require.True(t, !m.Alive() || whole.IsReplica(someVariable(v), 3, m.ID), "a variable is copied")
				}
			}
		}

		r.set("b", Active)
		require.Contains(t, r.elect(), "b")
		r.set("b", Dead)

		for _, m := range r.members {
			r.gone[m.ID] = !m.Alive()
		}

		require.NotContains(t, r.elect(), "b", "the zone was removed")
	}
}

// Another zone would have the majority, also for a moment after the silo has returned.
func TestOneOfThreeVotersIsAwaited(t *testing.T) {
	t.Parallel()

	r := newRegion(t, 1, "aabc", "")
	require.Equal(t, "abc", r.elect())
	r.set("b", Dead)
	e := r.electorate()
	e.Awaited = func(SiloID) bool { return true }
	c, changes := e.Next()
	require.False(t, changes, "%v", c)
	require.Equal(t, "aac", r.elect(), "when the wait is over")
}

// All three replicas move, each within its zone.
func TestALedgerStaysSpreadWhileItMoves(t *testing.T) {
	t.Parallel()

	r := newRegion(t, 1, "abcabc", "")
	ids := idsOfMembers(r.members)
	r.servers = r.servers[:3]
	roster := Roster{
		Table: r.table(), Leader: ids[0], Wanted: ids[3:], Replicas: 3, Addr: func(m Member) string { return m.Addr },
		CaughtUp: func(SiloID) bool { return true }, Gone: func(SiloID) bool { return false },
	}

	for range 20 {
		roster.Servers = r.servers
		if c, ok := roster.Next(); ok {
			r.apply(c)
		} else if successor, ok := roster.Successor(); ok {
			roster.Leader = successor
		}

		require.Equal(t, "abc", string(slices.Compact([]byte(r.zonesOf(r.voters())))))
	}

	require.Equal(t, ids[3:], r.voters())

	r.set("c", Dead)
	roster.Table = r.table()
	require.False(t, roster.AwaitsZone(), "the silo answers: it has left")

	roster.CaughtUp = func(id SiloID) bool { return id != ids[5] }
	require.True(t, roster.AwaitsZone())
	r.members[4].State = Leaving
	roster.Table = r.table()
	require.False(t, roster.AwaitsZone(), "another replica must be replaced")
}

func TestVotersComeToRest(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3000) {
		rng := rand.New(rand.NewPCG(seed, 2))
		letters, zones := "abcdefg"[:1+rng.IntN(7)], ""
		for n := 1 + rng.IntN(12); len(zones) < n; {
			if at := rng.IntN(len(letters)); seed%3 == 0 && rng.IntN(4) == 0 {
				zones += "-"
			} else {
				zones += letters[at : at+1]
			}
		}

		r := newRegion(t, seed, zones, []string{"", "a"}[seed%2])
		livingVoters := func() []SiloID {
			table := r.table()
			return slices.DeleteFunc(r.voters(), func(id SiloID) bool {
				m, _ := table.Member(id)
				return !m.Alive()
			})
		}

		for range 6 {
			living := livingVoters()
			if 2*len(living) <= len(r.voters()) {
				break // nobody leads
			}

			leader := living[rng.IntN(len(living))]
			for changes := 0; ; changes++ {
				e := r.electorate()
				e.Leader = leader
				e.Awaited = func(SiloID) bool { return seed%4 < 2 }
				c, ok := e.Next()
				if !ok {
					break
				}

				r.apply(c)
				require.Less(t, changes, 50, "seed %d, zones %s: the voters go on changing", seed, zones)
				require.Greater(t, 2*len(livingVoters()), len(r.voters()), "seed %d, zones %s: after %v", seed, zones, c)
			}

			m, state := &r.members[rng.IntN(len(zones))], []State{Dead, Dead, Dead, Leaving, Active, Joining}[rng.IntN(6)]
			m.State = state
			if rng.IntN(2) == 0 {
				r.set(m.Zone(), state)
			}

			r.gone[m.ID] = state == Dead && rng.IntN(4) == 0
		}
	}
}
