package device

import (
	"bytes"
	"cmp"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The silos of a world: the real ledger, two replicas, and a gateway that is played.

type replica struct {
	state wire.Object
	more  map[wire.ID]wire.Object // the other variables
	own   []byte
	pos   uint64
	queue []commit.Delta // from the ledger, or without a position from the other replica
}

type simSession struct {
	device   *simDevice
	replica  *replica
	mark     func() *Past // nil at a silo of an earlier release
	ended    bool
	up       [][]byte
	down     [2][][]byte // changes, and answers to fetches
	held     map[wire.ID]bool
	follows  Follow
	old      bool // the silo knows no groups
	inFlight *commit.HandIn
	probing  bool
	fetches  []*Fetch

	fed, caughtUpAt int        // how many steps its silo has applied, and had when it caught up last
	step            commit.Fed // the last of them
}

func (w *world) ledgerConfig(leads bool) commit.Config {
	return commit.Config{
		Object: func(wire.ID) wire.Object { return w.lattice.New() },
		EffectAs: func(_ wire.ID, own, op []byte, n *crdt.Naming) ([]byte, []byte, error) {
			looks := w.subject.builds && n.Became == nil // for the ids of a change that has failed
			if w.mutated.untranslated {
				n.Became = nil
			}

			delta, own, err := w.lattice.EffectAs(commit.Actor, own, op, n)
			if id, _ := untrace(op); leads && err == nil && !looks {
				w.require(w.applied&id == 0, "the ledger applies change %d twice", bits.TrailingZeros32(uint32(id)))
				w.resubmitted += bits.OnesCount32(uint32(w.everApplied & id))
				w.applied, w.everApplied = w.applied|id, w.everApplied|id
			}

			return delta, own, err
		},
	}
}

func (s *simSession) send(lane int, m Message) {
	if s.mark != nil && (len(m.Deltas) > 0 || m.Handed != nil || m.Cut != nil) {
		m.Past = s.mark()
	}
	if !s.ended {
		s.down[lane] = append(s.down[lane], m.Append(nil))
	}
}

func (w *world) stateAt(r *replica, id wire.ID) wire.Object {
	if id == w.id {
		return r.state
	}

	if r.more == nil {
		r.more = map[wire.ID]wire.Object{}
	}
	if r.more[id] == nil {
		r.more[id] = w.lattice.New()
	}

	return r.more[id]
}

func (w *world) join(r *replica, id wire.ID, delta []byte) {
	if len(delta) == 0 {
		return
	}

	novelty := must(w.stateAt(r, id).Join(delta))
	if state := w.stateAt(r, id).(*tracedState); w.mutated.groups && w.isLikeNew(state.inner) {
		w.moot |= state.ids
	}

	for _, s := range w.sessions {
		switch f := s.follows; {
		case s.replica != r || len(novelty) == 0:
		case s.held[id]:
			w.catchUp(s, id)
			s.flush(Message{Deltas: []commit.Delta{{Variable: id, Bytes: novelty}}})
		case f.Number != 0 && Under(id, f.Prefix) && !w.mutated.unnamed:
			s.send(0, Message{Listed: &Listed{Prefix: f.Prefix, Number: f.Number, Keys: []string{id.Key()}}})
		}
	}
}

func (w *world) hear(s *simSession) {
	m := must(DecodeMessage(shift(&s.up)))
	if m.Past != nil && w.checkMarks(m.Past) != Same {
		w.disconnect(s.device)
		return
	}

	if m.HandIn != nil {
		w.require(s.inFlight == nil, "two pushes at a time")
		s.inFlight = m.HandIn
		s.probing = m.AskTombstone
	}

	for _, id := range m.Release {
		delete(s.held, id)
	}

	if m.Fetch != nil {
		s.fetches = append(s.fetches, m.Fetch)
	}

	for _, f := range m.Follows {
		w.list(s, f)
	}

	if m.AskTime {
		s.send(0, Message{Now: w.now})
	}
}

func (w *world) serve(s *simSession) {
	f := shift(&s.fetches)
	done := &Fetched{Number: f.Number}
	if s.held == nil {
		s.held = map[wire.ID]bool{}
	}

	for _, want := range f.Wants {
		id := want.Variable
		state := w.stateAt(s.replica, want.Variable)
		if id.Key() == "new" && !w.createdAt {
			done.Problems = append(done.Problems, Problem{Variable: id, Denied: true})
		} else {
			s.held[id] = true
			if want.Hash != state.Hash() {
				for chunk := range must(state.Pieces(want.Digest, 0)) {
					s.send(1, Message{Deltas: []commit.Delta{{Variable: id, Bytes: chunk}}})
				}
			}
		}
	}

	for _, want := range f.Wants {
		w.catchUp(s, want.Variable)
	}

	s.send(1, Message{Fetched: done})
}

// push makes the ledger apply a push, or fail to. Either way the answer may report a failure.
func (w *world) push(s *simSession) {
	h := *s.inFlight
	s.inFlight = nil
	fault := w.r.IntN(12)
	if w.reliable {
		fault = 2
	}

	if fault == 0 {
		s.send(0, Message{Failed: "no majority"})
		return
	}

	h.Owner, h.Now = commit.OwnerOf("p"), w.now
	if w.mutated.forgetsCounts {
		h.Owner = commit.OwnerOf(fmt.Sprint(w.now))
	}

	later := w.holdBack(s, &h)
	if h.HasGroup() {
		w.announce()
	}

	sent := slices.Clone(h.Changes) // those that are denied lose their operations, and so their ids
	for i, c := range h.Changes {
		if id, _ := untrace(c.Op); w.denied&^w.deniedIndirectly&id != 0 && c.Grouped() && c.Sum%2 == 0 {
			MakeVoid(&h.Changes[i]) // the ledger finds that out when it has tried the rest of the group
		} else if w.denied&^w.deniedIndirectly&id != 0 {
			h.Changes[i].Op = nil
			h.Changes[i].Refusal = commit.CauseDenied
		} else if Void(&c) {
			h.Changes[i].Op, h.Changes[i].Refusal, h.Changes[i].Reason = nil, commit.CauseInvalid, ErrLost.Error()
		}
	}

	if w.subject.builds {
		w.admitEdits(h.Changes, sent)
	}

	pushAnswer := must(commit.DecodeHanded(w.apply(commit.EncodeEntry(h)).Reply))
	w.say("the ledger takes %d changes from %s: %+v", len(h.Changes), s.device.name, pushAnswer.Sequences)
	w.noteRefusals(sent, pushAnswer.Sequences)
	forked := slices.ContainsFunc(pushAnswer.Sequences, func(a commit.Answered) bool { return a.Stop == commit.CauseForked })
	w.require(!forked || !w.mutated.groups || w.aged || w.lostEpoch != 0, "%s pushes a group with a gap", s.device.name)
	pushAnswer.Sequences = append(pushAnswer.Sequences, later...)

	for i, d := range pushAnswer.Deltas {
		w.catchUp(s, d.Variable)
		if !s.held[d.Variable] {
			pushAnswer.Deltas[i].Bytes = nil
		}
	}

	answer := Message{Handed: &pushAnswer}
	if s.probing && !w.mutated.noTombstones {
		answer.Tombstone = new(pick(w.r, []*commit.Ledger{w.ledger, w.follower}).Tombstone(h.Owner, h.Device))
	}
	if fault == 1 {
		answer = Message{Failed: "in doubt"}
	}

	s.send(0, answer)
}

// noteRefusals remembers refusals, which a device may hear of late or never.
func (w *world) noteRefusals(changes []commit.Change, answers []commit.Answered) {
	for _, a := range answers {
		for _, c := range changes {
			if r, refused := a.Receipt.Refused(c.Number); refused && a.Sequence == c.Sequence() {
				id, _ := untrace(c.Op)
				w.refusedEver |= id
				if r.Cause == commit.CauseTooOld {
					w.tooOld |= id
				}
			}
		}
	}
}

func (w *world) apply(entry []byte) commit.Result {
	pos := w.ledger.Pos() + 1
	applied, everApplied := w.applied, w.everApplied
	result := w.ledger.Apply(pos, entry)
	w.follower.Apply(pos, entry)
	w.require(w.ledger.Hash() == w.follower.Hash(), "the ledgers differ")

	var made []commit.Delta
	w.ledger.Drain(func(d commit.Delta) {
		of, _ := untrace(d.Bytes)
		made = append(made, commit.Delta{Variable: d.Variable, Bytes: d.Bytes})
		applied = applied | of
	})

	if made == nil {
		made = []commit.Delta{{}}
	}

	made[len(made)-1].Pos = pos
	if w.mutated.groups || w.subject.builds { // the rest was only tried
		w.applied, w.everApplied = applied, everApplied|applied
	}

	for _, r := range w.replicas {
		r.queue = append(r.queue, made...)
	}

	if w.r.IntN(8) == 0 {
		w.follower = commit.NewLedger(w.ledgerConfig(false))
		ok(w.follower.Restore(bytes.NewReader(snapshotOf(w.ledger))))
	}

	return must(commit.DecodeResults(result))[0]
}

func snapshotOf(l *commit.Ledger) []byte {
	var b bytes.Buffer
	s := l.Snapshot()
	defer s.Release()
	ok(s.Write(&b))
	return b.Bytes()
}

// age lets all devices stay away until the ledger has forgotten them.
func (w *world) age() {
	w.say("all are forgotten")
	for _, d := range w.devices {
		w.disconnect(d)
	}

	for _, s := range w.sessions {
		if s.inFlight == nil {
			continue
		}

		for _, c := range s.inFlight.Changes {
			id, _ := untrace(c.Op)
			w.overdue |= id
		}
	}

	for until := w.now + int64(commit.DeviceTime+60*24*time.Hour); w.now < until; w.now += int64(29 * 24 * time.Hour) {
		w.apply(commit.EncodeEntry(commit.HandIn{Now: w.now}))
	}

	for _, r := range w.replicas { // or those entries would take all the steps
		for len(r.queue) > 0 {
			w.replicate(r)
		}
	}

	w.aged = true
}

func (w *world) replicate(r *replica) {
	d := shift(&r.queue)
	r.pos = max(r.pos, d.Pos)
	w.join(r, cmp.Or(d.Variable, w.id), d.Bytes)
}
