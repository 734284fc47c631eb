package variable

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Admission is the check of a write against a replica's state before the write takes effect; see [crdt.Admission]. It keeps one
// writer from making the writes of others fail or vanish. Package host calls Admit with the variable locked, and then calls Skip
// before it mints (allocates) dots. AdmitBlock checks the operations of a client's transaction against each other. admitSet and
// admitMap are the checks that set_impl.go and map_impl.go plug in.
//
// The caller specifies in the crdt.Admission whether the writer is untrusted (Stranger), and whether a device has prepared and
// pushed the write (Handed). A check returns its results in the same struct. Refused holds the reason if the write is refused,
// and the fault Hopeless means that no other replica would admit the write either. Changed reports that the check has corrected
// the operation. Work counts the cost of the check. Mints records the highest dot of this replica that the state has seen, which
// the host then passes to Skip.

// errTypePanicked replaces the value of a panic. Its text is the same on all silos, because the ledger stores it.
var errTypePanicked = errors.New("the operation makes its type panic")

// Admit checks an operation against the state, and prepares it as Prepare does. It stores a refusal in a.Refused. It returns an
// error if the operation cannot be decoded, or if an untrusted writer's operation makes the type panic.
func (o *object[L, O]) Admit(op []byte, a *crdt.Admission) (prepared []byte, err error) {
	if a.Stranger {
		defer func() {
			if recover() != nil {
				prepared = nil
				err = errTypePanicked
			}
		}()

		if err := refuseNaN(o.lattice.values, op); err != nil {
			a.Refuse(crdt.Hopeless, "%v", err)
			return op, nil
		}
	}

	// If object.Plain returns true, the operation observes nothing, so there is nothing to check or prepare. It only needs a new dot.
	if set, ok := any(o.value).(dottedState); ok && o.Plain(op) {
		a.Mints(set.Context())
		return bytes.Clone(op), nil
	}

	return o.lattice.operations.admitEncoded(o.value, op, a)
}

// admitEncoded implements operations. It returns op unchanged if op is refused, or if a device has prepared it and it needs no
// correction.
func (r *typedOperations[L, D, O]) admitEncoded(state L, op []byte, a *crdt.Admission) ([]byte, error) {
	decodedOp, err := r.ops.Decode(op)
	if err != nil {
		return nil, err
	}

	r.admit(decodedOp, state, a)
	if a.Stamps != nil {
		a.Refused = nil // this pass only visits timestamps, and the state has only some deltas of the variable, so a refusal is meaningless
	}

	if a.Refused != nil || a.Handed && !a.Changed {
		return op, nil
	}

	if !a.Handed {
		decodedOp = r.prepare(state, decodedOp, a.Now)
	}

	scratch := wire.NewScratch()
	return scratch.Copy(r.ops.Append(scratch.Bytes(), decodedOp)), nil
}

// minter decodes the minter in an actor's writer state, its private data about the variable (see doc.go). For a type with
// closeGaps the writer state is encoded as a storedOwnRecord, and otherwise it is just the minter.
func (t *typedLattice[L, O]) minter(actor crdt.Actor, writerState []byte) (crdt.Minter, error) {
	if t.closeGaps == nil {
		return decodeMinter(actor, writerState)
	}

	var record storedOwnRecord
	if err := consumeStoredOwnRecord(writerState, &record); err != nil {
		return crdt.Minter{}, err
	}

	return decodeMinter(actor, record.minter)
}

// Minted returns the counter of an actor's last dot, from its writer state. For a type without dots the result is meaningless.
func (t *typedLattice[L, O]) Minted(actor crdt.Actor, writerState []byte) uint64 {
	m, err := t.minter(actor, writerState)
	if err != nil {
		return 0
	}
	return m.Next
}

// Skip returns an actor's writer state, changed so that its next dot is above last. A removal may have named dots before they
// were minted, and an addition with such a dot would count as removed.
func (t *typedLattice[L, O]) Skip(actor crdt.Actor, writerState []byte, last uint64) ([]byte, error) {
	if last == 0 {
		return writerState, nil
	}

	m, err := t.minter(actor, writerState)
	if err != nil || m.Next >= last {
		return writerState, err
	}

	m.Next = last
	if t.closeGaps == nil {
		return m.Append(nil), nil
	}

	record, err := decodeWriterState(t.states, actor, writerState)
	if err != nil {
		return nil, err
	}

	record.minter = m
	return record.append(t.states), nil
}

var errRemovesUnmintedDots = errors.New("a change removes what its transaction has not added: base the change on what the transaction reads")

// AdmitBlock checks the operations of one transaction. It refuses them if an operation has observed more dots of an earlier
// operation than that operation has minted. The ledger would translate the excess into dots that it mints later, and the
// additions that get those dots would count as removed.
//
// Until the commit, a transaction's dots are provisional. Each operation has a numeric id, which is a multiple of
// crdt.BlockDots, and its dots are the counters of crdt.BlockActor that follow that number. A first pass collects the provisional
// dots that each operation has observed, which Admit reports in Admission.Block. If there are any, a second pass applies the
// operations in order, as a dry run, to find the last dot of each. The ledger translates provisional dots only in drafts
// (draft_lattice.go), and only if they belong to an earlier operation. So other dots, and the dots in a crdt.SetOp, are harmless
// and pass the check.
func (t *typedLattice[L, O]) AdmitBlock(ops [][]byte) (err error) {
	defer func() {
		if recover() != nil {
			err = errTypePanicked
		}
	}()

	empty := t.New().(*object[L, O])
	observed := make([]crdt.Context, len(ops))
	for i, op := range ops {
		a := &crdt.Admission{Handed: true}
		_, _ = empty.Admit(op, a) // the ledger refuses operations that it cannot decode
		observed[i] = a.Block
	}

	if !slices.ContainsFunc(observed, func(c crdt.Context) bool { return !c.IsEmpty() }) {
		return nil
	}

	var opIDs wire.ChangeNames
	var writerState []byte
	lastDots := map[uint64]uint64{} // the last dot of each operation, by the operation's id (wire.ChangeNames)
	for i, op := range ops {
		for run := range observed[i].Runs() {
			if lastDot, exists := lastDots[(run.From-1)/crdt.BlockDots*crdt.BlockDots]; exists && run.To > lastDot {
				return errRemovesUnmintedDots
			}
		}

		opID := opIDs.Next(op)
		lastDots[opID] = opID
		if _, newWriterState, err := t.EffectAfter(crdt.BlockActor, writerState, op, dryRunPast{empty, opID}); err == nil {
			m, _ := t.minter(crdt.BlockActor, newWriterState) // it was just encoded
			writerState = newWriterState
			lastDots[opID] = max(opID, m.Next)
		}
	}

	return nil
}

// observingSet is a set whose operations observe dots.
type observingSet interface {
	dottedState
	AdmitObserved([]crdt.Dot, wire.Codec[encoding], *crdt.Admission) []string
}

// maxComparisonWork bounds the work of comparing fields for one operation.
const maxComparisonWork = 1 << 16

// comparisonWork returns the cost of comparing each of the encoded elements once.
func comparisonWork(elements []string) (n int) {
	for _, e := range elements {
		n += 1 + len(e)/512
	}
	return n
}

// admitSet checks an operation on a set. mintsDots is true if the operation needs new dots.
//
// An operation that a device has prepared lists the dots that it removes. These dots must belong to elements that the operation
// names, because hooks and rules see only the named elements. So admitSet looks up the elements of those dots (affected), drops
// each element that the operation names, and refuses the operation if any element is left. Other operations get their observed
// dots from the replica, and need no such check.
func admitSet(op crdt.SetOp[string], s observingSet, elemType *elementType, mintsDots bool, a *crdt.Admission) {
	if mintsDots {
		a.Mints(s.Context())
	}

	if !a.Handed || !a.Stranger {
		return
	}

	affected := s.AdmitObserved(op.Observed, elemType.codec, a)
	if len(affected) == 0 {
		return
	}

	a.Work += comparisonWork(affected) // the cost of encoding them
	removes, mask := splitMask(op.Remove)
	named := slices.Compact(slices.Sorted(slices.Values(slices.Concat(op.Add, removes))))

	// dropNamed deletes from affected all elements that match one of the names in a build with the given field mask (mask.go).
	dropNamed := func(mask string, names ...string) {
		a.Work += comparisonWork(affected)
		found := map[string]bool{}
		match := elemType.matcher(mask, slices.Values(affected), names)
		for _, b := range names {
			if matches := match(b); len(matches) > 0 && !found[matches[0]] {
				for _, e := range matches {
					found[e] = true
				}
			}
		}

		affected = slices.DeleteFunc(affected, func(e string) bool { return found[e] })
	}

	dropNamed("", named...)
	if elemType.maskDiffers(mask) { // the device's build knows other fields
		dropNamed(mask, removes...)
	}

	// Earlier releases send no mask, and may lack fields too. So each named element also serves as a mask, which consists of the
	// fields that are set in it. If the work exceeds its limit, the remaining elements cause a refusal.
	for i, workLimit := 0, a.Work+maxComparisonWork; !elemType.scalar && i < len(named) && len(affected) > 0 && a.Work < workLimit; i++ {
		dropNamed(named[i], named[i])
	}

	if len(affected) > 0 {
		a.Refuse(crdt.Hopeless, "the change removes an element that it does not name: read the variable, and make the change again")
	}
}

// admitMap compares the timestamp of each write in op with the timestamp that the map has for that key. It refuses a write that
// would lose against a value whose timestamp is ahead of the clock.
func admitMap(op mapOp, m *encodedMap, keyCodec wire.Codec[encoding], a *crdt.Admission) {
	checkWrite := func(encoded string, timestamp int64) (storedTimestamp int64) {
		if k, err := keyCodec.Decode([]byte(encoded)); err == nil {
			storedTimestamp, _ = m.Timestamp(k)
		}

		// Writes checks a last-writer-wins write against the timestamp that it replaces.
		a.Writes(timestamp, storedTimestamp)
		return storedTimestamp
	}

	for _, e := range op.Set {
		checkWrite(e.Key, e.Timestamp)
	}

	for _, e := range op.Remove {
		checkWrite(e.Key, e.Timestamp)
	}

	for _, u := range op.Update {
		// The replica gives an update a timestamp above that of the record (the Set of a map with MergeFields) which the update
		// names. An untrusted writer must not be able to choose a timestamp that way. The ledger itself bounds the timestamps of
		// devices.
		storedTimestamp := checkWrite(u.Key, u.Timestamp)
		if a.Stranger && !a.Handed && u.Record.Timestamp > max(storedTimestamp, a.Now+int64(crdt.DefaultMaxDrift+time.Millisecond)) {
			a.Refuse(crdt.Unseen, "the update names a record that is dated in the future, and is not known here: read it, and make the change again")
		}
	}
}
