package commit

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A cut is a snapshot read. This file contains its types, and the read at a single ledger. The coordinator keeps the versions
// (Cut), and the leaders keep the values (Cuts in txn/host). Participants load those values without locks (Loaded, Firsts).
// router_cut.go takes a cut across several ledgers.

// Cut holds the versions of a set of states that were all committed and current at one moment. A read-only transaction takes a
// cut after a conflict, and the leaders retain the values for it. An attempt that has read only versions of the cut is valid
// without locks or a log entry, because the moment of the cut lies between the beginning and the end of the transaction.
type Cut struct {
	Versions map[StateKey]Attempt
	// Moment and Pos locate that moment in the log of ledger 0, which orders the changes of variables.
	Moment Moment
	Pos    uint64
}

// Moment describes when a cut was taken, relative to a log position.
type Moment uint8

// The values of Moment.
const (
	NoCut    Moment = iota // no cut could be taken
	CutAt                  // at the position
	CutAfter               // at the position or later; position 0 carries no information
)

// Add records the versions of reads, replacing any earlier versions of the same states.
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

// Covers reports whether the cut has been taken, and has the version of each read.
func (c *Cut) Covers(reads []Read) bool {
	return c != nil && (c.Moment == CutAt || c.Moment == CutAfter) && !slices.ContainsFunc(reads, func(r Read) bool {
		version, ok := c.Versions[r.Key]
		return !ok || version != r.Version
	})
}

// Value is one version of a state. Bytes must not be modified, and is nil if the state is absent.
type Value struct {
	Version Attempt
	Bytes   []byte
}

// CutLife is how long the values of a cut may be read.
const CutLife = 15 * time.Second

// Loaded is a value that was loaded without a lock.
type Loaded struct {
	Value
	// Pos is the position of the value's cut in the state's ledger. It is 0 if no cut contains the state, in which case the value
	// is the current one.
	Pos uint64
	// Until is the time at which the value expires and must be reloaded.
	Until time.Time
}

// Firsts records, for each grain, the first state that an attempt has read without a lock. It prevents the attempt from seeing
// two states of one grain that never existed at the same time. The zero value is empty.
type Firsts map[wire.ID]firstRead

type firstRead struct {
	Read
	pos uint64
}

// Admit reports whether a value definitely existed at the same time as the values previously admitted for its grain. That is only
// true within one cut, because the ledger may change between two loads of current values.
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

// Cut returns the values of the states in reads, in the same order, and the result of [Ledger.Since] for checks and maxBytes, all
// as of one position. checks are the transaction's reads of variables. Cut returns false while a prepared transaction ([Prepare])
// writes one of the states, because its coordinating ledger may have committed it. As with [Ledger.Validate], the caller must first
// make sure that this replica is up to date.
func (l *Ledger) Cut(reads []Read, checks []Check, maxBytes int) (_ []Value, _ Since, ok bool) {
	values := make([]Value, len(reads))
	l.mu.RLock()
	defer l.mu.RUnlock()

	for i, r := range reads {
		if l.decider.twoPhase.locks[r.Key].writer != nil && !l.faults.cutIgnoresPrepares.On() {
			return nil, Since{}, false
		}
		s, _ := l.states.get(r.Key)
		values[i] = Value{s.version, s.value}
	}

	if l.haltErr() != nil {
		return nil, Since{}, false
	}

	return values, l.variables.since(checks, maxBytes), true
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
