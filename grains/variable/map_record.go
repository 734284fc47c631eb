package variable

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the caller's and the replica's side of askRecord, the read that begins an update of a map with MergeFields. A
// record, the struct under one key, may be larger than a message. So the answer has only its id and the fields that the reader
// requires.

// readRecord is a record as an update has read it.
type readRecord struct {
	// key is encoded as it was in the MapHandle.Set that created the record. That writer's build may know different fields of the
	// key.
	key   string
	id    crdt.RecordID
	value encoding
}

// selection specifies which fields of a record a reader requires. The zero value selects all fields, including those of other
// builds.
type selection struct {
	partial bool
	fields  []uint32
}

// maxAskedFields limits the number of fields that one partial read (partial_read.go) selects.
const maxAskedFields = 256

func onlyFields(numbers []uint32) selection { return selection{partial: true, fields: numbers} }

// trim returns the selected fields of an encoded value.
func (s selection) trim(value string) string {
	if !s.partial {
		return value
	}
	return string(crdt.JoinFields(crdt.PickFields([]byte(value), s.fields)))
}

// record reads the record of one key. The error is ErrNoRecord if there is none.
func (l *mapLattice) record(ctx context.Context, h base, key encoding, wanted selection) (readRecord, error) {
	all, err := l.records(ctx, h, []encoding{key}, wanted)
	if err != nil {
		return readRecord{}, err
	}
	if all[0].id.Hash == 0 {
		return readRecord{}, fmt.Errorf("variable %s: %w", h.id, ErrNoRecord)
	}

	return all[0], nil
}

// records returns the result of findRecord for each key. It takes one read, unless the answer does not fit into a message.
func (l *mapLattice) records(ctx context.Context, h base, keys []encoding, wanted selection) ([]readRecord, error) {
	if !l.mergesFields() {
		return nil, fmt.Errorf("variable %s: %w", h.id, errNoUpdates)
	}
	if len(wanted.fields) > maxAskedFields {
		return l.recordsByFields(ctx, h, keys, wanted.fields)
	}

	all, err := l.askRecords(ctx, h, keys, wanted)
	switch {
	case !errors.Is(err, wire.ErrTooLarge):
		return all, err
	case len(keys) > 1:
		return l.recordsByKeys(ctx, h, keys, wanted)
	case len(wanted.fields) > 1:
		return l.recordsByFields(ctx, h, keys, wanted.fields)
	case !wanted.partial:
		return nil, fmt.Errorf("the record is too large for Update here, and Patch can shorten it: %w", err)
	}

	return nil, err
}

// recordsByKeys reads each half of the keys separately.
func (l *mapLattice) recordsByKeys(ctx context.Context, h base, keys []encoding, wanted selection) ([]readRecord, error) {
	first, err := l.records(ctx, h, keys[:len(keys)/2], wanted)
	if err != nil {
		return nil, err
	}

	second, err := l.records(ctx, h, keys[len(keys)/2:], wanted)
	return append(first, second...), err
}

// recordsByFields reads each half of the fields separately. The record ids in the result come from the read of the second half.
func (l *mapLattice) recordsByFields(ctx context.Context, h base, keys []encoding, fields []uint32) ([]readRecord, error) {
	first, err := l.records(ctx, h, keys, onlyFields(fields[:len(fields)/2]))
	if err != nil {
		return nil, err
	}

	second, err := l.records(ctx, h, keys, onlyFields(fields[len(fields)/2:]))
	for i := range second {
		if first[i].id.Hash == second[i].id.Hash {
			second[i].value = first[i].value + second[i].value
		}
	}

	return second, err
}

// askRecords reads the records with a single request.
func (l *mapLattice) askRecords(ctx context.Context, h base, keys []encoding, wanted selection) (all []readRecord, err error) {
	find := func(m *encodedMap) {
		all = make([]readRecord, len(keys))
		for i, key := range keys {
			all[i] = l.findRecord(m, key)
			all[i].value = encoding(wanted.trim(string(all[i].value)))
		}
	}

	request := wire.Question{
		Encode: func() []byte {
			q := readRequest{readCode: askRecord, mask: l.callerMask(), partial: wanted.partial, fields: wanted.fields}
			for _, key := range keys {
				q.arguments = append(q.arguments, key.bytes())
			}
			return putReadRequest(nil, &q)
		},
		Answered: func(answer []byte) error {
			m, err := l.states.Decode(answer)
			if err == nil {
				find(m)
			}
			return err
		},
	}

	err = read(wire.WithQuestion(ctx, &request), h, find)
	return all, err
}

// findRecord returns the record that m shows for a key. The result is zero if there is none.
func (l *mapLattice) findRecord(m *encodedMap, key encoding) readRecord {
	if id, ok := m.Record(key); ok {
		value, _ := m.Get(key)
		variants := m.Encoded(l.elemType.codec, l.value, string(key))
		for rawKey := range liveKeys(variants) {
			if variantID, _ := variants.Record(rawKey); variantID == id {
				return readRecord{rawKey, id, value}
			}
		}
	}

	return readRecord{}
}

// NeedsLatest reports whether a partial read begins an update. In a transaction, package cluster/engine answers it from a
// replica that has all earlier commits.
func (l mergingLattice) NeedsLatest(request []byte) bool {
	var q readRequest
	return consumeReadRequest(request, &q) == nil && q.readCode == askRecord
}

// Answer implements wire.AnsweringLattice. It encodes each record once, however often the request names it.
func (l mergingLattice) Answer(state wire.Object, request []byte) (answer []byte, ok bool) {
	var q readRequest
	if consumeReadRequest(request, &q) != nil || q.readCode != askRecord {
		return l.mapLattice.Answer(state, request)
	}

	o, ok := state.(interface{ state() *encodedMap })
	if !ok || len(q.arguments) == 0 || l.elemType.maskDiffers(q.mask) {
		return nil, false
	}

	keys := make([]string, len(q.arguments))
	for i, b := range q.arguments {
		key, err := l.elemType.codec.Decode(b)
		if err != nil {
			return nil, false
		}
		keys[i] = string(key)
	}
	slices.Sort(keys)

	records := o.state().Encoded(l.elemType.codec, l.value, slices.Compact(keys)...)
	wanted := selection{q.partial, q.fields}
	return crdt.SummarizeRecords(records, wanted.trim).Append(nil, verbatim, verbatim), true
}
