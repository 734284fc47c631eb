package device

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// mutation is a mistake that a history makes on purpose.
type mutation struct {
	faults
	forgetsCounts bool // the ledger does
	untranslated  bool // the ledger leaves observed names as they are
	answersEarly  bool // a change is answered before it is stored
	noTombstones  bool // the silos are of a release that keeps none
	ungrouped     bool // the ledger does not hear of groups
	unnamed       bool // the silos name keys only when they list a prefix

	// No mistakes:
	mesh        int  // so many devices begin offline, as peers of each other
	groups      bool // see group_sim_test.go
	restores    bool // the silos go back in time
	keepsLittle bool // devices keep few acknowledged changes
	noTrees     bool // all are of a build that knows none
}

// world is devices, the real ledger, two replicas that lag, and the links between them. A gateway is played here.
type world struct {
	r       *rand.Rand
	now     int64
	mutated mutation
	subject *subject
	id      wire.ID
	lattice traced
	story   []string

	peers, copies, blind bool // whether this history has them
	aged                 bool // the ledger has forgotten all devices
	reliable             bool // no hand-in fails

	cluster      string
	era, lostEra uint64
	replicaIDs   uint64 // the first that is in use
	handedBack   int    // changes that the ledger has applied again after a restore
	everApplied  ids

	devices  []*simDevice
	ledger   *commit.Ledger
	follower *commit.Ledger // applies the same entries, and is now and then restored from a snapshot
	replicas [2]*replica
	sessions []*simSession // some have ended
	wires    []*simWire
	met      PeerID

	oracle
	grouping
}

type replica struct {
	state wire.Object
	more  map[wire.ID]wire.Object // the other variables
	own   []byte
	pos   uint64
	queue []commit.Delta // from the ledger, or without a position from the other replica
}

type simDevice struct {
	*Machine
	name    string
	skew    int64
	blind   bool // it holds nothing
	disk    map[string][]byte
	relaxed [][]Record // written, and not durable
	drafts  []draft
	session *simSession

	heard   bool      // of a peer, since it was last at rest with a silo
	watcher wire.Tail // keeps copy equal to what the device shows
	copy    wire.Object

	answered, settled ids // whose answers it has heard, and has heard before its last sync
}

type draft struct {
	Record
	id    int
	rest  []Record // of a group
	group ids
}

type simSession struct {
	device  *simDevice
	replica *replica
	mark    func() *Past // nil at a silo of an earlier release
	ended   bool
	up      [][]byte
	down    [2][][]byte // changes, and answers to fetches
	held    map[wire.ID]bool
	follows Follow
	old     bool // the silo knows no groups
	handing *commit.HandIn
	probing bool
	fetches []*Fetch
}

// simWire is one direction of a connection between peers.
type simWire struct {
	id       PeerID
	from, to *simDevice
	queue    [][]byte
}

func newWorld(seed uint64, s *subject, m mutation) *world {
	w := &world{r: rand.New(rand.NewPCG(seed, 15)), now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano(), mutated: m, subject: s, cluster: "c", era: 1}
	w.id, w.lattice = wire.NewID(s.kind.Name(), ""), traced{s.lattice()}
	w.peers, w.copies, w.blind = w.r.IntN(3) > 0, w.r.IntN(2) > 0, w.r.IntN(4) == 0 && !m.groups
	w.ledger, w.follower = commit.NewLedger(w.ledgerConfig(true)), commit.NewLedger(w.ledgerConfig(false))
	for i := range w.replicas {
		w.replicas[i] = &replica{state: w.lattice.New()}
	}
	if m.mesh > 0 {
		w.peers, w.blind = true, w.blind && m.mesh < 5
	}
	for i := range max(3, m.mesh) {
		d := &simDevice{disk: map[string][]byte{}, blind: w.blind && i == 2}
		w.add(d)
		if w.open(d); !d.blind {
			ok(d.Hold(w.id))
		}
	}
	if w.rest(); m.mesh > 0 {
		w.meetAll()
	}
	return w
}

func (w *world) ledgerConfig(leads bool) commit.Config {
	return commit.Config{
		Object: func(wire.ID) wire.Object { return w.lattice.New() },
		EffectAs: func(_ wire.ID, own, op []byte, n *crdt.Naming) ([]byte, []byte, error) {
			if w.mutated.untranslated {
				n.Became = nil
			}
			delta, own, err := w.lattice.EffectAs(commit.Actor, own, op, n)
			if id, _ := untrace(op); leads && err == nil {
				w.require(w.applied&id == 0, "the ledger applies change %d twice", bits.TrailingZeros32(uint32(id)))
				w.handedBack += bits.OnesCount32(uint32(w.everApplied & id))
				w.applied, w.everApplied = w.applied|id, w.everApplied|id
			}
			return delta, own, err
		},
	}
}

func (w *world) say(format string, args ...any) {
	w.story = append(w.story, fmt.Sprintf(format, args...))
}

func (w *world) require(that bool, format string, args ...any) {
	if !that {
		panic(fmt.Sprintf(format, args...))
	}
}

func pick[T any](r *rand.Rand, all []T) T { return all[r.IntN(len(all))] }

func (w *world) add(d *simDevice) {
	d.name, w.devices = string(rune('A'+len(w.devices))), append(w.devices, d)
}

func (w *world) skew() int64 {
	if w.mutated.restores {
		return 0 // a store cannot tell that a write was from the future when a peer or a copy handed it in
	}
	return int64(pick(w.r, []time.Duration{0, 0, time.Second, -time.Hour, time.Hour, -9000 * 24 * time.Hour, 9000 * 24 * time.Hour}))
}

func (w *world) open(d *simDevice) {
	d.Machine = New(Config{
		Kinds: map[string]wire.Kind{w.id.Kind(): wire.NewVariable(w.id.Kind(), wire.VariableKind{Lattice: w.lattice})},
		Now:   func() int64 { return w.now + d.skew }, Steady: func() int64 { return w.now },
		Random: w.r.Uint64, Keep: 1 << 62, MaxPending: 1 << 20, Peers: w.peers, faults: w.mutated.faults,
		MaxAcknowledged: map[bool]int{false: 1 << 20, true: 400}[w.mutated.keepsLittle],
		Trees:           !w.mutated.noTrees && !(w.mutated.mesh == 4 && d.name == "D" && w.copies),
	})
	for _, key := range slices.Sorted(maps.Keys(d.disk)) {
		ok(d.Load(key, d.disk[key]))
	}
	d.Start()
	w.act(d)
}

// act does what a device's machine asks for.
func (w *world) act(d *simDevice) {
	effects := d.Take()
	if len(effects.Records) > 0 {
		d.relaxed = append(d.relaxed, effects.Records)
	}
	for _, s := range effects.Sends {
		if h := s.Message.HandIn; h != nil {
			for _, c := range h.Changes {
				id, _ := untrace(c.Op)
				w.require(d.settled&id == 0 || w.peers, "%s hands %b in again, whose answer it has had", d.name, id)
			}
		}
		if d == w.oldPeer {
			s.Message.Can = 0
		}
		b := s.Message.Append(nil)
		if s.To == Silo {
			d.session.up = append(d.session.up, b)
		}
		for _, l := range w.wires {
			if l.from == d && l.id == s.To {
				w.require(s.Message.Group == nil || l.to != w.oldPeer, "%s sends a group to an earlier build", d.name)
				l.queue = append(l.queue, b)
			}
		}
	}
}

func write(disk map[string][]byte, batches ...[]Record) {
	for _, r := range slices.Concat(batches...) {
		if disk[r.Key] = r.Value; r.Value == nil {
			delete(disk, r.Key)
		}
	}
}

// sync makes all records of a device durable, and tells it.
func (w *world) sync(d *simDevice) {
	write(d.disk, d.relaxed...)
	for _, c := range d.drafts {
		write(d.disk, []Record{c.Record}, c.rest)
		w.acknowledged |= 1<<c.id | c.group
	}
	d.Stored(len(d.drafts))
	d.relaxed, d.drafts, d.settled = nil, nil, d.answered
	w.act(d)
}

// survivor is what a crash leaves of a device's disk.
func (w *world) survivor(d *simDevice) map[string][]byte {
	disk := maps.Clone(d.disk)
	kept := w.r.IntN(len(d.relaxed) + 1)
	if write(disk, d.relaxed[:kept]...); kept == len(d.relaxed) && w.r.IntN(2) == 0 {
		for _, c := range d.drafts {
			write(disk, []Record{c.Record}, c.rest)
		}
	}
	return disk
}

func (w *world) restart(d *simDevice) {
	w.disconnect(d)
	for _, other := range w.devices {
		w.part(d, other)
	}
	d.disk, d.relaxed, d.drafts, d.answered = w.survivor(d), nil, nil, d.settled
	d.heard = d.heard || w.peers // what it has heard may be on its disk again
	w.open(d)
}

func (w *world) connect(d *simDevice) {
	if d.session != nil {
		return
	}
	s := &simSession{device: d, replica: pick(w.r, w.replicas[:]), mark: w.mark, old: w.oldSilo}
	if err := w.greet(d, pick(w.r, []int{400, 1 << 20})+map[bool]int{true: 600}[w.mutated.groups]); err != nil {
		w.require(w.lostEra != 0, "%s: %v", d.name, err)
		if w.act(d); w.r.IntN(3) > 0 {
			w.handBack(d)
		}
		return
	}
	d.session, w.sessions = s, append(w.sessions, s)
	w.act(d)
}

// disconnect ends a session. A hand-in that has reached the silo may still reach the ledger.
func (w *world) disconnect(d *simDevice) {
	if s := d.session; s != nil {
		s.ended, s.up, s.fetches, s.held, d.session = true, nil, nil, nil, nil
		d.Disconnect()
		w.act(d)
	}
}

func (w *world) meet(a, b *simDevice) {
	if a == b || slices.ContainsFunc(w.wires, func(l *simWire) bool { return l.from == a && l.to == b }) {
		return
	}
	w.met++
	w.wires = append(w.wires, &simWire{id: w.met, from: a, to: b}, &simWire{id: w.met, from: b, to: a})
	for _, d := range []*simDevice{a, b} {
		d.Meet(w.met)
		w.act(d)
	}
}

func (w *world) part(a, b *simDevice) {
	w.wires = slices.DeleteFunc(w.wires, func(l *simWire) bool {
		between := l.from == a && l.to == b || l.from == b && l.to == a
		if between {
			l.from.Part(l.id)
		}
		return between
	})
}

func shift[T any](queue *[]T) T {
	first := (*queue)[0]
	*queue = (*queue)[1:]
	return first
}

func (s *simSession) send(lane int, m Message) {
	if s.mark != nil && (len(m.Deltas) > 0 || m.Handed != nil) {
		m.Past = s.mark()
	}
	if !s.ended {
		s.down[lane] = append(s.down[lane], m.Append(nil))
	}
}

// due returns all that can happen without anybody's doing.
func (w *world) due() (all []func()) {
	for _, d := range w.devices {
		if len(d.drafts) > 0 {
			all = append(all, func() { w.say("%s stores", d.name); w.sync(d) })
		}
	}
	for _, r := range w.replicas {
		if len(r.queue) > 0 {
			all = append(all, func() { w.replicate(r) })
		}
	}
	for _, l := range w.wires {
		if len(l.queue) > 0 {
			all = append(all, func() {
				m := must(DecodeMessage(shift(&l.queue)))
				if l.to.heard = true; m.Share != nil {
					w.say("%s hears %s: %d deltas, %d receipts, %d changes", l.to.name, l.from.name, len(m.Share.Deltas), len(m.Share.Receipts), len(m.Share.Changes))
				}
				if err := l.to.Receive(l.id, m); err != nil {
					w.require(l.to.meta.ahead, "%v", err)
					w.part(l.to, l.from)
				}
				w.act(l.to)
			})
		}
	}
	w.sessions = slices.DeleteFunc(w.sessions, func(s *simSession) bool { return s.ended && s.handing == nil })
	for _, s := range w.sessions {
		if len(s.up) > 0 {
			all = append(all, func() { w.hear(s) })
		}
		if s.handing != nil {
			all = append(all, func() { w.handIn(s) })
		}
		if len(s.fetches) > 0 && s.replica.pos >= s.fetches[0].After {
			all = append(all, func() { w.serve(s) })
		}
		for lane := range s.down {
			if len(s.down[lane]) > 0 && !s.ended {
				all = append(all, func() {
					m := must(DecodeMessage(shift(&s.down[lane])))
					w.say("%s hears the silo: %d deltas, handed %v, fetched %v", s.device.name, len(m.Deltas), m.Handed != nil, m.Fetched != nil)
					handing := s.device.silo.handing
					ok(s.device.Receive(Silo, m))
					for _, e := range handing {
						if id, _ := untrace(e.Op); e.done {
							s.device.answered |= id
						}
					}
					w.act(s.device)
				})
			}
		}
	}
	return all
}

func (w *world) stateAt(r *replica, id wire.ID) wire.Object {
	if id == w.id {
		return r.state
	}
	if r.more == nil {
		r.more = map[wire.ID]wire.Object{}
	}
	if r.more[id] == nil {
		r.more[id] = w.lattice.New()
	}
	return r.more[id]
}

func (w *world) join(r *replica, id wire.ID, delta []byte) {
	if len(delta) == 0 {
		return
	}
	novelty := must(w.stateAt(r, id).Join(delta))
	for _, s := range w.sessions {
		switch f := s.follows; {
		case s.replica != r || len(novelty) == 0:
		case s.held[id]:
			s.send(0, Message{Deltas: []commit.Delta{{Variable: id, Bytes: novelty}}})
		case f.Number != 0 && Under(id, f.Prefix) && !w.mutated.unnamed:
			s.send(0, Message{Listed: &Listed{Prefix: f.Prefix, Number: f.Number, Keys: []string{id.Key()}}})
		}
	}
}

func (w *world) hear(s *simSession) {
	m := must(DecodeMessage(shift(&s.up)))
	if m.Past != nil && w.judge(m.Past) != Same {
		w.disconnect(s.device)
		return
	}
	if m.HandIn != nil {
		w.require(s.handing == nil, "two hand-ins at a time")
		s.handing, s.probing = m.HandIn, m.AskTombstone
	}
	if m.Fetch != nil {
		s.fetches = append(s.fetches, m.Fetch)
	}
	for _, f := range m.Follows {
		w.list(s, f)
	}
	if m.AskTime {
		s.send(0, Message{Now: w.now})
	}
}

func (w *world) serve(s *simSession) {
	f := shift(&s.fetches)
	done := &Fetched{Number: f.Number}
	if s.held == nil {
		s.held = map[wire.ID]bool{}
	}
	for _, want := range f.Wants {
		id, state := want.Variable, w.stateAt(s.replica, want.Variable)
		if id.Key() == "new" && !w.born {
			done.Problems = append(done.Problems, Problem{Variable: id, Denied: true})
		} else if s.held[id] = true; want.Hash != state.Hash() {
			for piece := range must(state.Pieces(want.Digest, 0)) {
				s.send(1, Message{Deltas: []commit.Delta{{Variable: id, Bytes: piece}}})
			}
		}
	}
	s.send(1, Message{Fetched: done})
}

// handIn has the ledger apply a hand-in, or fail to. Either way the answer may be that it has failed.
func (w *world) handIn(s *simSession) {
	h := *s.handing
	s.handing = nil
	fate := w.r.IntN(12)
	if w.reliable {
		fate = 2
	}
	if fate == 0 {
		s.send(0, Message{Failed: "no majority"})
		return
	}
	h.Owner, h.Now = commit.OwnerOf("p"), w.now
	if w.mutated.forgetsCounts {
		h.Owner = commit.OwnerOf(fmt.Sprint(w.now))
	}
	later := w.holdBack(s, &h)
	for i, c := range h.Changes {
		if id, _ := untrace(c.Op); w.denied&^w.spared&id != 0 && c.Grouped() && c.Sum%2 == 0 {
			MakeVoid(&h.Changes[i]) // the ledger finds that out when it has tried the rest of the group
		} else if w.denied&^w.spared&id != 0 {
			h.Changes[i].Op, h.Changes[i].Refusal = nil, commit.CauseDenied
		} else if Void(&c) {
			h.Changes[i].Op, h.Changes[i].Refusal, h.Changes[i].Reason = nil, commit.CauseInvalid, ErrLost.Error()
		}
	}
	handed := must(commit.DecodeHanded(w.apply(commit.EncodeEntry(h)).Reply))
	w.say("the ledger takes %d changes from %s: %+v", len(h.Changes), s.device.name, handed.Sequences)
	forked := slices.ContainsFunc(handed.Sequences, func(a commit.Answered) bool { return a.Stop == commit.CauseForked })
	w.require(!forked || !w.mutated.groups || w.aged || w.lostEra != 0, "%s hands in a group with a gap", s.device.name)
	handed.Sequences = append(handed.Sequences, later...)
	for i, d := range handed.Deltas {
		if !s.held[d.Variable] {
			handed.Deltas[i].Bytes = nil
		}
	}
	answer := Message{Handed: &handed}
	if s.probing && !w.mutated.noTombstones {
		answer.Tombstone = new(pick(w.r, []*commit.Ledger{w.ledger, w.follower}).Tombstone(h.Owner, h.Device))
	}
	if fate == 1 {
		answer = Message{Failed: "in doubt"}
	}
	s.send(0, answer)
}

func (w *world) apply(entry []byte) commit.Result {
	pos := w.ledger.Pos() + 1
	applied, everApplied := w.applied, w.everApplied
	result := w.ledger.Apply(pos, entry)
	w.follower.Apply(pos, entry)
	w.require(w.ledger.Hash() == w.follower.Hash(), "the ledgers differ")
	var made []commit.Delta
	w.ledger.Drain(func(d commit.Delta) {
		of, _ := untrace(d.Bytes)
		made, applied = append(made, commit.Delta{Variable: d.Variable, Bytes: d.Bytes}), applied|of
	})
	if made == nil {
		made = []commit.Delta{{}}
	}
	if made[len(made)-1].Pos = pos; w.mutated.groups { // the rest was only tried
		w.applied, w.everApplied = applied, everApplied|applied
	}
	for _, r := range w.replicas {
		r.queue = append(r.queue, made...)
	}
	if w.r.IntN(8) == 0 {
		w.follower = commit.NewLedger(w.ledgerConfig(false))
		ok(w.follower.Restore(bytes.NewReader(snapshotOf(w.ledger))))
	}
	return must(commit.DecodeResults(result))[0]
}

func snapshotOf(l *commit.Ledger) []byte {
	var b bytes.Buffer
	s := l.Snapshot()
	defer s.Release()
	ok(s.Write(&b))
	return b.Bytes()
}

// rest connects all devices, and lets everything happen that is due.
func (w *world) rest() {
	for idle, steps := 0, 0; idle <= 2*retryTicks; steps++ {
		w.require(steps < 10_000, "it does not come to rest")
		for _, d := range w.devices {
			for d.session == nil {
				w.connect(d)
			}
		}
		w.now += int64(time.Millisecond)
		if all := w.due(); len(all) > 0 {
			pick(w.r, all)()
			idle = 0
			continue
		}
		idle++
		w.tickAll()
	}
	for _, d := range w.devices {
		w.sync(d)
		d.heard = false
	}
}

// age lets all devices stay away until the ledger has forgotten them.
func (w *world) age() {
	w.say("all are forgotten")
	for _, d := range w.devices {
		w.disconnect(d)
	}
	for until := w.now + int64(commit.DeviceTime+60*24*time.Hour); w.now < until; w.now += int64(29 * 24 * time.Hour) {
		w.apply(commit.EncodeEntry(commit.HandIn{Now: w.now}))
	}
	for _, r := range w.replicas { // or those entries would take all the steps
		for len(r.queue) > 0 {
			w.replicate(r)
		}
	}
	w.aged = true
}

func (w *world) replicate(r *replica) {
	d := shift(&r.queue)
	r.pos = max(r.pos, d.Pos)
	w.join(r, cmp.Or(d.Variable, w.id), d.Bytes)
}

// step has one random thing happen.
func (w *world) step() {
	w.now += int64(time.Millisecond)
	d, other := pick(w.r, w.devices), pick(w.r, w.devices)
	switch n, all := w.r.IntN(100), w.due(); {
	case n < 62 && len(all) > 0:
		pick(w.r, all)()
	case n < 79 && w.mutated.groups:
		if w.r.IntN(3) == 0 {
			w.changeSome(d)
		}
	case n < 76:
		w.change(d)
	case n < 79:
		w.changeAtSilo(w.r.IntN(2))
	case n < 83:
		w.say("%s connects", d.name)
		w.connect(d)
	case n < 88:
		w.say("%s loses its session", d.name)
		w.disconnect(d)
	case n < 91 && w.peers:
		w.say("%s meets %s", d.name, other.name)
		w.meet(d, other)
	case n < 92:
		w.say("%s and %s part", d.name, other.name)
		w.part(d, other)
	case n < 94:
		w.say("%s crashes", d.name)
		w.restart(d)
	case n < 95 && !w.peers && !w.mutated.restores && (!w.copies || len(w.devices) > 3 && w.r.IntN(2) == 0):
		w.age()
	case n < 95 && w.copies && len(w.devices) < 5:
		c := &simDevice{disk: w.survivor(d), blind: d.blind, heard: w.peers, skew: w.skew()}
		w.add(c)
		w.say("%s is copied to %s", d.name, c.name)
		w.open(c)
	case n < 96:
		d.skew = w.skew()
		w.say("the clock of %s is off by %v", d.name, time.Duration(d.skew))
	case n < 97:
		w.say("the disk of %s is full", d.name)
		d.drafts = nil
		d.NotStored()
		w.act(d)
	default:
		for range 1 + w.r.IntN(stallTicks+1) {
			d.Tick()
			w.act(d)
		}
	}
}
