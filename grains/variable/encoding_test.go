package variable_test

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Replicas hold encodings. What they store, compare and print is that of the typed state.
func TestReplicasAreAsTheTypedStates(t *testing.T) {
	t.Parallel()

	as := &crdt.Minter{Actor: 7}
	many := make([]int64, 40)
	for i := range many {
		many[i] = int64(i*i - 100)
	}

	set := crdt.NewSet[int64]()
	rwSet := crdt.NewRWSet[int64]()
	register := crdt.NewRegister(number)
	entries := crdt.NewRegisterMap(number, number)
	list := crdt.NewList(number)
	set.Add(as, many...)
	set.Remove(many[3])
	rwSet.Add(as, many...)
	rwSet.Remove(as, many[3])
	register.Set(5, as.Actor, -42)

	for _, n := range many {
		entries.Set(5, as.Actor, n, -n)
	}

	entries.Remove(6, as.Actor, many[3])
	_, err := list.Splice(as, 0, 0, many...)
	require.NoError(t, err)

	for _, c := range []struct {
		kind  wire.Kind
		bytes []byte
		state interface {
			Hash() uint64
			Digest() []byte
			String() string
		}
	}{
		{variable.SetKind(variable.Set[int64]("set"), number), set.Append(nil, number), set},
		{variable.RWSetKind(variable.RWSet[int64]("rw-set"), number), rwSet.Append(nil, number), rwSet},
		{variable.RegisterKind(variable.Register[int64]("register"), number), register.Append(nil, number), register},
		{variable.MapKind(variable.Map[int64, int64]("map"), number, number), entries.Append(nil, number, number), entries},
		{variable.ListKind(variable.List[int64]("list"), number), list.Append(nil), list},
	} {
		t.Run(c.kind.Name(), func(t *testing.T) {
			replica := c.kind.Variable().Lattice.New()
			_, err := replica.Join(c.bytes)
			require.NoError(t, err)
			require.Equal(t, c.bytes, replica.State())
			require.Equal(t, c.state.Hash(), replica.Hash())
			require.Equal(t, c.state.Digest(), replica.Digest())
			require.Equal(t, c.state.String(), replica.String())
		})
	}
}

func TestAReplicaRefusesAnElementThatDoesNotDecode(t *testing.T) {
	t.Parallel()
	replica := variable.SetKind(variable.Set[int64]("set"), number).Variable().Lattice.New()
	_, err := replica.Join(crdt.NewSet[string]().Add(&crdt.Minter{Actor: 7}, "\xff").Append(nil, crdt.StringCodec[string]()))
	require.Error(t, err)
	require.True(t, replica.Empty())
}

// bulky takes 1 KiB in memory, and a few bytes on the wire.
type bulky [128]uint64

var bulkyCodec = wire.Codec[bulky]{
	Append: func(b []byte, v bulky) []byte { return binary.AppendUvarint(b, v[0]) },
	Decode: func(b []byte) (v bulky, _ error) {
		v[0], _ = binary.Uvarint(b)
		return v, nil
	},
}

// Silos of two releases must refuse the same changes.
func TestElementsOfASetWeighAsTheirTypeAndThoseOfAListAsTheirBytes(t *testing.T) {
	t.Parallel()
	all := make([]bulky, 2000)
	scale := meter.Scale{Spare: 1 << 20}
	for i := range all {
		all[i][0] = uint64(i)
	}
	set := variable.SetKind(variable.Set[bulky]("set"), bulkyCodec).Variable().Lattice
	require.ErrorIs(t, wire.WeighOperation(set, crdt.AppendSetOp(nil, crdt.SetOp[bulky]{Add: all}, bulkyCodec), scale), wire.ErrTooLarge)
	delta := crdt.NewSet[bulky]().Add(&crdt.Minter{Actor: 7}, all...)
	require.ErrorIs(t, wire.WeighDelta(set, delta.Append(nil, bulkyCodec), scale), wire.ErrTooLarge)

	list := variable.ListKind(variable.List[bulky]("list"), bulkyCodec).Variable().Lattice
	edit, err := crdt.NewList(bulkyCodec).Prepare(crdt.NewDraft(), 0, 0, all...)
	require.NoError(t, err)
	require.NoError(t, wire.WeighOperation(list, edit.Append(nil), scale))
}

func TestAHandleOfAnotherElementTypeReadsNothing(t *testing.T) {
	t.Parallel()

	at := wire.NewPlace(newNode(1))
	require.NoError(t, tags.On(at).Add(t.Context(), "a"))
	all, err := variable.Set[int64](tags.Name).On(at).All(t.Context())
	require.ErrorIs(t, err, wire.ErrNoSuchKind)
	require.ErrorContains(t, err, "used as *crdt.Set[int64], and this node declares it as *crdt.Set[string]")
	require.Empty(t, slices.Collect(all))

	_, err = variable.RWSet[string](tags.Name).On(at).Contains(t.Context(), "a")
	require.ErrorIs(t, err, wire.ErrNoSuchKind)
}

func TestAReadAtAPlaceThatNoNodeHasMadeSaysSo(t *testing.T) {
	t.Parallel()
	_, err := tags.On(wire.AtPlace{}).Contains(t.Context(), "a")
	require.ErrorIs(t, err, wire.ErrUnbound)
}
