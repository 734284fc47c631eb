package recovery

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/survivors"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The ledgers of the tests' transactions.
const home, participant = 1, 2

// transaction is the number of a transaction that writes one state in each of the two ledgers.
type transaction byte

func (n transaction) share() commit.Decision {
	key := commit.StateKey{Grain: wire.NewID("account", string('a'+rune(n))), State: 1}

	return commit.Decision{
		Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: uint64(n)}, N: 1},
		Reads:   []commit.Read{{Key: key}},
		Writes:  []commit.Write{{Key: key, Value: []byte{1}}},
	}
}

func (n transaction) prepare() commit.Command {
	return commit.Prepare{Share: n.share(), Home: home, Sum: commit.Sum{byte(n)}}
}

func (n transaction) conclude() commit.Command {
	return commit.Conclude{Share: n.share(), Participants: []int{participant}, Sum: commit.Sum{byte(n)}, Counted: true}
}

func (n transaction) finish(committed bool) commit.Command {
	return commit.Finish{Attempt: n.share().Attempt, Commit: committed, Sum: commit.Sum{byte(n)}, Counted: committed}
}

// The home's log ends with its decision to commit the first transaction.
func TestWhichLedgerIsAhead(t *testing.T) {
	const first, second transaction = 1, 2
	const neither = 0

	for name, test := range map[string]struct {
		participant []commit.Command
		ahead       int
	}{
		"not prepared":              {nil, home},
		"prepared":                  {[]commit.Command{first.prepare()}, neither},
		"committed":                 {[]commit.Command{first.prepare(), first.finish(true)}, neither},
		"a late abort":              {[]commit.Command{first.prepare(), first.finish(true), first.finish(false)}, neither},
		"aborted":                   {[]commit.Command{first.prepare(), first.finish(false)}, home},
		"both committed":            {[]commit.Command{first.prepare(), first.finish(true), second.prepare(), second.finish(true)}, participant},
		"another committed instead": {[]commit.Command{first.prepare(), first.finish(false), second.prepare(), second.finish(true)}, home},
	} {
		t.Run(name, func(t *testing.T) {
			r := &recovery{Config: Config{Log: slog.New(slog.DiscardHandler)}, plan: &survivors.Plan{}, aborted: map[uint64]bool{}}
			for number, log := range [][]commit.Command{home: {first.conclude()}, participant: test.participant} {
				p := &replayer{recovery: r, number: number, ledger: commit.NewLedger(commit.Config{Number: number})}
				r.ledgers = append(r.ledgers, p.ledger)

				for i, command := range log {
					require.NoError(t, p.Apply(uint64(i+1), commit.EncodeEntry(command)))
				}
			}

			ahead, found := r.firstAhead(r.tallies())
			require.Equal(t, test.ahead != neither, found)
			require.Equal(t, test.ahead, ahead)
		})
	}
}
