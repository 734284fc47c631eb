package overlay

import (
	"slices"
	"sort"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file has two data structures for broadcasting. The log keeps a group's recent payloads: repair.go announces its entries to
// each neighbour, and plumtree.go answers grafts (requests for missing payloads) from it. A numberSet records which broadcasts of a
// sender have arrived, so that none is delivered twice.

// log keeps the broadcasts of a group in the order of their arrival, for neighbours that lack them. Positions count from the
// first broadcast that ever arrived.
type log struct {
	first   uint64 // the position of entries[0]
	entries []entry
	bytes   int
}

// entry is one broadcast in the log.
type entry struct {
	senderState *senderState
	number      uint64
	sentAt      time.Duration // when its sender broadcast it, by this node's clock
	from        machine.NodeID
	payload     []byte
	prevOffset  uint32 // the distance back to the previous entry of the same sender; 0 if there is none
	hops        uint16
	kind        Kind
}

const entryOverhead = 64

func (l *log) end() uint64 { return l.first + uint64(len(l.entries)) }

// add appends an entry, and drops the oldest entries beyond limit bytes. The entries of one sender form a chain from the newest
// backwards, so that find need not look at those of other senders: senderState.logEnd is the position after the newest entry, and
// entry.prevOffset leads to the previous one.
func (l *log) add(e entry, limit int) {
	if senderEnd := e.senderState.logEnd; senderEnd > l.first {
		e.prevOffset = uint32(l.end() + 1 - senderEnd)
	}

	l.entries = append(l.entries, e)
	e.senderState.logEnd = l.end()

	for l.bytes += len(e.payload) + entryOverhead; l.bytes > limit; {
		l.pop()
	}
}

func (l *log) pop() {
	l.bytes -= len(l.entries[0].payload) + entryOverhead
	l.entries[0], l.entries = entry{}, l.entries[1:]
	l.first++

	if len(l.entries) == 0 {
		l.entries = nil
	}
}

// displaces reports whether a payload of the given size would evict an entry that was sent after the given time.
func (l *log) displaces(size, limit int, after time.Duration) bool {
	excess := l.bytes + size + entryOverhead - limit
	for i := 0; excess > 0 && i < len(l.entries); i++ {
		if l.entries[i].sentAt > after {
			return true
		}
		excess -= len(l.entries[i].payload) + entryOverhead
	}

	return false
}

// find returns the entries of a sender with the numbers first to last, oldest first.
func (l *log) find(s *senderState, first, last uint64) []*entry {
	var found []*entry
	for entryEnd := s.logEnd; entryEnd > l.first && uint64(len(found)) <= last-first; {
		e := &l.entries[entryEnd-1-l.first]
		if first <= e.number && e.number <= last {
			found = append(found, e)
		}

		if e.prevOffset == 0 {
			break
		}

		entryEnd -= uint64(e.prevOffset)
	}

	slices.Reverse(found)
	return found
}

// numberSet is a set of numbers, as sorted ranges that neither overlap nor are adjacent.
type numberSet []numberRange

type numberRange struct{ first, last uint64 }

// maxRanges limits the ranges in a set. Beyond it the oldest gap is closed, so the broadcasts in that gap are never delivered.
const maxRanges = 1 << 14

// search returns the index of the first range that ends at n or later.
func (s numberSet) search(n uint64) int {
	return sort.Search(len(s), func(i int) bool { return s[i].last >= n })
}

func (s numberSet) has(n uint64) bool {
	i := s.search(n)
	return i < len(s) && s[i].first <= n
}

// add adds a number that is greater than 0 and not in the set.
func (s *numberSet) add(n uint64) {
	r := *s
	switch i := r.search(n - 1); {
	case i < len(r) && r[i].last == n-1 && i+1 < len(r) && r[i+1].first == n+1:
		r[i].last = r[i+1].last
		r = slices.Delete(r, i+1, i+2)
	case i < len(r) && r[i].last == n-1:
		r[i].last = n
	case i < len(r) && r[i].first == n+1:
		r[i].first = n
	default:
		r = slices.Insert(r, i, numberRange{n, n})
	}

	if len(r) > maxRanges {
		r[1].first = r[0].first
		r = r[1:]
	}

	*s = r
}

// gaps returns the parts of a range that are not in the set.
func (s numberSet) gaps(r numberRange) []numberRange {
	var gaps []numberRange
	for _, present := range s[s.search(r.first):] {
		if present.first > r.last {
			break
		}

		if present.first > r.first {
			gaps = append(gaps, numberRange{r.first, present.first - 1})
		}

		r.first = present.last + 1
	}

	if r.first <= r.last {
		gaps = append(gaps, r)
	}

	return gaps
}
