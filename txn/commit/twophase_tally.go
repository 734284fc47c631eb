package commit

import (
	"encoding/binary"
	"maps"
	"slices"
)

// When ledgers are started from copies of their data directories that were made at different times, one ledger may have its part
// of a transaction while another lacks its part. To detect this, each ledger keeps a tally: it counts the transactions that it
// has in common with each other ledger, both as their coordinating ledger and as a participant. A loss leaves a difference
// between the counts of two ledgers, which later transactions do not change. Silos collect the tallies and call FindGap
// (cluster/silo/internal/ledgers).
//
// After a ledger has lost its quorum, the surviving replicas may also have entries that their cluster has discarded. Two ledgers
// can then count the same number of transactions, but different ones. So a tally also has hashes, which Ahead compares. A hash
// adds up the 64-bit prefixes of the transactions' SHA-256 hashes ([Sum]), modulo 2^64, so their order does not matter.
//
// The coordinating ledger's log records whether a transaction is counted and hashed, and each Finish repeats that. So both
// ledgers treat the transaction in the same way, even if the cluster's format is raised between its steps.

// TallyFormat is the first format in which ledgers keep tallies.
const TallyFormat = formatV7

// TallyHashFormat is the first format in which ledgers also hash what they count.
const TallyHashFormat = formatV8

// Tally summarizes the transactions that a ledger has in common with one other ledger.
//
//pb:options append=body decode=decodeTally
type Tally struct {
	Other     int    `pb:"1,max=maxLedger"`
	Committed uint64 `pb:"2"` // transactions committed here as the coordinating ledger, with the other ledger as a participant
	Finished  uint64 `pb:"3"` // transactions finished here as a participant, after the other ledger committed them
	// Decided lists the transactions in Committed that are not settled, and Prepared lists the prepares that wait for the other
	// ledger. Each element is the 64-bit prefix of a Sum.
	Decided  []uint64 `pb:"4"`
	Prepared []uint64 `pb:"5"`

	// The hashes cover the transactions in Committed and Finished that their coordinating ledger has hashed. DecidedHashed lists
	// the hashed transactions in Decided.
	CommittedHash uint64   `pb:"6"`
	FinishedHash  uint64   `pb:"7"`
	DecidedHashed []uint64 `pb:"8"`
}

// Tallies holds all tallies of one ledger at one position.
//
//pb:options append=Append decode=DecodeTallies
type Tallies struct {
	All []Tally `pb:"1"`
}

// With returns the tally for another ledger. It is zero if the two ledgers have no transactions in common.
func (t Tallies) With(other int) Tally {
	if i := slices.IndexFunc(t.All, func(tally Tally) bool { return tally.Other == other }); i >= 0 {
		return t.All[i]
	}
	return Tally{}
}

// count adds the counts and the hashes of increment to the tally for the ledger increment.Other.
func (s *twoPhase) count(increment Tally) {
	if s.tallies == nil {
		s.tallies = map[int]Tally{}
	}

	t := s.tallies[increment.Other]
	t.Other = increment.Other
	t.Committed += increment.Committed
	t.Finished += increment.Finished
	t.CommittedHash += increment.CommittedHash
	t.FinishedHash += increment.FinishedHash
	s.tallies[increment.Other] = t
}

func (s *twoPhase) readTally(b []byte) error {
	t, err := decodeTally(b)
	if err == nil {
		s.count(t)
	}
	return err
}

func (s Sum) prefix() uint64 { return binary.BigEndian.Uint64(s[:]) }

// hashIf returns what a transaction adds to the hash of a tally.
func (s Sum) hashIf(isHashed bool) uint64 {
	if !isHashed {
		return 0
	}

	return s.prefix()
}

// Tallies returns the ledger's current tallies.
func (l *Ledger) Tallies() (tallies Tallies) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	all := map[int]Tally{}
	maps.Copy(all, l.decider.twoPhase.tallies)

	for _, d := range l.decider.twoPhase.decided {
		for _, other := range d.participants {
			if t := all[other]; d.counted {
				t.Decided = append(t.Decided, d.sum.prefix())
				if d.hashed {
					t.DecidedHashed = append(t.DecidedHashed, d.sum.prefix())
				}
				all[other] = t
			}
		}
	}

	for _, p := range l.decider.twoPhase.prepared {
		t := all[p.Home]
		t.Other, t.Prepared = p.Home, append(t.Prepared, p.Sum.prefix())
		all[p.Home] = t
	}

	for _, other := range slices.Sorted(maps.Keys(all)) {
		tallies.All = append(tallies.All, all[other])
	}

	return tallies
}

// Gap describes transactions that one ledger (Has) has applied its part of, while another ledger (Lacks) is missing its part.
// Blocks is the number of those transactions.
type Gap struct {
	Lacks, Has int
	Blocks     uint64
}

// FindGap compares two readings of the tallies of several ledgers, keyed by ledger number. All of second must have been read
// after all of first, and each reading must cover what its ledger had committed when it was asked. Transactions may continue in
// the meantime.
func FindGap(first, second map[int]Tallies) (_ Gap, found bool) {
	for _, ledger := range slices.Sorted(maps.Keys(first)) {
		for _, before := range first[ledger].All {
			tallies, answered := second[before.Other]
			if !answered {
				continue
			}

			after := tallies.With(ledger)
			// A participant finishes a commit only after the coordinating ledger has logged it. So the other ledger has lost
			// commits as the coordinating ledger.
			if before.Finished > after.Committed {
				return Gap{before.Other, ledger, before.Finished - after.Committed}, true
			}

			// A coordinating ledger commits only after the participant has prepared. So the other ledger must by now have
			// finished each commit, or still have its prepare. Otherwise it has lost transactions as a participant.
			if accounted := after.Finished + countCommon(before.Decided, after.Prepared); before.Committed > accounted {
				return Gap{before.Other, ledger, before.Committed - accounted}, true
			}
		}
	}

	return Gap{}, false
}

// Ahead compares the tallies that two stopped ledgers have for each other, for the transactions whose coordinating ledger is the
// first ledger. It reports which ledger definitely has its part of a transaction that the other lacks. If neither is ahead, they
// have the same transactions, or at least the same number of transactions that were not hashed. For running ledgers, use
// [FindGap].
func Ahead(coordinating, participant Tally) (coordinatingIsAhead, participantIsAhead bool) {
	// A transaction takes effect at the participant if it is finished there, or prepared there and committed at the coordinating
	// ledger.
	count := participant.Finished + countCommon(coordinating.Decided, participant.Prepared)
	if count != coordinating.Committed {
		return coordinating.Committed > count, count > coordinating.Committed
	}

	hash := participant.FinishedHash
	for _, sum := range coordinating.DecidedHashed {
		if slices.Contains(participant.Prepared, sum) {
			hash += sum
		}
	}

	// If two sets of the same size differ, each has an element that the other lacks.
	differ := hash != coordinating.CommittedHash

	return differ, differ
}

// countCommon counts the elements of a that are also in b.
func countCommon(a, b []uint64) (n uint64) {
	b = slices.Sorted(slices.Values(b))
	for _, x := range a {
		if _, found := slices.BinarySearch(b, x); found {
			n++
		}
	}

	return n
}
