package crdt

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// repairInChunks sends one replica what it lacks of another, in chunks. It checks that no chunk is too large, and that a replica
// that has joined every second chunk gets the rest when it asks again.
func repairInChunks[L Lattice[L]](t *testing.T, from, to L, codec Codec[L], limit int, between func(L)) (chunks int) {
	t.Helper()

	want := to.Clone()
	want.Join(from)
	digest := []byte(nil)
	if !to.IsEmpty() {
		digest = to.Digest()
	}

	all, err := Pieces(from, digest, codec, limit)
	require.NoError(t, err)
	half := to.Clone()
	for b := range all {
		require.LessOrEqual(t, len(b), limit)
		delta, err := codec.Decode(b)
		require.NoError(t, err)
		to.Join(delta)
		chunks++
		if chunks%2 == 0 {
			half.Join(delta)
		}

		between(to)
	}

	require.True(t, want.Equal(to), "%v\n%v", want, to)

	rest, err := Pieces(from, half.Digest(), codec, limit)
	require.NoError(t, err)

	for b := range rest {
		delta, err := codec.Decode(b)
		require.NoError(t, err)
		half.Join(delta)
	}

	require.True(t, want.Equal(half))
	return chunks
}

func word(rng *rand.Rand) string { return fmt.Sprint(rng.IntN(300), strings.Repeat("x", rng.IntN(40))) }

func TestPieces(t *testing.T) {
	t.Parallel()

	const limit = 400
	strs := StringCodec[string]()
	several := 0
	for seed := range uint64(10) {
		rng := rand.New(rand.NewPCG(seed, 0))
		ms := []*Minter{{Actor: 1}, {Actor: 2}}

		sets := []*Set[string]{NewSet[string](), NewSet[string]()}
		maps := []*ORMap[string, *SetStore[string]]{NewORMap[string, *SetStore[string]](), NewORMap[string, *SetStore[string]]()}
		pairs := []*Pair[*Set[string], *GSet[string]]{NewPair(NewSet[string](), NewGSet(strs)), NewPair(NewSet[string](), NewGSet(strs))}
		newValue := func() *Set[string] { return NewSet[string]() }
		gmaps := []*GMap[string, *Set[string]]{NewGMap(strs, newValue), NewGMap(strs, newValue)}
		for range 1000 {
			i := rng.IntN(2)
			w := word(rng)
			if rng.IntN(3) == 0 {
				sets[i].Remove(w)
				maps[i].Remove(w)
				pairs[i].ChangeFirst(func(s *Set[string]) *Set[string] { return s.Remove(w) })
			} else {
				sets[i].Add(ms[i], w)
				maps[i].Update(w, func(s *SetStore[string]) Change[*SetStore[string]] { return s.Add(ms[i], w) })
				pairs[i].ChangeFirst(func(s *Set[string]) *Set[string] { return s.Add(ms[i], w) })
				pairs[i].ChangeSecond(func(s *GSet[string]) *GSet[string] { return s.Add(w) })
				gmaps[i].Update(w[:1], func(s *Set[string]) *Set[string] { return s.Add(ms[i], w) })
			}

			if rng.IntN(400) == 0 {
				sets[1-i].Join(sets[i])
				maps[1-i].Join(maps[i])
			}
		}

		stays := map[string]bool{}
		after := sets[1].Clone()
		after.Join(sets[0])

		for w := range sets[1].All() {
			if after.Contains(w) {
				stays[w] = true
			}
		}

		several += boolInt(repairInChunks(t, sets[0], sets[1], SetCodec(strs), limit, func(s *Set[string]) {
			for w := range stays {
				require.True(t, s.Contains(w), "%q is missing on the way", w)
			}
		}) > 4)

		repairInChunks(t, maps[0], maps[1], ORMapCodec(strs, SetStoreCodec(strs)), limit, func(*ORMap[string, *SetStore[string]]) {})
		repairInChunks(t, pairs[0], pairs[1], PairCodec(SetCodec(strs), GSetCodec(strs)), limit, func(*Pair[*Set[string], *GSet[string]]) {})
		repairInChunks(t, gmaps[0], gmaps[1], GMapCodec(strs, SetCodec(strs)), limit, func(*GMap[string, *Set[string]]) {})
	}

	require.Greater(t, several, 5)
}

// Elements are encoded once, and few chunks are far smaller than they may be.
func TestPiecesCostWhatTheyHold(t *testing.T) {
	t.Parallel()
	const limit, size = 4 << 10, 50
	for _, n := range []int{1_000, 10_000} {
		s := NewSet[string]()
		m := &Minter{Actor: 1}
		for i := range n {
			s.Add(m, fmt.Sprintf("%0*d", size, i))
		}

		encoded := 0
		codec := StringCodec[string]()
		counting := Codec[string]{Append: func(b []byte, e string) []byte {
			encoded++
			return codec.Append(b, e)
		}, Decode: codec.Decode}

		chunks, err := Pieces(s, nil, SetCodec(counting), limit)
		require.NoError(t, err)
		got := 0
		for range chunks {
			got++
		}

		require.LessOrEqual(t, encoded, n+n/10)
		require.LessOrEqual(t, got, 4*n*size/limit+8)
	}
}

func TestPiecesOfALargeElement(t *testing.T) {
	t.Parallel()

	s := NewSet[string]()
	m := &Minter{Actor: 1}
	s.Add(m, "a", strings.Repeat("x", 1000), "b", "c")
	chunks, err := Pieces(s, nil, SetCodec(StringCodec[string]()), 100)
	require.NoError(t, err)

	n, large := 0, 0
	for b := range chunks {
		n++
		if len(b) > 100 {
			large++
		}
	}

	require.Equal(t, 1, large, "of %d", n)
}

// resumed brings a large difference over in runs that each end after a tenth of it, and checks that little is sent twice.
func resumed[L Lattice[L]](t *testing.T, from, to L, codec Codec[L]) {
	t.Helper()
	whole := len(codec.Append(nil, from))
	for runs := 0; !from.Equal(to); runs++ {
		require.Less(t, runs, 15, "%T", from)
		all, err := Pieces(from, FineDigest(to), codec, 1000)
		require.NoError(t, err)

		sent := 0
		for b := range all {
			delta, err := codec.Decode(b)
			require.NoError(t, err)
			to.Join(delta)

			if sent > whole/10 {
				break
			}

			sent += len(b)
		}
	}
}

func TestPiecesOfTypesWithBucketsResume(t *testing.T) {
	t.Parallel()

	ints := IntCodec[int]()
	newValue := func() *GSet[int] { return NewGSet(ints) }
	set := newValue()
	lww := NewRegisterMap(ints, ints)
	gmap := NewGMap(ints, newValue)
	for i := range 5000 {
		set.Add(i << 20)
		lww.Set(1, 1, i, i)
		gmap.Update(i, func(s *GSet[int]) *GSet[int] { return s.Add(i) })
	}

	resumed(t, set, newValue(), GSetCodec(ints))
	resumed(t, lww, NewRegisterMap(ints, ints), RegisterMapCodec(ints, ints))
	resumed(t, gmap, NewGMap(ints, newValue), GMapCodec(ints, GSetCodec(ints)))
}

// A chunk may end in the middle of a change. So an answer that fits into one chunk must not be divided.
func TestASmallAnswerIsOnePiece(t *testing.T) {
	t.Parallel()

	text := new(Text)
	m := &Minter{Actor: 1}
	for range 20 {
		_, err := text.Splice(m, 0, 0, " a word ")
		require.NoError(t, err)
	}

	chunks, err := Pieces(text, nil, Codec[*Text]{Append: func(b []byte, v *Text) []byte { return v.Append(b) }, Decode: DecodeText}, 1000)
	require.NoError(t, err)
	require.Equal(t, [][]byte{text.Append(nil)}, slices.Collect(chunks))

	codec := SetCodec(StringCodec[string]())
	set := NewSet[string]()
	set.Add(m, "removed")
	replica := set.Clone()
	set.Remove("removed")

	for i := range 50 {
		set.Add(m, fmt.Sprint(i))
	}

	chunks, err = Pieces(set, replica.Digest(), codec, 1000)
	require.NoError(t, err)
	all := slices.Collect(chunks)
	require.Len(t, all, 1, "additions and removals arrive together")

	whole, err := codec.Decode(all[0])
	require.NoError(t, err)
	replica.Join(whole)
	require.True(t, replica.Equal(set))
}
