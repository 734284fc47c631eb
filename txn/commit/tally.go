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

// TallyFormat is the first format in which ledgers count.
const TallyFormat = formatV7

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
}

// Tallies are those of one ledger at one position.
//
//pb:options append=Append decode=DecodeTallies
type Tallies struct {
	All []Tally `pb:"1"`
}

func (t Tallies) with(other int) Tally {
	if i := slices.IndexFunc(t.All, func(one Tally) bool { return one.Other == other }); i >= 0 {
		return t.All[i]
	}
	return Tally{}
}

func (s *spans) count(other int, committed, finished uint64) {
	if s.tallies == nil {
		s.tallies = map[int]Tally{}
	}
	t := s.tallies[other]
	s.tallies[other] = Tally{Other: other, Committed: t.Committed + committed, Finished: t.Finished + finished}
}

func (s *spans) readTally(b []byte) error {
	t, err := decodeTally(b)
	if err == nil {
		s.count(t.Other, t.Committed, t.Finished)
	}
	return err
}

func (s Sum) start() uint64 { return binary.BigEndian.Uint64(s[:]) }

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
			after := tallies.with(has)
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
