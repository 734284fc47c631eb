package crdt

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"unsafe"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
	"github.com/martinelli-go/martinelli/crdt/meter"
)

// This file is the lattice of one key of a merging map; see NewMergingMap. It works on encoded fields, so all builds merge in the
// same way, regardless of which fields they know. "A Set" is a write of the key's whole value (RegisterMap.Set), and an update is
// a write of some of its fields.
//
// A record has one last-writer-wins register for the Set or the removal, and one more for each updated field of each Set. An
// update becomes obsolete, and is dropped, once the first register is later than the Set that the update refers to, or later than
// the update itself. That register only grows, so an obsolete update stays obsolete, and dropping it commutes with joins.
//
// The timestamp of a Set cannot identify it. The ledger lowers the timestamp of a device whose clock is ahead, and raises that
// of a transaction, after the writer may have updated the record. So a Set is identified by a hash, which does not change.

// RecordID identifies the Set that has created a record of a merging map. Each update of a field carries it, so that the
// update has no effect on a record that a later Set stores under the same key.
//
// The timestamp of the Set would not be enough, because the ledger may adjust it later, for example if a device's clock is
// ahead. So the id also has a hash, which never changes.
type RecordID struct {
	// Timestamp is the timestamp of the Set, as the reader saw it.
	Timestamp int64
	// Hash covers the value of the Set, and the timestamp that it was prepared with. It is never 0.
	Hash uint64
}

// hashOfSet returns RecordID.Hash. It is cryptographic, so that a writer cannot give two values the same id.
func hashOfSet(prepared int64, value []byte) uint64 {
	sum := sum256(binary.LittleEndian.AppendUint64(slices.Clip(value), uint64(prepared)))
	return max(1, binary.LittleEndian.Uint64(sum[:]))
}

// fieldUpdate is the last write of one field of one Set.
type fieldUpdate struct {
	FieldValue
	recordID RecordID
	stamp    stamp
}

// compareTargets orders updates by what they write to. The field comes first.
func compareTargets(a, b fieldUpdate) int {
	return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.recordID.Hash, b.recordID.Hash), cmp.Compare(a.recordID.Timestamp, b.recordID.Timestamp))
}

func (u fieldUpdate) winsOver(o fieldUpdate) bool {
	return cmp.Or(u.stamp.compare(o.stamp), strings.Compare(u.Bytes, o.Bytes)) > 0
}

// recordHistory is the data that an entry of a merging map has besides its stamp (timestamp and replica id) and its value. It is
// immutable.
type recordHistory struct {
	hash    uint64        // of the Set; 0 if there is none
	updates []fieldUpdate // sorted by compareTargets; none is obsolete
}

// hasUpdates reports whether there are updates. h may be nil.
func (h *recordHistory) hasUpdates() bool { return h != nil && len(h.updates) > 0 }

// latest returns the greatest of timestamp and the timestamps of the updates. h may be nil.
func (h *recordHistory) latest(timestamp int64) int64 {
	if h != nil {
		for _, u := range h.updates {
			timestamp = max(timestamp, u.stamp.timestamp)
		}
	}

	return timestamp
}

// record is the state of one key.
type record struct {
	stamp stamp // of the Set or the removal
	live  bool
	base  []byte // the fields of the Set that no update has replaced
	recordHistory
}

// onlyUpdates returns a record that has neither a Set nor a removal.
func onlyUpdates(updates ...fieldUpdate) record {
	return record{stamp: stamp{timestamp: noStamp}, recordHistory: recordHistory{updates: updates}}
}

// history returns the recordHistory that an entry stores for r, or nil for a removal without updates.
func (r record) history() *recordHistory {
	if !r.live && len(r.updates) == 0 {
		return nil
	}
	return &recordHistory{r.hash, r.updates}
}

// obsoletes reports whether r's Set or removal is later than u, or than the Set that u refers to.
func (r record) obsoletes(u fieldUpdate) bool {
	return min(u.recordID.Timestamp, u.stamp.timestamp) < r.stamp.timestamp
}

// owns reports whether u is an update of r's Set.
func (r record) owns(u fieldUpdate) bool { return u.recordID.Hash == r.hash }

// effectiveUpdates returns the last update of each field of r's Set, by field number. A field may have several, if their writers
// saw the Set with different timestamps.
func (r record) effectiveUpdates() []fieldUpdate {
	last := make([]fieldUpdate, 0, len(r.updates))
	for _, u := range r.updates {
		switch n := len(last) - 1; {
		case !r.owns(u):
		case n < 0 || last[n].Number != u.Number:
			last = append(last, u)
		case u.winsOver(last[n]):
			last[n] = u
		}
	}

	return last
}

// assemble returns the encoding of the value that readers see.
func (r record) assemble() []byte {
	updates := r.effectiveUpdates()
	if len(updates) == 0 {
		return r.base
	}

	message := slices.Clip(r.base)
	for _, u := range updates {
		message = append(message, u.Bytes...)
	}

	return sortFields(message)
}

// join returns the join of r and delta, and the join of those parts of delta that r lacks. changed is false if there are none.
func (r record) join(delta record) (joined, novelty record, changed bool) {
	precedence := cmp.Or(delta.stamp.compare(r.stamp), cmp.Compare(delta.hash, r.hash))
	joined = r
	if precedence > 0 {
		joined = delta
	}

	isNew := func(u fieldUpdate) bool {
		index, found := slices.BinarySearchFunc(r.updates, u, compareTargets)
		return !joined.obsoletes(u) && (!found || u.winsOver(r.updates[index]))
	}

	fresh := filterUpdates(delta.updates, isNew)
	all := slices.Concat(fresh, filterUpdates(r.updates, func(u fieldUpdate) bool { return !joined.obsoletes(u) }))
	order.StableBy(all, compareTargets)
	joined.updates = slices.CompactFunc(all, func(a, b fieldUpdate) bool { return compareTargets(a, b) == 0 })

	effective := joined.effectiveUpdates()
	joined.base = withoutFields(joined.base, effective)
	if precedence == 0 { // Both have the same Set. One copy may lack more fields, if it came from split.
		deltaBase := withoutFields(delta.base, effective)
		precedence = compareCompleteness(deltaBase, joined.base)
		if precedence > 0 {
			joined.base = deltaBase
		}
	}

	if precedence <= 0 && !slices.ContainsFunc(fresh, delta.owns) {
		return joined, onlyUpdates(fresh...), len(fresh) > 0
	}

	// The Set is sent with all its updates, because it lacks the fields that they have replaced.
	novelty = delta
	novelty.updates = filterUpdates(delta.updates, func(u fieldUpdate) bool { return delta.owns(u) || isNew(u) })
	return joined, novelty, true
}

func filterUpdates(updates []fieldUpdate, keep func(fieldUpdate) bool) (matching []fieldUpdate) {
	for _, u := range updates {
		if keep(u) {
			matching = append(matching, u)
		}
	}

	return matching
}

// parts returns one record for each update of another Set, and then the Set or the removal with its own updates.
func (r record) parts() (all []record) {
	for _, u := range r.updates {
		if !r.owns(u) {
			all = append(all, onlyUpdates(u))
		}
	}

	r.updates = filterUpdates(r.updates, r.owns)
	if r.live || r.stamp != onlyUpdates().stamp {
		all = append(all, r)
	}

	return all
}

// split is like parts, but also returns a separate record for each update of r's own Set.
func (r record) split() (all []record) {
	for _, u := range r.updates {
		all = append(all, onlyUpdates(u))
	}
	r.updates = nil
	return append(all, r.parts()...)
}

// append appends the fields of message MergingMap.Entry that follow the key.
func (r record) append(b []byte) []byte {
	b = r.stamp.append(b)
	if r.live {
		b = appendFixed64(appendBytes(b, 4, r.base), 5, r.hash)
	}

	for _, u := range r.updates {
		b = appendNested(b, 6, func(b []byte) []byte {
			b = u.recordID.append(u.stamp.append(b))
			return u.FieldValue.append(b)
		})
	}

	return b
}

func (id RecordID) append(b []byte) []byte {
	b = appendUint(b, 4, zigzag(id.Timestamp))
	if id.Hash == 0 {
		return b
	}
	return appendFixed64(b, 5, id.Hash)
}

// updateBytes is the memory that an updated field takes besides its bytes, as reported to package meter, which limits the memory
// for decoding untrusted input.
const updateBytes = 256

// record reads what record.append has written. It calls meterPart with each part of a record that has updates.
func (r *reader) record(meterPart func([]byte)) (rec record) {
	meter.Take(r.b, 1, unsafe.Sizeof(rec.recordHistory))
	for r.next(6) {
		switch r.num {
		case 2:
			rec.stamp.timestamp = unzigzag(r.uint())
		case 3:
			rec.stamp.actor = Actor(r.uint())
		case 4:
			rec.live = true
			rec.base = r.fields()
			if r.required(5, "the id of the record") {
				rec.hash = r.recordHash()
			}
		case 6:
			in := reader{message: "MergingMap.Update", b: r.bytes()}
			u := in.fieldUpdate(meterPart)
			r.inner(&in)

			if n := len(rec.updates); rec.obsoletes(u) || n > 0 && compareTargets(rec.updates[n-1], u) >= 0 {
				r.fail("an update is void, or not in order")
			}

			rec.updates = push(r, rec.updates, u, 16)
		}
	}

	if effective := rec.effectiveUpdates(); r.err == nil && len(effective) > 0 {
		meter.Take(r.b, len(r.b), 4) // the copies that checking and assembling the record make
		meterPart(rec.base)
		if string(withoutFields(rec.base, effective)) != string(rec.base) {
			r.fail("the value has a field that an update has replaced, or its fields are not in order")
		}
	}

	return rec
}

func (r *reader) fieldUpdate(meterPart func([]byte)) (u fieldUpdate) {
	for r.next() {
		switch r.num {
		case 2:
			u.stamp.timestamp = unzigzag(r.uint())
		case 3:
			u.stamp.actor = Actor(r.uint())
		case 4:
			u.recordID.Timestamp = unzigzag(r.uint())
		case 5:
			u.recordID.Hash = r.recordHash()
		case 6:
			u.FieldValue = r.fieldValue(meterPart)
		}
	}

	if u.recordID.Hash == 0 || u.Number == 0 {
		r.fail("an update needs a record and a field")
	}

	return u
}

func (r *reader) recordHash() uint64 {
	hash := r.fixed64()
	if hash == 0 {
		r.fail("the id of a record is zero")
	}
	return hash
}
