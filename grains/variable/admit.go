package variable

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Admission is the check of a write against a replica's state before the write takes effect; see [crdt.Admission]. It keeps
// one writer from making the writes of others fail or vanish. Package host calls Admit with the variable locked, and then
// Skip before it mints dots. AdmitBlock checks the operations of a client's atomic block against each other. admitSet and
// admitMap are the checks that set_engine.go and map_engine.go plug in.
//
// The caller says in the crdt.Admission whether the writer is not trusted (Stranger), and whether a device has prepared the
// write (Handed). A check answers in the same struct. Refused is the verdict, and the fault Hopeless means that no other
// replica would admit the write either. Changed says that the check has corrected the operation. Work counts its cost. Mints
// notes the highest dot of this replica that the state has seen, which the host then passes to Skip.

// errPanics replaces the value of a panic. Its text is the same on all silos, because the ledger stores it.
var errPanics = errors.New("the operation makes its type panic")

// Admit checks an operation against the state, and prepares it as Prepare does. The verdict is in a.Refused afterwards. The
// error is for an operation that cannot be decoded, or for a stranger's operation that makes the type panic.
func (o *object[L, O]) Admit(op []byte, a *crdt.Admission) (prepared []byte, err error) {
	if a.Stranger {
		defer func() {
			if recover() != nil {
				prepared = nil
				err = errPanics
			}
		}()

		if err := refuseNaN(o.of.values, op); err != nil {
			a.Refuse(crdt.Hopeless, "%v", err)
			return op, nil
		}
	}

	// A plain operation observes nothing, so there is nothing to check or prepare. It only needs a new dot.
	if set, ok := any(o.value).(dotted); ok && o.Plain(op) {
		a.Mints(set.Context())
		return bytes.Clone(op), nil
	}

	return o.of.operations.admitted(o.value, op, a)
}

// admitted implements operations. It returns op unchanged if op is refused, or if a device has prepared it and it needs no
// correction.
func (r *typedOperations[L, D, O]) admitted(state L, op []byte, a *crdt.Admission) ([]byte, error) {
	o, err := r.ops.Decode(op)
	if err != nil {
		return nil, err
	}

	r.admit(o, state, a)
	if a.Stamps != nil {
		a.Refused = nil // the state has only some deltas of the variable, so the verdict means nothing
	}

	if a.Refused != nil || a.Handed && !a.Changed {
		return op, nil
	}

	if !a.Handed {
		o = r.prepare(state, o, a.Now)
	}

	scratch := wire.NewScratch()
	return scratch.Copy(r.ops.Append(scratch.Bytes(), o)), nil
}

// minter decodes the minter in an actor's own record. For a type with closeGaps that record is a keptRecord, and otherwise
// the minter alone.
func (t *typed[L, O]) minter(actor crdt.Actor, own []byte) (crdt.Minter, error) {
	if t.closeGaps == nil {
		return decodeMinter(actor, own)
	}

	var r keptRecord
	if err := takeKeptRecord(own, &r); err != nil {
		return crdt.Minter{}, err
	}

	return decodeMinter(actor, r.minter)
}

// Minted returns the counter of an actor's last dot, from its own record. For a type without dots the result means nothing.
func (t *typed[L, O]) Minted(actor crdt.Actor, own []byte) uint64 {
	m, err := t.minter(actor, own)
	if err != nil {
		return 0
	}
	return m.Next
}

// Skip returns an actor's own record, changed so that its next dot is above last. A removal may have named dots before they
// were minted, and an addition with such a dot would count as removed.
func (t *typed[L, O]) Skip(actor crdt.Actor, own []byte, last uint64) ([]byte, error) {
	if last == 0 {
		return own, nil
	}

	m, err := t.minter(actor, own)
	if err != nil || m.Next >= last {
		return own, err
	}

	m.Next = last
	if t.closeGaps == nil {
		return m.Append(nil), nil
	}

	k, err := decodeKept(t.states, actor, own)
	if err != nil {
		return nil, err
	}

	k.minter = m
	return k.append(t.states), nil
}

var errBeyondBlock = errors.New("a change removes what its atomic block has not added: make it from what the block reads")

// AdmitBlock refuses the operations of one atomic block if one of them has observed more dots of an earlier one than that
// has made. The ledger would take those for dots that it makes later, and the additions that get them would count as
// removed.
//
// Until the commit, a block's dots are provisional. Each operation has a name, which is a multiple of crdt.BlockDots, and
// its dots are the counters of crdt.BlockActor after that name. A first pass collects the provisional dots that each
// operation has observed, which Admit reports in Admission.Block. If there are any, a second pass applies the operations in
// order, on trial, to learn the last dot of each. The ledger translates such dots only in drafts, and only those of an earlier
// operation. So other dots, and those of a crdt.SetOp, do no harm and pass.
func (t *typed[L, O]) AdmitBlock(ops [][]byte) (err error) {
	defer func() {
		if recover() != nil {
			err = errPanics
		}
	}()

	empty := t.New().(*object[L, O])
	observed := make([]crdt.Context, len(ops))
	for i, op := range ops {
		a := &crdt.Admission{Handed: true}
		_, _ = empty.Admit(op, a) // the ledger refuses what it cannot read
		observed[i] = a.Block
	}

	if !slices.ContainsFunc(observed, func(c crdt.Context) bool { return !c.IsEmpty() }) {
		return nil
	}

	var names wire.ChangeNames
	var own []byte
	last := map[uint64]uint64{} // the last dot of each change
	for i, op := range ops {
		for r := range observed[i].Runs() {
			if to, made := last[(r.From-1)/crdt.BlockDots*crdt.BlockDots]; made && r.To > to {
				return errBeyondBlock
			}
		}

		name := names.Next(op)
		last[name] = name
		if _, newOwn, err := t.EffectAfter(crdt.BlockActor, own, op, inBlock{empty, name}); err == nil {
			m, _ := t.minter(crdt.BlockActor, newOwn) // it was just encoded
			own = newOwn
			last[name] = max(name, m.Next)
		}
	}

	return nil
}

// observable is a set whose operations observe dots.
type observable interface {
	dotted
	AdmitObserved([]crdt.Dot, wire.Codec[encoding], *crdt.Admission) []string
}

// maxCompared bounds the work of comparing fields for one operation.
const maxCompared = 1 << 16

// workOf is what it costs to compare each of some encoded elements once.
func workOf(elements []string) (n int) {
	for _, e := range elements {
		n += 1 + len(e)/512
	}
	return n
}

// admitSet checks an operation on a set. mints says that the operation needs new dots.
//
// An operation that a device has prepared lists the dots that it removes. These may belong only to the elements that it
// names, because hooks and rules see only the names. So admitSet looks up the elements of those dots (ended), drops each
// that the operation names, and refuses if any is left. Other operations get their observed dots from the replica, and need
// no such check.
func admitSet(op crdt.SetOp[string], s observable, elemType *elementType, mints bool, a *crdt.Admission) {
	if mints {
		a.Mints(s.Context())
	}

	if !a.Handed || !a.Stranger {
		return
	}

	ended := s.AdmitObserved(op.Observed, elemType.codec, a)
	if len(ended) == 0 {
		return
	}

	a.Work += workOf(ended) // they were encoded
	removes, mask := unmarked(op.Remove)
	named := slices.Compact(slices.Sorted(slices.Values(slices.Concat(op.Add, removes))))

	// dropNamed takes out of ended all elements that a build with that mask means by one of the names.
	dropNamed := func(mask string, names ...string) {
		a.Work += workOf(ended)
		found := map[string]bool{}
		meant := elemType.meant(mask, slices.Values(ended), names)
		for _, b := range names {
			if same := meant(b); len(same) > 0 && !found[same[0]] {
				for _, e := range same {
					found[e] = true
				}
			}
		}

		ended = slices.DeleteFunc(ended, func(e string) bool { return found[e] })
	}

	dropNamed("", named...)
	if elemType.differs(mask) { // the device's build knows other fields
		dropNamed(mask, removes...)
	}

	// Earlier releases send no mask, and may lack fields too. So each named element serves as a mask itself: it has the
	// fields that are set in it. What is left when the work exceeds its bound is refused.
	for i, most := 0, a.Work+maxCompared; !elemType.scalar && i < len(named) && len(ended) > 0 && a.Work < most; i++ {
		dropNamed(named[i], named[i])
	}

	if len(ended) > 0 {
		a.Refuse(crdt.Hopeless, "the change removes an element that it does not name: read the variable, and make the change again")
	}
}

// admitMap has the admission compare the timestamp of each write in op with the timestamp that the map has for that key. It
// refuses a write that would lose against a value whose time is ahead of the clock.
func admitMap(op mapOp, m *encodedMap, key wire.Codec[encoding], a *crdt.Admission) {
	writes := func(encoded string, at int64) (held int64) {
		if k, err := key.Decode([]byte(encoded)); err == nil {
			held, _ = m.Timestamp(k)
		}
		a.Writes(at, held)
		return held
	}

	for _, e := range op.Set {
		writes(e.Key, e.Timestamp)
	}

	for _, e := range op.Remove {
		writes(e.Key, e.Timestamp)
	}

	for _, u := range op.Update {
		// The replica stamps an update above the record that it names. A stranger must not choose a time that way. The ledger
		// bounds the timestamps of devices itself.
		held := writes(u.Key, u.Timestamp)
		if a.Stranger && !a.Handed && u.Record.Timestamp > max(held, a.Now+int64(crdt.DefaultMaxDrift+time.Millisecond)) {
			a.Refuse(crdt.Unseen, "the update names a record that is dated in the future, and is not known here: read it, and make the change again")
		}
	}
}
