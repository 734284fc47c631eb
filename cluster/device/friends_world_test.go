package device

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// modelScheme is a model of signatures. A key signs for itself, and nobody in a history uses another's.
type modelScheme struct{}

func (modelScheme) Keys(seed []byte) (secret, public []byte) { return seed, seed }

// Hash is the real one where the ledger makes the same: for owners, and for tags.
func (modelScheme) Hash(b []byte) (sum [32]byte) {
	if bytes.HasPrefix(b, []byte("clients ")) || bytes.HasPrefix(b, []byte("\x00\x00\x00\x01v")) {
		return sha256.Sum256(b)
	}
	cheap := xxh3.Hash128(b).Bytes()
	copy(sum[:], cheap[:])
	return sum
}

func (modelScheme) Sign(key, message []byte) []byte {
	signature := make([]byte, grant.SignatureSize)
	binary.BigEndian.PutUint64(signature, xxh3.HashSeed(message, xxh3.Hash(key)))
	return signature
}

func (s modelScheme) Verify(key, message, signature []byte) bool {
	return bytes.Equal(s.Sign(key, message), signature)
}

// The variables of a party. All share the first two, in some histories by their prefix. Mallory may read the third at most. Nobody
// shares the last.
var (
	forAll      = []wire.ID{wire.NewID("v", "all/1"), wire.NewID("v", "all/2")}
	forAllKeys  = wire.NewID("v", "all/")
	forTwo      = wire.NewID("v", "two")
	forNobody   = wire.NewID("v", "unshared")
	partyThings = []wire.ID{forAll[0], forAll[1], forTwo, forNobody}
)

const partyGrantTime = 7 * 24 * time.Hour

// partyPlan is what differs between histories, beside chance.
type partyPlan struct {
	devices, silo friend.Faults

	twin      bool // Alice has two devices
	prefix    bool
	peeks     bool // Mallory may read forTwo
	dishonest bool
	stormy    bool // rights end, and changes are denied
	groups    bool
	maxBytes  int
	narrow    bool // Bob shares keys, where the others share their prefix
	told      bool
}

// party is the devices of three principals, the real ledger and notary, and the links between them. Its world is only the oracle.
type party struct {
	*world
	plan                partyPlan
	guests              []*guest
	alice, bob, mallory *guest
	cables              []*cable
	due                 []func()

	authority grant.Signer
	bulletin  grant.Bulletin
	states    map[wire.ID]*tracedState
	owns      map[wire.ID][]byte
	cut       *Cut   // nil before the first group
	banned    bool   // Mallory gets no more grants for forAll
	steady    bool   // nothing fails
	jammed    string // the author whose entries always fail when a friend hands them in

	partyTruth
}

type guest struct {
	*Machine
	f               *Friends
	name, principal string
	disk            map[string][]byte
	relaxed         [][]Record
	drafts          []Record // of one change or group
	drafted         ids
	visit           *visit

	made    ids // and stored
	unheard ids // see noteWithheld
	knows   int64
	sights  map[wire.ID]*sight
}

// visit is a session with the silo. Requests overtake messages, and each other.
type visit struct {
	up, down [][]byte
	requests []func()
	held     map[wire.ID]bool
	follows  uint64
}

// cable is one direction of a connection.
type cable struct {
	id       PeerID
	from, to *guest
	queue    []func()
}

func newParty(seed uint64, s *subject, plan partyPlan) *party {
	w := &world{r: rand.New(rand.NewPCG(seed, 18)), now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano(), subject: s, lattice: traced{s.lattice()}}
	p := &party{
		world: w, plan: plan, authority: grant.NewSigner(modelScheme{}, []byte("silos")), bulletin: grant.Bulletin{Serial: 1},
		states: map[wire.ID]*tracedState{}, owns: map[wire.ID][]byte{}, partyTruth: partyTruth{ideals: map[ids]ideal{}},
	}
	p.ledger = commit.NewLedger(commit.Config{Object: func(wire.ID) wire.Object { return w.lattice.New() }, EffectAs: p.effectAs})
	for _, id := range partyThings {
		p.states[id] = w.lattice.New().(*tracedState)
	}
	return p
}

// gather has all get their copies and grants, and leaves them offline.
func (p *party) gather() {
	p.alice, p.bob, p.mallory = p.invite("alice", "alice"), p.invite("bob", "bob"), p.invite("mallory", "mallory")
	if p.plan.twin {
		p.invite("twin", "alice")
	}
	p.steady = true
	for _, g := range p.guests {
		p.connect(g)
		p.drain()
		p.disconnect(g)
		p.sync(g)
	}
	p.steady = false
}

func (p *party) invite(name, principal string) *guest {
	g := &guest{name: name, principal: principal, disk: map[string][]byte{}}
	p.guests = append(p.guests, g)
	p.open(g)
	for _, id := range partyThings {
		switch {
		case !p.mayRead(principal, id):
		case p.plan.prefix && Under(id, forAllKeys) && !(p.plan.narrow && name == "bob"):
			ok(errors.Join(g.HoldPrefix(forAllKeys, false), g.f.Share(grant.Scope{Variable: forAllKeys, Prefix: true})))
		case id == forNobody:
			ok(g.Hold(id))
		default:
			ok(errors.Join(g.Hold(id), g.f.Share(grant.Scope{Variable: id})))
		}
	}
	return g
}

func (p *party) mayWrite(principal string, id wire.ID) bool {
	return principal != "mallory" || id != forTwo
}
func (p *party) mayRead(principal string, id wire.ID) bool {
	return p.mayWrite(principal, id) || p.plan.peeks
}

func (p *party) open(g *guest) {
	g.Machine = New(Config{
		Kinds: map[string]wire.Kind{"v": wire.NewVariable("v", wire.VariableKind{Lattice: p.lattice})},
		Now:   func() int64 { return p.now }, Random: p.r.Uint64, Keep: 1 << 62, MaxPending: 1 << 20, Peers: true,
	})
	g.f = NewFriends(g.Machine, FriendsConfig{Scheme: modelScheme{}, MaxBytes: p.plan.maxBytes, faults: p.plan.devices})
	for _, key := range slices.Sorted(maps.Keys(g.disk)) {
		ok(g.Load(key, g.disk[key]))
	}
	g.Start()
	g.f.Start()
	g.knows, g.sights = g.f.judge.Bulletin.Serial, map[wire.ID]*sight{}
	p.act(g)
	p.look(g, partyThings)
}

func (p *party) cable(from *guest, id PeerID) *cable {
	for _, c := range p.cables {
		if c.from == from && c.id == id {
			return c
		}
	}
	return &cable{}
}

// act does what a device asks for, and checks what it shows and sends.
func (p *party) act(g *guest) {
	effects, ofFriends := g.Take(), g.f.Take()
	if len(effects.Records) > 0 {
		g.relaxed = append(g.relaxed, effects.Records)
	}
	for _, s := range effects.Sends {
		if b, c := s.Message.Append(nil), p.cable(g, s.To); s.To == Silo {
			g.visit.up = append(g.visit.up, b)
		} else {
			c.queue = append(c.queue, func() { p.deliverToPeer(c, must(DecodeOfDevice(b))) })
		}
	}
	for _, s := range ofFriends.Sends {
		if c := p.cable(g, s.To); c.to != nil {
			p.overhear(c, &s.Message)
			b := s.Message.Append(nil)
			c.queue = append(c.queue, func() { p.deliver(c, must(friend.DecodeMessage(b))) })
		}
	}
	for _, a := range ofFriends.Asks {
		g.visit.requests = append(g.visit.requests, func() { p.answer(g, a) })
	}
	p.look(g, effects.Changed)
	for _, id := range ofFriends.Ended {
		p.part(g, p.cable(g, id).to)
	}
}

func (p *party) deliverToPeer(c *cable, m Message) {
	c.to.unheard |= c.from.unheard
	err := c.to.Receive(c.id, m)
	if p.act(c.to); errors.Is(err, errSigned) {
		p.part(c.from, c.to)
		p.meet(c.from, c.to)
	} else {
		ok(err)
	}
}

// say tells the story only of a history that is played again, because it has failed.
func (p *party) say(format string, args ...any) {
	if p.plan.told {
		p.world.say(format, args...)
	}
}

func (p *party) deliver(c *cable, m friend.Message) {
	if len(m.Stated)+len(m.Parcels) > 0 {
		p.say("%s hears %s: %d statements, %d parcels", c.to.name, c.from.name, len(m.Stated), len(m.Parcels))
	}
	if m.Hello != nil {
		p.learn(c.to, m.Hello.Bulletin)
	}
	p.noteWithheld(c, m)
	err := c.to.f.Receive(c.id, m)
	if p.act(c.to); err != nil {
		p.require(c.from == p.mallory && p.plan.dishonest, "%s blames the honest %s: %v", c.to.name, c.from.name, err)
		p.part(c.from, c.to)
	}
}

func (p *party) sync(g *guest) {
	write(g.disk, append(g.relaxed, g.drafts)...)
	g.Stored(min(1, len(g.drafts)))
	g.made |= g.drafted
	g.relaxed, g.drafts, g.drafted = nil, nil, 0
	p.act(g)
}

func (p *party) crash(g *guest) {
	p.say("%s crashes", g.name)
	p.disconnect(g)
	for _, other := range p.guests {
		p.part(g, other)
	}
	write(g.disk, g.relaxed[:p.r.IntN(len(g.relaxed)+1)]...)
	g.relaxed, g.drafts, g.drafted = nil, nil, 0
	p.open(g)
}

func (p *party) connect(g *guest) {
	if g.visit == nil {
		p.say("%s connects", g.name)
		g.Past()
		past := Past{Verdict: Same, Can: CanGroup | CanFollow}
		ok(g.Connect(Welcome{Cluster: "c", Principal: g.principal, Now: p.now, MaxMessage: 1 << 20, Past: string(past.Append(nil))}))
		g.visit = &visit{held: map[wire.ID]bool{}}
		p.act(g)
	}
}

func (p *party) disconnect(g *guest) {
	if g.visit != nil {
		p.say("%s loses its session", g.name)
		g.visit = nil
		g.Disconnect()
		p.act(g)
	}
}

// meet returns the cable from a to b; nil if they do not admit each other.
func (p *party) meet(a, b *guest) *cable {
	if i := slices.IndexFunc(p.cables, func(c *cable) bool { return c.from == a && c.to == b }); i >= 0 {
		return p.cables[i]
	}
	isA, errA := b.f.Credentials().Check(a.f.Credentials().Prove(nil), nil, p.now)
	isB, errB := a.f.Credentials().Check(b.f.Credentials().Prove(nil), nil, p.now)
	if a == b || errA != nil || errB != nil {
		return nil
	}
	p.say("%s meets %s", a.name, b.name)
	p.met++
	there := &cable{id: p.met, from: a, to: b}
	p.cables = append(p.cables, there, &cable{id: p.met, from: b, to: a})
	greet := func(g *guest, who *grant.Certificate) {
		if a.principal == b.principal {
			g.Meet(p.met)
			who = nil
		}
		g.f.Meet(p.met, who)
		p.act(g)
	}
	greet(a, &isB)
	greet(b, &isA)
	return there
}

func (p *party) part(a, b *guest) {
	p.cables = slices.DeleteFunc(p.cables, func(c *cable) bool {
		between := c.from == a && c.to == b || c.from == b && c.to == a
		if between {
			c.from.Part(c.id)
			c.from.f.Part(c.id)
		}
		return between
	})
}

// happen has one thing happen that is due, and says whether there was any.
func (p *party) happen() bool {
	due := p.due[:0]
	for _, g := range p.guests {
		if len(g.drafts) > 0 {
			due = append(due, func() { p.sync(g) })
		}
		v := g.visit
		if v != nil && len(v.up) > 0 {
			due = append(due, func() { p.hear(g) })
		}
		if v != nil && len(v.down) > 0 {
			due = append(due, func() { ok(g.Receive(Silo, must(DecodeMessage(shift(&v.down))))); p.act(g) })
		}
		if v != nil && len(v.requests) > 0 {
			due = append(due, func() {
				i := p.r.IntN(len(v.requests))
				v.requests[0], v.requests[i] = v.requests[i], v.requests[0]
				shift(&v.requests)()
			})
		}
	}
	for _, c := range p.cables {
		if len(c.queue) > 0 {
			due = append(due, func() { shift(&c.queue)() })
		}
	}
	if p.due, p.now = due, p.now+int64(time.Millisecond); len(due) > 0 {
		pick(p.r, due)()
	}
	return len(due) > 0
}

func (p *party) drain() (some bool) {
	for steps := 0; p.happen(); steps++ {
		some = true
		p.require(steps < 10_000, "messages do not end")
	}
	return some
}

func (p *party) tick(g *guest) {
	g.Tick()
	p.act(g)
}

func (g *guest) hasBacklog() bool {
	return slices.ContainsFunc(g.peers, func(p *peer) bool { return g.f.backlogs[p] != nil && len(g.f.backlogs[p].messages) > 0 })
}

// rest lets time pass until nothing happens any more.
func (p *party) rest() {
	for idle, ticks := 0, 0; idle <= retryTicks+1; idle, ticks = idle+1, ticks+1 {
		if p.drain() || slices.ContainsFunc(p.guests, (*guest).hasBacklog) {
			idle = 0
		}
		p.require(ticks < 4*patienceTicks, "it does not come to rest")
		for _, g := range p.guests {
			p.tick(g)
		}
	}
}

func (v *visit) send(m Message) { v.down = append(v.down, m.Append(nil)) }

// hear plays the gateway for the next message of a device.
func (p *party) hear(g *guest) {
	v := g.visit
	m := must(DecodeOfDevice(shift(&v.up)))
	if m.AskTime {
		v.send(Message{Now: p.now})
	}
	for _, f := range m.Follows {
		listed := &Listed{Prefix: f.Prefix, Number: f.Number, Ends: true}
		for _, id := range forAll {
			if p.states[id].ids != 0 {
				listed.Keys = append(listed.Keys, id.Key())
			}
		}
		v.follows = f.Number
		v.send(Message{Listed: listed})
	}
	if f := m.Fetch; f != nil {
		answer := Message{Fetched: &Fetched{Number: f.Number}, Cut: p.cut}
		for _, w := range f.Wants {
			if v.held[w.Variable] = true; w.Hash != p.states[w.Variable].Hash() {
				answer.Deltas = append(answer.Deltas, commit.Delta{Variable: w.Variable, Bytes: p.states[w.Variable].State()})
			}
		}
		v.send(answer)
	}
	if h := m.HandIn; h != nil {
		for i, c := range h.Changes {
			if id, _ := untrace(c.Op); p.denied&id != 0 {
				h.Changes[i].Op, h.Changes[i].Refusal = nil, commit.CauseDenied
			}
		}
		if handed := p.handIn(g.principal, *h); p.fails() {
			v.send(Message{Failed: "in doubt"})
		} else {
			v.send(Message{Handed: &handed})
		}
	}
}

func (p *party) fails() bool { return !p.steady && p.r.IntN(16) == 0 }

func (p *party) handIn(principal string, h commit.HandIn) commit.Handed {
	h.Owner, h.Now = commit.OwnerOf(principal), p.now
	result := p.ledger.Apply(p.ledger.Pos()+1, commit.EncodeEntry(h))
	var deltas []commit.Delta
	if p.ledger.Drain(func(d commit.Delta) { deltas = append(deltas, d) }); h.HasGroup() && deltas != nil {
		p.cut = &Cut{Position: p.ledger.Pos(), Grouped: Kinds("").With("v")}
	}
	p.spread(deltas...)
	p.say("the ledger gets %d changes of %s, and has %b", len(h.Changes), principal, p.applied)
	handed := must(commit.DecodeHanded(must(commit.DecodeResults(result))[0].Reply))
	for _, a := range handed.Sequences {
		if a.Stop != 0 || len(a.Receipt.Refusals) > 0 {
			p.say("it answers %+v", a)
		}
	}
	return handed
}

// spread sends deltas in one flush.
func (p *party) spread(deltas ...commit.Delta) {
	for i, d := range deltas {
		deltas[i].Bytes = must(p.states[d.Variable].Join(d.Bytes))
	}
	for _, g := range p.guests {
		flush := Message{Cut: p.cut}
		for _, d := range deltas {
			switch v := g.visit; {
			case v == nil:
			case v.held[d.Variable]:
				flush.Deltas = append(flush.Deltas, d)
			case v.follows != 0 && Under(d.Variable, forAllKeys):
				v.send(Message{Listed: &Listed{Prefix: forAllKeys, Number: v.follows, Keys: []string{d.Variable.Key()}}})
			}
		}
		if flush.Deltas != nil {
			g.visit.send(flush)
		}
	}
}

func (p *party) notarise(principal string, r friend.Request) friend.Answer {
	silo := &partySilo{party: p, principal: principal}
	n := friend.Notary{Silo: silo, Authority: p.authority, Bulletin: p.bulletin, Principal: principal, GrantTime: partyGrantTime, Faults: p.plan.silo}
	n.Bulletin.Lineage = silo.Lineage(p.ledger.Pos())
	a := must(n.Answer(must(friend.DecodeRequest(r.Append(nil)))))
	p.noteIssued(r, a)
	return must(friend.DecodeAnswer(a.Append(nil)))
}

func (p *party) answer(g *guest, a *Ask) {
	answer := p.notarise(g.principal, a.Request)
	if p.cut != nil && len(a.Request.Wants) > 0 {
		g.visit.send(Message{Cut: p.cut})
	}
	g.visit.requests = append(g.visit.requests, func() {
		for p.cut != nil && g.meta.grouped == "" && len(g.visit.down) > 0 { // a real answer overtakes no cut, and this one all but the first
			ok(g.Receive(Silo, must(DecodeMessage(shift(&g.visit.down)))))
			p.act(g)
		}
		var err error
		if p.fails() {
			err = wire.ErrUnknown
		} else {
			p.learn(g, answer.Bulletin)
		}
		p.say("%s hears of %d statements and %d parcels: %v", g.name, len(a.Request.Wants), len(a.Request.Parcels), err)
		g.f.Answered(a, answer, err)
		p.act(g)
	})
}

// partySilo is the friend.Silo of one request.
type partySilo struct {
	*party
	principal string
}

var errPartyDenied = friend.Refusal{Why: errors.New("denied")}

func (s *partySilo) Now() int64                 { return s.now }
func (s *partySilo) Vet(_ *friend.Opened) error { return nil }

func (s *partySilo) Receipts(t commit.Tag) []commit.Owned { return s.ledger.Receipts(t) }

func (s *partySilo) Tap(all []wire.ID, room int) (uint64, func() commit.Tapped) {
	return s.ledger.Tap(all, room)
}

func (s *partySilo) Advance(_ wire.ID, state, past []byte, deltas [][]byte) ([]byte, []byte, error) {
	sum := s.lattice.New()
	for _, delta := range append(deltas, state) {
		must(sum.Join(delta))
	}
	return sum.State(), past, nil
}

func (s *partySilo) Lineage(position uint64) grant.Lineage {
	return grant.Lineage{{Era: s.era + 1, Position: position}}
}

func (s *partySilo) Renamed(_ wire.ID, op []byte, by crdt.Renaming) ([]byte, error) {
	return s.lattice.Renamed(op, by)
}

func (s *partySilo) Rights(scope grant.Scope) (bool, error) {
	if s.banned && s.principal == "mallory" && Under(scope.Variable, forAllKeys) {
		return false, errPartyDenied
	}
	return s.mayWrite(s.principal, scope.Variable), nil
}

// overtake lets a hand-in come while the notary reads.
func (s *partySilo) overtake() {
	if g := pick(s.r, s.guests); g.visit != nil && len(g.visit.up) > 0 {
		s.hear(g)
	}
}

func (s *partySilo) CatchUp() error {
	s.overtake()
	return nil
}

func (s *partySilo) State(id wire.ID, _ uint64) (state, past []byte, err error) {
	s.overtake()
	return s.states[id].State(), nil, nil
}

func (s *partySilo) Apply(author string, changes []commit.Change) (map[commit.Sequence]error, error) {
	if author == s.jammed {
		return nil, wire.ErrUnknown
	}
	stopped := map[commit.Sequence]error{}
	h := commit.HandIn{Shared: true}
	for _, c := range changes {
		if id, _ := untrace(c.Op); s.denied&id != 0 {
			stopped[c.Sequence()] = errPartyDenied
		}
		if stopped[c.Sequence()] == nil {
			h.Changes = append(h.Changes, c)
		}
	}
	for _, a := range s.handIn(author, h).Sequences {
		if a.Stop != 0 {
			stopped[a.Sequence] = errPartyDenied
		}
	}
	return stopped, nil
}
