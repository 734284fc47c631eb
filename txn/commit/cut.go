package commit

import "slices"

// Cut has the versions of some states that were committed and current at one moment. A block that only reads takes one after
// a conflict, and the leaders keep the values for it. An attempt that has read nothing else is valid without a lock or an
// entry: the moment lies between the block's beginning and its end.
type Cut struct {
	Versions map[StateKey]Attempt
	// Moment and Pos say when that was in ledger 0, which has the variables.
	Moment Moment
	Pos    uint64
}

// Moment says when a cut was taken.
type Moment uint8

// The moments.
const (
	NoCut    Moment = iota // none could be taken
	CutAt                  // at the position
	CutAfter               // at the position or later; position 0 says nothing
)

// Add notes the versions of reads. They replace those that it has.
func (c *Cut) Add(reads []Read) {
	if c.Versions == nil {
		c.Versions = make(map[StateKey]Attempt, len(reads))
	}
	for _, r := range reads {
		c.Versions[r.Key] = r.Version
	}
}

// Reads lists the versions, in key order.
func (c *Cut) Reads() []Read {
	reads := make([]Read, 0, len(c.Versions))
	for key, version := range c.Versions {
		reads = append(reads, Read{Key: key, Version: version})
	}
	slices.SortFunc(reads, func(a, b Read) int { return a.Key.Compare(b.Key) })
	return reads
}

// Covers says whether all reads are of the cut.
func (c *Cut) Covers(reads []Read) bool {
	return c != nil && (c.Moment == CutAt || c.Moment == CutAfter) && !slices.ContainsFunc(reads, func(r Read) bool {
		version, ok := c.Versions[r.Key]
		return !ok || version != r.Version
	})
}

// Value is a state in one version. Nobody changes the bytes; they are nil if the state was never written.
type Value struct {
	Version Attempt
	Bytes   []byte
}

// Cut returns the values of the states of reads, in their order, and what [Ledger.Since] says of copies, all at one position.
// It returns false while a prepare writes one of them, because its home may have committed. As with [Ledger.Validate], the
// caller first makes sure that this replica is current.
func (l *Ledger) Cut(reads []Read, copies []Check, room int) (_ []Value, _ Since, ok bool) {
	values := make([]Value, len(reads))
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.halted != nil {
		return nil, Since{}, false
	}
	for i, r := range reads {
		if l.spans.holds[r.Key].writer != nil && !l.faults.cutPastPrepares {
			return nil, Since{}, false
		}
		s, _ := l.states.get(r.Key)
		values[i] = Value{s.version, s.value}
	}
	return values, l.since(copies, room), true
}

// Replaced returns those of reads whose values have other versions, with these.
func Replaced(reads []Read, values []Value) (stale []Read) {
	for i, r := range reads {
		if values[i].Version != r.Version {
			stale = append(stale, Read{Key: r.Key, Version: values[i].Version})
		}
	}
	return stale
}
