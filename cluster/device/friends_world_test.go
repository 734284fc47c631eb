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
	tangled   bool // many groups are applied at once
	verbose   bool
}

// party is the devices of three principals, the real ledger and notary, and the links between them. Its world is only the oracle.
type party struct {
	*world
	plan                partyPlan
	friendDevices       []*friendDevice
	alice, bob, mallory *friendDevice
	cables              []*cable
	due                 []func()

	authority      grant.Signer
	revocationList grant.Bulletin
	states         map[wire.ID]*tracedState
	owns           map[wire.ID][]byte
	cut            *Cut   // nil before the first group
	banned         bool   // Mallory gets no more grants for forAll
	steady         bool   // nothing fails
	jammed         string // the author whose entries always fail when a friend pushes them

	partyTruth
}

type friendDevice struct {
	*Machine
	f               *Friends
	name, principal string
	disk            map[string][]byte
	relaxed         [][]Record
	drafts          []Record // of one change or group
	drafted         ids
	visit           *visit

	made   ids // and stored
	knows  int64
	sights map[wire.ID]*sight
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
	from, to *friendDevice
	queue    []func()
}

func newParty(seed uint64, s *subject, plan partyPlan) *party {
	w := &world{r: rand.New(rand.NewPCG(seed, 18)), now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano(), subject: s, lattice: traced{s.lattice()}}
	p := &party{
		world: w, plan: plan, authority: grant.NewSigner(modelScheme{}, []byte("silos")), revocationList: grant.Bulletin{Serial: 1},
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
	for _, g := range p.friendDevices {
		p.connect(g)
		p.drain()
		p.disconnect(g)
		p.sync(g)
	}

	p.steady = false
}

func (p *party) invite(name, principal string) *friendDevice {
	g := &friendDevice{name: name, principal: principal, disk: map[string][]byte{}}
	p.friendDevices = append(p.friendDevices, g)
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

func (p *party) open(g *friendDevice) {
	g.Machine = New(Config{
		Kinds: map[string]wire.Kind{"v": wire.NewVariable("v", wire.VariableKind{Lattice: p.lattice})},
		Now:   func() int64 { return p.now }, Random: p.r.Uint64, Keep: 1 << 62, MaxPending: 1 << 20, Peers: true,
	})

	g.f = NewFriends(g.Machine, FriendsConfig{Scheme: modelScheme{}, MaxBytes: p.plan.maxBytes, faults: p.plan.devices})
	g.f.removals.setFollowUp = restOfTracedSet

	for _, key := range slices.Sorted(maps.Keys(g.disk)) {
		ok(g.Load(key, g.disk[key]))
	}

	g.Start()
	g.f.Start()
	g.knows = g.f.identity.verifier.Bulletin.Serial
	g.sights = map[wire.ID]*sight{}
	p.act(g)
	p.look(g, partyThings)
}

func (p *party) cable(from *friendDevice, id PeerID) *cable {
	for _, c := range p.cables {
		if c.from == from && c.id == id {
			return c
		}
	}

	return &cable{}
}

// act does what a device asks for, and checks what it shows and sends.
func (p *party) act(g *friendDevice) {
	effects := g.Take()
	ofFriends := g.f.Take()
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
		p.disconnectPair(g, p.cable(g, id).to)
	}
}

func (p *party) deliverToPeer(c *cable, m Message) {
	err := c.to.Receive(c.id, m)
	p.act(c.to)
	if errors.Is(err, errStatementArrived) {
		p.disconnectPair(c.from, c.to)
		p.connectPair(c.from, c.to)
	} else {
		ok(err)
	}
}

// say tells the story only of a history that is played again, because it has failed.
func (p *party) say(format string, args ...any) {
	if p.plan.verbose {
		p.world.say(format, args...)
	}
}

func (p *party) deliver(c *cable, m friend.Message) {
	if len(m.Stated)+len(m.Units) > 0 {
		p.say("%s hears %s: %d statements, %d units", c.to.name, c.from.name, len(m.Stated), len(m.Units))
	}
	if m.Hello != nil {
		p.learn(c.to, m.Hello.Bulletin)
	}

	err := c.to.f.Receive(c.id, m)
	p.act(c.to)
	if err != nil {
		p.require(c.from == p.mallory && p.plan.dishonest, "%s blames the honest %s: %v", c.to.name, c.from.name, err)
		p.disconnectPair(c.from, c.to)
	}
}

func (p *party) sync(g *friendDevice) {
	write(g.disk, append(g.relaxed, g.drafts)...)
	g.Stored(min(1, len(g.drafts)))
	g.made |= g.drafted
	g.relaxed = nil
	g.drafts = nil
	g.drafted = 0
	p.act(g)
}

func (p *party) crash(g *friendDevice) {
	p.say("%s crashes", g.name)
	p.disconnect(g)

	for _, other := range p.friendDevices {
		p.disconnectPair(g, other)
	}

	write(g.disk, g.relaxed[:p.r.IntN(len(g.relaxed)+1)]...)
	g.relaxed = nil
	g.drafts = nil
	g.drafted = 0
	p.open(g)
}

func (p *party) connect(g *friendDevice) {
	if g.visit == nil {
		p.say("%s connects", g.name)
		g.Past()
		past := Past{Verdict: Same, Can: CanGroup | CanFollow}
		ok(g.Connect(Welcome{Cluster: "c", Principal: g.principal, Now: p.now, MaxMessage: 1 << 20, Past: string(past.Append(nil))}))
		g.visit = &visit{held: map[wire.ID]bool{}}
		p.act(g)
	}
}

func (p *party) disconnect(g *friendDevice) {
	if g.visit != nil {
		p.say("%s loses its session", g.name)
		g.visit = nil
		g.Disconnect()
		p.act(g)
	}
}

// connectPair returns the cable from a to b; nil if they do not admit each other.
func (p *party) connectPair(a, b *friendDevice) *cable {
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

	greet := func(g *friendDevice, cert *grant.Certificate) {
		if a.principal == b.principal {
			g.Meet(p.met)
			cert = nil
		}

		g.f.Meet(p.met, cert)
		p.act(g)
	}

	greet(a, &isB)
	greet(b, &isA)
	return there
}

func (p *party) disconnectPair(a, b *friendDevice) {
	p.cables = slices.DeleteFunc(p.cables, func(c *cable) bool {
		between := c.from == a && c.to == b || c.from == b && c.to == a
		if between {
			c.from.Part(c.id)
			c.from.f.Part(c.id)
		}

		return between
	})
}

// happen has one thing happen that is due, and reports whether there was any.
func (p *party) happen() bool {
	due := p.due[:0]
	for _, g := range p.friendDevices {
		if len(g.drafts) > 0 {
			due = append(due, func() { p.sync(g) })
		}

		v := g.visit
		if v != nil && len(v.up) > 0 {
			due = append(due, func() { p.hear(g) })
		}

		if v != nil && len(v.down) > 0 {
			due = append(due, func() {
				ok(g.Receive(Silo, must(DecodeMessage(shift(&v.down)))))
				p.act(g)
			})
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

	p.due, p.now = due, p.now+int64(time.Millisecond)
	if len(due) > 0 {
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

func (p *party) tick(g *friendDevice) {
	g.Tick()
	p.act(g)
}

func (g *friendDevice) hasBacklog() bool {
	return slices.ContainsFunc(g.peers.all, func(p *peer) bool { return g.f.backlogs.byPeer[p] != nil && len(g.f.backlogs.byPeer[p].messages) > 0 })
}

// runUntilIdle lets time pass until nothing happens any more.
func (p *party) runUntilIdle() {
	for idle, ticks := 0, 0; idle <= retryTicks+1; idle, ticks = idle+1, ticks+1 {
		if p.drain() || slices.ContainsFunc(p.friendDevices, (*friendDevice).hasBacklog) {
			idle = 0
		}

		p.require(ticks < 4*abandonTicks, "it does not come to rest")
		for _, g := range p.friendDevices {
			p.tick(g)
		}
	}
}
