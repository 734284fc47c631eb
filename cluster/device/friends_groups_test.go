package device

import (
	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type partyGroup struct{ members, after ids }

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

// noteWithheld notes which applied changes a device cannot pass on with its statements, because it does not share their variables
// with the receiver. A dishonest one may leave out any.
func (p *party) noteWithheld(c *cable, m friend.Message) {
	if len(m.Stated) == 0 {
		return
	}
	for _, id := range partyThings {
		unshared := !c.from.f.granted(id, p.now) || !c.to.f.granted(id, p.now) || p.plan.stormy && c.from.knows+c.to.knows > 2
		if unshared || p.lapsed || c.from == p.mallory && p.plan.dishonest || c.to == p.mallory && p.falseHello {
			c.to.unheard |= p.in(id) & p.applied
		}
	}
	c.to.unheard |= c.from.unheard
}

// showsWholeGroups checks that a device shows all of each group, or none.
func (p *party) showsWholeGroups(g *guest, shown, waiting, unreadable ids) {
	for _, group := range p.groups {
		lacks := group.members &^ (shown | unreadable)
		if group.members&waiting == 0 {
			lacks &^= g.unheard
		}
		p.require(group.members&shown == 0 || lacks == 0 || p.twoFaced, "%s shows %b of the group %b", g.name, shown&group.members, group.members)
	}
}
