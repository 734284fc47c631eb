package crdt

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The laws and the oracle of merging maps are in crdttest/records_test.go.

type (
	records  = RegisterMap[uint64, string]
	recordOp = RegisterMapOp[uint64, string]
)

func newRecords() *records { return NewMergingMap(uintCodec(), stringCodec()) }

func recordsCodec() Codec[*records] { return MergingMapCodec(uintCodec(), stringCodec()) }

// messageOf encodes texts as the fields 1, 2 and so on, and leaves out empty ones.
func messageOf(texts ...string) string {
	var b []byte
	for i, text := range texts {
		if text != "" {
			b = append(b, byte(i+1)<<3|2)
			b = append(b, appendBytes(nil, 1, []byte(text))[1:]...)
		}
	}

	return string(b)
}

// updateOf returns the operation that copies some fields of a message to the record that m shows for k.
func updateOf(m *records, k uint64, message string, numbers ...uint32) recordOp {
	id, _ := m.Record(k)
	return recordOp{Update: []RegisterMapUpdate[uint64]{{Key: k, Record: id, Fields: PickFields([]byte(message), numbers)}}}
}

func updateAt(m *records, now int64, k uint64, message string, numbers ...uint32) *records {
	return m.Join(m.Prepare(updateOf(m, k, message, numbers...), now).Effect(1))
}

func encodedOp(op recordOp) []byte { return AppendRegisterMapOp(nil, op, uintCodec(), stringCodec()) }

func denseRecords(out map[string][]byte, n int) {
	many, wide := newRecords(), newRecords()
	var op recordOp
	var numbers []uint32
	for i := range uint64(n) {
		many.Set(0, 0, i, "")
		op.Update, numbers = append(op.Update, updateOf(many, i, "", 1).Update...), append(numbers, uint32(i+2))
	}

	out["MergingMap"], out["MergingMapOp"] = recordsCodec().Append(nil, many), encodedOp(op)
	many.Join(many.Prepare(op, 0).Effect(0))
	wide.Set(0, 0, 0, strings.Repeat("\x08\x00", n))
	updateAt(wide, 0, 0, "", numbers...)
	out["MergingMap of updated records"], out["MergingMap of a wide record"] = recordsCodec().Append(nil, many), recordsCodec().Append(nil, wide)
	out["MergingMapOp of a wide record"] = encodedOp(updateOf(wide, 0, "", numbers...))
}

func TestGoldenEncodingsOfMergingMaps(t *testing.T) {
	t.Parallel()

	m, elsewhere := newRecords(), newRecords()
	m.Set(5, 1, 1, messageOf("a", "b", "c"))
	m.Remove(7, 300, 2)
	elsewhere.Set(6, 2, 3, messageOf("x"))
	op := m.Prepare(updateOf(m, 1, messageOf("", "B"), 1, 2), 9)
	m.Join(op.Effect(2))
	m.Join(updateAt(elsewhere, 8, 3, messageOf("y"), 1))
	requireGolden(t, "MergingMap-three", recordsCodec().Append(nil, m))
	requireGolden(t, "MergingMap-three-digest", m.Digest())
	requireGolden(t, "MergingMapOp", encodedOp(op))
}

// Ledgers of all releases must refuse these with the same text.
func TestPlainMapsRefuseRecordsAndUpdates(t *testing.T) {
	t.Parallel()

	m := newRecords()
	for range 2 {
		_, err := DecodeRegisterMap(recordsCodec().Append(nil, m), uintCodec(), stringCodec())
		require.EqualError(t, err, "crdt: decode RegisterMap at byte 2: version 2, this release reads version 1")
		m.Set(5, 1, 1, messageOf("a"))
	}

	_, err := DecodeRegisterMapOp(encodedOp(updateOf(m, 1, "", 1)), uintCodec(), stringCodec())
	require.ErrorContains(t, err, "unknown field 4")
	_, err = recordsCodec().Decode(NewRegisterMap(uintCodec(), stringCodec()).Append(nil, uintCodec(), stringCodec()))
	require.ErrorContains(t, err, "not the bytes of a map that merges by field")
}

func TestMalformedUpdatesAreRefused(t *testing.T) {
	t.Parallel()

	with := func(fields ...FieldValue) []RegisterMapUpdate[uint64] {
		return []RegisterMapUpdate[uint64]{{Key: 1, Record: RecordID{1, 1}, Fields: fields}}
	}
	good := with(FieldValue{1, messageOf("a")})
	for reason, op := range map[string]recordOp{
		"not that of field 1": {Update: with(FieldValue{1, messageOf("a", "smuggled")})},
		"is no message":       {Update: with(FieldValue{1, "\x0a\x05a"})},
		"field 3 is no":       {Set: []RegisterMapSet[uint64, string]{{Key: 1, Value: "\x0a\x05a"}}},
		"not in order":        {Update: with(FieldValue{2, ""}, FieldValue{2, ""})},
		"needs a field":       {Update: with()},
		"number is missing":   {Update: with(FieldValue{0, ""})},
		"each key once":       {Update: slices.Concat(good, good)},
		"no other writes":     {Update: good, Remove: []RegisterMapRemove[uint64]{{Key: 2}}},
	} {
		_, err := DecodeMergingMapOp(encodedOp(op), uintCodec(), stringCodec())
		require.ErrorContains(t, err, reason)
	}
}

func TestTheSizeOfARecordFollowsItsContents(t *testing.T) {
	t.Parallel()
	const now = 1 << 60
	m := newRecords()
	size := 0
	m.Set(now, 1, 1, messageOf("secret", "b", "c"))
	for i := range 3000 {
		updateAt(m, now, 1, messageOf("x", "y"), uint32(1+i%2))
		if i == 1 {
			size = len(recordsCodec().Append(nil, m))
		}
	}
	require.Len(t, recordsCodec().Append(nil, m), size)
	require.NotContains(t, string(recordsCodec().Append(nil, m)), "secret")

	behind, removed := m.Clone(), newRecords()
	removed.Join(m.Join(m.Prepare(recordOp{Remove: []RegisterMapRemove[uint64]{{Key: 1}}}, now).Effect(1)))
	require.Nil(t, m.Join(updateAt(behind, 2*now, 1, messageOf("late"), 1)))
	require.Equal(t, recordsCodec().Append(nil, removed), recordsCodec().Append(nil, m))
}

func TestARecordThatExceedsAPieceIsDivided(t *testing.T) {
	t.Parallel()

	m := newRecords()
	large := strings.Repeat("x", 900)
	m.Set(1, 1, 1, messageOf("a", "b", large))
	earlier := m.Clone()
	updateAt(m, 2, 1, messageOf(large), 1)
	updateAt(m, 3, 1, messageOf("", large), 2)

	for _, other := range []*records{newRecords(), earlier} {
		chunks, err := Pieces(m, other.Digest(), recordsCodec(), 1000)
		require.NoError(t, err)

		for chunk := range chunks {
			require.LessOrEqual(t, len(chunk), 1000)
			delta, err := recordsCodec().Decode(chunk)
			require.NoError(t, err)
			other.Join(delta)

			if v, ok := other.Get(1); ok {
				require.NotContains(t, PickFields([]byte(v), []uint32{1, 2}), FieldValue{Number: 2}, "a field is missing")
			}
		}

		require.True(t, other.Equal(m))
	}
}

// The ledger changes the timestamp of a Set after its writer has updated the record.
func TestAnUpdateSurvivesAnotherTimestampOfItsSet(t *testing.T) {
	t.Parallel()
	set := newRecords().Prepare(recordOp{Set: []RegisterMapSet[uint64, string]{{Key: 1, Value: messageOf("a", "b")}}}, 1000)
	writer := set.Effect(BlockActor)
	update := writer.Prepare(updateOf(writer, 1, messageOf("A"), 1), 1000)

	lowered := set.EffectAs(7, &Naming{Latest: 10})
	lowered.Join(update.EffectAs(7, &Naming{Latest: 11}))

	raised := newRecords()
	raised.Remove(2000, 7, 1)
	raised.Join(raised.ObserveLate(set).Effect(7))
	raised.Join(raised.ObserveLate(update).Effect(7))

	// The transaction has seen a later timestamp for its own Set than the ledger gives it.
	view := newRecords()
	view.Remove(1000, 1, 1)
	view.Join(view.ObserveLate(set).Effect(BlockActor))
	kept := set.Effect(7)
	kept.Join(kept.ObserveLate(view.Prepare(updateOf(view, 1, messageOf("A"), 1), 1000)).Effect(7))

	for _, m := range []*records{lowered, raised, kept} {
		v, _ := m.Get(1)
		require.Equal(t, messageOf("A", "b"), v)
	}
}

func FuzzDecodeMergingMap(f *testing.F) {
	seeds := map[string][]byte{}
	m := newRecords()
	denseRecords(seeds, 3)

	for _, b := range seeds {
		f.Add(b)
	}

	m.Set(0, 0, 0, messageOf("a", "b"))
	f.Add(recordsCodec().Append(nil, updateAt(m, 5, 0, messageOf("c"), 1)))
	f.Add(recordsCodec().Append(nil, m))

	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := recordsCodec().Decode(b)
		if check(t, err) {
			require.Equal(t, string(b), string(recordsCodec().Append(nil, got)))
		} else if op, err := DecodeMergingMapOp(b, uintCodec(), stringCodec()); check(t, err) {
			require.Equal(t, string(b), string(encodedOp(op)))
			got = op.Effect(1).Clone()
		} else {
			return
		}

		other := m.Clone()
		other.Join(got)
		got.Join(m)
		again, err := recordsCodec().Decode(recordsCodec().Append(nil, got))
		require.NoError(t, err)
		require.True(t, again.Equal(other))
	})
}
