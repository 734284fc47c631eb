package crdt

import (
	"iter"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// This file connects the entries of a RegisterMap to the records of mergingmap_record.go, whose fields merge separately. "A Set"
// is a write of a key's whole value (RegisterMap.Set). An entry holds the whole record as its value, so readers and JoinTrace
// need no special case. Only joins and encodings take it apart.

// mergingVersion is the first field in the encoding of a merging map, so that DecodeRegisterMap refuses it.
const mergingVersion = 2

// NewMergingMap returns an empty map whose values, called records, merge by field. The codec must encode them as protobuf
// messages.
//
// Sets and removals of a key are last-writer-wins, as in any RegisterMap. A [RegisterMapUpdate] changes some fields of the record
// that one Set has created. The key shows the winning Set, in which each field has the last update that refers to this Set. So an
// update has no effect once another Set or a removal has won. An update that arrives before its Set is kept until then.
//
// A record keeps one timestamp for each updated field, and drops the values that updates have replaced. Encode the map with
// [MergingMapCodec], and do not join it with a map of [NewRegisterMap]. It cannot be changed by drafts (see [Operation]).
func NewMergingMap[K comparable, V any](keys Codec[K], values Codec[V]) *RegisterMap[K, V] {
	return &RegisterMap[K, V]{keys: keys, values: values, merging: fieldMerger[V]{}}
}

// MergingMapCodec is the Codec of the maps of [NewMergingMap].
func MergingMapCodec[K comparable, V any](keys Codec[K], values Codec[V]) Codec[*RegisterMap[K, V]] {
	return codecWith(func(b []byte, m *RegisterMap[K, V]) []byte {
		if m.IsEmpty() {
			m = NewMergingMap(keys, values)
		}
		return m.Append(b, keys, values)
	}, func(b []byte) (*RegisterMap[K, V], error) { return decodeMergingMap(b, keys, values) })
}

// Record returns the id of the Set whose record is visible for k in a merging map, and whether there is one.
func (m *RegisterMap[K, V]) Record(k K) (id RecordID, ok bool) {
	e := m.winner(k)
	if !e.isVisible() || e.history == nil {
		return id, false
	}
	return RecordID{e.stamp.timestamp, e.history.hash}, true
}

// SummarizeRecords returns a merging map with only the ids and values of m's records. It leaves out removals, the timestamps
// of fields, and all updates that readers do not see. trim may leave fields out of each value. The result is for reading, and
// must not be joined with a replica's state.
func SummarizeRecords(m *RegisterMap[string, string], trim func(value string) string) *RegisterMap[string, string] {
	summary := m.emptyLike()
	for k, e := range m.entries.all {
		if !e.live || e.history == nil {
			continue
		}

		e.value = canonical(trim(e.value.v))
		e.history = &recordHistory{hash: e.history.hash}
		summary.put(k, e)
	}

	return summary
}

// merger has the operations of a merging map on entries that have a recordHistory. Only NewMergingMap and DecodeMergingMapOp
// refer to its implementation, so a program without merging maps links none of that code.
type merger[V any] interface {
	// join does the work of joinEntries.
	join(values Codec[V], current, e mapEntry[V]) (joined, novelty mapEntry[V], changed bool)
	// parts returns the entries for the result of record.parts, and split does the same for record.split.
	parts(values Codec[V], e mapEntry[V]) []mapEntry[V]
	split(values Codec[V], e mapEntry[V]) []mapEntry[V]
	// append encodes an entry with record.append.
	append(b []byte, values Codec[V], e mapEntry[V]) []byte
	// encoded returns the merger for the result of RegisterMap.Encoded.
	encoded() merger[string]
}

// fieldMerger implements merger.
type fieldMerger[V any] struct{}

func (fieldMerger[V]) join(values Codec[V], current, e mapEntry[V]) (joined, newPart mapEntry[V], changed bool) {
	merged, novelty, changed := recordOf(&current, values).join(recordOf(&e, values))
	if !changed {
		return joined, newPart, false
	}
	return entryOf(merged, values), partOf(&e, novelty), true
}

func (fieldMerger[V]) parts(values Codec[V], e mapEntry[V]) (all []mapEntry[V]) {
	for _, r := range recordOf(&e, values).parts() {
		all = append(all, partOf(&e, r))
	}
	return all
}

func (fieldMerger[V]) split(values Codec[V], e mapEntry[V]) (all []mapEntry[V]) {
	for _, r := range recordOf(&e, values).split() {
		all = append(all, entryOf(r, values))
	}
	return all
}

func (fieldMerger[V]) append(b []byte, values Codec[V], e mapEntry[V]) []byte {
	return recordOf(&e, values).append(b)
}

func (fieldMerger[V]) encoded() merger[string] { return fieldMerger[string]{} }

// recordOf converts an entry to a record, which requires encoding the value.
func recordOf[V any](e *mapEntry[V], values Codec[V]) record {
	r := record{stamp: e.stamp, live: e.live}
	if e.history != nil {
		r.recordHistory = *e.history
	}
	if e.live {
		r.base = withoutFields(e.value.append(nil, values), r.effectiveUpdates())
	}

	return r
}

// entryOf is the inverse of recordOf. A record that the codec refuses is stored as undecodable, like a value of another build (see
// rawbytes.go).
func entryOf[V any](r record, values Codec[V]) mapEntry[V] {
	e := mapEntry[V]{stamp: r.stamp, live: r.live, history: r.history()}
	if r.live {
		var err error
		whole := r.assemble()
		e.value, err = decodeWithRaw(values, whole)
		if err != nil {
			e.value = withRaw[V]{raw: &rawBytes{string(whole), true}}
		}
	}

	return e
}

// partOf returns the entry for r, which is a part of e's record. Either r has the Set and all its updates, or it has no value.
func partOf[V any](e *mapEntry[V], r record) mapEntry[V] {
	part := mapEntry[V]{stamp: r.stamp, live: r.live, history: r.history()}
	if r.live {
		part.value = e.value
	}
	return part
}

// joinEntries returns the join of two entries of one key, and the part of e that is new. changed is false if there is none.
// merging is nil for a map that does not merge by field.
func joinEntries[V any](merging merger[V], values Codec[V], current, e *mapEntry[V]) (joined, novelty mapEntry[V], changed bool) {
	if merging == nil || current.history == nil && e.history == nil || current.stamp != e.stamp && !current.history.hasUpdates() && !e.history.hasUpdates() {
		return *e, *e, compareEntries(values, e, current) > 0
	}
	return merging.join(values, *current, *e)
}

// splittable is implemented by lattices whose parts can be divided further if they do not fit into one of the deltas that Pieces
// returns.
type splittable[L any] interface {
	// split yields states whose join is the receiver, in the order in which they should be joined.
	split() iter.Seq[L]
}

// split implements splittable. Each field of a record fits into a message, but the whole record may not. The updates come first,
// because the Set lacks the fields that they have replaced.
func (m *RegisterMap[K, V]) split() iter.Seq[*RegisterMap[K, V]] {
	return func(yield func(*RegisterMap[K, V]) bool) {
		for k, e := range m.entries.all {
			if m.merging == nil || !e.history.hasUpdates() {
				if !yield(m.singleton(k, e)) {
					return
				}
				continue
			}

			for _, part := range m.merging.split(m.values, e) {
				if !yield(m.singleton(k, part)) {
					return
				}
			}
		}
	}
}

func decodeMergingMap[K comparable, V any](b []byte, keys Codec[K], values Codec[V]) (*RegisterMap[K, V], error) {
	m := NewMergingMap(keys, values)
	m.entries.preallocate(estimateEntries(b))
	r := reader{message: "MergingMap", b: b}
	if r.required(1, "the version") && r.uint() != mergingVersion {
		r.fail("these are not the bytes of a map that merges by field: declare the map alike in all programs")
	}

	// The record is assembled in new memory, which package meter does not count when it measures the memory of decoding untrusted
	// bytes in a dry run. So during a dry run, each part is decoded separately.
	meterPart := func(part []byte) {
		if meter.Counts(part) {
			_, _ = decodeWithRaw(values, part)
		}
	}

	var last []byte
	for r.repeated(2) {
		in := reader{message: "MergingMap.Entry", b: r.bytes()}
		k, raw := readKey(&in, last, keys)
		last = raw
		rec := in.record(meterPart)
		r.inner(&in)

		if r.err != nil {
			break
		}

		m.entries.meterEntry(b, k)
		m.put(k, entryOf(rec, values))
	}

	return finished(&r, m)
}
