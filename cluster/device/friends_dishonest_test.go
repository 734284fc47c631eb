package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Mallory has a real device, and in some histories says more than that does. She has all that the silos have ever signed for
// anybody, and all units that were ever sent. She lacks only the keys of others.

// forgery is the id of every change and state that nobody must take.
const forgery ids = 1 << 31

const waysToCheat = 11

// cheat has Mallory try one thing, on a device or on the silo.
func (p *party) cheat(victim *friendDevice, how int) {
	knows := p.revocationList.Serial
	atSilo := true
	tell := func(m friend.Message) { p.notarise("mallory", friend.Request{Units: m.Units}) }
	if c := p.connectPair(p.mallory, victim); c != nil {
		knows = victim.knows
		atSilo = false
		tell = func(m friend.Message) { p.deliver(c, m) }
	}

	p.say("mallory cheats in way %d", how)
	switch how {
	case 0, 1, 2:
		tell(friend.Message{Units: slices.Concat(p.forgeUnit(knows, atSilo), p.forgeUnit(knows, atSilo), p.forgeUnit(knows, atSilo))})
	case 3:
		tell(friend.Message{Stated: p.forgeStatement()})
	case 4:
		tell(friend.Message{Hello: p.forgeHello(), Inventory: &friend.Inventory{}})
	case 5:
		tell(friend.Message{Units: p.squat(victim)})
	case 6:
		tell(friend.Message{Units: p.equivocate()})
	case 7:
		tell(friend.Message{Units: p.removeInAdvance()})
	default:
		tell(friend.Message{Stated: someOf(p, p.statements), Units: someOf(p, p.units)})
	}
}

// someOf leaves out, repeats and reorders.
func someOf[T any](p *party, all []T) (some []T) {
	for range min(len(all), p.r.IntN(4)) {
		some = append(some, pick(p.r, all))
	}
	return some
}

// firstChange returns a change that has observed nothing; false if the type makes none of that operation.
func (p *party) firstChange(o commit.Opening, id wire.ID, op []byte) (commit.Change, bool) {
	c := commit.Change{Opening: o, Variable: id, Number: 1, Op: must(p.lattice.New().Prepare(p.now, op))}
	naming := &crdt.Naming{}
	delta, _, err := p.lattice.EffectAs(o.Name, nil, c.Op, naming)
	c.Last = naming.Found.Last
	c.Seal()

	return c, err == nil && len(delta) > 0
}

func (p *party) newOpening() commit.Opening {
	return commit.Opening{Name: crdt.FirstOpening | crdt.Actor(p.r.Uint64()>>2), Device: p.r.Uint64(), Born: p.now}
}

// byMallory signs a change with her key.
func (p *party) byMallory(certificate []byte, grants [][]byte, c commit.Change, deps ...friend.Need) [][]byte {
	body := friend.Unit{Certificate: certificate, Grants: grants, Changes: []commit.Change{c}, Bases: []grant.Point{{}}, Needs: deps}
	return [][]byte{p.mallory.f.identity.credentials.Seal(grant.OfUnit, body.Append(nil))}
}

// papers returns a certificate and a grant of any time, which mostly go together. One of them may be Mallory's own work.
func (p *party) papers() (c issued[grant.Certificate], g issued[grant.Grant], real bool) {
	own := p.mallory.f.identity.credentials
	principal := pick(p.r, []string{"mallory", "mallory", "alice"})
	for c = pick(p.r, p.certificates); c.says.Principal != principal; {
		c = pick(p.r, p.certificates)
	}

	for g = pick(p.r, p.grants); g.says.Principal != principal && p.r.IntN(8) > 0; {
		g = pick(p.r, p.grants)
	}

	switch p.r.IntN(8) {
	case 0:
		c.says.Key = own.Public
		c.signed = own.Seal(grant.OfCertificate, c.says.Append(nil))
	case 1:
		g.says.Scope = grant.Scope{Variable: forTwo}
		g.says.Write = true
		g.signed = own.Seal(grant.OfGrant, g.says.Append(nil))
	default:
		real = true
	}

	return c, g, real
}

// forgeUnit returns one that somebody who knows the revocations up to a serial must not take.
func (p *party) forgeUnit(knows int64, atSilo bool) [][]byte {
	c, g, real := p.papers()
	id := g.says.Scope.Variable
	if g.says.Scope.Prefix || p.r.IntN(4) == 0 {
		id = pick(p.r, partyThings[:3])
	}

	hers := real && c.says.Principal == "mallory" && p.now < c.says.Until && !p.revokedFor("mallory", c.says.Serial, knows)
	if atSilo && !p.revokedFor("mallory", g.says.Serial, knows) {
		knows = 0 // it asks its hooks about the variable
	}

	op := p.subject.operation(p.subject.lattice().New(), action{id: 1, how: 1})
	if op == nil || hers && g.says.Write && p.entitles(g.says, "mallory", id, knows) {
		return nil
	}

	change, _ := p.firstChange(p.newOpening(), id, trace(forgery, op))
	return p.byMallory(c.signed, [][]byte{g.signed}, change)
}

// forgeStatement returns a new statement with another state, and perhaps with the hash of that.
func (p *party) forgeStatement() []friend.Stated {
	signed := p.notarise("mallory", friend.Request{Wants: []friend.Want{{Variable: forAll[0]}}}).Results[0].Signed
	state := trace(forgery, nil)
	if p.r.IntN(2) == 0 {
		s := must(friend.DecodeStatement(grant.Body(signed)))
		sum := modelScheme{}.Hash(state)
		s.Hash = sum[:]
		signed = p.mallory.f.identity.credentials.Seal(grant.OfStatement, s.Append(nil))
	}

	return []friend.Stated{{Statement: signed, State: state}}
}

func (p *party) forgeHello() *friend.Hello {
	c, g, _ := p.papers()
	h := &friend.Hello{Certificate: c.signed, Grants: [][]byte{g.signed}, Bulletin: pick(p.r, p.revocationLists)}
	if p.r.IntN(4) == 0 {
		h.Bulletin = p.mallory.f.identity.credentials.Seal(grant.OfBulletin, grant.Bulletin{Serial: p.now}.Append(nil))
	}

	return h
}

// lawful returns the first change of an opening, which Mallory may make. Her device does not know of it.
func (p *party) lawful(o commit.Opening, id wire.ID) [][]byte {
	op, e := p.propose(p.lattice.New().(*tracedState))
	if op == nil {
		return nil
	}

	c, changes := p.firstChange(o, id, op)
	if !changes {
		return nil
	}

	p.note(e, id)
	p.say("mallory signs %+v in %v", e.action, id)
	return p.byMallory(p.mallory.f.identity.stored.Certificate, p.mallory.f.identity.signed, c)
}

// removeInAdvance signs a change that removes or replaces what the ledger has yet to add.
func (p *party) removeInAdvance() [][]byte {
	l := p.subject.lattice()
	future := l.New()
	first := p.subject.operation(future, action{id: 1, how: 1})
	if first == nil {
		return nil
	}

	delta, _, err := l.EffectAs(commit.Actor, nil, must(future.Prepare(p.now, first)), &crdt.Naming{After: 1 << 20})
	if err != nil || len(delta) == 0 {
		return nil
	}

	must(future.Join(delta))
	op := p.subject.operation(future, action{id: 1, how: p.r.IntN(4)})
	if op == nil {
		return nil
	}

	c := commit.Change{Opening: p.newOpening(), Variable: forAll[0], Number: 1, Op: trace(forgery, must(future.Prepare(p.now, op)))}
	if (&variable{lattice: p.lattice}).observed(c.Op, true) == nil {
		return nil
	}

	return p.byMallory(p.mallory.f.identity.stored.Certificate, p.mallory.f.identity.signed, c, unmet)
}

// squat uses the name of another's opening.
func (p *party) squat(victim *friendDevice) [][]byte {
	if victim == p.mallory || slices.Contains(p.squatted, victim.openings.current) {
		return nil
	}
	p.squatted = append(p.squatted, victim.openings.current)
	return p.lawful(victim.openings.current, forAll[0])
}

// equivocate signs a second change under the number of one that her device has made.
func (p *party) equivocate() [][]byte {
	v := p.mallory.vars.byID[forAll[0]]
	if v == nil || len(v.log) == 0 || v.log[0].Number != 1 || p.r.IntN(2) == 0 {
		return nil
	}

	p.twoFaced, p.shaken = true, true
	for _, e := range slices.Concat(v.log, p.mallory.logs.drafts) {
		if id, _ := untrace(e.Op); e.Sequence() == v.log[0].Sequence() && e.After < forkedDots {
			p.forked |= id
		}
	}

	second := p.lawful(v.log[0].Opening, v.id)
	if second != nil {
		p.forked |= 1 << (len(p.events) - 1)
	}

	return second
}
