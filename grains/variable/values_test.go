//go:build inside

package variable

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// names is a value that == cannot compare.
type names = []string

// reordering returns a function whose result has another order at each call, as if it ranged over a Go map.
func reordering() func(names) names {
	calls := 0
	return func(all names) names {
		calls++
		at := calls % max(1, len(all))
		return slices.Concat(all[at:], all[:at])
	}
}

func sortedNames(all names) names { return slices.Sorted(slices.Values(all)) }

// plainNames is the codec of both versions.
var plainNames = wire.Codec[names]{
	Append: func(b []byte, all names) []byte { return wire.StringCodec[string]().Append(b, strings.Join(all, " ")) },
	Decode: func(b []byte) (names, error) {
		text, err := wire.StringCodec[string]().Decode(b)
		return strings.Fields(text), err
	},
	Clone: slices.Clone[names],
}

func migratedNames(up, back func(names) names) wire.Codec[names] {
	return wire.Converted(wire.Migrated(2, plainNames, plainNames, up, back))
}

// guests has more names than a test makes calls, so no order repeats.
var guests = strings.Split("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789", "")

// writes returns the deltas of a variable that gets the values, each in place of the one before.
func writes(t *testing.T, kind string, values ...[]byte) (deltas [][]byte) {
	entries := crdt.NewRegisterMap(verbatim, verbatim)
	register := crdt.NewRegister(verbatim)
	list := crdt.NewList(verbatim)
	as := &crdt.Minter{Actor: 1}
	for i, v := range values {
		switch at := int64(i + 1); kind {
		case "map":
			deltas = append(deltas, entries.Set(at, 1, "", string(v)).Append(nil, verbatim, verbatim))
		case "register":
			deltas = append(deltas, register.Set(at, 1, string(v)).Append(nil, verbatim))
		default:
			delta, err := list.Splice(as, 0, list.Len(), string(v))
			require.NoError(t, err)
			deltas = append(deltas, delta.Append(nil))
		}
	}

	return deltas
}

func sourcesOf(codec wire.Codec[names]) []wire.Kind {
	return []wire.Kind{
		MapKind(Map[string, names]("map"), wire.StringCodec[string](), codec),
		RegisterKind(Register[names]("register"), codec), ListKind(List[names]("list"), codec),
	}
}

func TestAMigrationThatReordersLeavesOneRow(t *testing.T) {
	t.Parallel()
	for name, codec := range map[string]wire.Codec[names]{
		"back": migratedNames(sortedNames, reordering()),
		"up":   migratedNames(reordering(), sortedNames),
	} {
		for _, kind := range sourcesOf(codec) {
			// A reader of this build decodes the rows. One of another build counts their bytes.
			feed := kind.Variable().NewFeed()
			decoded := flow.NewMaterialized(kind.Node().Bound.Boxed())
			opaque := flow.NewMaterialized(verbatim)
			values := [][]byte{plainNames.Append(nil, guests), codec.Append(nil, guests[1:]), plainNames.Append(nil, guests[2:]), codec.Append(nil, guests[3:])}
			for i, delta := range writes(t, kind.Name(), values...) {
				batch, err := feed.Join("", delta)
				require.NoError(t, err)
				_, _, err = decoded.Apply(batch)
				require.NoError(t, err)
				_, _, err = opaque.Apply(batch)
				require.NoError(t, err)
				require.Equal(t, []int{1, 1}, []int{decoded.Len(), opaque.Len()}, "%s, %s, write %d", name, kind.Name(), i)
			}
		}
	}
}

func TestTheWayBackChangesNoFeed(t *testing.T) {
	t.Parallel()
	codec := migratedNames(sortedNames, reordering())
	for _, kind := range sourcesOf(codec) {
		one := kind.Variable().NewFeed()
		other := kind.Variable().NewFeed()
		view := flow.NewMaterialized(kind.Node().Bound.Boxed())
		same := sortedNames(guests)
		for i, delta := range writes(t, kind.Name(), plainNames.Append(nil, guests),
			codec.Append(nil, same), codec.Append(nil, same), plainNames.Append(nil, guests)) {
			batch, err := one.Join("", delta)
			require.NoError(t, err)
			again, err := other.Join("", delta)
			require.NoError(t, err)
			require.Equal(t, batch, again, "%s: two silos compare the hashes of their feeds", kind.Name())

			born, died, err := view.Apply(batch)
			require.NoError(t, err)
			require.Empty(t, died, "%s: all writes have the same value", kind.Name())
			require.Equal(t, i == 0, len(born) == 1, kind.Name())
		}
	}
}

func TestTheFeedOfAListForgetsOnlyRemovedValues(t *testing.T) {
	t.Parallel()

	feed := ListKind(List[names]("list"), migratedNames(reordering(), sortedNames)).Variable().NewFeed().(*migratingFeed)
	values := make([][]byte, 1000)
	for i := range values {
		values[i] = plainNames.Append(nil, slices.Concat(guests, names{strconv.Itoa(i)}))
	}

	rows := flow.NewMaterialized(verbatim)
	for i, delta := range writes(t, "list", values...) {
		batch, err := feed.Join("", delta)
		require.NoError(t, err)
		_, _, err = rows.Apply(batch)
		require.NoError(t, err)
		require.Equal(t, 1, rows.Len(), "write %d", i)
		require.Less(t, len(feed.converted), len(values)/2)
	}
}

func TestAnEarlierBuildReadsTheRowsOfAFeed(t *testing.T) {
	t.Parallel()

	codec := migratedNames(sortedNames, reordering())
	feed := RegisterKind(Register[names]("register"), codec).Variable().NewFeed()
	batch, err := feed.Join("", writes(t, "register", codec.Append(nil, guests))[0])
	require.NoError(t, err)
	rows, err := flow.DecodeBatch(batch, plainNames)
	require.NoError(t, err)
	require.ElementsMatch(t, guests, rows[0].Elem)
}

func TestVersionsAgreeWhateverOrderTheWayBackHas(t *testing.T) {
	t.Parallel()

	codec := migratedNames(sortedNames, reordering())
	values := RegisterKind(Register[names]("register"), codec).Variable().Values
	stored := codec.Append(nil, guests)
	require.NoError(t, checkVersions(values, stored, 2))
	require.ErrorIs(t, checkVersions(values, wire.WithEarlier(stored, plainNames.Append(nil, guests[1:])), 2), errVersionsDiffer)
}

func TestAMoveFindsAMigratedValueAgain(t *testing.T) {
	t.Parallel()

	codec := migratedNames(sortedNames, reordering())
	c := candidates{counts: map[encoding]candidate{}}
	require.True(t, c.accumulate(encode(codec, guests), +1, 1))
	require.True(t, c.accumulate(encode(codec, guests), -1, 2))
	require.Empty(t, c.counts, "so the move removes the key")
}
