package device

import (
	"bytes"
	"flag"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

var parties = flag.Uint64("parties", 300, "how many random histories of friends to run")

// A history has partySteps actions, each with some messages. One of longEvery has four times as many.
const partySteps, longEvery = 28, 31

// partyTruth is what the oracle knows of a party. It judges certificates and grants without the code under test.
type partyTruth struct {
	where  [32]wire.ID // of each change
	direct ids         // made at a silo, so no position of the ledger stands for them
	groups []partyGroup
	judged [][2]uint64 // the ids and the hashes of states that were right

	certificates []issued[grant.Certificate]
	grants       []issued[grant.Grant]
	bulletins    [][]byte
	revocations  []revocation
	statements   []friend.Stated
	parcels      [][]byte
	squatted     []commit.Opening

	shaken   bool // something has happened for which a device may give a friend's change up
	givenUp  ids
	lapsed   bool // a base has waited for its statement for too long
	twoFaced bool // Mallory has signed two versions, so her own device is none of the oracle's business
	// vague variables have a change that has observed one which was given up. Their elements are not judged, but all else is.
	vague   map[wire.ID]bool
	private bool // a group has, or follows, a change that friends do not get
	seen    ids  // by a friend, before the silos had them
}

type issued[T any] struct {
	says   T
	signed []byte
}

type partyGroup struct{ members, after ids }

// sight is what a device has last shown of a variable.
type sight struct {
	ids, base ids
	watcher   wire.Tail
	copy      wire.Object
}

func (p *party) note(e event, id wire.ID) { p.events, p.where[e.id] = append(p.events, e), id }

func (p *party) noteIssued(r friend.Request, a friend.Answer) {
	if len(r.Key) > 0 {
		p.certificates = append(p.certificates, issued[grant.Certificate]{must(grant.DecodeCertificate(grant.Body(a.Certificate))), a.Certificate})
	}
	if len(a.Bulletin) > 0 {
		p.bulletins = append(p.bulletins, a.Bulletin)
	}
	for i := range r.Scopes {
		if signed := a.Results[i].Signed; signed != nil {
			p.grants = append(p.grants, issued[grant.Grant]{must(grant.DecodeGrant(grant.Body(signed))), signed})
		}
	}
}

// learn notes that a device is shown a bulletin.
func (p *party) learn(g *guest, signed []byte) {
	if slices.ContainsFunc(p.bulletins, func(real []byte) bool { return bytes.Equal(real, signed) }) {
		g.knows = max(g.knows, must(grant.DecodeBulletin(grant.Body(signed))).Serial)
	}
}

func (p *party) revokedFor(name string, serial, knows int64) bool {
	return slices.ContainsFunc(p.revocations, func(r revocation) bool { return r.name == name && serial < r.serial && r.serial <= knows })
}

func (p *party) entitles(g grant.Grant, principal string, id wire.ID, knows int64) bool {
	covers := g.Scope.Variable == id || g.Scope.Prefix && Under(id, g.Scope.Variable)
	return covers && g.Principal == principal && p.now < g.Until && !p.revokedFor(principal, g.Serial, knows) && !p.revokedFor(id.Key(), g.Serial, knows)
}

// overhear checks that a message has only what its receiver may read. Mallory keeps a copy, and garbles her own.
func (p *party) overhear(c *cable, m *friend.Message) {
	tells := func(id wire.ID) {
		if !slices.ContainsFunc(p.grants, func(g issued[grant.Grant]) bool { return p.entitles(g.says, c.to.principal, id, c.from.knows) }) {
			p.require(false, "%s tells %s of %v without a grant", c.from.name, c.to.name, id)
		}
	}
	for _, s := range m.Stated {
		tells(must(friend.DecodeStatement(grant.Body(s.Statement))).Variable)
	}
	for _, signed := range m.Parcels {
		for _, change := range must(friend.Open(signed)).Changes {
			tells(change.Variable)
		}
	}
	if m.Inventory != nil {
		for _, h := range m.Inventory.Haves {
			tells(h.Variable)
		}
	}
	p.statements, p.parcels = append(p.statements, m.Stated...), append(p.parcels, m.Parcels...)
	if c.from == p.mallory && p.plan.dishonest && p.r.IntN(3) == 0 {
		m.Stated, m.Parcels = someOf(p, m.Stated), someOf(p, m.Parcels)
	}
}

func (p *party) effectAs(_ wire.ID, own, op []byte, n *crdt.Naming) ([]byte, []byte, error) {
	delta, own, err := p.lattice.EffectAs(commit.Actor, own, op, n)
	if id, _ := untrace(op); err == nil {
		p.require(id != forgery, "the ledger applies a forgery")
		p.require(p.applied&id == 0 || p.twoFaced && id&p.mallory.made != 0, "the ledger applies %b twice", id)
		for _, g := range p.groups {
			lacks := g.after &^ (p.applied | p.denied | p.givenUp)
			p.require(g.members&id == 0 || lacks == 0 || p.twoFaced, "the ledger applies the group %b before %b", g.members, lacks)
		}
		p.applied |= id
	}
	return delta, own, err
}

func (p *party) trusts(g *guest) bool { return g != p.mallory || !p.twoFaced }

// exact says that a device knows which changes a base contains. It need not if its peer has sent it, or no statement has come.
func (p *party) exact(g *guest, v *variable) bool {
	c, base := g.f.commons[v.id], v.baseState().(*tracedState).ids
	var stated ids
	if c != nil {
		stated, _ = untrace(c.stated.State)
	}
	excused := p.plan.twin && g.principal == "alice" || p.banned && g == p.mallory || p.lapsed
	p.require(stated == base || excused || v.id == forNobody, "%s has the base %b of %v, and a statement of %b", g.name, base, v.id, stated)
	return stated == base || !excused || len(v.log)+v.ofFriends == 0
}

// look holds what a device shows of some variables against the oracle.
func (p *party) look(g *guest, changed []wire.ID) {
	if has := g.f.judge.Bulletin.Serial; has != g.knows {
		p.require(false, "%s has the bulletin %d, and was shown %d", g.name, has, g.knows)
	}
	for _, c := range g.f.commons {
		p.lapsed = p.lapsed || c.lapsed
	}
	if len(changed) == 0 || !p.trusts(g) {
		return
	}
	var shown, waiting, unreadable ids
	for _, id := range partyThings {
		if slices.Contains(changed, id) {
			p.lookAt(g, id)
		}
		if s := g.sights[id]; s != nil {
			shown, waiting = shown|s.ids, waiting|s.ids&^s.base
		} else {
			unreadable |= p.in(id)
		}
	}
	p.seen |= waiting &^ (g.made | p.applied)
	p.require(g.made&^(shown|p.denied|unreadable) == 0, "%s has lost its own %b", g.name, g.made&^shown)
	for _, group := range p.groups {
		whole := group.members&waiting == 0 || group.members&^(shown|unreadable) == 0
		partlyStated := p.plan.twin && group.members&p.applied != 0 // peers pass on what is left of a group
		p.require(whole || partlyStated || p.twoFaced || p.lapsed, "%s shows %b of the group %b", g.name, shown&group.members, group.members)
	}
}

// in returns the changes of a variable.
func (p *party) in(id wire.ID) (all ids) {
	for i := range p.events {
		if p.where[i] == id {
			all |= 1 << i
		}
	}
	return all
}

// withWaiting adds the ids of changes that wait, and have no effect any more: others have removed what they remove.
func (g *guest) withWaiting(id wire.ID, shown wire.Object) *tracedState {
	state, v := *shown.(*tracedState), g.variables[id]
	for _, e := range v.log {
		if id, _ := untrace(e.Op); !e.hidden {
			state.ids |= id
		}
	}
	for i := range v.ofFriends {
		if one := g.f.commons[id].layer[i]; !g.f.shownOtherwise(v, one) {
			id, _ := untrace(one.Op)
			state.ids |= id
		}
	}
	return &state
}

// comesEarly says that a friend's change may not show all that it removes yet, because its parcel does not name that: its author
// has given it up, or has had it in a base that came from a peer, before its statement.
func (p *party) comesEarly(change, waiting ids) bool {
	if change == 0 {
		return false
	}
	saw := p.events[bits.TrailingZeros32(uint32(change))].saw & waiting
	return saw&p.givenUp != 0 || p.plan.twin && saw&p.applied != 0
}

func (p *party) lookAt(g *guest, id wire.ID) {
	object, err := g.Read(id)
	s := g.sights[id]
	if err != nil {
		p.require(s == nil, "%s has lost %v: %v", g.name, id, err)
		return
	}
	if s == nil {
		s = &sight{}
		g.sights[id] = s
	}
	state, v := g.withWaiting(id, object), g.variables[id]
	base := v.baseState().(*tracedState).ids
	p.require(state.ids&forgery == 0, "%s shows a forgery", g.name)
	p.require(base&^p.applied == 0 && s.base&^base == 0, "%s had the base %b, and has %b", g.name, s.base, base)
	p.givenUp |= s.ids &^ state.ids
	if gone := s.ids &^ (state.ids | p.denied); gone != 0 {
		p.say("%s gives %b up", g.name, gone)
		p.require(p.shaken || p.lapsed, "%s has lost %b without a reason", g.name, gone)
		if !p.plan.twin { // its device finds the names all the same, unless a peer hands the change in
			gone &^= p.applied
		}
		p.vague[id] = p.vague[id] || slices.ContainsFunc(p.events, func(e event) bool { return e.saw&gone != 0 })
	}
	exact := p.exact(g, v)
	for i := range v.ofFriends {
		change, _ := untrace(g.f.commons[id].layer[i].Op)
		exact = exact && !p.comesEarly(change, state.ids&^base)
		for _, group := range p.groups {
			if lacks := group.after & p.in(id) &^ state.ids; group.members&change != 0 && lacks != 0 && !p.shaken && !p.plan.twin {
				p.require(lacks&^p.direct == 0, "%s shows the group %b without what it follows: %b", g.name, group.members, lacks)
			}
		}
	}
	if s.ids, s.base = state.ids, base; exact {
		p.judge(g.name, id, state)
	}
	if whole := must(g.Pull(id, &s.watcher)); whole != nil {
		s.copy = whole.(wire.Copyable).Clone()
	}
	for _, n := range s.watcher.Novelties {
		must(s.copy.Join(n))
	}
	p.require(s.copy.Hash() == object.Hash(), "a watcher of %s has %v, not %v", g.name, s.copy, state)
}

func (p *party) judge(who string, id wire.ID, state *tracedState) {
	key := [2]uint64{uint64(state.ids), state.Hash()}
	if state.ids == 0 || slices.Contains(p.judged, key) {
		return
	}
	if wrong := p.wrong(state, id != forNobody); wrong == "" {
		p.judged = append(p.judged, key)
	} else {
		doomed := state.ids&p.denied&p.givenUp != 0
		p.require((p.vague[id] || doomed) && strings.HasPrefix(wrong, "shows"), "%s, with %b of %v, %s", who, state.ids, id, wrong)
	}
}

// operation returns a random one for a variable; nil if the device makes none now.
func (p *party) operation(g *guest, id wire.ID) ([]byte, event) {
	if g.Presume(id) {
		p.act(g)
	}
	object, err := g.Read(id)
	if err != nil || !p.mayWrite(g.principal, id) || !p.trusts(g) || !p.exact(g, g.variables[id]) {
		return nil, event{}
	}
	op, e := p.propose(g.withWaiting(id, object))
	p.vague[id] = p.vague[id] || e.saw&p.givenUp&^p.denied != 0
	return op, e
}

func (p *party) someThing() wire.ID { return partyThings[max(0, p.r.IntN(8)-4)] }

func (p *party) change(g *guest, id wire.ID) {
	op, e := p.operation(g, id)
	if op == nil {
		return
	}
	if record := must(g.Make(id, op)); record.Key != "" {
		p.say("%s makes %+v in %v, having seen %b", g.name, e.action, id, e.saw)
		p.note(e, id)
		p.draft(g, 1<<e.id, record)
	}
}

func (p *party) draft(g *guest, made ids, records ...Record) {
	if p.act(g); p.plan.stormy && p.r.IntN(10) == 0 {
		p.say("that will be denied")
		p.denied, p.shaken = p.denied|made, true
	}
	g.drafts, g.drafted = records, made
}

func (p *party) changeGroup(g *guest) {
	group, made := g.NewGroup(), partyGroup{}
	for _, id := range []wire.ID{forAll[0], partyThings[1+max(0, p.r.IntN(5)-2)]} {
		op, e := p.operation(g, id)
		if op != nil && must(g.add(group, g.variables[id], op)) != nil {
			p.say("%s makes %+v in %v in a group, having seen %b", g.name, e.action, id, e.saw)
			p.note(e, id)
			made.members |= 1 << e.id
		}
	}
	for _, s := range g.sights {
		made.after |= s.ids
	}
	if records := must(g.MakeGroup(group)); records != nil {
		p.private = p.private || (made.members|made.after)&p.in(forNobody) != 0
		p.groups = append(p.groups, made)
		p.draft(g, made.members, records...)
	}
}

func (p *party) changeAtSilo(id wire.ID) {
	op, e := p.propose(p.states[id])
	if op == nil {
		return
	}
	p.say("a silo makes %+v in %v, having seen %b", e.action, id, e.saw)
	delta, own, err := p.lattice.Effect(1<<63, p.owns[id], must(p.states[id].Prepare(p.now, op)))
	p.note(e, id)
	p.owns[id], p.applied, p.direct = own, p.applied|1<<e.id, p.direct|1<<e.id
	p.spread(id, must(delta, err))
}

// revocation is of a principal, or of the key of a variable.
type revocation struct {
	name   string
	serial int64
}

func (p *party) revoke(name string, subject grant.Subject) {
	p.say("the grants of %s end", name)
	p.bulletin = p.bulletin.Revoke(subject, p.now)
	p.revocations, p.shaken = append(p.revocations, revocation{name, p.bulletin.Serial}), true
	for _, g := range p.guests {
		if g.principal == name {
			p.disconnect(g)
		} else if g.visit != nil {
			g.f.Revoked()
			p.act(g)
		}
	}
}

// storm ends some rights.
func (p *party) storm() {
	switch p.banned = p.banned || p.r.IntN(4) == 0; p.r.IntN(3) {
	case 0:
		name := pick(p.r, []string{"mallory", "mallory", "bob"})
		p.revoke(name, grant.OfPrincipal(modelScheme{}, name))
	case 1:
		p.revoke(forAll[0].Key(), grant.OfVariable(modelScheme{}, forAll[0]))
	default:
		p.say("days pass")
		p.now, p.shaken = p.now+int64(partyGrantTime)*int64(2+p.r.IntN(3))/4, true
	}
	if p.plan.dishonest && p.r.IntN(3) == 0 { // she gets new papers at once, and mixes them with the old
		p.connect(p.mallory)
		p.connect(p.bob)
		p.drain()
		p.cheat(p.bob, 0)
		p.cheat(p.mallory, 0)
	}
}

func (p *party) step() {
	g, other := pick(p.r, p.guests), pick(p.r, p.guests)
	switch n := p.r.IntN(100); {
	case n < 36 && g.drafts != nil:
		p.sync(g)
	case n < 7 && p.plan.groups:
		p.changeGroup(g)
	case n < 36:
		p.change(g, p.someThing())
	case n < 38:
		p.changeAtSilo(p.someThing())
	case n < 44:
		p.connect(g)
	case n < 56:
		p.disconnect(g)
	case n < 70:
		p.meet(g, other)
	case n < 74:
		p.part(g, other)
	case n < 77:
		p.crash(g)
	case n < 80 && p.plan.stormy:
		p.storm()
	case n < 94 && p.plan.dishonest:
		p.cheat(g, p.r.IntN(waysToCheat))
	default:
		for range 1 + p.r.IntN(retryTicks) {
			p.tick(g)
		}
	}
	for n := p.r.IntN(8); p.happen() && n > 0; n-- {
	}
}

func (g *guest) shows(all ...wire.ID) (shown ids) {
	for _, id := range all {
		if s := g.sights[id]; s != nil {
			shown |= s.ids
		}
	}
	return shown
}

// hasRestOfGroup says that a device has restarted between the statements of an applied group. It cannot sign the rest alone, so
// friends get that from the silos.
func (p *party) hasRestOfGroup(g *guest) bool {
	return slices.ContainsFunc(g.f.parcels, func(rest *parcel) bool {
		id, _ := untrace(rest.members[0].Op)
		return id&p.applied != 0 && len(rest.members) < int(rest.members[0].Group.Size)
	})
}

// picnic checks that two friends get all of each other without a silo, and that one of them hands all in.
func (p *party) picnic() {
	for _, g := range p.guests {
		p.disconnect(g)
	}
	p.meet(p.alice, p.bob)
	p.rest()
	var ready []wire.ID // a first fetch that was cut off needs the silo
	for _, id := range partyThings[:3] {
		if p.alice.sights[id] != nil && p.bob.sights[id] != nil || !p.alice.Asked(id) && p.bob.sights[id] != nil {
			ready = append(ready, id)
		}
	}
	hers, his := p.alice.shows(ready...), p.bob.shows(ready...)
	hindered := p.shaken || p.lapsed || p.private || len(p.groups) > 0 && (p.plan.twin || len(ready) < 3)
	hindered = hindered || p.hasRestOfGroup(p.alice) || p.hasRestOfGroup(p.bob)
	p.require(hers == his || hindered, "alice shows %b, and bob %b", hers, his)
	if hindered && p.r.IntN(16) > 0 { // Bob's patience takes many ticks
		return
	}
	p.shaken = hindered
	p.connect(p.bob)
	p.rest()
	p.require(p.bob.Count() == 0, "%d changes wait at bob, who is online", p.bob.Count())
	p.require(his&^p.applied == 0 || hindered, "bob has not handed %b in", his&^p.applied)
}

// finish lets all arrive, and checks that everybody has the same, with each change once.
func (p *party) finish() {
	for _, g := range p.guests {
		p.connect(g)
	}
	p.rest()
	var final ids
	for _, id := range partyThings {
		p.judge("the silo", id, p.states[id])
		final |= p.states[id].ids
	}
	p.require(final&p.denied == 0, "%b were denied and applied", final&p.denied)
	for _, group := range p.groups {
		p.require(final&group.members == 0 || final&group.members == group.members, "a part of the group %b is applied", group.members)
	}
	for _, g := range p.guests {
		if p.trusts(g) {
			p.isAtRest(g, final)
		}
	}
}

func (p *party) isAtRest(g *guest, final ids) {
	p.require(g.Count() == 0 && g.bytes == 0 && g.f.total == 0 && len(g.f.parcels) == 0, "%s still has %d changes", g.name, g.Count())
	refused := refusedIDs(&simDevice{Machine: g.Machine})
	p.require(refused == g.made&p.denied && g.made&^refused&^final == 0, "%s has made %b, of which %b are refused and %b applied", g.name, g.made, refused, g.made&final)
	for _, id := range partyThings {
		p.require(!p.mayRead(g.principal, id) || g.shows(id) == p.states[id].ids, "%s ends with %b of %v, not %b", g.name, g.shows(id), id, p.states[id].ids)
		if v := g.variables[id]; v != nil {
			p.require(v.baseState().Hash() == p.states[id].Hash(), "%s has another state of %v than the silo", g.name, id)
		}
	}
	write(g.disk, g.relaxed...)
	for key := range g.disk {
		p.require(!strings.HasPrefix(key, "fp"), "a parcel stays on a disk")
	}
}

// playParty plays the history of a seed.
func playParty(seed uint64, subjects []subject, plan partyPlan) (p *party, err error) {
	r := rand.New(rand.NewPCG(seed, 1))
	plan.twin, plan.prefix, plan.peeks, plan.groups, plan.maxBytes = r.IntN(4) == 0, r.IntN(3) == 0, r.IntN(2) == 0, r.IntN(3) > 0, 1<<20
	plan.dishonest, plan.stormy = plan.dishonest || r.IntN(4) > 0, plan.stormy || r.IntN(2) == 0
	p = newParty(seed, &subjects[seed%uint64(len(subjects))], plan)
	defer func() {
		violation := recover()
		if _, said := violation.(string); violation != nil && !said {
			violation = fmt.Sprintf("%v\n%s", violation, debug.Stack())
		}
		if violation != nil {
			err = fmt.Errorf("go test -run TestFriendsHistories -parties 1 -seed %d: %s: %v\n%s", seed, p.subject.kind.Name(), violation, strings.Join(p.story, "\n"))
		}
	}()
	p.gather()
	steps := partySteps
	if seed%longEvery == 0 {
		steps *= 4
	}
	for range steps {
		p.step()
	}
	if p.steady = true; r.IntN(2) == 0 {
		p.picnic()
	}
	p.finish()
	return p, nil
}

func TestFriendsHistories(t *testing.T) {
	t.Parallel()
	var next, changes, seen, vague, failures atomic.Uint64
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			subjects := slices.Concat(plain(), drafted())
			for n := next.Add(1); n <= *parties && failures.Load() < 64; n = next.Add(1) {
				p, err := playParty(*firstSeed+n-1, subjects, partyPlan{})
				if err != nil {
					failures.Add(1)
					t.Error(err)
				}
				changes.Add(uint64(len(p.events)))
				if seen.Add(uint64(bits.OnesCount32(uint32(p.seen)))); p.vague[forAll[0]] {
					vague.Add(1)
				}
			}
		})
	}
	workers.Wait()
	t.Logf("%d histories with %d changes, of which another device showed %d before the silos had them; in %d, one rested on a change that was given up or signed twice",
		*parties, changes.Load(), seen.Load(), vague.Load())
}

// These histories are rare. They stay the same only while the simulator draws the same numbers.
func TestRareHistoriesOfFriends(t *testing.T) {
	t.Parallel()
	for name, seeds := range map[string][]uint64{
		"only the statement names what a peer's change removes": {11687, 40579},
		"a refused group comes back as a parcel":                {13854, 14570, 29986},
		"sharing ends while a removal waits for the store":      {35061},
	} {
		for _, seed := range seeds {
			if _, err := playParty(seed, slices.Concat(plain(), drafted()), partyPlan{}); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

func TestFriendsChecksAreNeeded(t *testing.T) {
	t.Parallel()
	mutations.Need(t)
	checks := [len(friend.Faults{})]struct{ name, device, silo string }{
		friend.CertificateSignature:    {"the signature of a certificate", "forgery", "forgery"},
		friend.CertificateExpiry:       {"the end of a certificate", "forgery", "forgery"},
		friend.CertificateRevocation:   {"the revocation of a certificate", "forgery", "forgery"},
		friend.GrantSignature:          {"the signature of a grant", "forgery", "forgery"},
		friend.GrantHolder:             {"the holder of a grant", "forgery", "forgery"},
		friend.GrantScope:              {"the scope of a grant", "without a grant", "forgery"},
		friend.GrantWrite:              {"the right to write", "forgery", "forgery"},
		friend.GrantExpiry:             {"the end of a grant", "without a grant", "forgery"},
		friend.GrantOfRevokedPrincipal: {"the revocation of a grant's principal", "forgery", "forgery"},
		friend.GrantOfRevokedVariable:  {"the revocation of a grant's variable", "without a grant", ""},
		friend.ParcelSignature:         {"the signature of a change", "forgery", "forgery"},
		friend.ParcelNeeds:             {"what a change needs", "without what", "before"},
		friend.ParcelAdmission:         {"what a change has observed", "forgery", ""},
		friend.StatementSignature:      {"the signature of a statement", "forgery", ""},
		friend.StatementHash:           {"the state of a statement", "forgery", ""},
		friend.StatementOrder:          {"the order of statements", "a statement of", ""},
		friend.BulletinSignature:       {"the signature of a bulletin", "bulletin", ""},
		friend.BulletinOrder:           {"the order of bulletins", "bulletin", ""},
		friend.HelloKey:                {"who says hello", "without a grant", ""},
		friend.ReadGrant:               {"the right to read", "without a grant", ""},
	}
	caught := func(name, says string, plan partyPlan) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			subjects := plain()[:1]
			plan.dishonest, plan.stormy = true, true
			for seed := range uint64(1_000) {
				if _, err := playParty(seed, subjects, plan); err != nil && strings.Contains(strings.SplitN(err.Error(), "\n", 2)[0], says) {
					t.Logf("caught by history %d", seed)
					return
				}
			}
			t.Fatal("no history has noticed it")
		})
	}
	for check, c := range checks {
		var off friend.Faults
		off[check] = true
		if caught("a device ignores "+c.name, c.device, partyPlan{devices: off}); c.silo != "" {
			caught("a silo ignores "+c.name, c.silo, partyPlan{silo: off})
		}
	}
}
