package commit

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// filling is an operation that fits so many times into a row.
type filling struct {
	kind wire.Kind
	op   []byte
	fits uint64
}

func fillingOf[L crdt.Lattice[L]](codec wire.Codec[L], draft L, fits uint64) filling {
	return filling{variable.OfKind(variable.Of[L]("v"), codec), codec.Append(nil, draft), fits}
}

// A log of a release has to give the results that it gave there.
func TestOnlyExactEntriesRefuseAnAmountBeyondTheRow(t *testing.T) {
	t.Parallel()

	const third = math.MaxUint64 / 3 // three fill a row to its end
	as, grows := crdt.NewDraft().Actor, crdt.CodecOf(crdt.DecodeGCounter)
	counter := variable.CounterKind(variable.Counter("v"))
	gcounter := variable.GCounterKind(variable.GCounter("v"))
	for name, c := range map[string]filling{
		"up":         {counter, crdt.CounterOp{N: third}.Append(nil), 3},
		"down":       {counter, crdt.CounterOp{N: math.MinInt64}.Append(nil), 1},
		"grows":      {gcounter, crdt.GCounterOp{N: third}.Append(nil), 3},
		"draft up":   fillingOf(crdt.CodecOf(crdt.DecodeCounter), new(crdt.Counter).Add(as, third), 3),
		"draft down": fillingOf(crdt.CodecOf(crdt.DecodeCounter), new(crdt.Counter).Add(as, -third), 3),
		"GCounter":   fillingOf(grows, new(crdt.GCounter).Add(as, third), 3),
		"lex up":     fillingOf(crdt.CodecOf(crdt.DecodeLexCounter), new(crdt.LexCounter).Add(as, math.MaxInt64), 1),
		"lex down":   fillingOf(crdt.CodecOf(crdt.DecodeLexCounter), new(crdt.LexCounter).Add(as, math.MinInt64/2), 2),
		"reset":      fillingOf(crdt.CodecOf(crdt.DecodeResetCounter), new(crdt.ResetCounter).Add(as, third), 3),
		"bounded":    fillingOf(crdt.CodecOf(crdt.DecodeBoundedCounter), new(crdt.BoundedCounter).Inc(as, third), 3),
		"first part": fillingOf(crdt.LexPairCodec(grows, grows), crdt.NewLexPair(new(crdt.GCounter).Add(as, third), new(crdt.GCounter)), 3),
	} {
		t.Run(name, func(t *testing.T) {
			lattice := c.kind.Variable().Lattice
			var lookup error
			l := NewLedger(Config{
				Effect: func(_ wire.ID, own, op []byte) ([]byte, []byte, error) { return lattice.Effect(Actor, own, op) },
				Exact:  func(wire.ID, []byte) (wire.ExactLattice, error) { return lattice.(wire.ExactLattice), lookup },
			})

			apply := func(entry []byte) Result {
				results, err := DecodeResults(l.Apply(l.Pos()+1, entry))
				require.NoError(t, err)
				return results[0]
			}

			transaction := func() []byte {
				return EncodeEntry(Decision{Attempt: attempt(1, l.Pos(), 1), Ops: []Operation{{Variable: wire.NewID("v", ""), Op: c.op}}})
			}
			apply(EncodeEntry(Register{}))

			for range c.fits {
				require.Equal(t, Committed, apply(Exactly(transaction())).Code)
			}

			refused := apply(Exactly(transaction()))
			require.Equal(t, Invalid, refused.Code)
			require.Equal(t,
				"an operation on v: the counter has no room left for the amount: use a smaller amount, or another variable: the message is too large",
				refused.Reason, "the text is a part of the ledger's hash")
			require.Equal(t, Committed, apply(transaction()).Code)

			lookup = &Unknown{Variable: "v"}
			l.Apply(l.Pos()+1, Exactly(transaction()))
			require.ErrorIs(t, l.Halted(), lookup, "a failed lookup must not lead to an effect without the check")
		})
	}
}
