package crdt

import (
	"errors"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/crdt/meter"
)

// weighed are the types that have an entry in a hash table, or a store of its own, for what may take a few bytes on the wire.
// They keep to the bound because a stranger's bytes are weighed first, so that is how they are fuzzed.
var weighed = regexp.MustCompile(`^(GSet|TwoPhase.*|[ED]WFlag|RegisterMap|MergingMap.*|GMap|Graph|PartialOrder|ORMap.*|Text|.*List|Pair|struct)$`)

// narrow leaves the fuzzer so little to spare that it finds what is allocated and not counted.
var narrow = meter.Scale{Spare: 16 << 10}

// densest are inputs in which one actor has made all dots, and the values are empty.
func densest(n int) [][]byte {
	str := stringCodec()
	num := uintCodec()
	m := &Minter{Actor: 1}
	var same []byte // a set whose dots all support one element
	same = appendNested(appendVersion(same), 2, (&Context{runs: []Run{{1, 1, uint64(n)}}}).Append)

	row := func(values bool) func([]byte) []byte {
		return func(b []byte) []byte {
			b = appendBytes(appendUint(b, 1, 1), 2, make([]byte, n))
			for i := 0; values && i < n; i++ {
				b = appendBytes(b, 3, []byte{0})
			}
			return b
		}
	}

	under := func(values bool) []byte { // a map whose dots are all under one key
		return appendNested(slices.Clone(same), 3, func(b []byte) []byte {
			return appendNested(appendBytes(b, 1, nil), 2, func(b []byte) []byte { return appendNested(b, 1, row(values)) })
		})
	}

	set := NewSet[uint64]()
	rw := NewRWSet[uint64]()
	for i := range uint64(n) {
		set.Add(m, i)
		rw.Add(m, i)
	}

	reg := NewRegister(str)
	most := NewMaxRegister(num)
	reg.Set(1, 1, "x")
	most.Set(7)

	return [][]byte{
		appendNested(slices.Clone(same), 3, row(true)), under(false), under(true), set.Append(nil, num), rw.Append(nil, num),
		AppendSetOp(nil, set.Prepare(SetOp[uint64]{Add: []uint64{1}, Remove: []uint64{2}}), num),
		AppendRWSetOp(nil, rw.Prepare(RWSetOp[uint64]{Add: []uint64{1}, Remove: []uint64{2}}), num),
		AppendRegisterMapOp(nil, RegisterMapOp[uint64, string]{Remove: []RegisterMapRemove[uint64]{{Key: 1}}}, num, str),
		reg.Append(nil, str), reg.Digest(), most.Append(nil, num), m.Append(nil),
		sampleLayout.Digest(structSample()), sampleLayout.Append(nil, structSample()),
	}
}

// forFuzzing returns the decoders whose names are or are not those of states, each with the inputs that it takes.
func forFuzzing(f *testing.F, states bool) (all []decodetest.Decoder) {
	var inputs [][]byte
	for _, n := range []int{2, 2500} {
		some := dense(f, n)
		for _, name := range slices.Sorted(maps.Keys(some)) {
			inputs = append(inputs, some[name])
		}
		inputs = append(inputs, densest(n)...)
	}

	byName := decoders(f)
	notState := regexp.MustCompile(`Op$|[dD]igest$|Hashes$|Context`)
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if notState.MatchString(name) == states {
			continue
		}

		d := decodetest.Decoder{Name: name, Decode: func(b []byte) { _, _ = byName[name](b) }}
		if decode := d.Decode; weighed.MatchString(name) {
			d.Decode = func(b []byte) { _ = narrow.Weigh(b, decode) }
		}

		for _, b := range inputs {
			if _, err := byName[name](b); err == nil && !slices.ContainsFunc(d.Seeds, func(had []byte) bool { return string(had) == string(b) }) {
				d.Seeds = append(d.Seeds, b)
			}
		}

		all = append(all, d)
	}

	return all
}

// Sessions and peers send operations and digests.
func FuzzOperationsAndDigests(f *testing.F) { decodetest.Fuzz(f, forFuzzing(f, false)) }

// Peers send deltas. So do sessions, as the drafts of types without operations.
func FuzzStates(f *testing.F) { decodetest.Fuzz(f, forFuzzing(f, true)) }

// Not parallel: the runtime counts what all tests allocate.
func TestWeighingCountsWhatStatesAllocate(t *testing.T) {
	all := decoders(t)
	for _, b := range slices.AppendSeq(densest(2500), maps.Values(dense(t, 2500))) {
		for name, decode := range all {
			if _, err := decode(b); err != nil || !weighed.MatchString(name) {
				continue
			}

			counted := 0
			scale := meter.For(0)
			scale.Reserve = func(total int) error {
				counted = total
				return nil
			}

			require.NoError(t, scale.Weigh(b, func(b []byte) { _, _ = decode(b) }), name)
			used := int(allocated(func() { _, _ = decode(b) }))
			t.Logf("%s: %d bytes take %d, counted as %d", name, len(b), used, counted)
			require.LessOrEqual(t, used, counted+3*len(b)+2*meter.Free, "%s of %x", name, b[:min(len(b), 48)])
		}
	}
}

// The largest drafts that a silo takes by default, of the shortest elements that there are so many of.
func TestLargeDraftsAreNotTooHeavy(t *testing.T) {
	t.Parallel()

	str := stringCodec()
	m := NewDraft()
	keys, nested := tagMapsCodec()

	var tags []string
	for i := range 140_000 {
		tags = append(tags, strconv.FormatInt(int64(i), 36))
	}

	grown := NewGSet(str)
	oneKey := &tagMaps{}
	manyKeys := NewORMap[string, *CounterStore]()
	grown.Add(tags...)
	oneKey.Update("k", in("x", addTags(m, tags...)))

	for _, key := range tags[:34_000] {
		manyKeys.Update(key, count(m, 1))
	}

	for name, c := range map[string]struct {
		b      []byte
		decode func([]byte) error
	}{
		"GSet": {grown.Append(nil, str), func(b []byte) error {
			_, err := DecodeGSet(b, str)
			return err
		}},
		"one key": {oneKey.Append(nil, keys, nested), func(b []byte) error {
			_, err := DecodeORMap(b, keys, nested)
			return err
		}},
		"many keys": {manyKeys.Append(nil, keys, CounterStoreCodec()), func(b []byte) error {
			_, err := DecodeORMap(b, keys, CounterStoreCodec())
			return err
		}},
	} {
		require.InDelta(t, 1<<20, len(c.b), 1<<18, name)
		failed := errors.New("it was not decoded")
		require.NoError(t, meter.For(1<<20).Weigh(c.b, func(b []byte) { failed = c.decode(b) }), name)
		require.NoError(t, failed, name)
	}
}

func TestReadersOfADecodedSetShareOneIndex(t *testing.T) {
	t.Parallel()

	made := NewSet[uint64]()
	m := &Minter{Actor: 1}
	for i := range uint64(1000) {
		made.Add(m, i)
	}

	s, err := DecodeSet(made.Append(nil, uintCodec()), uintCodec())
	require.NoError(t, err)
	require.Nil(t, s.live.ext.readIndex.Load())

	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() { assert.True(t, s.Contains(999) && !s.Contains(1000) && s.Len() == 1000) })
	}

	readers.Wait()
	index := s.live.ext.readIndex.Load()
	s.Remove(999)
	require.Same(t, index, s.live.indexedForm())
	require.False(t, s.Contains(999))
}

// Replicas of the ledger store these texts, whichever release they run.
func TestErrorsOfShortRowsStayTheSame(t *testing.T) {
	t.Parallel()

	row := appendBytes(appendUint(nil, 1, 1), 2, []byte{0, 0, 0})
	set := func(seen uint64) error {
		b := appendNested(appendVersion(nil), 2, (&Context{runs: []Run{{1, 1, seen}}}).Append)
		_, err := DecodeSet(appendBytes(b, 3, appendBytes(row, 3, nil)), stringCodec())
		return err
	}
	require.ErrorContains(t, set(3), "Set.Row at byte 9: fewer elements than dots")
	require.ErrorContains(t, set(2), "Set.Row.counters at byte 3: live dot 1.3 is not in the context")

	_, err := CounterStoreCodec().Decode(appendBytes(nil, 1, appendBytes(row, 3, []byte{2})))
	require.ErrorContains(t, err, "CounterStore.Row at byte 10: fewer values than dots")
}

func TestEachDecoderIsFuzzed(t *testing.T) {
	t.Parallel()

	files, err := os.ReadDir(".")
	require.NoError(t, err)
	all := decoders(t)
	exported := regexp.MustCompile(`(?m)^func Decode(\w+?)(Func)?[\[(]`)
	for _, file := range files {
		if name := file.Name(); strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") {
			source, err := os.ReadFile(name)
			require.NoError(t, err)
			for _, found := range exported.FindAllStringSubmatch(string(source), -1) {
				require.True(t, all[found[1]] != nil || all[strings.TrimSuffix(found[1], "s")] != nil, "Decode%s is not among the decoders", found[1])
			}
		}
	}
}
