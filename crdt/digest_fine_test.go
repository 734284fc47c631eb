package crdt

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

type numberMap = *RegisterMap[uint64, uint64]

func numberMapOf(n int) numberMap {
	m := NewRegisterMap(uintCodec(), uintCodec())
	for k := range uint64(n) {
		m.Set(1, 1, k, k)
	}
	return m
}

// requireFine checks that behind gets exactly what it lacks of ahead, and that Digest gets more.
func requireFine[L Lattice[L]](t *testing.T, ahead, behind L) {
	t.Helper()

	want := behind.Clone().Join(ahead)
	got, err := ahead.Since(FineDigest(behind))
	require.NoError(t, err)
	require.True(t, want.Equal(got), "got %d entries, want %d", got.Size(), want.Size())

	coarse, err := ahead.Since(behind.Digest())
	require.NoError(t, err)
	require.Greater(t, coarse.Size(), want.Size())

	nothing, err := ahead.Since(FineDigest(ahead))
	require.NoError(t, err)
	require.True(t, nothing.IsEmpty())
}

func TestFineDigestsAreAnsweredExactly(t *testing.T) {
	t.Parallel()

	const n, changes = 5000, 30
	num := uintCodec()
	regs := numberMapOf(n)
	gset := NewGSet(num)
	phased := NewTwoPhaseSet(num)
	graph := NewTwoPhaseGraph(num)
	ordered := NewPartialOrder(num)
	counters := NewGMap(num, NewGCounter)
	add := func(e uint64) {
		gset.Add(e)
		phased.Add(e)
		counters.Update(e, func(c *GCounter) *GCounter { return c.Add(1, 1) })
		_, err := graph.AddVertex(e)
		require.NoError(t, err)
		_, err = ordered.Add(e, Start[uint64](), End[uint64]())
		require.NoError(t, err)
	}

	for e := range uint64(n) {
		add(e)
	}

	oldRegs := regs.Clone()
	oldGSet := gset.Clone()
	oldPhased := phased.Clone()
	oldGraph := graph.Clone()
	oldOrdered := ordered.Clone()
	oldCounters := counters.Clone()

	for e := range uint64(changes) {
		add(n + e)
		regs.Set(2, 1, e, 0)
		regs.Remove(2, 1, 100+e)
		regs.Set(2, 1, n+e, 0)
		oldRegs.Set(2, 2, 2*n+e, 0) // it is ahead too
		phased.Remove(e)
		counters.Update(e, func(c *GCounter) *GCounter { return c.Add(1, 1) })
	}

	requireFine(t, regs, oldRegs)
	requireFine(t, gset, oldGSet)
	requireFine(t, phased, oldPhased)
	requireFine(t, graph, oldGraph)
	requireFine(t, ordered, oldOrdered)
	requireFine(t, counters, oldCounters)
	requireFine(t, NewPair(regs, NewPair(gset, phased)), NewPair(oldRegs, NewPair(oldGSet, oldPhased)))

	lex := func(m numberMap) *LexPair[*GFlag, numberMap] {
		p := NewLexPair(NewGFlag(), numberMapOf(0))
		p.Join(p.secondDelta(m))
		return p
	}

	requireFine(t, lex(regs), lex(oldRegs))
	under := func(m numberMap) *GMap[uint64, numberMap] {
		outer := NewGMap(num, func() numberMap { return numberMapOf(0) })
		outer.put(canonical[uint64](7), m)
		return outer
	}

	requireFine(t, under(regs), under(oldRegs))
}

func TestFineDigestsListTheKeysOfLargeValues(t *testing.T) {
	t.Parallel()

	type set = *Set[uint64]
	sets := NewGMap(uintCodec(), NewSet[uint64])
	minters := make([]Minter, 300)
	add := func(k, e uint64) {
		minters[k].Actor = 1
		sets.Update(k, func(s set) set { return s.Add(&minters[k], e) })
	}

	for i := range uint64(300 * 50) {
		add(i/50, i)
	}

	old := sets.Clone()
	add(3, 0)
	requireFine(t, sets, old)

	maps := NewGMap(uintCodec(), func() numberMap { return numberMapOf(0) })
	for k := range uint64(300) {
		maps.put(canonical(k), numberMapOf(50)) // whose digests take 20 bytes for each entry
	}

	require.Less(t, len(FineDigest(maps)), 2000)
}

// Whether or not the table tells the difference, one answer has all that is lacking.
func TestFineDigestsRepairAnyDifference(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(15, 0))
	for _, n := range []int{0, 256, 257, 1000, 20_000} {
		base := numberMapOf(n)
		for changes := 1; changes < 4*n+10; changes += 1 + changes/2 {
			a, b := base.Clone(), base.Clone()
			for range changes {
				side := r.IntN(2)
				[]numberMap{a, b}[side].Set(2+r.Int64N(9), Actor(1+side), r.Uint64N(uint64(2*n+1)), 0)
			}

			delta, err := a.Since(FineDigest(b))
			require.NoError(t, err)
			require.True(t, delta.LessOrEqual(a))
			require.LessOrEqual(t, delta.Size(), 2*fineBucketEntries*changes)

			b.Join(delta)
			require.True(t, a.LessOrEqual(b), "%d changes of %d entries", changes, n)
		}
	}
}

// The figures in the comment of FineDigest.
func TestSizesOfFineDigests(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		entries, finds uint64
		bytes          int
	}{{1000, 80, 1626}, {1_000_000, 6000, 225_932}} {
		upTo := func(n uint64) entryHashes {
			return func(f func(entryHash)) {
				for k := range n {
					f(entryHash{key: splitMix(k, 0)})
				}
			}
		}

		digest := upTo(c.entries).append(appendVersion(nil), 3, int(c.entries), true)
		require.Len(t, digest, c.bytes)
		d, err := decodeMapDigest(digest)
		require.NoError(t, err)
		differs := d.diff(upTo(c.entries + c.finds))
		found := uint64(0)
		upTo(c.entries + c.finds)(func(h entryHash) { found += uint64(boolInt(differs(h))) })
		require.Equal(t, c.finds, found)
	}
}

func TestFineDigestGolden(t *testing.T) {
	requireGolden(t, "RegisterMapDigest-fine", FineDigest(numberMapOf(257)))
}

func TestBadTables(t *testing.T) {
	t.Parallel()

	m := numberMapOf(300)
	sums := m.Digest()
	with := func(digest []byte, table string) []byte {
		return appendBytes(append([]byte{}, digest...), 5, []byte(table))
	}
	row := strings.Repeat("x", tableSections*cellBytes)
	for reason, digest := range map[string][]byte{
		"table of 0 bytes":      with(sums, ""),
		"table of 47 bytes":     with(sums, row[1:]),
		"table of 786480 bytes": with(sums, strings.Repeat(row, maxSectionCells+1)),
		"buckets are missing":   with(numberMapOf(3).Digest(), row),
		"comes twice":           with(with(sums, row), row),
	} {
		_, err := m.Since(digest)
		require.ErrorAs(t, err, new(*DecodeError))
		require.ErrorContains(t, err, reason)
	}

	// A hash that is in only one of its cells never goes away.
	endless := newBloom(300)
	only := endless.add(7, 1)[0]
	clear(endless)
	endless[only] = cellOf(7, 1)
	_, ok := endless.peel()
	require.False(t, ok)
}

func FuzzFineDigest(f *testing.F) {
	m := numberMapOf(260)
	s := NewGSet(uintCodec())
	g := NewGMap(uintCodec(), NewGFlag)
	for e := range uint64(260) {
		s.Add(e)
		g.Update(e, (*GFlag).Enable)
	}

	f.Add(FineDigest(numberMapOf(257)))
	f.Add(FineDigest(s))
	f.Add(FineDigest(g))

	f.Fuzz(func(t *testing.T, b []byte) {
		if d, err := m.Since(b); check(t, err) {
			require.True(t, d.LessOrEqual(m))
		}
		if d, err := s.Since(b); check(t, err) {
			require.True(t, d.LessOrEqual(s))
		}
		if d, err := g.Since(b); check(t, err) {
			require.True(t, d.LessOrEqual(g))
		}
	})
}
