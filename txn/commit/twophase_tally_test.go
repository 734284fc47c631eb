package commit

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func talliesOf(ledgers []*Ledger) map[int]Tallies {
	all := map[int]Tallies{}
	for n, l := range ledgers {
		all[n] = l.Tallies()
	}
	return all
}

// checkNoneIsAhead compares the tallies of one moment.
func checkNoneIsAhead(all map[int]Tallies) error {
	for coordinating := range all {
		for participant := range all {
			first, second := Ahead(all[coordinating].With(participant), all[participant].With(coordinating))
			if first || second {
				return fmt.Errorf("ledgers %d and %d seem to have different transactions", coordinating, participant)
			}
		}
	}

	return nil
}

// Two clusters begin with the same transaction from before format 8, and then commit a different one each.
func TestHashesShowDifferentTransactionsBehindEqualCounts(t *testing.T) {
	t.Parallel()

	restored := func(seq uint64) (coordinating, participant Tally) {
		s := newShelf(t)
		s.Counts = true
		require.Equal(t, Committed, s.decide(s.change(1, 1, 2)).Code)
		s.Hashes = true
		require.Equal(t, Committed, s.decide(s.change(seq, 1, 2)).Code)

		coordinating = copyOf(s.ledgers[1], NewLedger(Config{Number: 1})).Tallies().With(2)
		participant = copyOf(s.ledgers[2], NewLedger(Config{Number: 2})).Tallies().With(1)

		return coordinating, participant
	}
	coordinating, participant := restored(2)
	_, stranger := restored(3)
	require.Equal(t, coordinating.Committed, stranger.Finished)

	coordinatingIsAhead, participantIsAhead := Ahead(coordinating, participant)
	require.False(t, coordinatingIsAhead || participantIsAhead)

	coordinatingIsAhead, participantIsAhead = Ahead(coordinating, stranger)
	require.True(t, coordinatingIsAhead && participantIsAhead)
}

// The router dies after the commit, and the coordinating ledger restores a snapshot. Either ledger may then finish the
// transaction.
func TestARecoveredCommitIsHashedInBothLedgers(t *testing.T) {
	t.Parallel()

	for _, recovering := range []int{1, 2} {
		s := newShelf(t)
		s.Counts = true
		s.Hashes = true
		_, _, err := s.Decide(s, s.change(1, 1, 2))
		require.NoError(t, err)

		s.Hashes = false // the silo that recovers has not heard of format 8 yet
		s.ledgers[1] = copyOf(s.ledgers[1], NewLedger(Config{Number: 1}))
		recovery := Recovery{Router: s.Router, Replica: s.ledgers[recovering]}
		for range overdueAfterPasses + 1 {
			recovery.Round(s)
		}

		hash := s.ledgers[1].Tallies().With(2).CommittedHash
		require.NotZero(t, hash)
		require.Equal(t, hash, s.ledgers[2].Tallies().With(1).FinishedHash, "recovered by ledger %d", recovering)
	}
}

func TestHashedCommandsRequireFormat8(t *testing.T) {
	t.Parallel()

	a := attempt(1, 1, 1)
	for _, c := range []Command{
		Conclude{Share: Decision{Attempt: a}, Participants: []int{1}, Sum: Sum{1}, Counted: true, Hashed: true},
		Finish{Attempt: a, Commit: true, Sum: Sum{1}, Counted: true, Hashed: true},
	} {
		entry := EncodeEntry(c)
		require.Equal(t, formatV8, Form(entry))

		decoded, err := DecodeEntry(entry)
		require.NoError(t, err)
		require.Equal(t, []Command{c}, decoded)

		entry[0] = formatV7
		_, err = DecodeEntry(entry)
		require.ErrorContains(t, err, "unknown field 5")
	}
}

// A transaction is coordinated by ledger 1. Ledgers 1 and 2 are each rolled back to every step of the transaction.
func TestTalliesShowJustTheCopiesThatSplitABlock(t *testing.T) {
	t.Parallel()
	const begun, prepared, decided, finished, settled = 0, 1, 2, 3, 4
	s := newShelf(t)
	s.Counts = true
	var coordinating, participant []*Ledger
	keep := func(Request) {
		coordinating, participant = append(coordinating, copyOf(s.ledgers[1], NewLedger(Config{Number: 1}))), append(participant,
			copyOf(s.ledgers[2], NewLedger(Config{Number: 2})))
	}
	s.before = keep
	require.Equal(t, Committed, s.decide(s.change(1, 1, 2)).Code)
	keep(Request{})
	s.before = func(Request) {}
	(&Recovery{Router: s.Router, Replica: s.ledgers[1]}).Settle(s)
	keep(Request{})
	require.Len(t, coordinating, settled+1)

	for h := range coordinating {
		for p := range participant {
			var want Gap
			switch {
			case h >= decided && p == begun, h == settled && p < finished:
				want = Gap{Lacks: 2, Has: 1, Blocks: 1}
			case h <= prepared && p >= finished:
				want = Gap{Lacks: 1, Has: 2, Blocks: 1}
			}
			all := talliesOf([]*Ledger{s.ledgers[0], coordinating[h], participant[p]})
			gap, _ := FindGap(all, all)
			require.Equal(t, want, gap, "the home at step %d, and the participant at %d", h, p)
		}
	}

	s.ledgers[2] = participant[begun]
	require.Equal(t, Committed, s.decide(s.change(2, 1, 2)).Code)
	_, found := FindGap(talliesOf(s.ledgers), talliesOf(s.ledgers))
	require.True(t, found, "later transactions do not close the gap")
}
