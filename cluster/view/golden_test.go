package view

import (
	"bytes"
	"cmp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

// behindFormat gives a decoder the first byte, which golden bytes lack because it is no protobuf.
func behindFormat[T any](decode func([]byte) (T, error)) func([]byte) (T, error) {
	return func(b []byte) (T, error) { return decode(append([]byte{formatV1}, b...)) }
}

func TestGoldenBytes(t *testing.T) {
	run := Run{"a", 2}
	join := Join{Member{Run: run, Addr: "a:1", Kinds: []string{"k", "l"}, Labels: []Pair{{"m", "n"}}, Versions: []Pair{{"o", ""}}}}
	decodetest.Golden(t, "Probe", func(p Probe) []byte { return p.Append(nil)[1:] }, behindFormat(DecodeProbe))
	decodetest.Golden(t, "Vote", func(v Vote) []byte { return v.Append(nil)[1:] }, behindFormat(DecodeVote))
	decodetest.Golden(t, "Entry", func(a Ready, b Leave, c Left, d Renew, e Release, f Remove, g Promote, h Demote) []byte {
		slices.SortFunc(e.Held, func(x, y Held) int { return x.Slot - y.Slot })
		return EncodeCommands(join, a, b, c, d, e, f, g, h)[1:]
	}, behindFormat(DecodeCommands))

	g := NewRegistry()
	_, err := g.Apply(EncodeCommands(join, Ready{run}, Promote{"a"}, Renew{[]Renewal{{run, 9}}}))
	require.NoError(t, err)
	decodetest.Golden(t, "Snapshot", func() []byte { return g.Snapshot()[1:] }, behindFormat(func(b []byte) ([]Renewal, error) {
		restored := NewRegistry()
		err := restored.Restore(bytes.NewReader(b))
		return restored.Current().Renewed, err
	}))
	decodetest.Golden(t, "Table", func() []byte { return g.table.Append(nil)[1:] }, behindFormat(func(b []byte) ([]Member, error) {
		table, err := DecodeTable(b)
		return cmp.Or(table, &Table{}).Members, err
	}))

	absent := EncodeCommands(Absent{[]Absence{{Run{"b", 3}, 400_000, true}}})
	decodetest.Golden(t, "Entry/absent", func() []byte { return absent[1:] }, behindFormat(DecodeCommands))
	_, err = g.Apply(absent)
	require.NoError(t, err)
	decodetest.Golden(t, "Snapshot/absent", func() []byte { return g.Snapshot()[1:] }, behindFormat(func(b []byte) ([]Absence, error) {
		restored := NewRegistry()
		err := restored.Restore(bytes.NewReader(b))
		return restored.Absences(), err
	}))

	relocate := EncodeCommands(Relocate{g.table.Number, g.table.pools[0].kinds[:1], true, MotiveContention, "a"})
	decodetest.Golden(t, "Entry/relocate", func() []byte { return relocate[1:] }, behindFormat(DecodeCommands))
	_, err = g.Apply(relocate)
	require.NoError(t, err)
	decodetest.Golden(t, "Table/relocated", func() []byte { return g.table.Append(nil)[1:] }, behindFormat(func(b []byte) ([]Relocation, error) {
		table, err := DecodeTable(b)
		return cmp.Or(table, &Table{}).relocations, err
	}))

	gather := EncodeCommands(Gather{})
	decodetest.Golden(t, "Entry/gather", func() []byte { return gather[1:] }, behindFormat(DecodeCommands))
	g = NewRegistry()
	_, err = g.Apply(gather)
	require.NoError(t, err)
	decodetest.Golden(t, "Table/gathering", func() []byte { return g.table.Append(nil)[1:] }, behindFormat(func(b []byte) (bool, error) {
		table, err := DecodeTable(b)
		return cmp.Or(table, &Table{}).ledgerPlacement, err
	}))
}
