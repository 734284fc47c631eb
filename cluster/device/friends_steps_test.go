package device

import (
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// operation returns a random one for a variable; nil if the device makes none now.
func (p *party) operation(g *friendDevice, id wire.ID) ([]byte, event) {
	if g.Presume(id) {
		p.act(g)
	}

	object, err := g.Read(id)
	if err != nil || !p.mayWrite(g.principal, id) || !p.trusts(g) || p.awaitsPeersReceipt(g, g.vars.byID[id]) {
		return nil, event{}
	}

	op, e := p.propose(g.withWaiting(id, object))
	return op, e
}

func (p *party) someThing() wire.ID { return partyThings[max(0, p.r.IntN(8)-4)] }

func (p *party) change(g *friendDevice, id wire.ID) {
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

func (p *party) draft(g *friendDevice, made ids, records ...Record) {
	p.act(g)
	if p.plan.stormy && p.r.IntN(10) == 0 {
		p.say("that will be denied")
		p.denied, p.shaken = p.denied|made, true
	}

	g.drafts = records
	g.drafted = made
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
	p.spread(commit.Delta{Variable: id, Bytes: must(delta, err)})
}

// revocation is of a principal, or of the key of a variable.
type revocation struct {
	name   string
	serial int64
}

func (p *party) revoke(name string, subject grant.Subject) {
	p.say("the grants of %s end", name)
	p.revocationList = p.revocationList.Revoke(subject, p.now)
	p.revocations, p.shaken = append(p.revocations, revocation{name, p.revocationList.Serial}), true

	for _, g := range p.friendDevices {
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
	p.banned = p.banned || p.r.IntN(4) == 0
	switch p.r.IntN(3) {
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
	g, other := pick(p.r, p.friendDevices), pick(p.r, p.friendDevices)
	switch n := p.r.IntN(100); {
	case n < 36 && g.drafts != nil:
		p.sync(g)
	case n < 7 && p.plan.groups:
		p.changeGroup(g)
	case n < 18 && p.plan.tangled:
		p.tangle(g, other)
	case n < 36:
		p.change(g, p.someThing())
	case n < 38:
		p.changeAtSilo(p.someThing())
	case n < 44:
		p.connect(g)
	case n < 56:
		p.disconnect(g)
	case n < 70:
		p.connectPair(g, other)
	case n < 74:
		p.disconnectPair(g, other)
	case n < 77:
		p.crash(g)
	case n < 80 && p.plan.stormy:
		p.storm()
	case n < 94 && p.plan.dishonest:
		p.cheat(g, p.r.IntN(waysToCheat))
	case n == 99 && p.plan.stormy:
		p.say("%s hears nothing for a while", g.name)
		for range statementTicks + 2 {
			p.tick(g)
		}
	default:
		for range 1 + p.r.IntN(retryTicks) {
			p.tick(g)
		}
	}

	for n := p.r.IntN(8); p.happen() && n > 0; n-- {
	}
}

func (g *friendDevice) shows(all ...wire.ID) (shown ids) {
	for _, id := range all {
		if s := g.sights[id]; s != nil {
			shown |= s.ids
		}
	}

	return shown
}

// picnic checks that two friends get all of each other without a silo, and that one of them pushes all.
func (p *party) picnic() {
	for _, g := range p.friendDevices {
		p.disconnect(g)
	}

	p.connectPair(p.alice, p.bob)
	p.runUntilIdle()
	var ready []wire.ID // a first fetch that was cut off needs the silo
	for _, id := range partyThings[:3] {
		if p.alice.sights[id] != nil && p.bob.sights[id] != nil || !p.alice.Asked(id) && p.bob.sights[id] != nil {
			ready = append(ready, id)
		}
	}

	hers, his := p.alice.shows(ready...), p.bob.shows(ready...)
	hindered := p.shaken || p.lapsed || p.private || len(p.groups) > 0 && (p.plan.twin || len(ready) < 3)
	p.require(hers == his || hindered, "alice shows %b, and bob %b", hers, his)

	if hindered && p.r.IntN(16) > 0 { // Bob's patience takes many ticks
		return
	}

	p.shaken = hindered
	p.connect(p.bob)
	p.runUntilIdle()
	p.require(p.bob.Count() == 0, "%d changes wait at bob, who is online", p.bob.Count())
	p.require(his&^p.applied == 0 || hindered, "bob has not pushed %b", his&^p.applied)
}

// finish lets all arrive, and checks that everybody has the same, with each change once.
func (p *party) finish() {
	for _, g := range p.friendDevices {
		p.connect(g)
	}

	p.runUntilIdle()
	var final ids
	for _, id := range partyThings {
		p.checkWhenIdle(id)
		final |= p.states[id].ids
	}

	p.require(final&p.denied == 0, "%b were denied and applied", final&p.denied)
	for _, group := range p.groups {
		p.require(final&group.members == 0 || final&group.members == group.members, "a part of the group %b is applied", group.members)
	}

	for _, g := range p.friendDevices {
		if p.trusts(g) {
			p.checkConverged(g, final)
		}
	}
}

func (p *party) checkConverged(g *friendDevice, final ids) {
	p.require(g.Count() == 0 && g.logs.bytes == 0 && g.f.relay.total == 0 && len(g.f.units.all) == 0, "%s still has %d changes", g.name, g.Count())
	refused := refusedIDs(&simDevice{Machine: g.Machine})
	p.require(refused == g.made&p.denied && g.made&^refused&^final == 0,
		"%s has made %b, of which %b are refused and %b applied", g.name, g.made, refused, g.made&final)

	for _, id := range partyThings {
		p.require(!p.mayRead(g.principal, id) || g.shows(id) == p.states[id].ids, "%s ends with %b of %v, not %b", g.name, g.shows(id), id, p.states[id].ids)
		if v := g.vars.byID[id]; v != nil {
			p.require(v.baseState().Hash() == p.states[id].Hash(), "%s has another state of %v than the silo", g.name, id)
		}
	}

	write(g.disk, g.relaxed...)
	for key := range g.disk {
		p.require(!strings.HasPrefix(key, "fp"), "a unit stays on a disk")
	}
}
