package commit

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A cut is a snapshot read. This file has its types, and the read at one ledger. The coordinator keeps the versions (Cut),
// and the leaders keep the values (Cuts in txn/host). Participants load those values without locks (Loaded, Firsts).
// route_cut.go takes a cut across several ledgers.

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

// Covers says whether the cut has been taken, and has the version of each read.
func (c *Cut) Covers(reads []Read) bool {
	return c != nil && (c.Moment == CutAt || c.Moment == CutAfter) && !slices.ContainsFunc(reads, func(r Read) bool {
		version, ok := c.Versions[r.Key]
		return !ok || version != r.Version
	})
}

// Value is a state in one version. Nobody changes the bytes; they are nil if the state is absent.
type Value struct {
	Version Attempt
	Bytes   []byte
}

// CutLife is for how long the values of a cut may be read.
const CutLife = 15 * time.Second

// Loaded is a value that was loaded without a lock.
type Loaded struct {
	Value
	// Pos is the position of its cut in the state's ledger. It is 0 if no cut has the state: the value is the current one.
	Pos uint64
	// Until is when it must be loaded again.
	Until time.Time
}

// Firsts has, for each grain, the first state that an attempt has read without a lock. It keeps the attempt from seeing two
// states of one grain that never existed together. The zero value has none.
type Firsts map[wire.ID]firstRead

type firstRead struct {
	Read
	pos uint64
}

// Admit says whether a value surely existed together with those that were admitted of its grain before. That is so only
// within one cut: the ledger may change between two loads of current values.
func (f *Firsts) Admit(key StateKey, v Loaded) bool {
	read := Read{Key: key, Version: v.Version}
	if first, ok := (*f)[key.Grain]; ok {
		return first.Read == read || v.Pos != 0 && v.Pos == first.pos
	}

	if *f == nil {
		*f = Firsts{}
	}

	(*f)[key.Grain] = firstRead{read, v.Pos}
	return true
}

// Cut returns the values of the states of reads, in their order, and what [Ledger.Since] says of copies and room, all at one
// position. copies are the block's reads of variables. Cut returns false while a prepare writes one of the states, because
// its home may have committed. As with [Ledger.Validate], the caller first makes sure that this replica is current.
func (l *Ledger) Cut(reads []Read, copies []Check, room int) (_ []Value, _ Since, ok bool) {
	values := make([]Value, len(reads))
	l.mu.RLock()
	defer l.mu.RUnlock()

	for i, r := range reads {
		if l.decider.spans.holds[r.Key].writer != nil && !l.faults.cutPastPrepares.On() {
			return nil, Since{}, false
		}
		s, _ := l.states.get(r.Key)
		values[i] = Value{s.version, s.value}
	}

	if l.halt() != nil {
		return nil, Since{}, false
	}

	return values, l.variables.since(copies, room), true
}

// Replaced returns the reads whose version differs from that of values[i], each with the version of the value.
func Replaced(reads []Read, values []Value) (stale []Read) {
	for i, r := range reads {
		if values[i].Version != r.Version {
			stale = append(stale, Read{Key: r.Key, Version: values[i].Version})
		}
	}

	return stale
}
