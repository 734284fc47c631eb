package stamps

import (
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

var (
	text  = crdt.StringCodec[string]()
	kinds = map[string]wire.Kind{
		"global": variable.RegisterKindBy(variable.By[string](variable.Register[string]("global", variable.Global)), text),
		"local":  variable.RegisterKindBy(variable.By[string](variable.Register[string]("local")), text),
	}
)

func write(kind, key string, at int64) commit.Operation {
	return commit.Operation{Variable: wire.NewID(kind, key), Op: crdt.AppendRegisterOp(nil, crdt.RegisterOp[string]{Value: "v", Timestamp: at}, text)}
}

func decision(ops ...commit.Operation) commit.Decision {
	return commit.Decision{Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: 1}, N: 1}, Ops: ops, Late: true}
}

func transaction(ops ...commit.Operation) []byte { return commit.EncodeEntry(decision(ops...)) }

func timestamps(t *testing.T, entry []byte) (all []int64) {
	commands, err := commit.DecodeEntry(entry)
	require.NoError(t, err)

	for _, o := range commit.ShareOf(commands[0]).Ops {
		op, err := crdt.DecodeRegisterOp(o.Op, text)
		require.NoError(t, err)
		all = append(all, op.Timestamp)
	}

	return all
}

func TestTheTimestampIsAboveEntriesThatAreNotApplied(t *testing.T) {
	t.Parallel()

	plain := decision(write("global", "a", 500))
	plain.Late = false
	delta := crdt.NewRegister(text).Set(500, 7, "other").Append(nil, text)
	changes := []commit.GlobalChange{{Variable: wire.NewID("global", "a"), Delta: delta}}
	for name, ahead := range map[string][]byte{
		"a transaction":             transaction(write("global", "a", 500)),
		"one over several ledgers":  commit.EncodeEntry(commit.Conclude{Share: decision(write("global", "a", 500)), Participants: []int{1}}),
		"a write outside of one":    commit.EncodeEntry(plain),
		"a write of another region": commit.EncodeEntry(commit.Import{Entries: []commit.GlobalEntry{{Changes: changes}}}),
	} {
		for first := range 2 { // the entry is in the same batch, or in flight
			own := commit.Exactly(transaction(write("global", "a", 100), write("local", "a", 110), write("global", "b", 120)))
			entries := [][]byte{ahead, own}
			require.True(t, Amend(kinds, commit.NewLedger(commit.Config{}))(entries, first), name)
			require.Equal(t, ahead, entries[0], name)
			require.Equal(t, commit.Form(own), commit.Form(entries[1]), name)

			at := timestamps(t, entries[1])
			require.Greater(t, at[0], int64(500), name)
			require.Equal(t, []int64{at[0], 110, at[0]}, at, name)
		}
	}
}

func TestOtherEntriesStayAsTheyAre(t *testing.T) {
	t.Parallel()

	unreadable := write("global", "b", 2)
	unreadable.Op = []byte{0xff}

	entries := [][]byte{
		transaction(write("global", "a", 1), write("global", "b", 2)), // it is in flight
		transaction(write("global", "a", 1), write("local", "b", 2)),
		transaction(write("global", "a", 1), unreadable),
		transaction(write("global", "c", 1), write("global", "d", math.MaxInt64-2)),
		transaction(write("global", "a", 1), write("global", "b", 2))[:20],
		nil,
	}

	amended := slices.Clone(entries)
	require.False(t, Amend(kinds, commit.NewLedger(commit.Config{}))(amended, 1))
	require.Equal(t, entries, amended)
}

func TestATransactionWithoutGlobalWritesAllocatesNothing(t *testing.T) {
	require.Nil(t, Amend(map[string]wire.Kind{"local": kinds["local"]}, nil))
	amend := Amend(kinds, nil)
	entries := [][]byte{transaction(write("local", "a", 1), write("local", "b", 2))}
	require.Zero(t, testing.AllocsPerRun(10, func() { amend(entries, 0) }))
}

// A change of the second part repeats the first, with the timestamp that the transaction has seen. If the write of the first part
// were raised above that, the change would be lost.
func TestALexPairKeepsAChangeThatFollowsTheWriteOfItsFirstPart(t *testing.T) {
	t.Parallel()

	type register = *crdt.Register[string]
	type pair = *crdt.LexPair[register, register]
	codec := crdt.LexPairCodec(crdt.RegisterCodec(text), crdt.RegisterCodec(text))
	lattice := variable.OfKind(variable.Of[pair]("pair", variable.Global), codec).Variable().Lattice
	draftActor := crdt.NewDraft().Actor

	preparedOp := func(first, second register) []byte {
		p := crdt.NewLexPair(first, crdt.NewRegister(text))
		p.ChangeSecond(func(r register) register { return r.Join(second) })
		return codec.Append(nil, p)
	}

	preparedOps := [][]byte{
		preparedOp(crdt.NewRegister(text).Set(100, draftActor, "first"), nil),
		preparedOp(crdt.NewRegister(text).Set(100, crdt.BlockActor, "first"), crdt.NewRegister(text).Set(110, draftActor, "second")),
	}
	require.NoError(t, restamp(lattice, preparedOps, 200))

	state := crdt.NewLexPair(crdt.NewRegister(text), crdt.NewRegister(text))
	var own []byte
	for _, op := range preparedOps {
		encoded, newOwn, err := lattice.Effect(7, own, op)
		require.NoError(t, err)
		delta, err := codec.Decode(encoded)
		require.NoError(t, err)
		state.Join(delta)
		own = newOwn
	}

	require.EqualValues(t, 200, state.Second().Timestamp())
}
