package device

import (
	"slices"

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

// hasRestOfGroup says that a device has restarted between the statements of an applied group. It cannot sign the rest alone, so
// friends get that from the silos.
func (p *party) hasRestOfGroup(g *guest) bool {
	return slices.ContainsFunc(g.f.parcels, func(rest *parcel) bool {
		id, _ := untrace(rest.members[0].Op)
		return id&p.applied != 0 && len(rest.members) < int(rest.members[0].Group.Size)
	})
}

// showsWholeGroups checks that a device shows all of each group, or none.
func (p *party) showsWholeGroups(g *guest, shown, waiting, unreadable ids) {
	for _, group := range p.groups {
		whole := group.members&waiting == 0 || group.members&^(shown|unreadable) == 0
		partlyStated := p.plan.twin && group.members&p.applied != 0 // peers pass on what is left of a group
		p.require(whole || partlyStated || p.twoFaced || p.lapsed, "%s shows %b of the group %b", g.name, shown&group.members, group.members)
	}
}
