package region

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/causal"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file simulates regions. Each is one node, with two replicas of a real ledger, and real variables.

var _ machine.Machine[Input, Effect] = (*Links)(nil)

const ms = time.Millisecond

var (
	words    = crdt.StringCodec[string]()
	total    = wire.NewID("total", "")
	setNames = []string{"a", "b", "c", "ada-lovelace", "charles-babbage"} // only the last two are ever deleted
	lattices = map[string]wire.Lattice{
		"sets":   variable.SetKind(variable.Set[string]("sets"), words).Variable().Lattice,
		"notes":  variable.SetKind(variable.Set[string]("notes"), words).Variable().Lattice,
		"total":  variable.CounterKind(variable.Counter("total")).Variable().Lattice,
		"latest": variable.RegisterKind(variable.Register[string]("latest"), words).Variable().Lattice,
		"local":  variable.CounterKind(variable.Counter("local")).Variable().Lattice,
	}
	// ocean has round trips of 80 ms, with jitter.
	ocean = sim.Config[packet]{MinDelay: 35 * ms, MaxDelay: 45 * ms, Type: func(packet) string { return "packet" }}
)

func setID(name string) wire.ID { return wire.NewID("sets", name) }

func newLedger() *commit.Ledger {
	return commit.NewLedger(commit.Config{
		Effect: func(wire.ID, []byte, []byte) ([]byte, []byte, error) {
			return nil, nil, errors.New("all operations of local variables are late")
		},
		EffectAfter: func(id wire.ID, own, op []byte, past wire.Past) ([]byte, []byte, error) {
			return lattices[id.Kind()].(wire.LateLattice).EffectAfter(commit.Actor, own, op, past)
		},
		Object: func(id wire.ID) wire.Object { return lattices[id.Kind()].New() },
		Exact: func(id wire.ID, _ []byte) (wire.ExactLattice, error) {
			return lattices[id.Kind()].(wire.ExactLattice), nil
		},
	})
}

// packet is a request, a frame, or the end of a stream in either direction.
type packet struct {
	stream         uint64
	number         int // of a frame or an end, from 1; 0 goes to the sender
	request, frame []byte
}

type world struct {
	*sim.Sim[packet]
	t            *testing.T
	all          []*cluster
	history      causal.History
	writers      []string // of the transactions
	transactions uint64
	erasers      map[string]*cluster // of the deleted sets
	// removals has what each transaction of writeLate has taken out of the basket.
	removals map[int][]int
	wrong    error // the first fault that the history does not show

	sender    Sender   // has the sizes
	bandwidth int      // of each stream, in bytes a second; 0: no bound
	declared  []string // the families of new regions
	logLimit  uint64
	doubt     float64 // how often a proposal fails, before or after it is applied
	readEvery int     // one in so many entries is followed by a read; 0: none
	// ignoresRepairs makes senders answer the request for a repair as release 0.4 does.
	ignoresRepairs bool
	// These switch checks off.
	tamper     func(*commit.Import)
	readsBlind bool
	bendFacts  func(*Facts)
	// onImport hears what is proposed, and onApplied of each entry.
	onImport  func(*cluster, commit.Import)
	onApplied func(*cluster)
}

// cluster is what a region has on its disks.
type cluster struct {
	*world
	node     machine.NodeID
	name, id string
	others   []string
	families []string
	lacks    string // a kind or a variable that Check refuses
	lost     bool
	stores   int // counts those that it has lost
	disk
	*run
}

type disk struct {
	snapshot  []byte
	base      uint64   // its position
	log       [][]byte // the entries after that
	sets      map[string]*crdt.Set[string]
	counter   *crdt.Counter
	latest    *crdt.Register[string]
	deleted   map[commit.Tag]bool
	abandoned commit.Vector // entries for which NeverGets has held
}

// run is what a region loses in a crash.
type run struct {
	env              *sim.Env[packet]
	leader, follower *commit.Ledger
	links            *Links
	pulls            map[uint64]*pull
	answers          map[uint64]*answerer
	reportedByOthers map[string]commit.Vector // by each other region: what it has had in all its frames
	restartedAfter   []Answer                 // those of the record at the start
}

func newWorld(t *testing.T, s *sim.Sim[packet]) *world {
	w := &world{Sim: s, t: t, sender: Sender{FrameBytes: 400, Page: 2}, declared: []string{"sets", "total", "latest", "notes"}}
	w.history.Deletions = map[string]causal.Outcome{}
	w.erasers = map[string]*cluster{}
	w.removals = map[int][]int{}

	t.Cleanup(func() {
		for _, c := range w.all {
			c.stopAnswers()
		}
	})

	return w
}

// add bootstraps a region that knows some others. Their nodes must exist before time passes.
func (w *world) add(name string, others ...string) *cluster {
	c := &cluster{world: w, node: machine.NodeID(len(w.all) + 1), name: name, id: name + "-1", others: others, families: w.declared}
	c.disk = newDisk()
	w.all = append(w.all, c)
	w.AddNode(c.node, c.boot)
	return c
}

func newDisk() disk {
	return disk{sets: map[string]*crdt.Set[string]{}, counter: &crdt.Counter{}, latest: crdt.NewRegister(words), deleted: map[commit.Tag]bool{}}
}

func (w *world) three() (eu, us, asia *cluster) {
	return w.add("eu", "us", "asia"), w.add("us", "eu", "asia"), w.add("asia", "eu", "us")
}

func (w *world) named(name string) *cluster {
	return w.all[slices.IndexFunc(w.all, func(c *cluster) bool { return c.name == name })]
}

func (c *cluster) boot(env *sim.Env[packet]) sim.Handler[packet] {
	if c.run != nil {
		c.stopAnswers()
	}

	if c.lost {
		return sim.HandlerFunc[packet](func(machine.NodeID, packet) {})
	}

	c.run = &run{
		env:              env,
		leader:           newLedger(),
		follower:         newLedger(),
		pulls:            map[uint64]*pull{},
		answers:          map[uint64]*answerer{},
		reportedByOthers: map[string]commit.Vector{},
	}

	for _, l := range []*commit.Ledger{c.leader, c.follower} {
		if c.snapshot != nil {
			require.NoError(c.t, l.Restore(bytes.NewReader(c.snapshot)))
		}
		c.catchUp(l)
	}

	if c.leader.Pos() == 0 {
		c.do(commit.Register{})
	}

	version, _, _ := c.leader.Get(commit.HistoryKey) // each run begins an epoch
	c.do(commit.Decision{
		Attempt: c.attempt(), Late: true, Reads: []commit.Read{{Key: commit.HistoryKey, Version: version}},
		Writes: []commit.Write{{Key: commit.HistoryKey, Value: fmt.Append(nil, c.Rand().Uint64())}},
	})

	c.configure()
	if j := c.record().Joining; j != nil {
		c.restartedAfter = j.Answers
	}

	c.links = NewLinks(Config{Ledger: c.leader, Rand: env.Rand(), Check: func(id wire.ID, _ []byte) error {
		if c.lacks != "" && (id.Kind() == c.lacks || id.String() == c.lacks) {
			return errors.New("its build is old")
		}
		return nil
	}}, env.Now())

	env.Every(TickEvery, func() {
		c.step(Tick{})
		c.review()
		if r := c.leader.Region(); !r.Scrubbing() && !r.Purged.Covers(r.Erasures()) {
			c.do(commit.Purge{Done: r.Erasures()})
		}
	})

	return sim.HandlerFunc[packet](c.receive)
}

func (c *cluster) configure() {
	if r, rec := c.leader.Region(), c.record(); !r.Founded && len(c.others) > 0 {
		rec.Joining, rec.Repair = &Joining{Cluster: c.id}, rec.Repair.Restored(&r, false)
		c.writeRecord(rec)
	}
	c.do(commit.SetRegion{Name: c.name, Cluster: c.id, Now: int64(c.Now()), LogLimit: c.logLimit, Families: c.families, Others: c.others})
}

func (w *world) attempt() commit.Attempt {
	w.transactions++
	return commit.Attempt{ID: commit.ID{Client: 1, Seq: w.transactions}, N: 1}
}

func (c *cluster) catchUp(l *commit.Ledger) {
	for _, entry := range c.log[l.Pos()-c.base:] {
		l.Apply(l.Pos()+1, entry)
		l.Drain(func(commit.Delta) {})
	}
}

// commit applies an entry at the leader and to the variables. The follower gets it later.
func (c *cluster) commit(entry []byte) []byte {
	c.log = append(c.log, entry)
	result := c.leader.Apply(c.leader.Pos()+1, entry)
	c.leader.Drain(c.join)
	lag := 2 * ms
	if c.doubt > 0 {
		lag = time.Duration(c.Rand().Int64N(int64(300 * ms)))
	}

	c.env.After(lag, func() { c.catchUp(c.follower) })
	if c.readEvery > 0 && c.Rand().IntN(c.readEvery) == 0 {
		c.readAtomic()
	}
	if c.onApplied != nil {
		c.onApplied(c)
	}

	return result
}

func (c *cluster) result(command commit.Command) commit.Result {
	results, err := commit.DecodeResults(c.commit(commit.EncodeEntry(command)))
	require.NoError(c.t, err)
	return results[0]
}

func (c *cluster) do(command commit.Command) {
	if r := c.result(command); r.Code != commit.Done && r.Code != commit.Committed {
		c.t.Fatalf("%s: %+v: %+v", c.name, command, r)
	}
}

func (c *cluster) join(d commit.Delta) {
	var err error
	switch tag, unnamed := commit.UnnamedTag(d.Variable); {
	case unnamed:
		c.deleted[tag] = true
	case len(d.Bytes) == 0:
		c.deleted[commit.TagOf(d.Variable)] = true
		delete(c.sets, d.Variable.Key())
	case d.Variable == local:
	case d.Variable == latest:
		var delta *crdt.Register[string]
		delta, err = crdt.DecodeRegister(d.Bytes, words)
		c.latest.Join(delta)
	case d.Variable == total:
		var delta *crdt.Counter
		delta, err = crdt.DecodeCounter(d.Bytes)
		c.counter.Join(delta)
	default:
		if c.sets[d.Variable.Key()] == nil {
			c.sets[d.Variable.Key()] = crdt.NewSet[string]()
		}

		var delta *crdt.Set[string]
		delta, err = crdt.DecodeSet(d.Bytes, words)
		c.sets[d.Variable.Key()].Join(delta)
	}

	if err != nil {
		c.t.Fatal(err)
	}
}

// write commits a transaction that adds its number to some sets, and an amount to the counter.
func (c *cluster) write(sets ...string) { c.writeWith(func(int, *commit.Decision) {}, sets...) }

// writeWith is like write, for a transaction that does more.
func (c *cluster) writeWith(more func(number int, d *commit.Decision), sets ...string) {
	b := causal.Block{Sets: sets, Amount: 1 + c.Rand().Int64N(1000), Outcome: causal.Aborted}
	newest := map[string]int{} // the earlier transactions of a writer are causes of this one
	for _, n := range c.look().Blocks() {
		newest[c.writers[n]] = n
	}

	b.Causes = slices.Sorted(maps.Values(newest))
	number := len(c.history.Blocks)
	c.history.Blocks, c.writers = append(c.history.Blocks, b), append(c.writers, c.id)
	d := c.transaction(strconv.Itoa(number), b.Amount, sets...)
	more(number, &d)

	switch r := c.result(d); r.Code {
	case commit.Committed:
		c.history.Blocks[number].Outcome = causal.Committed
	case commit.Invalid:
		c.t.Fatal(r.Reason)
	}
}

// erase deletes a set.
func (c *cluster) erase(set string) {
	c.history.Deletions[set] = causal.Committed
	c.erasers[set] = c
	c.do(commit.Erase{Grain: setID(set), Variable: true})
}

func (c *cluster) transaction(element string, amount int64, sets ...string) commit.Decision {
	d := commit.Decision{Attempt: c.attempt(), Ops: []commit.Operation{{Variable: total, Op: crdt.CounterOp{N: amount}.Append(nil)}}}
	for _, set := range sets {
		d.Ops = append(d.Ops, commit.Operation{Variable: setID(set), Op: crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: []string{element}}, words)})
	}
	return d
}

// look returns what the variables hold now.
func (c *cluster) look() causal.Read {
	r := causal.Read{Reader: c.id, Sets: map[string][]int{}, Counter: c.counter.Value()}
	for _, name := range setNames {
		if c.sets[name] != nil {
			r.Sets[name] = c.numbersIn(name)
		}

		if len(c.deleted) == 0 {
			continue
		}

		if tag := commit.TagOf(setID(name)); c.deleted[tag] || c.deleted[tag.In("sets")] {
			r.Deleted = append(r.Deleted, name)
		}
	}

	return r
}

func (c *cluster) numbersIn(set string) []int {
	numbers := make([]int, 0, c.sets[set].Len())
	for element := range c.sets[set].All() {
		n, _ := strconv.Atoi(element)
		numbers = append(numbers, n)
	}

	return numbers
}

// readAtomic reads the sets, and the counter a little later. It counts if the ledger validates it, as for txn.ReadAtomic.
func (c *cluster) readAtomic() {
	r := c.look()
	wrong := c.checkLateWrites(r)
	checks := []commit.Check{{Variable: basket, At: c.leader.Pos()}, {Variable: latest, At: c.leader.Pos()}}
	for _, name := range setNames {
		checks = append(checks, commit.Check{Variable: setID(name), At: c.leader.Pos()})
	}

	c.env.After(time.Duration(c.Rand().IntN(3))*ms, func() {
		r.Counter = c.counter.Value()
		if c.readsBlind || !c.leader.Since(append(checks, commit.Check{Variable: total, At: c.leader.Pos()}), 0).Changed {
			c.history.Reads, c.wrong = append(c.history.Reads, r), cmp.Or(c.wrong, wrong)
		}
	})
}

func written(t *testing.T, s *commit.Snapshot) []byte {
	defer s.Release()
	var b bytes.Buffer
	require.NoError(t, s.Write(&b))
	return b.Bytes()
}

// copyDisk returns what a backup has, or else a copy of the directories.
func (c *cluster) copyDisk(backup bool) disk {
	s := c.leader.Snapshot()
	if backup {
		s.Detach()
	}

	d := disk{
		snapshot: written(c.t, s),
		base:     c.leader.Pos(),
		sets:     maps.Clone(c.sets),
		counter:  c.counter.Clone(),
		latest:   c.latest.Clone(),
		deleted:  maps.Clone(c.deleted),
	}

	for name, set := range d.sets {
		d.sets[name] = set.Clone()
	}

	return d
}

// compareReplicas returns the snapshot that both replicas must have, whichever of them was restored from an earlier one.
func (c *cluster) compareReplicas() []byte {
	c.catchUp(c.follower)
	snapshot := written(c.t, c.leader.Snapshot())
	if !bytes.Equal(snapshot, written(c.t, c.follower.Snapshot())) {
		c.t.Fatalf("the replicas of %s differ:\n%+v\n%+v", c.name, c.leader.Region(), c.follower.Region())
	}

	return snapshot
}

// restoreFollower gives the follower the leader's snapshot, and compares both a little later.
func (c *cluster) restoreFollower() {
	require.NoError(c.t, c.follower.Restore(bytes.NewReader(written(c.t, c.leader.Snapshot()))))
	c.env.After(time.Duration(c.Rand().Int64N(int64(time.Second))), func() { c.compareReplicas() })
}

// replace starts the region from other disks, with a cluster id.
func (c *cluster) replace(d disk, id string) {
	c.Crash(c.node)
	c.disk = d
	c.id = id
	c.Restart(c.node)
}

// doubtTransactions is for a region whose deletions, and whose transactions from a number on, may be lost.
func (c *cluster) doubtTransactions(from int) {
	for set, eraser := range c.erasers {
		if eraser == c {
			c.history.Deletions[set] = causal.InDoubt
		}
	}

	for n := from; n < len(c.writers); n++ {
		if b := &c.history.Blocks[n]; strings.HasPrefix(c.writers[n], c.name) && b.Outcome == causal.Committed {
			b.Outcome = causal.InDoubt
		}
	}
}

func (c *cluster) lose() {
	c.lost = true
	c.doubtTransactions(0)
	c.Crash(c.node)
}

func (c *cluster) isUp() bool { return c.env.Live() }

func (c *cluster) status(of *cluster) Status {
	all := c.links.Status()
	return all[slices.IndexFunc(all, func(s Status) bool { return s.Region == of.name })]
}

// rest waits until the regions that are left have the same entries and empty logs, and checks the history.
func (w *world) rest() error {
	left := slices.DeleteFunc(slices.Clone(w.all), func(c *cluster) bool { return c.lost })
	atRest := func() bool {
		first := left[0].leader.Region()
		return !slices.ContainsFunc(left, func(c *cluster) bool {
			r := c.leader.Region()
			rec := c.record()
			return rec.Joining != nil || len(rec.Repair.From) > 0 || r.Untidy() || r.LogBytes > 0 || r.Stage.Sender != "" || len(r.Unpurged()) > 0 ||
				!slices.Equal(r.Dropped, first.Dropped) || !r.Has().Covers(first.Has()) || !first.Has().Covers(r.Has())
		})
	}

	for end := w.Now() + 2*time.Minute; !atRest(); w.RunFor(500 * ms) {
		if w.Now() > end {
			var says []string
			for _, c := range left {
				says = append(says, fmt.Sprintf("%s: %+v\n%+v\n%s", c.name, c.links.Status(), c.leader.Region(), c.record().Encode()))
			}
			return errors.Join(w.history.Check(), fmt.Errorf("the regions do not come to rest: %v", says))
		}
	}

	w.history.Final = nil
	for _, c := range left {
		snapshot := c.compareReplicas()
		r := c.look()
		w.history.Final, w.wrong = append(w.history.Final, r), cmp.Or(w.wrong, c.checkLateWrites(r), c.checkRemains(snapshot))
		if !c.latest.Equal(left[0].latest) {
			w.wrong = cmp.Or(w.wrong, fmt.Errorf("the register is %v in %s, and %v in %s", c.latest, c.name, left[0].latest, left[0].name))
		}
	}

	return errors.Join(w.history.Check(), w.wrong)
}

// step is the host of Links.
func (c *cluster) step(in Input) {
	for _, e := range c.links.Step(c.env.Now(), in, nil) {
		switch e := e.(type) {
		case Open:
			c.pulls[e.Stream] = &pull{from: c.named(e.Region).node, arrived: map[int]packet{}}
			c.env.Send(c.pulls[e.Stream].from, packet{stream: e.Stream, request: e.Request})
		case Read:
			c.pulls[e.Stream].wanted = true
			c.env.After(0, func() { c.deliver(e.Stream) })
		case Close:
			c.env.Send(c.pulls[e.Stream].from, packet{stream: e.Stream})
			delete(c.pulls, e.Stream)
		case Propose:
			c.propose(e)
		}
	}
}

func (c *cluster) propose(p Propose) {
	require.Less(c.t, len(p.Entry), 4<<20, "what an entry of Raft may have")
	if c.tamper != nil || c.onImport != nil {
		p.Entry = c.inspect(p.Entry)
	}

	if c.Rand().Float64() >= c.doubt {
		c.env.After(2*ms, func() { c.step(Applied{Ticket: p.Ticket, Result: c.commit(p.Entry)}) })
		return
	}

	c.env.After(2*ms, func() { c.step(Applied{Ticket: p.Ticket, Err: errors.New("in doubt")}) })
	for range c.Rand().IntN(3) { // never, late, or twice
		c.env.After(time.Duration(c.Rand().Int64N(int64(2*time.Second))), func() { c.commit(p.Entry) })
	}
}

func (c *cluster) inspect(entry []byte) []byte {
	commands, err := commit.DecodeEntry(entry)
	require.NoError(c.t, err)

	for i := range commands {
		batch, ok := commands[i].(commit.Import)
		if ok && c.onImport != nil {
			c.onImport(c, batch)
		}

		if ok && c.tamper != nil {
			c.tamper(&batch)
			commands[i] = batch
		}
	}

	return commit.EncodeEntry(commands...)
}

// pull is a stream at its receiver. It puts frames in order, and passes over a lost one without telling.
type pull struct {
	from    machine.NodeID
	arrived map[int]packet
	passed  int
	overdue int // frames before this one are not waited for
	wanted  bool
}

func (c *cluster) receive(from machine.NodeID, p packet) {
	switch in, a := c.pulls[p.stream], c.answers[p.stream]; {
	case p.request != nil && a == nil:
		c.answer(from, p)
	case p.number == 0 && p.request == nil && a != nil:
		a.stop()
	case p.number > 0 && in == nil:
		c.env.Send(from, packet{stream: p.stream})
	case p.number > 0:
		in.arrived[p.number] = p
		c.deliver(p.stream)
		if in.passed < p.number {
			c.env.After(20*ms, func() {
				in.overdue = max(in.overdue, p.number)
				c.deliver(p.stream)
			})
		}
	}
}

func (c *cluster) deliver(stream uint64) {
	for in := c.pulls[stream]; in != nil && in.wanted; in.passed++ {
		p, ok := in.arrived[in.passed+1]
		if !ok && in.passed+1 >= in.overdue {
			return
		}

		delete(in.arrived, p.number)
		if ok && p.frame == nil {
			in.wanted = false
			c.step(Closed{Stream: stream})
		} else if ok {
			in.wanted = false
			c.recordReported(p.frame)
			c.step(Received{stream, p.frame})
		}
	}
}

// answerer is the Host of one stream, at either replica.
type answerer struct {
	*cluster
	ledger *commit.Ledger
	to     machine.NodeID
	stream uint64
	sent   int

	yield         func(struct{}) bool
	next          func() (struct{}, bool)
	stop          func()
	waits         int // so that an old timer wakes nobody
	awaits, moved bool
}

func (c *cluster) answer(from machine.NodeID, p packet) {
	a := &answerer{cluster: c, ledger: []*commit.Ledger{c.leader, c.follower}[c.Rand().IntN(2)], to: from, stream: p.stream}
	c.answers[p.stream] = a
	if r, _ := readRequest(p.request); c.ignoresRepairs && isRepair(r.versionVector) {
		r.versionVector = nil
		p.request = r.body(nil)
	}

	a.next, a.stop = iter.Pull(func(yield func(struct{}) bool) {
		a.yield = yield
		defer a.ledger.WatchRegion(func() {
			a.moved = true
			if a.awaits {
				a.wakeAfter(0)
			}
		})()

		s := c.sender
		s.Ledger = a.ledger
		s.Host = a
		s.Caller = c.all[from-1].name

		if err := Serve(s, p.request); !errors.Is(err, errStopped) {
			_ = a.Send(nil)
		}
	})

	a.next()
}

func (r *run) stopAnswers() {
	for _, a := range r.answers {
		a.stop()
	}
}

var errStopped = errors.New("the stream is closed")

func (a *answerer) wakeAfter(d time.Duration) {
	wait := a.waits
	a.env.After(d, func() {
		if wait == a.waits {
			a.next()
		}
	})
}

func (a *answerer) sleep(d time.Duration) error {
	a.wakeAfter(d)
	goesOn := a.yield(struct{}{})
	a.waits++

	if !goesOn {
		return errStopped
	}

	return nil
}

func (a *answerer) Now() time.Duration { return a.env.Now() }

func (a *answerer) Send(frame []byte) error {
	if a.bandwidth > 0 && len(frame) > 0 {
		if err := a.sleep(time.Duration(len(frame)) * time.Second / time.Duration(a.bandwidth)); err != nil {
			return err
		}
	}

	a.sent++
	a.env.Send(a.to, packet{stream: a.stream, number: a.sent, frame: frame})
	return nil
}

func (a *answerer) Await(d time.Duration) (err error) {
	a.awaits = true
	if !a.moved {
		err = a.sleep(d)
	}

	a.awaits = false
	a.moved = false
	return err
}

func (a *answerer) CatchUp() error {
	a.catchUp(a.ledger)
	return a.sleep(ms)
}

// States reads each variable at another time, and ahead of the follower.
func (a *answerer) States(ids []wire.ID, _ uint64, _ int, each func(wire.ID, []byte) error) error {
	for _, id := range ids {
		if err := a.sleep(60 * ms); err != nil {
			return err
		}

		var state []byte
		if set := a.sets[id.Key()]; set != nil {
			state = set.Append(nil, words)
		} else if id == total {
			state = a.counter.Append(nil)
		} else if id == latest {
			state = a.latest.Append(nil, words)
		}

		if err := each(id, state); err != nil {
			return err
		}
	}

	return nil
}
