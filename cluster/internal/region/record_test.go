package region

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

var (
	errTooEarly  = errors.New("a region serves without writes that it was told of")
	errAbandoned = errors.New("an entry that counted as lost has arrived")
)

func (c *cluster) record() Record {
	rec, _ := ReadRecord(c.leader)
	return rec
}

func (c *cluster) writeRecord(rec Record) {
	_, version := ReadRecord(c.leader)
	c.do(commit.Decision{
		Attempt: c.attempt(), Reads: []commit.Read{{Key: RecordKey, Version: version}}, Writes: []commit.Write{{Key: RecordKey, Value: rec.Encode()}},
	})
}

func (c *cluster) waits() bool {
	r := c.leader.Region()
	return c.record().Waits(&r)
}

// review is the host of Record.Review. It also checks when the region begins to serve, and what it gives up.
func (c *cluster) review() {
	r := c.leader.Region()
	rec := c.record()
	f := Facts{Links: c.links.Status(), Stores: []string{strconv.Itoa(c.stores)}, HandedOver: func(string) bool { return false }, Replicas: 1, Region: r}
	f.Keepers = f.Stores

	if c.bendFacts != nil {
		c.bendFacts(&f)
	}

	next := rec.Review(f)
	if !bytes.Equal(next.Encode(), rec.Encode()) {
		c.writeRecord(next)
	}

	for _, other := range linkedRegions(&r) {
		// What arrived before a restart is not in reportedByOthers, and may have been less.
		isFirst := !slices.ContainsFunc(c.restartedAfter, func(a Answer) bool { return a.Region == other.ID.Name && a.Told })
		if rec.Waits(&r) && !next.Waits(&r) && isFirst && !r.Has().Covers(c.reportedByOthers[other.ID.Name]) {
			c.wrong = cmp.Or(c.wrong, fmt.Errorf("%w: %s has %v", errTooEarly, c.name, r.Has()))
		}
	}

	for _, s := range c.abandoned {
		if r.Has().Of(s.Origin) >= s.Number {
			c.wrong = cmp.Or(c.wrong, fmt.Errorf("%w: %v in %s", errAbandoned, s, c.name))
		}
	}

	for _, s := range c.nextEntries() {
		if NeverGets(&r, commit.Vector{s}) {
			c.abandoned = c.abandoned.With(s)
		}
	}
}

func (c *cluster) recordReported(b []byte) {
	f, err := readFrame(b)
	if err != nil || f.batch.From.Name == "" {
		return
	}

	vector, known := c.reportedByOthers[f.batch.From.Name]
	if !known {
		vector = slices.Clone(f.batch.Has)
	}

	for i, s := range vector {
		vector[i].Number = min(s.Number, f.batch.Has.Of(s.Origin))
	}

	c.reportedByOthers[f.batch.From.Name] = vector
}

func originOf(cluster string) crdt.Actor { return commit.RegionID{Cluster: cluster}.Origin() }

// nextEntry is the first entry of a cluster that this one lacks.
func (c *cluster) nextEntry(of string) commit.Serial {
	r := c.leader.Region()
	return commit.Serial{Origin: originOf(of), Number: r.Has().Of(originOf(of)) + 1}
}

// nextEntries has one for each cluster that a storm may start.
func (c *cluster) nextEntries() (all []commit.Serial) {
	for _, other := range c.all {
		all = append(all, c.nextEntry(other.name+"-1"), c.nextEntry(other.name+"-2"))
	}
	return all
}

func (c *cluster) neverGets(s commit.Serial) bool {
	r := c.leader.Region()
	return NeverGets(&r, commit.Vector{s})
}

// checkEndedOrigins is for regions at rest. All must have given up on each cluster that was restored since.
func (w *world) checkEndedOrigins() error {
	w.RunFor(2 * silenceTimeout)
	for _, c := range w.all {
		for _, other := range w.all {
			first := other.name + "-1"
			if !c.lost && !other.lost && c.neverGets(c.nextEntry(first)) != (other.id != first) {
				return fmt.Errorf("%s is wrong about whether %s has ended: %+v", c.name, first, c.leader.Region())
			}
		}
	}

	return w.wrong
}

// loseStore replaces the only store of a region, and loses some sets with it.
func (c *cluster) loseStore(sets ...string) {
	c.stores++
	for _, name := range sets {
		delete(c.sets, name)
	}
}

func TestTheRecordKeepsItsEncoding(t *testing.T) {
	t.Parallel()

	v := commit.Vector{{Origin: 7, Number: 8, Era: 9}}
	rec := Record{
		Joining: &Joining{Cluster: "c", WasRunning: true, Serves: true, Answers: []Answer{{Region: "us", Told: true, Has: v, Arrived: true}}, Era: 1},
		Repair: Repair{
			Stores: []string{"s"}, Copies: 2, Losses: 3, Lost: v, LostAt: 6, From: []string{"us"}, Deferred: []string{"asia"}, Outage: true, Outages: 5,
		},
		Met: []crdt.Actor{4},
	}
	require.JSONEq(t, `{
		"joining": {"cluster": "c", "was_running": true, "serves": true, "era": 1,
			"answers": [{"region": "us", "told": true, "has": [{"Origin": 7, "Number": 8, "Era": 9}], "arrived": true}]},
		"repair": {"stores": ["s"], "copies": 2, "losses": 3, "lost": [{"Origin": 7, "Number": 8, "Era": 9}], "from": ["us"], "deferred": ["asia"],
			"lost_at": 6, "outage": true, "outages": 5},
		"met": [4]}`, string(rec.Encode()))
}

func TestARegionWithoutAnAnswerServesForGood(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us := w.add("eu", "us"), w.add("us", "eu")
	w.Cut(eu.node, us.node)
	eu.writeSome(3)
	w.RunFor(AnswerTime - TickEvery)
	require.True(t, us.waits())
	w.RunFor(3 * TickEvery)
	r := us.leader.Region()
	require.True(t, us.record().Unconfirmed(&r))

	us.lacks = "sets"
	w.Heal()
	w.RunFor(20 * time.Second)
	require.Equal(t, []string{"eu"}, us.record().Awaited(&r))
	require.False(t, us.waits())
	us.lacks = ""
	w.requireRest()
}

func TestARefusedRegionWaitsThroughSilenceAndRestarts(t *testing.T) {
	for name, end := range map[string]func(eu, us *cluster){
		"until it is admitted": func(eu, _ *cluster) {
			eu.do(commit.SetOther{Name: "us", Removed: true})
			eu.do(commit.SetOther{Name: "us"})
		},
		"until the other is removed": func(_, us *cluster) { us.do(commit.SetOther{Name: "eu", Removed: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			w := calmWorld(t, 0)
			eu, us := w.two()
			eu.writeSome(3)
			us.replace(newDisk(), "us-2")
			w.RunFor(time.Second)
			w.Cut(eu.node, us.node)
			us.replace(us.copyDisk(false), us.id)
			w.RunFor(time.Minute)
			require.True(t, us.waits())

			w.Heal()
			end(eu, us)
			require.True(t, w.RunUntil(func() bool { return !us.waits() }, time.Minute))
			require.NoError(t, w.wrong)
		})
	}
}

func TestWritesThatTheirRegionHasLostAreNotAwaited(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us := w.add("eu", "us"), w.add("us", "eu")
	us.lacks = "sets"
	backup := eu.copyDisk(true)
	eu.writeSome(3)
	w.RunFor(time.Minute)
	require.True(t, us.waits())

	eu.replace(backup, "eu-2")
	require.True(t, w.RunUntil(func() bool { return !us.waits() && !eu.waits() }, time.Minute))
}

func TestTwoRestoredRegionsServeEachOther(t *testing.T) {
	w := calmWorld(t, 1500)
	eu, us := w.two()
	w.Cut(eu.node, us.node)
	eu.writeSome(20)
	us.writeSome(20)
	eu.replace(eu.copyDisk(true), "eu-2")
	us.replace(us.copyDisk(true), "us-2")
	w.Heal()

	for _, c := range w.all {
		require.True(t, w.RunUntil(func() bool { return !c.waits() }, time.Minute))
		require.Len(t, c.look().Blocks(), 40)
	}

	w.requireRest()
}

func TestAnEntryIsNotLostWhileItsClusterStillServesAnotherRegion(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us, asia := w.three()
	eu.writeSome(1)
	w.requireRest()
	next := us.nextEntry("eu-1")
	w.Cut(eu.node, asia.node)
	eu.replace(eu.copyDisk(true), "eu-2")
	w.RunFor(time.Minute)
	require.False(t, us.neverGets(next), "asia would still take it from the old cluster")

	w.Heal()
	w.RunFor(time.Minute)
	require.True(t, us.neverGets(next))
	require.False(t, us.neverGets(us.nextEntry("eu-2")))
	require.False(t, us.neverGets(us.nextEntry("a restore that nobody has met")))

	w.add("moon")
	asia.others = append(asia.others, "moon")
	asia.configure()
	w.RunFor(time.Minute)
	require.False(t, us.neverGets(next), "a region that only asia knows may have it")
}

func TestAnEntryIsNotLostWhileAnotherRegionHasIt(t *testing.T) {
	w := calmWorld(t, 0)
	eu, _, asia := w.three()
	w.RunFor(2 * time.Second)
	backup := eu.copyDisk(true)
	asia.lacks = "sets"
	eu.writeSome(1)
	w.RunFor(time.Second)
	eu.lacks = "sets"
	eu.replace(backup, "eu-2")
	w.RunFor(time.Minute)
	require.False(t, eu.neverGets(commit.Serial{Origin: originOf("eu-1"), Number: 1}))
	require.True(t, eu.neverGets(commit.Serial{Origin: originOf("eu-1"), Number: 2}))
}

func TestAClusterThatHasSentNothingEndsToo(t *testing.T) {
	w := calmWorld(t, 0)
	eu, us := w.two()
	us.replace(newDisk(), "us-2")
	eu.do(commit.SetOther{Name: "us", Removed: true})
	eu.do(commit.SetOther{Name: "us"})
	w.RunFor(time.Minute)

	for _, c := range w.all {
		require.True(t, c.neverGets(c.nextEntry("us-1")))
	}
}

// One region loses sets again and again, also with writes that it has not sent yet.
func TestLostDataIsFetchedUnderFaults(t *testing.T) {
	t.Parallel()
	sim.Run(t, 24, lossy(0.02), func(t *testing.T, s *sim.Sim[packet]) {
		w := newWorld(t, s)
		w.doubt = 0.03
		victim, _, _ := w.three()
		w.RunFor(time.Second)

		sometime := func(c *cluster, f func()) {
			w.After(time.Duration(w.Rand().Int64N(int64(stormTime))), func() {
				if c.isUp() {
					f()
				}
			})
		}

		for _, c := range w.all {
			for range 25 {
				sometime(c, func() { c.writeSome(3) })
			}
		}

		for range 3 {
			sometime(victim, func() { victim.loseStore(setNames[w.Rand().IntN(len(setNames))]) })
		}

		w.Disturb(stormTime, sim.Faults{Partition: 3 * time.Second, OneWay: 2 * time.Second, Crash: 4 * time.Second, Lasting: 1500 * ms})
		w.RunFor(stormTime)
		w.Calm()
		w.doubt = 0
		w.RunFor(time.Second)

		for end := w.Now() + 5*repairDelay; w.Now() < end && len(victim.record().Repair.From) > 0; { // it may pause more than once
			w.RunFor(time.Second)
		}

		w.requireRest()
	})
}

func TestEntriesOfAThirdRegionDoNotEndARepair(t *testing.T) {
	w := calmWorld(t, 0)
	w.readEvery = 0
	eu, us, asia := w.three()
	eu.writeSome(10)
	w.requireRest()
	eu.loseStore("a")

	for range 100 {
		us.write("b")
		asia.write("b")
		w.RunFor(50 * ms)
	}

	require.Empty(t, eu.record().Repair.From)
	w.requireRest()
}

func TestLostDataIsFetchedFromARegionThatIsLinkedAgain(t *testing.T) {
	for name, removedFirst := range map[string]bool{"removed before the loss": true, "removed during the repair": false} {
		t.Run(name, func(t *testing.T) {
			w := calmWorld(t, 0)
			w.readEvery = 0
			eu, us := w.two()
			eu.write("a")
			w.requireRest()

			w.Cut(eu.node, us.node)
			eu.do(commit.SetOther{Name: "us", Removed: removedFirst})
			eu.loseStore("a")
			w.RunFor(time.Second)

			eu.do(commit.SetOther{Name: "us", Removed: true})
			w.RunFor(time.Second)
			require.Empty(t, eu.record().Repair.From)

			w.Heal()
			eu.do(commit.SetOther{Name: "us"})
			w.RunFor(time.Minute)
			require.Contains(t, eu.sets, "a")
			require.Empty(t, eu.record().Repair.Lost)
			w.requireRest()
		})
	}
}

func TestTwoRegionsRepairEachOther(t *testing.T) {
	w := calmWorld(t, 0)
	w.readEvery = 0
	eu, us := w.two()
	eu.writeSome(10)
	w.requireRest()
	eu.loseStore("a")
	us.loseStore("b")
	w.RunFor(time.Second)
	w.requireRest()
}

func TestARegionThatLacksDataSendsNoStates(t *testing.T) {
	w := calmWorld(t, 0)
	w.readEvery = 0
	eu, us := w.two()
	eu.writeSome(10)
	w.requireRest()
	asia := w.add("asia", "eu", "us")

	for _, c := range []*cluster{eu, us} {
		c.others = append(c.others, "asia")
		c.configure()
	}

	w.Partition([]machine.NodeID{us.node})
	eu.loseStore("a")
	w.RunFor(time.Minute)
	require.Empty(t, asia.look().Blocks())

	w.Heal()
	w.requireRest()
}

func TestARepairThatFailsDoesNotStopEntries(t *testing.T) {
	w := calmWorld(t, 0)
	w.readEvery = 0
	eu, us := w.two()
	eu.writeSome(10)
	w.requireRest()
	us.lacks = setID("a").String()
	us.loseStore("a")
	w.RunFor(20 * time.Second)
	eu.write("b")
	w.RunFor(time.Second)
	require.Contains(t, us.look().Sets["b"], 10)
	require.Equal(t, []string{"eu"}, us.record().Repair.From)

	us.lacks = ""
	w.requireRest()
}

func TestARepairThatIsRefusedDoesNotStopEntries(t *testing.T) {
	w := calmWorld(t, 0)
	w.readEvery = 0
	eu, us := w.two()
	eu.writeSome(10)
	w.requireRest()

	w.bendFacts = func(f *Facts) {
		if f.Region.ID.Name == "eu" { // its store is down
			f.Keepers = nil
		}
	}

	w.RunFor(time.Second)
	us.loseStore("a")
	w.RunFor(20 * time.Second)
	eu.write("b")
	w.RunFor(time.Second)
	require.Contains(t, us.look().Sets["b"], 10)
	require.Equal(t, []string{"eu"}, us.record().Repair.From)

	w.bendFacts = nil
	w.requireRest()
}

func TestAnEarlierReleaseRepairsOnceItsLogIsTrimmed(t *testing.T) {
	w := calmWorld(t, 0)
	w.readEvery = 0
	w.ignoresRepairs = true
	eu, us := w.two()
	eu.writeSome(10)
	w.requireRest()
	eu.loseStore("a")
	w.RunFor(10 * time.Second)
	require.Equal(t, []string{"us"}, eu.record().Repair.From)

	us.write("b")
	w.RunFor(time.Second)
	require.Contains(t, eu.look().Sets["b"], 10)

	w.requireRest()
}

func TestATransferBeginsAgainIfItsSenderLosesData(t *testing.T) {
	w := calmWorld(t, 1500)
	w.readEvery = 0
	eu, us, asia := w.three()
	w.RunFor(2 * time.Second)
	w.Partition([]machine.NodeID{asia.node})

	for range 20 {
		eu.writeSome(1)
		w.RunFor(time.Second)
	}

	w.Heal()
	w.Cut(us.node, asia.node)
	w.bandwidth = 2000
	require.True(t, w.RunUntil(func() bool { return asia.leader.Region().Stage.Sender == "eu" }, time.Minute))

	eu.loseStore(setNames...)
	w.RunFor(time.Minute)
	w.Heal()
	w.requireRest()
}

func TestARepairBeginsWhenTheLastCopyMayBeGone(t *testing.T) {
	w := calmWorld(t, 0)
	eu, _ := w.two()
	eu.writeSome(1)

	var p Repair
	for _, step := range []struct {
		stores []string
		losses uint64
	}{
		{[]string{"a", "b", "drained"}, 0},
		{[]string{"a", "b", "c", "drained"}, 0},
		{[]string{"a", "b", "c"}, 0},
		{[]string{"b", "c", "d"}, 0},
		{[]string{"c", "d", "e"}, 1},
		{[]string{"e"}, 2},
		{[]string{"e", "f", "g"}, 2},
		{[]string{"f", "g"}, 3}, // they may not have fetched from e yet
	} {
		p = p.review(&Facts{Stores: step.stores, HandedOver: func(store string) bool { return store == "drained" }, Replicas: 2, Region: eu.leader.Region()})
		require.Equal(t, step.losses, p.Losses, step.stores)
	}
}

func TestTheRecordHasThePositionOfTheLastLoss(t *testing.T) {
	w := calmWorld(t, 0)
	eu, _ := w.two()
	eu.writeSome(1)

	review := func(p Repair, pos uint64, stores ...string) Repair {
		never := func(string) bool { return false }

		return p.review(&Facts{Stores: stores, Keepers: stores, HandedOver: never, Replicas: 1, Region: eu.leader.Region(), Pos: pos})
	}

	p := review(Repair{}, 10, "a", "b")
	require.EqualValues(t, 10, p.LostAt, "losses before the first review are unknown")
	require.EqualValues(t, 10, review(p, 20, "a", "b", "c").LostAt)
	require.EqualValues(t, 20, review(p, 20, "a").LostAt)

	p.LostAt = 0 // as release 0.5 writes the record
	require.Zero(t, review(p, 30, "a", "b").LostAt)
	p.Losses = 1
	require.EqualValues(t, 30, review(p, 30, "a", "b").LostAt)
}

// A region that has lost data must send its states to the others, because they have yet to get its own writes. Its vector also
// counts the writes of a third region, which the receiver would then never ask for.
func TestWhatTheStatesOfASenderLackIsFetchedFromAThirdRegion(t *testing.T) {
	t.Run("that is linked", func(t *testing.T) { fetchFromAThirdRegion(t, false) })
	t.Run("that the sender has removed for a while", func(t *testing.T) { fetchFromAThirdRegion(t, true) })
}

func fetchFromAThirdRegion(t *testing.T, isRemoved bool) {
	w := calmWorld(t, 1500)
	w.readEvery = 0
	eu, us, asia := w.three()
	w.RunFor(2 * time.Second)
	w.Partition([]machine.NodeID{asia.node})

	for range 40 {
		us.write("a")
		w.RunFor(500 * ms)
	}

	w.Partition([]machine.NodeID{eu.node}, []machine.NodeID{us.node}, []machine.NodeID{asia.node})
	for range 40 {
		eu.write("b")
		w.RunFor(500 * ms)
	}

	eu.do(commit.SetOther{Name: "us", Removed: isRemoved})
	eu.loseStore("a")
	w.RunFor(time.Second)
	w.Partition([]machine.NodeID{us.node})
	w.RunFor(time.Minute)
	require.Len(t, asia.look().Sets["b"], 40, "it has the states of eu")

	w.Heal()
	eu.do(commit.SetOther{Name: "us"})
	for range 3 * repairDelay / time.Second { // The repairs end although the writes do not.
		for _, c := range w.all {
			c.write("b")
		}
		w.RunFor(time.Second)
	}

	for _, c := range w.all {
		require.Len(t, c.look().Sets["a"], 40, c.name)
		require.Empty(t, c.record().Repair.From, c.name)
	}

	w.requireRest()
}

// The first chunks lack data, but the sender has been repaired by the time that the transfer could resume.
func TestATransferBeginsAgainIfItsSenderIsRepaired(t *testing.T) {
	w := calmWorld(t, 1500)
	w.readEvery = 0
	w.sender.FrameBytes = 1
	eu, us, asia := w.three()
	w.RunFor(2 * time.Second)
	w.Partition([]machine.NodeID{asia.node})

	lost := []string{"a", "b", "c"}
	for range 40 {
		us.write(lost...)
		w.RunFor(500 * ms)
	}

	w.Partition([]machine.NodeID{eu.node}, []machine.NodeID{us.node}, []machine.NodeID{asia.node})
	for range 40 {
		eu.write("ada-lovelace", "charles-babbage")
		w.RunFor(500 * ms)
	}

	eu.loseStore(lost...)
	w.RunFor(time.Second)
	w.Partition([]machine.NodeID{us.node})

	isStaged := func(name string) bool {
		tag := commit.TagOf(setID(name))
		done := asia.leader.Region().Stage.Transfer.Done
		return bytes.Compare(tag[:], done[:]) <= 0
	}
	require.True(t, w.RunUntil(func() bool { return slices.ContainsFunc(lost, isStaged) }, time.Minute))

	w.Heal()
	w.Partition([]machine.NodeID{asia.node})
	w.RunFor(2 * repairDelay)
	require.Equal(t, "eu", asia.leader.Region().Stage.Sender)
	require.Equal(t, []string{"asia"}, eu.record().Repair.From)

	w.Heal()
	w.Cut(us.node, asia.node)
	w.RunFor(2 * repairDelay)
	w.Heal()
	w.RunFor(2 * repairDelay)

	for _, name := range lost {
		require.Len(t, asia.look().Sets[name], 40, name)
	}

	w.requireRest()
}

func TestTwoLinksEachKeepWhatTheirStatesMayLack(t *testing.T) {
	ofEU := commit.Vector{{Origin: 1, Number: 5}}
	ofAsia := commit.Vector{{Origin: 2, Number: 7}}
	p := Repair{}.reviewPossiblyMissing(&Facts{Links: []Status{{Region: "eu", Doubtful: ofEU}}})
	// The last chunk from eu is on its way to the ledger when that from asia arrives.
	p = p.reviewPossiblyMissing(&Facts{Links: []Status{{Region: "eu"}, {Region: "asia", Doubtful: ofAsia}}})
	require.Zero(t, p.Losses)

	p = p.reviewPossiblyMissing(&Facts{Region: commit.Region{Origins: []commit.Origin{{ID: 1, Number: 5}}}})
	require.EqualValues(t, 1, p.Losses)
	require.True(t, p.Lost.Covers(ofEU))
	require.Equal(t, map[string]commit.Vector{"asia": ofAsia}, p.Doubtful)
}
