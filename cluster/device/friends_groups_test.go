package device

import (
	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type partyGroup struct{ members, after ids }

func (p *party) changeGroup(g *friendDevice) {
	group := g.NewGroup()
	made := partyGroup{}
	things := []wire.ID{forAll[0], partyThings[1+max(0, p.r.IntN(5)-2)]}
	if other := things[1]; p.plan.tangled && other != forAll[1] {
		things[0] = pick(p.r, forAll)
	}

	for _, id := range things {
		op, e := p.operation(g, id)
		if op != nil && must(g.add(group, g.vars.byID[id], op)) != nil {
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

// tangle has a group applied while the others may be away. Mallory then shows one of them a part.
func (p *party) tangle(g, victim *friendDevice) {
	p.sync(g)
	p.changeGroup(g)
	p.connect(g)
	p.drain()
	p.disconnect(g)

	if c := p.connectPair(p.mallory, victim); c != nil && p.plan.dishonest {
		p.deliver(c, friend.Message{Stated: p.freshStatements(someOf(p, partyThings[:3])...)})
	}
}

func (p *party) freshStatements(of ...wire.ID) (all []friend.Stated) {
	for _, id := range of {
		r := p.notarise("alice", friend.Request{Wants: []friend.Want{{Variable: id}}}).Results[0]
		all = append(all, friend.Stated{Statement: r.Signed, State: r.State})
	}
	return all
}

// seemsEmpty says that the keys of a range leave out a variable of which the device has no copy.
func (g *friendDevice) seemsEmpty(id wire.ID) bool {
	if !Under(id, forAllKeys) || g.visibleState.unreadable(g.vars.byID[id]) == nil {
		return false
	}
	_, _, err := g.Keys(forAllKeys, false)
	return err == nil
}

// showsWholeGroups checks that a device shows all of each group, or none.
func (p *party) showsWholeGroups(g *friendDevice, shown, unreadable ids) {
	for _, group := range p.groups {
		lacks := group.members &^ (shown | unreadable)
		forked := group.members&p.forked != 0 // its own author has replaced a change of it
		p.require(group.members&shown == 0 || lacks == 0 || forked, "%s shows %b of the group %b", g.name, shown&group.members, group.members)
	}
}
