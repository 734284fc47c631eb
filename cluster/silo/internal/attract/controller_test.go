package attract

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// Loads of a whole cluster on the kind a, whose partner is b.
var (
	idle      = usage{}
	purchases = load(5000, 1, 0, 12*time.Microsecond)
	heavy     = load(2000, 1, 0, 100*time.Microsecond)
	contended = load(700, 3, 1000, 20*time.Microsecond)
)

func load(transactions, callees, conflicts float64, perAttempt time.Duration) usage {
	retries := 1.5 * conflicts

	return usage{
		Transactions: transactions, Callees: transactions * callees, Retries: retries, Conflicts: conflicts, Partners: []string{"b"},
		Work: time.Duration(transactions+retries) * perAttempt,
	}
}

// cluster drives a controller and a membership log. Its silos host the kinds a, b and c, and the first leads the ledger.
type cluster struct {
	t          *testing.T
	registry   *view.Registry
	controller *controller
	now        time.Duration
	// edit may change each round.
	edit func(r *round)

	moves []time.Duration
	last  decision
}

func siloID(n int) view.SiloID { return view.SiloID(fmt.Sprint("silo-", n)) }

func newCluster(t *testing.T, silos int, versions ...view.Pair) *cluster {
	c := &cluster{t: t, registry: view.NewRegistry(), controller: newController(20*time.Millisecond, maxPoolCount), edit: func(*round) {}}
	for n := range silos {
		c.join(n, []string{"a", "b", "c"}, versions...)
	}

	return c
}

func (c *cluster) join(n int, kinds []string, versions ...view.Pair) {
	m := view.Member{Run: view.Run{ID: siloID(n), Incarnation: 1}, Kinds: kinds, Versions: versions}
	join, err := view.NewJoin(m)
	require.NoError(c.t, err)

	c.apply(join, view.Ready{Run: m.Run}, view.Promote{ID: m.ID})
}

// apply logs commands, and lets the holders release the slots that are to move.
func (c *cluster) apply(commands ...view.Command) {
	for len(commands) > 0 {
		_, err := c.registry.Apply(view.EncodeCommands(commands...))
		require.NoError(c.t, err)

		type holding struct {
			holder view.Run
			pool   uint64
		}
		held := map[holding][]view.Held{}
		for row := range c.registry.Table().Rows {
			if at := (holding{row.Holder, row.Pool}); row.Holder != row.Target {
				held[at] = append(held[at], view.Held{Slot: row.Slot, Token: row.Token})
			}
		}

		commands = nil
		for at, slots := range held {
			commands = append(commands, view.Release{Run: at.holder, Pool: at.pool, Held: slots})
		}
	}
}

// run steps the controller at each tick, and carries out its moves. The last silo reports the whole load.
func (c *cluster) run(u usage, d time.Duration) {
	for range d / tickEvery {
		c.now += tickEvery

		r := round{table: c.registry.Table(), leader: siloID(0), samples: map[view.SiloID]sample{}}
		living := r.table.Living()
		for _, m := range living {
			r.samples[m.ID] = sample{Kinds: map[string]usage{"a": {}, "b": {}, "c": {}}, MemoryLimit: assumedMemoryLimit}
		}
		r.samples[living[len(living)-1].ID].Kinds["a"] = u
		c.edit(&r)

		c.last = c.controller.step(c.now, r)
		if len(c.last.move.Kinds) > 0 {
			c.moves = append(c.moves, c.now)
			c.apply(c.last.move)
			c.controller.recordMoves(c.now, c.registry.Table())
		}
	}
}

// moveReason is that of the last move of a and b, or 0. The kind c must not have moved.
func (c *cluster) moveReason() view.Motive {
	t := c.registry.Table()
	require.Zero(c.t, t.Relocation("c"))
	require.Equal(c.t, t.Relocation("a").Motive, t.Relocation("b").Motive)

	return t.Relocation("a").Motive
}

func TestWhichLoadsAreAttracted(t *testing.T) {
	t.Parallel()

	several := view.Ledgers{Count: 6, Replicas: 3}.Versions()
	for name, test := range map[string]struct {
		silos    int
		versions []view.Pair
		load     usage
		want     view.Motive
	}{
		"no load":                        {3, nil, idle, 0},
		"few purchases":                  {3, nil, load(200, 1, 0, 12*time.Microsecond), 0},
		"purchases on three silos":       {3, nil, purchases, view.MotiveLocality},
		"purchases on four silos":        {4, nil, purchases, 0},
		"purchases on a fast machine":    {4, nil, load(9000, 1, 0, 4*time.Microsecond), 0},
		"purchases on six silos":         {6, nil, purchases, 0},
		"purchases on ten silos":         {10, nil, purchases, 0},
		"a few conflicts on ten silos":   {10, nil, load(5000, 1, 50, 12*time.Microsecond), 0},
		"heavy methods":                  {3, nil, heavy, 0},
		"transactions of one grain":      {3, nil, load(9000, 0, 0, 4*time.Microsecond), 0},
		"contention on three silos":      {3, nil, contended, view.MotiveContention},
		"contention on ten silos":        {10, nil, contended, view.MotiveContention},
		"slow methods, a few conflicts":  {6, nil, load(500, 1, 30, 5*time.Millisecond), 0},
		"purchases within their ledgers": {6, several, purchases, view.MotiveLocality},
		"fixed placement":                {3, []view.Pair{view.FixedVersion()}, contended, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			c := newCluster(t, test.silos, test.versions...)
			c.run(test.load, 2*time.Second)
			require.Equal(t, test.want, c.moveReason())

			c.run(test.load, time.Minute)
			require.LessOrEqual(t, len(c.moves), 1, "a steady load moves nothing again")
		})
	}
}

func TestWhichLoadsAreSpreadAgain(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct {
		silos int
		load  usage
		want  view.Motive
	}{
		"no load":                    {3, idle, view.MotiveContention},
		"purchases on three silos":   {3, purchases, view.MotiveContention},
		"neither is clearly better":  {3, load(5000, 1, 0, 35*time.Microsecond), view.MotiveContention},
		"heavy methods":              {3, heavy, view.MotiveLeaderLoad},
		"work outside transactions":  {3, usage{Work: time.Second, Partners: []string{"b"}}, view.MotiveLeaderLoad},
		"purchases on ten silos":     {10, purchases, view.MotiveLeaderLoad},
		"queued attempts, ten silos": {10, usage{Transactions: 9000, Callees: 27000, Conflicts: 3000}, view.MotiveContention},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			c := newCluster(t, test.silos)
			c.run(contended, 5*time.Second)
			c.run(test.load, 2*time.Second)
			require.Equal(t, test.want, c.moveReason())
		})
	}
}

func editKind(r *round, silo int, kind string, edit func(*usage)) {
	u := r.samples[siloID(silo)].Kinds[kind]
	edit(&u)
	r.samples[siloID(silo)].Kinds[kind] = u
}

func setMemory(r *round, share float64) {
	s := r.samples[siloID(0)]
	s.Memory = int64(share * assumedMemoryLimit)
	r.samples[siloID(0)] = s
}

func TestObstacles(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct {
		edit func(*round)
		want spreadReason
	}{
		"a timer":       {func(r *round) { editKind(r, 1, "b", func(u *usage) { u.Pinned = true }) }, spreadReasonPinned},
		"another build": {func(r *round) { delete(r.samples[siloID(1)].Kinds, "b") }, spreadReasonBuild},
		"large grains":  {func(r *round) { editKind(r, 1, "b", func(u *usage) { u.Bytes = assumedMemoryLimit }) }, spreadReasonMemory},
		"a full leader": {func(r *round) { setMemory(r, 0.7) }, spreadReasonMemory},
		"slow methods": {func(r *round) {
			editKind(r, 1, "b", func(u *usage) {
				u.Work = time.Minute
				u.Transactions = 5000
			})
		}, spreadReasonLoad},
		"a silent silo":  {func(r *round) { delete(r.samples, siloID(1)) }, noSpreadReason},
		"without leader": {func(r *round) { r.leader = "" }, noSpreadReason},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			c := newCluster(t, 3)
			c.edit = test.edit
			c.run(contended, 10*time.Second)
			require.Empty(t, c.moves)
			require.Equal(t, test.want, c.last.spreadReasons["a"])
		})
	}

	t.Run("the leader lacks a kind", func(t *testing.T) {
		t.Parallel()

		c := newCluster(t, 3)
		c.join(-1, []string{"a"})
		c.edit = func(r *round) { r.leader = siloID(-1) }
		c.run(contended, 10*time.Second)
		require.Empty(t, c.moves)
		require.Equal(t, spreadReasonHost, c.last.spreadReasons["a"])
	})

	t.Run("too many pools", func(t *testing.T) {
		t.Parallel()

		c := newCluster(t, 3)
		c.controller.maxPools = 1
		c.run(contended, 10*time.Second)
		require.Empty(t, c.moves)
		require.Equal(t, spreadReasonPools, c.last.spreadReasons["a"])
	})
}

// Clients get all pools in one message.
func TestSpreadingAddsNoPoolBeyondTheLimit(t *testing.T) {
	t.Parallel()

	c := newCluster(t, 3)
	c.controller.maxPools = 2
	c.run(contended, 5*time.Second)

	alone := heavy
	alone.Partners = nil
	c.run(alone, 5*time.Second)
	require.Equal(t, 2, c.registry.Table().Pools())
	require.Equal(t, view.MotiveLeaderLoad, c.moveReason())

	alone = contended
	alone.Partners = nil
	c.run(alone, 5*time.Second)
	require.Equal(t, 2, c.registry.Table().Pools())
	require.Equal(t, view.MotiveContention, c.moveReason())
}

func TestForcedMovesDoNotWait(t *testing.T) {
	t.Parallel()

	for want, change := range map[view.Motive]func(*cluster){
		view.MotiveFixed: func(c *cluster) { c.join(3, []string{"c"}, view.FixedVersion()) },
		view.MotiveBuild: func(c *cluster) {
			c.edit = func(r *round) { clear(r.samples[siloID(1)].Kinds) }
		},
		view.MotiveMemory: func(c *cluster) {
			c.edit = func(r *round) {
				setMemory(r, 0.8)
				editKind(r, 0, "a", func(u *usage) { u.Bytes = assumedMemoryLimit / 2 })
			}
		},
	} {
		c := newCluster(t, 3)
		c.run(contended, 2*time.Second)

		change(c)
		c.run(contended, tickEvery)
		require.Equal(t, want, c.moveReason())

		c.run(contended, time.Minute)
		require.Len(t, c.moves, 2, "contention must not attract them again")
	}
}

func TestABurstMovesNothing(t *testing.T) {
	t.Parallel()

	c := newCluster(t, 3)
	for range 10 {
		c.run(contended, (minStreak-1)*tickEvery)
		c.run(idle, tickEvery)

		c.run(contended, (minStreak-1)*tickEvery)
		c.now += 2 * maxGap
	}
	require.Empty(t, c.moves)
}

func TestNoLoadMovesAKindMoreThanSixTimesInTenMinutes(t *testing.T) {
	t.Parallel()

	for seed := range uint64(6) {
		random := rand.New(rand.NewPCG(seed, 0))
		c := newCluster(t, 3)
		for c.now < 40*time.Minute {
			phase := time.Duration(2+random.IntN(1<<(seed+1))) * time.Second
			c.run([]usage{contended, heavy, purchases}[random.IntN(3)], phase)
		}

		require.Greater(t, len(c.moves), maxMoves, "seed %d", seed)
		for i := maxMoves; i < len(c.moves); i++ {
			require.Greater(t, c.moves[i]-c.moves[i-maxMoves], recentWindow, "seed %d: %v", seed, c.moves)
		}
	}
}

// Being spread under contention costs the most, so no wait may prolong it.
func TestContentionNeverWaitsForEarlierMoves(t *testing.T) {
	t.Parallel()

	c := newCluster(t, 3)
	for range 30 {
		c.run(contended, 2*time.Second)
		require.True(t, c.registry.Table().WithLedger("a"), "at %v after %v", c.now, c.moves)
		c.run(heavy, time.Minute)
	}
}

// In Akka, rebalancing competed with the moves of a rolling update (akka/akka-core issue 27367).
func TestNothingMovesWhileASiloJoinsOrLeaves(t *testing.T) {
	t.Parallel()

	c := newCluster(t, 3)
	newcomer := view.Run{ID: siloID(3), Incarnation: 1}
	for _, command := range []view.Command{view.Join{Member: view.Member{Run: newcomer}}, view.Leave{Run: newcomer}} {
		c.apply(command)
		c.run(contended, time.Minute)
		require.Empty(t, c.moves)
	}

	c.apply(view.Left{Run: newcomer})
	c.run(contended, 2*time.Second)
	require.Len(t, c.moves, 1)
}

// In CockroachDB, metrics that were out of date just after a transfer made leases thrash (cockroachdb/cockroach issue 93540).
// Here a move itself makes methods seem slow, because each grain is activated again.
func TestTheFiguresOfAMoveDoNotUndoIt(t *testing.T) {
	t.Parallel()

	c := newCluster(t, 3)
	c.run(purchases, minStreak*tickEvery)
	require.Len(t, c.moves, 1)

	c.run(heavy, initialDwellTime-tickEvery)
	c.run(purchases, time.Minute)
	require.Len(t, c.moves, 1)
}
