package device

import (
	"bytes"
	"math/bits"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// partyTruth is what the oracle knows of a party. It checks certificates and grants without the code under test.
type partyTruth struct {
	where   [32]wire.ID // of each change
	direct  ids         // made at a silo, so no position of the ledger stands for them
	groups  []partyGroup
	checked [][2]uint64 // the ids and the hashes of states that were right

	certificates    []issued[grant.Certificate]
	grants          []issued[grant.Grant]
	revocationLists [][]byte
	revocations     []revocation
	statements      []friend.Stated
	units           [][]byte
	squatted        []commit.Opening

	shaken       bool // something has happened for which a device may abandon a friend's change
	abandonedIDs ids
	lapsed       bool // a base has waited for its statement for too long
	twoFaced     bool // Mallory has signed two versions, so her own device is none of the oracle's business
	// See friends_elements_test.go.
	orphaned, forked ids
	ideals           map[ids]ideal
	varied           bool

	private bool // a group has, or follows, a change that friends do not get
	seen    ids  // by a friend, before the silos had them
}

type issued[T any] struct {
	says   T
	signed []byte
}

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
		p.revocationLists = append(p.revocationLists, a.Bulletin)
	}

	for i := range r.Scopes {
		if signed := a.Results[i].Signed; signed != nil {
			p.grants = append(p.grants, issued[grant.Grant]{must(grant.DecodeGrant(grant.Body(signed))), signed})
		}
	}
}

// learn notes that a device is shown a revocation list.
func (p *party) learn(g *friendDevice, signed []byte) {
	if slices.ContainsFunc(p.revocationLists, func(real []byte) bool { return bytes.Equal(real, signed) }) {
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

	if m.Hello != nil {
		for _, signed := range m.Hello.Grants {
			if id := must(grant.DecodeGrant(grant.Body(signed))).Scope.Variable; id.Kind() != "" {
				tells(id)
			}
		}
	}

	for _, s := range m.Stated {
		tells(must(friend.DecodeStatement(grant.Body(s.Statement))).Variable)
	}

	for _, signed := range m.Units {
		for _, change := range must(friend.Open(signed)).Changes {
			tells(change.Variable)
		}
	}

	if m.Inventory != nil {
		for _, h := range m.Inventory.Haves {
			tells(h.Variable)
		}
	}

	p.statements, p.units = append(p.statements, m.Stated...), append(p.units, m.Units...)
	if c.from == p.mallory && p.plan.dishonest && p.r.IntN(3) == 0 {
		m.Stated, m.Units = someOf(p, m.Stated), someOf(p, m.Units)
	}
}

func (p *party) effectAs(_ wire.ID, own, op []byte, n *crdt.Naming) ([]byte, []byte, error) {
	delta, own, err := p.lattice.EffectAs(commit.Actor, own, op, n)
	if id, _ := untrace(op); err == nil {
		p.require(id != forgery, "the ledger applies a forgery")
		p.require(p.applied&id == 0, "the ledger applies %b twice", id)

		for _, g := range p.groups {
			lacks := g.after &^ (p.applied | p.denied | p.abandonedIDs)
			p.require(g.members&id == 0 || lacks&^p.spoiled() == 0, "the ledger applies the group %b before %b", g.members, lacks)
		}

		p.applied |= id
	}

	return delta, own, err
}

// spoiled returns the changes that Mallory has signed twice, with the rest of their groups: a group is refused as a whole.
func (p *party) spoiled() ids {
	all := p.forked
	for _, g := range p.groups {
		if g.members&p.forked != 0 {
			all |= g.members
		}
	}

	return all
}

func (p *party) trusts(g *friendDevice) bool { return g != p.mallory || !p.twoFaced }

// knowsItsBase checks that a device shows the changes of friends only over the state of its statement.
func (p *party) knowsItsBase(g *friendDevice, v *variable) {
	c, base := g.f.shared.byID[v.id], v.baseState().(*tracedState).ids
	var stated ids
	if c != nil {
		stated, _ = untrace(c.signed.State)
	}

	if stated == base || v.id == forNobody {
		return
	}

	cause := p.lapsed || p.shaken && (p.plan.twin && g.principal == "alice" || p.banned && g == p.mallory) // its grant has ended
	p.require(cause && v.friendChanges == 0 && !g.f.shared.knowsBaseChanges(v), "%s has the base %b of %v, and a statement of %b", g.name, base, v.id, stated)
}

// awaitsPeersReceipt says that a variable which friends do not get has a change both in its base and in its log, because a peer has
// pushed that. TestHistories checks such states.
func (p *party) awaitsPeersReceipt(g *friendDevice, v *variable) bool {
	return p.plan.twin && g.principal == "alice" && !g.f.shared.knowsBaseChanges(v) && loggedIDs(v)&v.baseState().(*tracedState).ids != 0
}

// look holds what a device shows of some variables against the oracle.
func (p *party) look(g *friendDevice, changed []wire.ID) {
	if has := g.f.identity.verifier.Bulletin.Serial; has != g.knows {
		p.require(false, "%s has the bulletin %d, and was shown %d", g.name, has, g.knows)
	}

	for _, c := range g.f.shared.byID {
		p.lapsed = p.lapsed || c.timedOut
	}

	if !p.trusts(g) {
		p.noteAbandoned(g, changed)
		return
	}

	if len(changed) == 0 {
		return
	}

	var shown, waiting, unreadable ids
	for _, id := range partyThings {
		if slices.Contains(changed, id) {
			p.lookAt(g, id)
		}

		if s := g.sights[id]; s != nil {
			shown = shown | s.ids
			waiting = waiting | s.ids&^s.base
		} else if !g.seemsEmpty(id) {
			unreadable |= p.in(id)
		}
	}

	p.seen |= waiting &^ (g.made | p.applied)
	p.require(g.made&^(shown|p.denied|unreadable) == 0, "%s has lost its own %b", g.name, g.made&^shown)
	p.showsWholeGroups(g, shown, unreadable)
}

// noteAbandoned follows a device that is not checked any more. Its earlier changes may have observed what it abandons.
func (p *party) noteAbandoned(g *friendDevice, changed []wire.ID) {
	for _, id := range changed {
		if object, err := g.Read(id); err == nil {
			lostIDs := g.shows(id) &^ g.withWaiting(id, object).ids
			p.abandonedIDs, p.orphaned = p.abandonedIDs|lostIDs, p.orphaned|lostIDs
		}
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
func (g *friendDevice) withWaiting(id wire.ID, shown wire.Object) *tracedState {
	state := *shown.(*tracedState)
	v := g.vars.byID[id]
	for _, e := range v.log {
		if id, _ := untrace(e.Op); !e.hidden {
			state.ids |= id
		}
	}

	for i := range v.friendChanges {
		if one := g.f.shared.byID[id].layer[i]; !g.f.shared.shownElsewhere(v, one) {
			id, _ := untrace(one.Op)
			state.ids |= id
		}
	}

	return &state
}

func (p *party) lookAt(g *friendDevice, id wire.ID) {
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

	state := g.withWaiting(id, object)
	v := g.vars.byID[id]
	base := v.baseState().(*tracedState).ids
	p.require(state.ids&forgery == 0, "%s shows a forgery", g.name)
	p.require(base&^p.applied == 0 && s.base&^base == 0, "%s had the base %b, and has %b", g.name, s.base, base)
	p.abandonedIDs |= s.ids &^ state.ids
	p.orphaned |= p.abandonedIDs & p.denied
	if lostIDs := s.ids &^ (state.ids | p.denied); lostIDs != 0 {
		p.say("%s gives %b up", g.name, lostIDs)
		p.require(p.shaken || p.lapsed, "%s has lost %b without a reason", g.name, lostIDs)
		if !p.plan.twin && !p.lapsed { // its device finds the names all the same, unless a peer pushes the change
			lostIDs &^= p.applied
		}

		p.orphaned |= lostIDs
	}

	p.knowsItsBase(g, v)
	for i := range v.friendChanges {
		change, _ := untrace(g.f.shared.byID[id].layer[i].Op)
		if change != 0 { // its unit does not name a change that its author has given up, and that waits here
			p.orphaned |= p.events[bits.TrailingZeros32(uint32(change))].saw & p.abandonedIDs & state.ids &^ base
		}

		for _, group := range p.groups {
			if lacks := group.after & p.in(id) &^ state.ids; group.members&change != 0 && lacks != 0 {
				p.require(lacks&^(p.direct|p.denied|p.abandonedIDs|p.spoiled()) == 0,
					"%s shows the group %b without what it follows: %b", g.name, group.members, lacks)
			}
		}
	}

	s.ids = state.ids
	s.base = base
	if !p.awaitsPeersReceipt(g, v) {
		p.checkElements(g.name, id, state)
	}
	if whole := must(g.Pull(id, &s.watcher)); whole != nil {
		s.copy = whole.(wire.Copyable).Clone()
	}

	for _, n := range s.watcher.Novelties {
		must(s.copy.Join(n))
	}

	p.require(s.copy.Hash() == object.Hash(), "a watcher of %s has %v, not %v", g.name, s.copy, state)
}
