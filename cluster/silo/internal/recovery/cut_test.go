package recovery

import (
	"log/slog"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/survivors"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The ledgers of the tests' transactions.
const coordinator, participant = 1, 2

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
	return commit.Prepare{Share: n.share(), Home: coordinator, Sum: commit.Sum{byte(n)}}
}

func (n transaction) conclude() commit.Command {
	return commit.Conclude{Share: n.share(), Participants: []int{participant}, Sum: commit.Sum{byte(n)}, Counted: true}
}

func (n transaction) finish(committed bool) commit.Command {
	return commit.Finish{Attempt: n.share().Attempt, Commit: committed, Sum: commit.Sum{byte(n)}, Counted: committed}
}

// survivor is a replica of a ledger: the commands that are only in its snapshot, and those of its log.
type survivor struct{ snapshot, log []commit.Command }

// replayed returns a recovery that has replayed the two ledgers.
func replayed(t *testing.T, ofHome, ofParticipant survivor) *recovery {
	r := newRecovery(Config{Log: slog.New(slog.DiscardHandler)}, &survivors.Plan{})

	for number, s := range []survivor{coordinator: ofHome, participant: ofParticipant} {
		p := &replayer{recovery: r, number: number, ledger: commit.NewLedger(commit.Config{Number: number}), recordsBranches: true}
		r.ledgers = append(r.ledgers, p.ledger)

		for _, command := range s.snapshot {
			p.ledger.Apply(p.ledger.Pos()+1, commit.EncodeEntry(command))
		}
		for _, command := range s.log {
			require.NoError(t, p.Apply(p.ledger.Pos()+1, commit.EncodeEntry(command)))
		}
	}

	return r
}

// The coordinator's log ends with its decision to commit the first transaction.
func TestWhichLedgerIsAhead(t *testing.T) {
	const first, second transaction = 1, 2
	const neither = 0

	for name, test := range map[string]struct {
		participant []commit.Command
		ahead       int
	}{
		"not prepared":              {nil, coordinator},
		"prepared":                  {[]commit.Command{first.prepare()}, neither},
		"committed":                 {[]commit.Command{first.prepare(), first.finish(true)}, neither},
		"a late abort":              {[]commit.Command{first.prepare(), first.finish(true), first.finish(false)}, neither},
		"aborted":                   {[]commit.Command{first.prepare(), first.finish(false)}, coordinator},
		"both committed":            {[]commit.Command{first.prepare(), first.finish(true), second.prepare(), second.finish(true)}, participant},
		"another committed instead": {[]commit.Command{first.prepare(), first.finish(false), second.prepare(), second.finish(true)}, coordinator},
	} {
		t.Run(name, func(t *testing.T) {
			r := replayed(t, survivor{log: []commit.Command{first.conclude()}}, survivor{log: test.participant})

			ahead, found := r.firstAhead(r.txnCounts())
			require.Equal(t, test.ahead != neither, found)
			require.Equal(t, test.ahead, ahead)
		})
	}
}

// In all cases the transaction counts agree: the coordinator has committed the first transaction, and the participant has
// finished one.
func TestEqualTalliesDoNotHideDifferentTransactions(t *testing.T) {
	const first, second transaction = 1, 2
	const neither = 0

	committed := func(n transaction) []commit.Command { return []commit.Command{n.prepare(), n.finish(true)} }
	decided := []commit.Command{first.conclude()}
	settled := []commit.Command{first.conclude(), commit.Settled{Attempt: first.share().Attempt}}
	forgotten := commit.Confirm{Client: 1, UpTo: 1}

	for name, test := range map[string]struct {
		coordinator, participant survivor
		ahead                    int
	}{
		"a deposed home decides what the participant has yet to prepare": {
			survivor{log: decided}, survivor{snapshot: committed(second)}, coordinator,
		},
		"a deposed home decides what was aborted before the participant's snapshot": {
			survivor{log: decided}, survivor{snapshot: []commit.Command{first.prepare(), first.finish(false)}, log: committed(second)}, participant,
		},
		"a deposed participant finishes a later transaction": {
			survivor{snapshot: settled}, survivor{log: committed(second)}, participant,
		},
		"the commit is in the participant's snapshot": {
			survivor{log: decided}, survivor{snapshot: committed(first)}, neither,
		},
		"the commit is in the home's snapshot": {
			survivor{snapshot: settled}, survivor{log: committed(first)}, neither,
		},
		"both have forgotten the outcome": {
			survivor{log: append(settled, forgotten)}, survivor{log: append(committed(first), forgotten)}, neither,
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := replayed(t, test.coordinator, test.participant)
			txnCounts := r.txnCounts()
			require.False(t, r.isAhead(coordinator, txnCounts[coordinator], txnCounts))
			require.False(t, r.isAhead(participant, txnCounts[participant], txnCounts))

			ahead, found := r.firstAhead(txnCounts)
			require.Equal(t, test.ahead != neither, found)
			require.Equal(t, test.ahead, ahead)
		})
	}
}

// hashed returns the commands as a cluster of format 8 logs them.
func hashed(commands ...commit.Command) []commit.Command {
	for i, command := range commands {
		switch c := command.(type) {
		case commit.Conclude:
			c.Hashed = true
			commands[i] = c
		case commit.Finish:
			c.Hashed = c.Commit
			commands[i] = c
		}
	}

	return commands
}

// In all cases the counts agree, and no log names a transaction that the other ledger surely lacks.
func TestHashesShowDifferentTransactionsThatNoLogNames(t *testing.T) {
	const first, second transaction = 1, 2

	committed := func(n transaction) []commit.Command { return hashed(n.prepare(), n.finish(true)) }
	aborted := []commit.Command{first.prepare(), first.finish(false)}
	decided := hashed(first.conclude())
	forgotten := []commit.Command{commit.Confirm{Client: 1, UpTo: 2}}

	for name, test := range map[string]struct {
		coordinator, participant survivor
		differ                   bool
	}{
		"a deposed home decides what was aborted, and the participant has only a snapshot": {
			survivor{log: decided}, survivor{snapshot: slices.Concat(aborted, committed(second))}, true,
		},
		"both have forgotten the outcomes": {
			survivor{log: slices.Concat(decided, forgotten)}, survivor{log: slices.Concat(committed(second), forgotten)}, true,
		},
		"the commits are in another order": {
			survivor{log: hashed(first.conclude(), second.conclude())}, survivor{snapshot: slices.Concat(committed(second), committed(first))}, false,
		},
		"one commit from before format 8 and one after it are not finished": {
			survivor{log: append(hashed(second.conclude()), first.conclude())}, survivor{snapshot: []commit.Command{first.prepare(), second.prepare()}}, false,
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := replayed(t, test.coordinator, test.participant)
			require.Equal(t, uint64(math.MaxUint64), min(r.firstUnmatched(coordinator), r.firstUnmatched(participant)))

			txnCounts := r.txnCounts()
			require.Equal(t, test.differ, r.isAhead(coordinator, txnCounts[coordinator], txnCounts))
			require.Equal(t, test.differ, r.isAhead(participant, txnCounts[participant], txnCounts))
		})
	}
}
