package commit

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Silos of different builds apply one log. The figures are those of the build that brought several ledgers, and cover
// what it says of damaged entries.
func TestALogHasTheResultsAndTheSnapshotOfEarlierBuilds(t *testing.T) {
	t.Parallel()

	random := rand.New(rand.NewPCG(1, 2))
	l := NewLedger(Config{Window: 64, Silos: []string{"a"}, Effect: func(_ wire.ID, _, op []byte) (delta, own []byte, err error) {
		return bytes.Clone(op), bytes.Clone(op), nil
	}})
	id := func() wire.ID {
		return wire.NewID(fmt.Sprint("kind", random.IntN(100)), fmt.Sprint(random.IntN(3))[:random.IntN(2)])
	}
	value := func() []byte { return bytes.Repeat([]byte{byte(random.Uint32())}, random.IntN(200)) }
	committed := 0
	for pos := uint64(1); pos <= 10_000; pos++ {
		d := Decision{Attempt: Attempt{ID: ID{Client: 1 + random.Uint64N(40), Seq: pos}, N: 1}, Late: random.IntN(2) == 0, Reply: value(), HasReply: pos%3 == 0}
		for range random.IntN(12) {
			r := Read{Key: StateKey{Grain: id(), State: random.Uint32N(2)}}
			r.Version, _, _ = l.Get(r.Key)
			d.Reads = append(d.Reads, r)
			if random.IntN(2) == 0 {
				d.Writes = append(d.Writes, Write{Key: d.Reads[len(d.Reads)-1-random.IntN(4)/3*random.IntN(len(d.Reads))].Key, Value: value()})
			}
		}

		for range random.IntN(3) {
			d.Ops = append(d.Ops, Operation{Variable: id(), Op: value(), At: pos - 1})
		}

		commands := []Command{d, Confirm{Client: d.Attempt.ID.Client, UpTo: pos / 2}, d}[:1+random.IntN(3)]
		if pos <= 40 {
			commands = []Command{Register{}}
		}

		entry := EncodeEntry(commands...)
		if pos > 40 && random.IntN(3) == 0 {
			entry[1+random.IntN(min(len(entry)-1, 60))] = byte(random.Uint32())
		}

		results, err := DecodeResults(l.Apply(pos, entry))
		require.NoError(t, err)
		clear(entry)

		if results[0].Code == Committed { // the ledger keeps nothing of it
			committed++
		}
	}

	var snapshot bytes.Buffer
	capture := l.Snapshot()
	defer capture.Release()

	require.NoError(t, capture.Write(&snapshot))
	require.Equal(t, "4274 f982b8aaf6af97f3 62a73cfc2a9b2c6", fmt.Sprintf("%d %x %x", committed, l.Hash(), xxh3.Hash(snapshot.Bytes())))
}

func TestEncodeDecisionIsEncodeEntry(t *testing.T) {
	t.Parallel()

	key := StateKey{Grain: wire.NewID("k", "x"), State: 1}
	a := Attempt{ID: ID{Client: 1, Seq: 2}, N: 3}
	for _, size := range []int{0, 100, 20_000} { // lengths of one, two and three bytes
		plain := write(a, key, Attempt{}, string(make([]byte, size)))
		late := plain
		part := plain
		checked := plain
		late.Late = true
		part.Call = a
		checked.Checks = []Check{{Variable: key.Grain, At: 4}}

		for _, d := range []Decision{plain, late, part, checked} {
			require.Equal(t, EncodeEntry(d), EncodeDecision(&d, Confirm{Client: 1}))
			require.Equal(t, EncodeEntry(d, Confirm{Client: 1, UpTo: 1}), EncodeDecision(&d, Confirm{Client: 1, UpTo: 1}))
		}
	}
}
