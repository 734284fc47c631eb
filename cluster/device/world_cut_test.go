package device

import (
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The part of the played gateway that sends whole groups. The ledger at each session's silo lags by itself.

var simRecord = commit.StateKey{Grain: wire.NewID("grouped", ""), State: wire.PlaceState}

// announce comes before the ledger gets a group.
func (w *world) announce() {
	if len(w.steps) > 0 {
		return
	}

	w.ledger.Feed(simRecord, func(s commit.Fed) { w.steps = append(w.steps, s) })
	record := commit.Write{Key: simRecord, Value: []byte(Kinds("").With(w.id.Kind()))}
	attempt := commit.Attempt{ID: commit.ID{Client: w.apply(commit.EncodeEntry(commit.Register{})).Client, Seq: 1}, N: 1}
	result := w.apply(commit.EncodeEntry(commit.Decision{Attempt: attempt, Reads: []commit.Read{{Key: simRecord}}, Writes: []commit.Write{record}}))
	w.require(len(w.steps) == 1, "the ledger does not tell of its record: %+v", result)

	for _, s := range w.sessions {
		w.catchUp(s, w.id)
	}
}

// feed sends the next entry of the ledger.
func (w *world) feed(s *simSession) {
	step := w.steps[s.fed]
	f := s.follows
	var m Message
	named := &Listed{Prefix: f.Prefix, Number: f.Number, Again: step.Gap}

	for _, key := range simKeys {
		if step.Gap && s.held[w.key(key)] {
			m.Stale = append(m.Stale, w.key(key))
		}
	}

	for _, d := range step.Deltas {
		switch {
		case s.held[d.Variable] && w.r.IntN(16) == 0: // the backlog is full
			m.Stale = append(m.Stale, d.Variable)
		case s.held[d.Variable]:
			m.Deltas = append(m.Deltas, d)
		case Under(d.Variable, f.Prefix):
			named.Keys = append(named.Keys, d.Variable.Key())
		}
	}

	if f.Number != 0 && (named.Again || named.Keys != nil) && !w.mutated.unnamed {
		s.send(0, Message{Listed: named})
	}

	s.fed = s.fed + 1
	s.step = step
	if len(m.Deltas)+len(m.Stale)+len(named.Keys) > 0 {
		s.flush(m)
	}
}

func (s *simSession) flush(m Message) {
	if s.fed > 0 {
		m.Cut = &Cut{Position: s.step.Group, Grouped: Kinds(s.step.Record)}
	}
	s.send(0, m)
}

// catchUp sends the rest of all groups that a replica may have shown of a variable.
func (w *world) catchUp(s *simSession, id wire.ID) {
	if len(w.steps) == 0 || !Kinds(w.steps[0].Record).Has(id) {
		return
	}

	for s.fed < len(w.steps) && (s.fed == 0 || !w.mutated.unchecked) {
		w.feed(s)
	}

	if s.caughtUpAt != s.fed {
		s.caughtUpAt = s.fed
		s.flush(Message{})
	}
}
