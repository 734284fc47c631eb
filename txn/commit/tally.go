package commit

import (
	"encoding/binary"
	"maps"
	"slices"
)

// Ledgers that start from copies of different ages may each have a part of a block that the other lacks. To detect that,
// each ledger keeps a tally: it counts the blocks that it shares with each other ledger, as their coordinating ledger (home)
// and as a participant. A loss leaves a difference between the counts of two ledgers, which later blocks do not change.
// Silos collect the tallies and call FindGap (cluster/silo/internal/ledgers).
//
// The survivors of a lost quorum may also have entries that their cluster has discarded. Two ledgers can then count equally many
// transactions, but different ones. So a tally also has hashes, which Ahead compares. A hash adds up the starts of the
// transactions' sums, modulo 2^64, so their order does not matter.
//
// The home's log says whether a transaction is counted and hashed, and each Finish repeats that. So both ledgers treat it alike,
// even if the cluster's format rises between its steps.

// TallyFormat is the first format in which ledgers count.
const TallyFormat = formatV7

// TallyHashFormat is the first format in which ledgers also hash what they count.
const TallyHashFormat = formatV8

// Tally is what a ledger knows of the blocks that it shares with another.
//
//pb:options append=body decode=decodeTally
type Tally struct {
	Other     int    `pb:"1,max=maxLedger"`
	Committed uint64 `pb:"2"` // here as the home, with the other as a participant
	Finished  uint64 `pb:"3"` // here as a participant, after the other has committed them
	// Decided has those of Committed that are not settled, and Prepared the prepares that wait for the other. Each is the start of its Sum.
	Decided  []uint64 `pb:"4"`
	Prepared []uint64 `pb:"5"`

	// The hashes cover those of Committed and Finished that their home has hashed. DecidedHashed has those of Decided.
	CommittedHash uint64   `pb:"6"`
	FinishedHash  uint64   `pb:"7"`
	DecidedHashed []uint64 `pb:"8"`
}

// Tallies are those of one ledger at one position.
//
//pb:options append=Append decode=DecodeTallies
type Tallies struct {
	All []Tally `pb:"1"`
}

// With returns the tally for another ledger. It is zero if the two share nothing.
func (t Tallies) With(other int) Tally {
	if i := slices.IndexFunc(t.All, func(one Tally) bool { return one.Other == other }); i >= 0 {
		return t.All[i]
	}
	return Tally{}
}

// count adds the counts and the hashes of more to the tally for its ledger.
func (s *spans) count(more Tally) {
	if s.tallies == nil {
		s.tallies = map[int]Tally{}
	}

	t := s.tallies[more.Other]
	t.Other = more.Other
	t.Committed += more.Committed
	t.Finished += more.Finished
	t.CommittedHash += more.CommittedHash
	t.FinishedHash += more.FinishedHash
	s.tallies[more.Other] = t
}

func (s *spans) readTally(b []byte) error {
	t, err := decodeTally(b)
	if err == nil {
		s.count(t)
	}
	return err
}

func (s Sum) start() uint64 { return binary.BigEndian.Uint64(s[:]) }

// hashIf returns what a transaction adds to the hash of a tally.
func (s Sum) hashIf(isHashed bool) uint64 {
	if !isHashed {
		return 0
	}

	return s.start()
}

// Tallies returns them as they are now.
func (l *Ledger) Tallies() (now Tallies) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	all := map[int]Tally{}
	maps.Copy(all, l.decider.spans.tallies)

	for _, d := range l.decider.spans.decided {
		for _, other := range d.participants {
			if t := all[other]; d.counted {
				t.Decided = append(t.Decided, d.sum.start())
				if d.hashed {
					t.DecidedHashed = append(t.DecidedHashed, d.sum.start())
				}
				all[other] = t
			}
		}
	}

	for _, p := range l.decider.spans.prepared {
		t := all[p.Home]
		t.Other, t.Prepared = p.Home, append(t.Prepared, p.Sum.start())
		all[p.Home] = t
	}

	for _, other := range slices.Sorted(maps.Keys(all)) {
		now.All = append(now.All, all[other])
	}

	return now
}

// Gap says that a ledger lacks its parts of some blocks, whose other parts another ledger has.
type Gap struct {
	Lacks, Has int
	Blocks     uint64
}

// FindGap compares the tallies of some ledgers, by their numbers. All of second must have been read after all of first, and each
// must cover what its ledger had committed when it was asked. Blocks may go on meanwhile.
func FindGap(first, second map[int]Tallies) (_ Gap, found bool) {
	for _, has := range slices.Sorted(maps.Keys(first)) {
		for _, before := range first[has].All {
			tallies, answered := second[before.Other]
			if !answered {
				continue
			}

			after := tallies.With(has)
			// A participant finishes a commit only after the home has logged it. So the other ledger has lost commits as the
			// home.
			if before.Finished > after.Committed {
				return Gap{before.Other, has, before.Finished - after.Committed}, true
			}

			// A home commits only after the participant has prepared. So the other ledger must by now have finished each
			// commit, or still have its prepare. Otherwise it has lost blocks as a participant.
			if kept := after.Finished + common(before.Decided, after.Prepared); before.Committed > kept {
				return Gap{before.Other, has, before.Committed - kept}, true
			}
		}
	}

	return Gap{}, false
}

// Ahead compares the tallies that two stopped ledgers have for each other, for the transactions of which the first is the home.
// It reports which of them surely has its part of a transaction that the other lacks. If neither is ahead, they have the same
// transactions, or else equally many that were not hashed. For ledgers that run, use [FindGap].
func Ahead(home, participant Tally) (homeIsAhead, participantIsAhead bool) {
	// A transaction takes effect at the participant if it is finished there, or prepared there and committed at the home.
	count := participant.Finished + common(home.Decided, participant.Prepared)
	if count != home.Committed {
		return home.Committed > count, count > home.Committed
	}

	hash := participant.FinishedHash
	for _, sum := range home.DecidedHashed {
		if slices.Contains(participant.Prepared, sum) {
			hash += sum
		}
	}

	// If two sets of the same size differ, each has an element that the other lacks.
	differ := hash != home.CommittedHash

	return differ, differ
}

// common counts the elements of a that b has too.
func common(a, b []uint64) (n uint64) {
	b = slices.Sorted(slices.Values(b))
	for _, x := range a {
		if _, has := slices.BinarySearch(b, x); has {
			n++
		}
	}

	return n
}
