package crdt

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

// allowance is what a decoder may allocate for each byte. Collections, and what may contain them, do not keep to
// decodetest.PerByte: a state has an entry in an index, or a store of its own, for what takes a few bytes on the wire.
func allowance(name string) int {
	switch name {
	case "ORMap flags": // a dot of one byte is in the flag, and in the map's index
		return 3 * perByte
	case "Set", "RWSet", "GSet", "TwoPhaseSet", "MVRegister", "EWFlag", "DWFlag", "RegisterMap", "GMap", "Graph", "TwoPhaseGraph", "PartialOrder",
		"ORMap", "ORMap values", "ORMap counters", "ORMapOp", "Pair", "struct":
		return perByte
	}
	return decodetest.PerByte
}

// densest are inputs in which one actor has made all dots, and the values are empty.
func densest(n int) [][]byte {
	str, num, m := stringCodec(), uintCodec(), &Minter{Actor: 1}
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
	set, rw := NewSet[uint64](), NewRWSet[uint64]()
	for i := range uint64(n) {
		set.Add(m, i)
		rw.Add(m, i)
	}
	reg, most := NewRegister(str), NewMaxRegister(num)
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
	byName, notState := decoders(f), regexp.MustCompile(`Op$|[dD]igest$|Hashes$|Context`)
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		if notState.MatchString(name) == states {
			continue
		}
		d := decodetest.Decoder{Name: name, Decode: func(b []byte) { _, _ = byName[name](b) }, PerByte: allowance(name)}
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

func TestEachDecoderIsFuzzed(t *testing.T) {
	t.Parallel()
	files, err := os.ReadDir(".")
	require.NoError(t, err)
	all, exported := decoders(t), regexp.MustCompile(`(?m)^func Decode(\w+?)(Func)?[\[(]`)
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
