package silo_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
	"github.com/martinelli-go/martinelli/grains/variable"
)

var zoneTally = variable.By[string](variable.Counter("tally"))

const zoneTallies = 30

func zoneGrains() []grains.Kind { return append(purse.Grains(), variable.CounterKindBy(zoneTally)) }

// tally adds one to each counter, and requires what they have then.
func tally(t *testing.T, c grains.Caller, want int) {
	t.Helper()
	ctx := variable.WithLevel(t.Context(), variable.Majority)
	for key := range zoneTallies {
		counter := zoneTally.At(c, fmt.Sprint(key))
		require.NoError(t, counter.Add(ctx, 1))
		has, err := counter.Value(ctx)
		require.NoError(t, err)
		require.EqualValues(t, want, has)
	}
}

// layout names the zones of the voters, of each ledger's voters and of the leaders, each kind once.
func layout(r *cluster.Report) (voters, ledgers, leaders string) {
	zones := map[string]string{}
	var voting, replicas []string
	for _, s := range r.Silos {
		zones[s.Addr] = s.Zone
		if s.Log == cluster.LogVoter {
			voting = append(voting, s.Zone)
		}
	}

	leading := []string{zones[r.Leader], zones[r.LedgerLeader]}
	for _, l := range r.Ledgers {
		var in []string
		for _, m := range l.Replicas {
			in = append(in, zones[m.Addr])
			if !m.Voter {
				in = append(in, "?")
			}
		}

		slices.Sort(in)
		replicas = append(replicas, strings.Join(in, ""))
		leading = append(leading, zones[l.Leader])
	}

	each := func(all []string) string { return strings.Join(slices.Compact(slices.Sorted(slices.Values(all))), " ") }
	return each(voting), each(replicas), each(leading)
}

// await waits until a description of the cluster is as wanted.
func (f *fleet) await(want string, describe func(*cluster.Report) string) {
	f.t.Helper()
	for tries := 0; tries < 90 && describe(f.report()) != want; tries++ {
		time.Sleep(time.Second)
	}
	require.Equal(f.t, want, describe(f.report()))
}

func zoneWarnings(r *cluster.Report) string {
	var all []string
	for _, t := range r.Troubles {
		if t.Area == "zone" {
			all = append(all, t.Name+": "+strings.TrimPrefix(t.What, "its loss would stop "))
		}
	}

	slices.Sort(all)
	return strings.Join(all, "; ")
}

func TestAClusterGoesOnWithoutAZone(t *testing.T) {
	t.Parallel()
	t.Run("at once", func(t *testing.T) { goOnWithoutAZone(t, func(f *fleet) { f.kill(4, 5) }) })

	t.Run("one by one", func(t *testing.T) {
		goOnWithoutAZone(t, func(f *fleet) {
			f.kill(4)
			time.Sleep(2 * time.Second)
			f.kill(5)
		})
	})
}

func goOnWithoutAZone(t *testing.T, loseZone func(*fleet)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 6, silo.Config{Grains: zoneGrains(), Ledgers: 3, LeaderZone: "c"}, "a", "a", "b", "b", "c", "c")
		whole := func(r *cluster.Report) string {
			voters, ledgers, leaders := layout(r)
			return fmt.Sprint(voters, "/", ledgers, "/", leaders, "/", r.Healthy(), zoneWarnings(r))
		}

		ledgers := func(r *cluster.Report) string {
			_, ledgers, _ := layout(r)
			return ledgers
		}

		client, err := cluster.Connect(t.Context(), f.clientConfig("client:1"))
		require.NoError(t, err)
		defer client.Close()

		fill(t, client)
		f.await("a b c/abc/c/true", whole)
		tally(t, client, 1)

		audit := pay(t, client)
		time.Sleep(time.Second)
		loseZone(f) // with all leaders
		time.Sleep(15 * time.Second)
		audit()
		tally(t, client, 2)
		require.NoError(t, purse.GetPurse(client, 100).Change(t.Context(), 7))

		r := f.report()
		// Until both silos are found dead, a ledger may begin to move from the one to the other.
		require.Contains(t, []string{"abc", "?abcc", "?abcc abc"}, ledgers(r), "the ledgers wait for the zone")
		require.Contains(t, zoneWarnings(r), "a: the membership")
		require.Contains(t, zoneWarnings(r), "b: ledgers of transactional state")

		f.await("false", func(r *cluster.Report) string { return fmt.Sprint(strings.ContainsAny(ledgers(r), "c?")) })

		f.start(4, 5)
		f.await("a b c/abc/c/true", whole)
		f.kill(0, 1)
		time.Sleep(10 * time.Second)
		tally(t, client, 3)
		requireCapital(t, client)
		holds, err := purse.GetPurse(client, 100).Holds(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 7, holds)
	})
}

func TestAClusterGetsItsZonesByARollingRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 6, silo.Config{Grains: zoneGrains(), Ledgers: 3})
		client, err := cluster.Connect(t.Context(), f.clientConfig("client:1"))
		require.NoError(t, err)
		defer client.Close()

		fill(t, client)
		audit := pay(t, client)
		f.zones = []string{"a", "a", "b", "b", "c", "c"}

		for i := range 6 {
			require.NoError(t, f.up[i].Stop(within(t, 15*time.Second)))
			f.start(i)
			time.Sleep(2 * time.Second)
			tally(t, client, i+1)

			if i == 0 {
				f.await("Config.Zone: some silos name no zone, so they may fail together with any other", zoneWarnings)
			}
		}

		audit()
		f.await("a b c/abc", func(r *cluster.Report) string {
			voters, ledgers, _ := layout(r)
			return voters + "/" + ledgers + zoneWarnings(r)
		})

		refused := func(*cluster.Report) (stores string) { // by builds without zones
			for i := range 6 {
				if f.memory[i].Zoned() {
					stores += fmt.Sprint(i)
				}
			}

			return stores
		}

		f.await("012345", refused)
		f.kill(2, 3)
		time.Sleep(10 * time.Second)
		tally(t, client, 7)
		requireCapital(t, client)

		f.zones = nil // the way back
		f.start(2, 3)

		for _, i := range []int{0, 1, 4, 5} {
			time.Sleep(2 * time.Second)
			require.NoError(t, f.up[i].Stop(within(t, 15*time.Second)))
			f.start(i)
		}

		f.await("", refused)
		tally(t, client, 8)
	})
}

func TestStatusNamesTheZoneThatHasTheMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 3, silo.Config{Grains: zoneGrains(), Ledgers: 2}, "a", "a", "b")
		f.await("a: ledgers of transactional state; a: reads and writes of variables with the level Majority; a: "+
			"the ledger that all silos have; a: the membership, and with it all grains", zoneWarnings)

		stops := map[string]int{}
		for i, zone := range f.zones {
			_, figures := ask(f.up[i].Handler(), "GET", "/metrics")
			require.Contains(t, figures, fmt.Sprintf("\nmartinelli_zone_info{zone=%q} 1\n", zone))

			for _, m := range regexp.MustCompile(`(?m)^martinelli_zone_loss_stops\{zone="(.)"\} (\d+)$`).FindAllStringSubmatch(figures, -1) {
				n, err := strconv.Atoi(m[2])
				require.NoError(t, err)
				stops[m[1]] += n
			}
		}

		variables := 0
		for _, warning := range f.report().Troubles {
			if strings.Contains(warning.What, "variables with the level Majority") {
				variables = warning.Count
			}
		}

		require.Equal(t, map[string]int{"a": 4 + variables, "b": 0}, stops, "the membership and three ledgers")
	})
}

func TestWrongZonesAreRefused(t *testing.T) {
	t.Parallel()

	for _, c := range []struct{ zone, leaders, field string }{
		{"eu west", "", "Zone"}, {strings.Repeat("a", 64), "", "Zone"}, {"a", "ä", "LeaderZone"}, {"", "a", "LeaderZone"},
	} {
		_, err := silo.Start(t.Context(), silo.Config{Zone: c.zone, LeaderZone: c.leaders})
		var wrong *silo.ConfigError
		require.ErrorAs(t, err, &wrong)
		require.Equal(t, c.field, wrong.Field)
	}

	_, err := silo.Start(t.Context(), silo.Config{DistantZones: true})
	require.ErrorContains(t, err, "DistantZones")
}
