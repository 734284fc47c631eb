package crdt

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func drawSetOp(t *rapid.T) SetOp[uint64] {
	some := rapid.OneOf(rapid.SliceOfN(rapid.Uint64Range(0, 30), 0, 1), rapid.SliceOfN(rapid.Uint64Range(0, 30), 0, 20))
	op := SetOp[uint64]{Add: some.Draw(t, "add")}
	if rapid.IntRange(0, 3).Draw(t, "removes") == 0 {
		op.Remove = some.Draw(t, "remove")
	}

	return op
}

func TestDecodeSetsIsTheJoinOfTheDeltas(t *testing.T) {
	t.Parallel()
	codec := uintCodec()
	rapid.Check(t, func(t *rapid.T) {
		source := NewSet[uint64]()
		minters := []Minter{{Actor: 1}, {Actor: 2}}
		var deltas [][]byte
		for range rapid.IntRange(0, 25).Draw(t, "deltas") {
			op := drawSetOp(t)
			if rapid.Bool().Draw(t, "observes") {
				op = source.Prepare(op)
			}

			delta := op.Effect(&minters[rapid.IntRange(0, 5).Draw(t, "actor")/5])
			source.Join(delta)
			deltas = append(deltas, delta.Append(nil, codec))
		}

		if rapid.Bool().Draw(t, "shuffled") {
			deltas = rapid.Permutation(append(deltas, deltas[:len(deltas)/2]...)).Draw(t, "order")
		}

		got, err := DecodeSets(deltas, codec)
		require.NoError(t, err)
		require.Equal(t, source.Append(nil, codec), got.Append(nil, codec))

		_, err = DecodeSets(append(deltas, []byte{9}), codec)
		require.ErrorAs(t, err, new(*DecodeError))
	})
}

func TestAppendSetAddIsTheEncodedEffect(t *testing.T) {
	t.Parallel()
	codec := uintCodec()
	rapid.Check(t, func(t *rapid.T) {
		op := drawSetOp(t)
		if rapid.IntRange(0, 3).Draw(t, "observed") == 0 {
			op.Observed = []Dot{{3, 4}}
		}

		b := AppendSetOp(nil, op, codec)
		if rapid.IntRange(0, 3).Draw(t, "damaged") == 0 {
			b[rapid.IntRange(0, len(b)-1).Draw(t, "at")] = rapid.Byte().Draw(t, "byte")
		}

		m := Minter{Actor: Actor(rapid.Uint64Range(1, 1<<63).Draw(t, "actor")), Next: rapid.Uint64Range(0, 1<<62).Draw(t, "next")}
		other := m
		got, ok := AppendSetAdd([]byte("x"), b, &m, codec)
		op, err := DecodeSetOp(b, codec)
		require.Equal(t, err == nil && len(op.Add) == 1 && len(op.Remove)+len(op.Observed) == 0, ok)

		want := []byte("x")
		if ok {
			want = op.Effect(&other).Append(want, codec)
		}

		require.True(t, bytes.Equal(want, got))
		require.Equal(t, other.Next, m.Next)
	})
}
