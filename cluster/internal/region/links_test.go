package region

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func calmWorld(t *testing.T, logLimit uint64) *world {
	t.Parallel()
	w := newWorld(t, sim.New(1, ocean))
	w.logLimit = logLimit
	w.readEvery = 1
	return w
}

func (w *world) two() (eu, us *cluster) {
	eu = w.add("eu", "us")
	us = w.add("us", "eu")
	w.RunFor(2 * time.Second)
	return eu, us
}

func (c *cluster) writeSome(n int) {
	for i := range n {
		c.write(setNames[i%2], setNames[2+i%3])
	}
}

func (c *cluster) requirePause(of *cluster, cause commit.LinkCause, text string) {
	c.t.Helper()
	pause := c.status(of).Pause
	require.NotNil(c.t, pause)
	require.Equal(c.t, cause, pause.Cause, pause.Text)
	require.Contains(c.t, pause.Text, text)
}

func (w *world) requireRest() {
	w.t.Helper()
	require.NoError(w.t, w.rest())
}

func TestContinuousWritesShowWithinARoundTrip(t *testing.T) {
	w := calmWorld(t, 0)
	w.readEvery = 0
	eu, us, _ := w.three()
	w.RunFor(2 * time.Second)

	var made, took []time.Duration
	w.onApplied = func(c *cluster) {
		for c == us && int64(len(took)) < us.counter.Value() {
			took = append(took, w.Now()-made[len(took)])
		}
	}

	for range 300 {
		made = append(made, w.Now())
		eu.do(eu.transaction("x", 1))
		w.RunFor(3 * ms)
	}

	w.RunFor(time.Second)
	slices.Sort(took)
	require.Len(t, took, 300)
	require.Less(t, took[150], 55*ms, "simulated time, with round trips of 80 ms")
	require.Less(t, took[299], 80*ms)

	w.RunFor(5 * time.Second)
	before := us.leader.Pos()
	w.RunFor(time.Minute)
	require.Equal(t, before, us.leader.Pos(), "idle regions append nothing")
	require.Zero(t, eu.leader.Region().LogBytes)
}

func TestStatusShowsTheLag(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us := w.two()
	works := func() {
		s := us.status(eu)
		require.LessOrEqual(t, s.Silence, heartbeat+TickEvery)
		require.Equal(t, Status{Region: "eu", Heard: true, Has: s.Has, Answered: true, CaughtUp: true, Silence: s.Silence}, s)
	}

	works()
	w.Cut(eu.node, us.node)
	us.writeSome(3)
	eu.writeSome(2)
	w.RunFor(time.Minute)
	us.requirePause(eu, commit.LinkUnreachable, "has sent nothing")
	require.EqualValues(t, 3, us.status(eu).Ahead)
	require.InDelta(t, time.Minute, us.status(eu).Lag, float64(2*heartbeat))

	us.lacks = "total"
	w.Heal()
	w.RunFor(time.Minute)
	require.EqualValues(t, 2, us.status(eu).Behind)
	require.InDelta(t, 2*time.Minute, us.status(eu).Lag, float64(2*heartbeat))

	us.lacks = ""
	w.requireRest()
	w.RunFor(2 * heartbeat)
	works()
}

func TestAVariableThatABuildLacksPausesTheLink(t *testing.T) {
	for name, logLimit := range map[string]uint64{"in the log": 0, "in states": 600} {
		t.Run(name, func(t *testing.T) {
			w := calmWorld(t, logLimit)
			eu, us := w.two()
			us.lacks = "sets"
			eu.do(eu.transaction("", 5))
			eu.do(eu.transaction("", -5))
			eu.writeSome(5)
			w.RunFor(10 * time.Second)

			for range 20 {
				w.RunFor(time.Second)
				us.requirePause(eu, commit.LinkLacks, `"sets": its build is old`)
			}

			if r := us.leader.Region(); logLimit == 0 {
				require.EqualValues(t, 2, r.Has()[0].Number, "it has the entries before")
			}

			us.write("a")
			w.RunFor(time.Second)
			require.Contains(t, eu.look().Sets["a"], 5, "the other direction goes on")

			us.lacks = ""
			w.requireRest()
		})
	}
}

func TestANameIsTiedToItsCluster(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us := w.two()
	backup := us.copyDisk(true)
	us.writeSome(2)
	w.requireRest()
	original := us.copyDisk(false)

	us.replace(newDisk(), "stranger")
	us.do(us.transaction("99", 1, "a"))
	w.RunFor(20 * time.Second)
	eu.requirePause(us, commit.LinkStranger, "cluster stranger is no later restore")
	us.requirePause(eu, commit.LinkStranger, "cluster stranger is no later restore")
	require.Len(t, eu.look().Blocks(), 2)
	require.Len(t, us.look().Blocks(), 1)

	w.history.Reads = nil
	us.replace(backup, "us-2")
	us.writeSome(2)
	w.requireRest()
	require.Len(t, us.look().Blocks(), 4, "it has its own later writes again")

	w.readEvery = 0
	us.replace(original, "us-1")
	w.RunFor(20 * time.Second)
	eu.requirePause(us, commit.LinkStranger, "cluster us-1 is no later restore")

	eu.do(commit.SetOther{Name: "us", Removed: true})
	eu.configure()
	us.replace(newDisk(), "us-3")
	w.RunFor(10 * time.Second)
	require.Empty(t, eu.links.Status())
	us.requirePause(eu, commit.LinkRemoved, "has removed")
	eu.do(commit.SetOther{Name: "us"})
	w.requireRest()
}

// refusals is a Host for streams that end at once.
type refusals struct {
	Host
	last frame
}

func (r *refusals) Send(b []byte) (err error) {
	r.last, err = readFrame(b)
	return err
}

func TestWrongRequestsAndFramesAreRefused(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us, asia := w.three()
	id := us.leader.Region().ID
	for text, b := range map[string][]byte{
		`the address of region "asia" leads to region "eu"`: (&request{from: id, to: "asia"}).body(nil),
		`has the credentials of region "us"`:                (&request{from: asia.leader.Region().ID, to: "eu"}).body(nil),
		"cannot be read":                                    {0xff},
		"more than":                                         make([]byte, MaxRequest+1),
	} {
		var host refusals
		require.ErrorContains(t, Serve(Sender{Ledger: eu.leader, Host: &host, Caller: "us"}, b), text)
		require.ErrorContains(t, host.last.refusal, text)
	}

	for text, b := range map[string][]byte{
		`leads to region "asia"`: (&frame{batch: commit.Import{From: asia.leader.Region().ID}}).body(nil),
		"cannot be read":         {0xff},
		"more than":              make([]byte, MaxFrame+1),
	} {
		m := NewLinks(eu.links.config, 0)
		stream := m.Step(0, Tick{}, nil)[0].(Open).Stream
		require.Equal(t, []Effect{Close{stream}}, m.Step(0, Received{stream, b}, nil))
		require.ErrorContains(t, m.Status()[0].Pause, text)
	}
}

func TestALinkStopsReadingWhileTheLedgerIsSlow(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us := w.two()
	eu.do(eu.transaction(strings.Repeat("x", 100<<10), 1, "a"))
	batch, _, err := eu.leader.Export(us.leader.Region().ID, nil, 1)
	require.NoError(t, err)
	m := NewLinks(us.links.config, 0)
	stream := m.Step(0, Tick{}, nil)[0].(Open).Stream
	frames := 0
	for slices.Contains(m.Step(0, Received{stream, (&frame{batch: batch}).body(nil)}, nil), Effect(Read{stream})) {
		frames++
		require.Less(t, frames, 20)
	}

	require.Empty(t, m.Step(time.Hour, Tick{}, nil), "the sender is not the silent one")
}

func TestARegionThatHasGoneBackIsNoticed(t *testing.T) {
	for name, c := range map[string]struct {
		writes   int
		logLimit uint64
	}{"without writes": {0, 0}, "with fewer": {1, 0}, "with as many": {3, 0}, "with more": {9, 0}, "beyond the log": {20, 1500}} {
		t.Run(name, func(t *testing.T) {
			w := calmWorld(t, c.logLimit)
			eu, us := w.two()
			eu.writeSome(2)
			old := eu.copyDisk(false)
			eu.writeSome(3)
			w.requireRest()
			before := eu.leader.Region()
			eu.replace(old, eu.id)
			eu.writeSome(c.writes)
			us.write("a") // it builds on what is lost
			w.RunFor(30 * time.Second)
			eu.requirePause(us, commit.LinkWentBack, `region "eu" has lost writes`)
			require.Len(t, eu.look().Blocks(), 2+c.writes)
			require.Len(t, us.look().Blocks(), 6)

			if c.writes > 0 {
				us.requirePause(eu, commit.LinkWentBack, `region "eu" has lost writes`)
			}

			after := eu.leader.Region()
			require.Equal(t, c.writes >= 3, after.Contradicts(before.Has()) != nil)
		})
	}
}

func TestTheWritesOfARemovedRegionArePassedOn(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us, asia := w.three()
	w.RunFor(time.Second)
	w.Partition([]machine.NodeID{eu.node})
	asia.writeSome(3)
	w.RunFor(time.Second)
	asia.lose()

	for _, c := range []*cluster{eu, us} {
		c.do(commit.SetOther{Name: "asia", Removed: true})
	}

	require.Len(t, us.look().Blocks(), 3)
	require.Empty(t, eu.look().Blocks())
	w.Heal()
	w.requireRest()
	require.Len(t, eu.look().Blocks(), 3)
}

func TestClustersWithDataAreLinkedLater(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us := w.add("eu"), w.add("us")
	eu.writeSome(10)
	us.writeSome(10)
	require.Zero(t, eu.leader.Region().LogBytes)

	eu.others = []string{"us"}
	us.others = []string{"eu"}
	eu.configure()
	us.configure()

	waited := map[*cluster]bool{}
	w.onApplied = func(c *cluster) {
		if r := c.leader.Region(); !r.Serves() && !waited[c] {
			waited[c] = true
			require.Equal(t, commit.Conflict, c.result(c.transaction("99", 1, "a")).Code)
		}
	}

	for range 40 { // both need the states of the other, and go on writing
		eu.write("a")
		us.write("b")
		w.RunFor(100 * ms)
	}

	w.requireRest()
	require.Len(t, waited, 2)
}

func TestABrokenTransferGoesOnAndShowsNothing(t *testing.T) {
	w := calmWorld(t, 1500)
	eu, us := w.two()
	w.Cut(eu.node, us.node)
	eu.writeSome(20)
	w.RunFor(10 * time.Second)
	w.Heal()
	var done commit.Tag
	require.True(t, w.RunUntil(func() bool {
		done = us.leader.Region().Stage.Transfer.Done
		return done != commit.Tag{}
	}, time.Minute))

	require.True(t, us.status(eu).States)
	w.Cut(eu.node, us.node)
	w.RunFor(time.Minute)
	require.Empty(t, us.look().Blocks())

	us.write("a")
	require.Len(t, us.look().Blocks(), 1, "the region serves meanwhile")

	us.replace(us.copyDisk(false), us.id)
	var begins []commit.Tag
	w.onImport = func(_ *cluster, batch commit.Import) {
		if batch.Piece != nil && batch.Piece.Number == 0 {
			begins = append(begins, batch.Piece.Transfer.Done)
		}
	}

	w.Heal()
	w.requireRest()
	require.Equal(t, []commit.Tag{done}, begins)
}

func TestAnErasureReachesAllRegions(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us, asia := w.three()
	ada := setID(setNames[3])
	eu.write("a", ada.Key())
	w.requireRest()
	w.Partition([]machine.NodeID{asia.node})
	asia.write("a", ada.Key())
	eu.write("a", ada.Key())
	require.Equal(t, []string{"us", "asia"}, eu.leader.Undeleted(ada))

	eu.erase(ada.Key())
	eu.do(commit.Purge{Ask: true})
	w.RunFor(5 * time.Second)
	region := eu.leader.Region()
	require.Equal(t, []string{"asia"}, eu.leader.Undeleted(ada))
	require.Equal(t, []string{"asia"}, region.Unpurged())
	require.NotZero(t, region.LogBytes)

	for _, c := range []*cluster{eu, us} {
		require.NotContains(t, string(written(t, c.leader.Snapshot())), ada.Key())
	}

	w.Heal()
	w.requireRest()
	require.Empty(t, eu.leader.Undeleted(ada))
	require.Equal(t, []string{ada.Key()}, asia.look().Deleted)
	require.Len(t, eu.look().Blocks(), 3)
}

func TestADeltaOfAnErasedVariableEntersNoFileAgain(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us := w.two()
	ada := setID(setNames[3])
	eu.erase(ada.Key())
	before := len(eu.log)
	us.write("a", ada.Key())
	w.requireRest()
	require.Len(t, eu.look().Blocks(), 1)
	require.NotContains(t, string(slices.Concat(eu.log[before:]...)), ada.Key())
}

func TestTheLargestBlockPasses(t *testing.T) {
	w := calmWorld(t, 0)
	w.sender = Sender{}
	w.readEvery = 0
	eu, us := w.two()
	refused := eu.result(eu.transaction(strings.Repeat("x", commit.MaxGlobalBytes), 1, "a"))
	require.Equal(t, commit.Invalid, refused.Code)
	require.Contains(t, refused.Reason, "Split the block")

	for _, set := range setNames[:3] {
		eu.do(eu.transaction(strings.Repeat("x", commit.MaxGlobalBytes-300), 1, set))
	}

	w.RunFor(time.Second)
	require.EqualValues(t, 3, us.counter.Value())
}

func TestTheLargestBlockPassesASlowLink(t *testing.T) {
	w := calmWorld(t, 0)
	w.sender = Sender{}
	w.readEvery = 0
	w.bandwidth = 50 << 10
	eu, us := w.two()
	eu.do(eu.transaction(strings.Repeat("x", commit.MaxGlobalBytes-300), 1, "a"))
	w.RunFor(45 * time.Second)
	require.EqualValues(t, 1, us.counter.Value())

	w.Cut(eu.node, us.node)
	w.RunFor(silenceTimeout + TickEvery)
	us.requirePause(eu, commit.LinkUnreachable, "has sent nothing for 5s")
}

func TestASenderThatIsBehindItsLogGoesOn(t *testing.T) {
	w := calmWorld(t, 0)
	w.bandwidth = 100 << 10
	eu, us, asia := w.three()
	w.RunFor(2 * time.Second)
	eu.do(eu.transaction(strings.Repeat("x", 50<<10), 0, "large")) // meanwhile all get the next entry, and say so
	asia.write("a")
	w.RunFor(100 * ms)
	us.write("a")
	require.False(t, w.RunUntil(func() bool { return us.status(eu).Pause != nil }, 3*time.Second), "%v", us.status(eu).Pause)

	w.requireRest()
}

func TestAPausedTransferStaysLevel(t *testing.T) {
	w := calmWorld(t, 600)
	w.sender.FrameBytes = 1
	eu, us := w.two()
	eu.writeSome(6)
	page, err := eu.leader.GlobalVariables(commit.Tag{}, 2*w.sender.Page)
	require.NoError(t, err)

	us.lacks = page.Alive[len(page.Alive)-1].String()
	w.RunFor(10 * time.Minute)
	us.requirePause(eu, commit.LinkLacks, "its build is old")
	region := us.leader.Region()
	require.InDelta(t, 2.5, region.Stage.Pieces(), 0.5, "the first page, and perhaps the start of the second")

	us.lacks = ""
	w.requireRest()
}

func TestOneEntryDeletesFewVariables(t *testing.T) {
	for name, logLimit := range map[string]uint64{"in the log": 0, "in states": 600} {
		t.Run(name, func(t *testing.T) {
			w := calmWorld(t, logLimit)
			w.sender = Sender{}
			w.readEvery = 0

			eu, us := w.two()
			for i := range 1000 {
				eu.do(commit.Erase{Grain: setID(strconv.Itoa(i)), Variable: true})
			}

			before := 0
			w.onApplied = func(*cluster) {
				require.LessOrEqual(t, len(us.deleted)-before, 64)
				before = len(us.deleted)
			}

			w.requireRest()
			require.Len(t, us.deleted, 1000)
		})
	}
}

func TestDroppingAFamilyEndsThePausesOnIt(t *testing.T) {
	for name, logLimit := range map[string]uint64{"in the log": 0, "in states": 600} {
		t.Run(name, func(t *testing.T) {
			w := calmWorld(t, logLimit)
			eu := w.add("eu", "us", "asia")
			us := w.add("us", "eu", "asia")
			w.declared = []string{"sets", "total"}
			asia := w.add("asia", "eu", "us") // it has never had the family
			us.lacks, asia.lacks = notes.Kind(), notes.Kind()

			for range 5 {
				eu.writeWith(func(_ int, d *commit.Decision) {
					d.Ops = append(d.Ops, setOp(notes, crdt.SetOp[string]{Add: []string{"note"}}, 0))
				}, "a")
			}

			w.RunFor(time.Minute)
			require.Empty(t, slices.Concat(us.look().Blocks(), asia.look().Blocks()))
			require.NotNil(t, eu.sets[notes.Key()], "a build deletes nothing")

			eu.do(commit.SetRegion{Cluster: eu.id, Drop: []string{notes.Kind()}})
			w.requireRest()
			require.Nil(t, eu.sets[notes.Key()])
			require.NotContains(t, string(slices.Concat(asia.log...)), notes.Key())
		})
	}
}

func TestADropReachesAnIdleRegion(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us := w.two()
	eu.do(commit.SetRegion{Cluster: eu.id, Drop: []string{notes.Kind()}})
	w.RunFor(2 * heartbeat)
	require.Equal(t, []string{notes.Kind()}, us.leader.Region().Dropped)
}

func TestCatchingUpCostsInProportion(t *testing.T) {
	t.Parallel()

	cost := func(writes int) (bytes, entries int) {
		w := newWorld(t, sim.New(1, ocean))
		w.sender = Sender{FrameBytes: 8 << 10}
		eu, us := w.two()
		w.Cut(eu.node, us.node)

		for range writes {
			eu.do(eu.transaction("", 1))
		}

		w.RunFor(10 * time.Second)
		before := len(us.log)
		w.Heal()
		require.True(t, w.RunUntil(func() bool { return us.counter.Value() == int64(writes) }, time.Minute))

		return len(slices.Concat(us.log[before:]...)), len(us.log) - before
	}

	bytes, entries := cost(1000)
	moreBytes, moreEntries := cost(10_000)
	t.Logf("proposed for 1,000 and 10,000 writes: %d and %d bytes in %d and %d entries", bytes, moreBytes, entries, moreEntries)
	require.InDelta(t, 10, float64(moreBytes)/float64(bytes), 0.5)
	require.LessOrEqual(t, moreEntries, 10*entries)
}

func TestTheLogOfALongCutIsTrimmedAtTicks(t *testing.T) {
	w := calmWorld(t, 0)
	w.readEvery = 0
	eu, us := w.two()
	w.Cut(eu.node, us.node)

	for range 10_000 {
		eu.do(eu.transaction("", 1))
	}

	w.RunFor(10 * time.Second)
	whole := eu.leader.Region().LogBytes
	w.Heal()
	require.True(t, w.RunUntil(func() bool { return eu.leader.Region().LogBytes < whole }, time.Minute))

	w.RunFor(TickEvery)
	require.NotZero(t, eu.leader.Region().LogBytes, "transactions use the ledger meanwhile")
	w.RunFor(3 * time.Second)
	require.Zero(t, eu.leader.Region().LogBytes)
}

func TestGoldenBytes(t *testing.T) {
	decodetest.Golden(t, "Request", (*request).body, decodeRequest)
	decodetest.Golden(t, "Frame", (*frame).body, decodeFrame)
}
