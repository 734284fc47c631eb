package device

import (
	"errors"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func (v *visit) send(m Message) { v.down = append(v.down, m.Append(nil)) }

// hear plays the gateway for the next message of a device.
func (p *party) hear(g *friendDevice) {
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
			v.held[w.Variable] = true
			if w.Hash != p.states[w.Variable].Hash() {
				answer.Deltas = append(answer.Deltas, commit.Delta{Variable: w.Variable, Bytes: p.states[w.Variable].State()})
			}
		}

		v.send(answer)
	}

	if h := m.HandIn; h != nil {
		for i, c := range h.Changes {
			if id, _ := untrace(c.Op); p.denied&id != 0 {
				h.Changes[i].Op = nil
				h.Changes[i].Refusal = commit.CauseDenied
			}
		}

		if pushAnswer := p.push(g.principal, *h); p.fails() {
			v.send(Message{Failed: "in doubt"})
		} else {
			v.send(Message{Handed: &pushAnswer})
		}
	}
}

func (p *party) fails() bool { return !p.steady && p.r.IntN(16) == 0 }

func (p *party) push(principal string, h commit.HandIn) commit.Handed {
	h.Owner = commit.OwnerOf(principal)
	h.Now = p.now
	result := p.ledger.Apply(p.ledger.Pos()+1, commit.EncodeEntry(h))
	var deltas []commit.Delta
	p.ledger.Drain(func(d commit.Delta) { deltas = append(deltas, d) })

	if h.HasGroup() && deltas != nil {
		p.cut = &Cut{Position: p.ledger.Pos(), Grouped: Kinds("").With("v")}
	}

	p.spread(deltas...)
	p.say("the ledger gets %d changes of %s, and has %b", len(h.Changes), principal, p.applied)
	pushAnswer := must(commit.DecodeHanded(must(commit.DecodeResults(result))[0].Reply))
	for _, a := range pushAnswer.Sequences {
		if a.Stop != 0 || len(a.Receipt.Refusals) > 0 {
			p.say("it answers %+v", a)
		}
	}

	return pushAnswer
}

// spread sends deltas in one flush.
func (p *party) spread(deltas ...commit.Delta) {
	for i, d := range deltas {
		deltas[i].Bytes = must(p.states[d.Variable].Join(d.Bytes))
	}

	for _, g := range p.friendDevices {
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
	n := friend.Notary{Silo: silo, Authority: p.authority, Bulletin: p.revocationList, Principal: principal, GrantTime: partyGrantTime, Faults: p.plan.silo}
	n.Bulletin.Lineage = silo.Lineage(p.ledger.Pos())
	a := must(n.Answer(must(friend.DecodeRequest(r.Append(nil)))))
	p.noteIssued(r, a)

	return must(friend.DecodeAnswer(a.Append(nil)))
}

func (p *party) answer(g *friendDevice, a *Ask) {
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

		p.say("%s hears of %d statements and %d units: %v", g.name, len(a.Request.Wants), len(a.Request.Units), err)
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
func (s *partySilo) Grouped() string            { return string(s.cut.Grouped) }
func (s *partySilo) Vet(_ *friend.Opened) error { return nil }

func (s *partySilo) Receipts(t commit.Tag) []commit.Owned { return s.ledger.Receipts(t) }

func (s *partySilo) Tap(all []wire.ID, maxBytes int) (uint64, func() commit.Tapped) {
	return s.ledger.Tap(all, maxBytes)
}

func (s *partySilo) Advance(_ wire.ID, state, past []byte, deltas [][]byte) ([]byte, []byte, error) {
	sum := s.lattice.New()
	for _, delta := range append(deltas, state) {
		must(sum.Join(delta))
	}
	return sum.State(), past, nil
}

func (s *partySilo) Lineage(position uint64) grant.Lineage {
	return grant.Lineage{{Era: s.epoch + 1, Position: position}}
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

// overtake lets a push arrive while the notary reads.
func (s *partySilo) overtake() {
	if g := pick(s.r, s.friendDevices); g.visit != nil && len(g.visit.up) > 0 {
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

	for _, a := range s.push(author, h).Sequences {
		if a.Stop != 0 {
			stopped[a.Sequence] = errPartyDenied
		}
	}

	return stopped, nil
}
