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

// This file is the lattice of one key of a merging map; see NewMergingMap. It works on encoded fields, so all builds merge
// alike, whichever fields they know.
//
// A record is a last-writer-wins register for the Set or the removal, and one more for each updated field of each Set. An update
// is void, and is dropped, once the first register is later than the Set that the update names, or than the update itself. That
// register only grows, so a void update stays void, and dropping it commutes with joins.
//
// The timestamp of a Set cannot identify it. The ledger lowers the timestamp of a device whose clock is ahead, and raises that
// of a transaction, after the writer may have updated the record. So a Set is identified by a hash, which does not change.

// RecordID identifies the Set that has created a record of a merging map. Each update of a field carries it, so that the
// update has no effect on a record that a later Set stores under the same key.
//
// The timestamp of the Set would not be enough, because the ledger may adjust it later, for example if a device's clock is
// ahead. So the id also has a hash, which never changes.
type RecordID struct {
	// Timestamp is that of the Set, as the reader saw it.
	Timestamp int64
	// Hash covers the value of the Set, and the timestamp that it was prepared with. It is never 0.
	Hash uint64
}

// hashOfSet returns RecordID.Hash. It is cryptographic, so that a writer cannot give two values one id.
func hashOfSet(prepared int64, value []byte) uint64 {
	sum := sum256(binary.LittleEndian.AppendUint64(slices.Clip(value), uint64(prepared)))
	return max(1, binary.LittleEndian.Uint64(sum[:]))
}

// fieldUpdate is the last write of one field of one Set.
type fieldUpdate struct {
	FieldValue
	of    RecordID
	stamp stamp
}

// compareTargets orders updates by what they write to. The field comes first.
func compareTargets(a, b fieldUpdate) int {
	return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.of.Hash, b.of.Hash), cmp.Compare(a.of.Timestamp, b.of.Timestamp))
}

func (u fieldUpdate) beats(o fieldUpdate) bool {
	return cmp.Or(u.stamp.compare(o.stamp), strings.Compare(u.Bytes, o.Bytes)) > 0
}

// recordHistory is what an entry of a merging map has besides its stamp and its value. It is never changed.
type recordHistory struct {
	hash    uint64        // of the Set; 0 if there is none
	updates []fieldUpdate // sorted by compareTargets; none is void
}

// updated says whether there are updates. h may be nil.
func (h *recordHistory) updated() bool { return h != nil && len(h.updates) > 0 }

// latest returns the greatest of at and the timestamps of the updates. h may be nil.
func (h *recordHistory) latest(at int64) int64 {
	if h != nil {
		for _, u := range h.updates {
			at = max(at, u.stamp.at)
		}
	}

	return at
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
	return record{stamp: stamp{at: noStamp}, recordHistory: recordHistory{updates: updates}}
}

// history returns what an entry keeps of r, nil for a plain tombstone.
func (r record) history() *recordHistory {
	if !r.live && len(r.updates) == 0 {
		return nil
	}
	return &recordHistory{r.hash, r.updates}
}

func (r record) voids(u fieldUpdate) bool { return min(u.of.Timestamp, u.stamp.at) < r.stamp.at }

// owns says whether u is an update of r's Set.
func (r record) owns(u fieldUpdate) bool { return u.of.Hash == r.hash }

// shown returns the last update of each field of r's Set, by field number. A field may have several, if their writers saw the
// Set with different timestamps.
func (r record) shown() []fieldUpdate {
	last := make([]fieldUpdate, 0, len(r.updates))
	for _, u := range r.updates {
		switch n := len(last) - 1; {
		case !r.owns(u):
		case n < 0 || last[n].Number != u.Number:
			last = append(last, u)
		case u.beats(last[n]):
			last[n] = u
		}
	}

	return last
}

// whole returns the encoding of the value that readers get.
func (r record) whole() []byte {
	shown := r.shown()
	if len(shown) == 0 {
		return r.base
	}

	whole := slices.Clip(r.base)
	for _, u := range shown {
		whole = append(whole, u.Bytes...)
	}

	return sortFields(whole)
}

// join returns the join of r and delta, and the join of those parts of delta that r lacks. changed is false if there are none.
func (r record) join(delta record) (joined, novelty record, changed bool) {
	wins := cmp.Or(delta.stamp.compare(r.stamp), cmp.Compare(delta.hash, r.hash))
	joined = r
	if wins > 0 {
		joined = delta
	}

	isNew := func(u fieldUpdate) bool {
		at, held := slices.BinarySearchFunc(r.updates, u, compareTargets)
		return !joined.voids(u) && (!held || u.beats(r.updates[at]))
	}

	fresh := filtered(delta.updates, isNew)
	all := slices.Concat(fresh, filtered(r.updates, func(u fieldUpdate) bool { return !joined.voids(u) }))
	order.StableBy(all, compareTargets)
	joined.updates = slices.CompactFunc(all, func(a, b fieldUpdate) bool { return compareTargets(a, b) == 0 })

	shown := joined.shown()
	joined.base = withoutFields(joined.base, shown)
	if wins == 0 { // Both have the same Set. One copy may lack more fields, if it has come from split.
		theirs := withoutFields(delta.base, shown)
		wins = compareFullness(theirs, joined.base)
		if wins > 0 {
			joined.base = theirs
		}
	}

	if wins <= 0 && !slices.ContainsFunc(fresh, delta.owns) {
		return joined, onlyUpdates(fresh...), len(fresh) > 0
	}

	// The Set travels with all its updates, because it lacks the fields that they have replaced.
	novelty = delta
	novelty.updates = filtered(delta.updates, func(u fieldUpdate) bool { return delta.owns(u) || isNew(u) })
	return joined, novelty, true
}

func filtered(updates []fieldUpdate, keep func(fieldUpdate) bool) (kept []fieldUpdate) {
	for _, u := range updates {
		if keep(u) {
			kept = append(kept, u)
		}
	}

	return kept
}

// parts returns each update of another Set by itself, and then the Set or the removal with its own updates.
func (r record) parts() (all []record) {
	for _, u := range r.updates {
		if !r.owns(u) {
			all = append(all, onlyUpdates(u))
		}
	}

	r.updates = filtered(r.updates, r.owns)
	if r.live || r.stamp != onlyUpdates().stamp {
		all = append(all, r)
	}

	return all
}

// split is parts with the updates of r's Set by themselves too.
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
			b = u.of.append(u.stamp.append(b))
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

// updateBytes is what package meter counts for an updated field, besides its bytes.
const updateBytes = 256

// record reads what record.append has written. It calls weigh with each part of a record that has updates.
func (r *reader) record(weigh func([]byte)) (one record) {
	meter.Take(r.b, 1, unsafe.Sizeof(one.recordHistory))
	for r.next(6) {
		switch r.num {
		case 2:
			one.stamp.at = unzigzag(r.uint())
		case 3:
			one.stamp.actor = Actor(r.uint())
		case 4:
			one.live = true
			one.base = r.fields()
			if r.required(5, "the id of the record") {
				one.hash = r.recordHash()
			}
		case 6:
			in := reader{message: "MergingMap.Update", b: r.bytes()}
			u := in.fieldUpdate(weigh)
			r.inner(&in)

			if n := len(one.updates); one.voids(u) || n > 0 && compareTargets(one.updates[n-1], u) >= 0 {
				r.fail("an update is void, or not in order")
			}

			one.updates = push(r, one.updates, u, 16)
		}
	}

	if shown := one.shown(); r.err == nil && len(shown) > 0 {
		meter.Take(r.b, len(r.b), 4) // the copies that checking and assembling the record make
		weigh(one.base)
		if string(withoutFields(one.base, shown)) != string(one.base) {
			r.fail("the value has a field that an update has replaced, or its fields are not in order")
		}
	}

	return one
}

func (r *reader) fieldUpdate(weigh func([]byte)) (u fieldUpdate) {
	for r.next() {
		switch r.num {
		case 2:
			u.stamp.at = unzigzag(r.uint())
		case 3:
			u.stamp.actor = Actor(r.uint())
		case 4:
			u.of.Timestamp = unzigzag(r.uint())
		case 5:
			u.of.Hash = r.recordHash()
		case 6:
			u.FieldValue = r.fieldValue(weigh)
		}
	}

	if u.of.Hash == 0 || u.Number == 0 {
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
