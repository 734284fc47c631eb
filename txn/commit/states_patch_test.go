package commit

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/zeebo/xxh3"
)

func noise(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

func TestAPatchIsAsLargeAsTheChange(t *testing.T) {
	t.Parallel()

	old, zeros := noise(1, 100_000), make([]byte, 100_000)
	for name, c := range map[string]struct{ old, value []byte }{
		"the same":            {old, old},
		"appended":            {old, slices.Concat(old, []byte("more"))},
		"both ends":           {old, slices.Concat([]byte("head"), old[2:], []byte("tail"))},
		"inserted":            {old, slices.Concat(old[:777], []byte("in"), old[777:])},
		"the first half gone": {old, old[50_001:]},
		"swapped":             {old, slices.Concat(old[30_003:], old[:30_003])},
		"in zeros":            {zeros, slices.Concat(zeros[:500], []byte{1}, zeros[501:])},
	} {
		patch, ok := Diff(c.old, c.value)
		require.True(t, ok, name)
		require.Less(t, len(patch), 48, name)

		value, err := Patched(c.old, patch)
		require.NoError(t, err, name)
		require.Equal(t, c.value, value, name)
	}

	for name, value := range map[string][]byte{"another": noise(2, 100_000), "empty": nil, "twice": slices.Concat(old, old)} {
		_, ok := Diff(old, value)
		require.False(t, ok, name)
	}
}

func TestAPatchCannotMultiplyAState(t *testing.T) {
	t.Parallel()
	old := noise(1, 1000)
	patch := binary.LittleEndian.AppendUint64(nil, xxh3.Hash(slices.Concat(old, old)))
	_, err := Patched(old, appendStep(appendStep(patch, nil, 0, 1000), nil, 0, 1000))
	require.ErrorIs(t, err, errPatch)
}

func TestTheLedgerAppliesPatches(t *testing.T) {
	t.Parallel()

	r := newRig(Config{})
	client := r.one(Register{}).Client
	old := noise(1, 1000)
	first := write(attempt(client, 1, 1), key("x"), Attempt{}, string(old))
	require.Equal(t, Committed, r.one(first).Code)

	value := slices.Concat(old, []byte("more"))
	patched := func(seq uint64, from []byte) Decision {
		patch, ok := Diff(from, slices.Concat(from, []byte("more")))
		require.True(t, ok)
		d := write(attempt(client, seq, 1), key("x"), first.Attempt, string(patch))
		d.Writes[0].Patch = true
		return d
	}
	require.Equal(t, Invalid, r.one(patched(2, noise(2, 1000))).Code, "of another value")
	require.Equal(t, 5, Form(EncodeEntry(patched(3, old))))
	require.Equal(t, Committed, r.one(patched(3, old)).Code)
	require.Equal(t, Conflict, r.one(patched(4, old)).Code)

	_, stored, _ := r.Get(key("x"))
	require.Equal(t, value, stored)
}

func FuzzPatch(f *testing.F) {
	f.Add(noise(1, 200), slices.Concat(noise(1, 200)[50:], []byte("x")))
	f.Add(make([]byte, 100), make([]byte, 90))

	f.Fuzz(func(t *testing.T, old, other []byte) {
		if value, err := Patched(old, other); err == nil {
			require.LessOrEqual(t, len(value), len(old)+len(other))
		}

		if patch, ok := Diff(old, other); ok {
			value, err := Patched(old, patch)
			require.NoError(t, err)
			require.True(t, bytes.Equal(other, value))
		}
	})
}
