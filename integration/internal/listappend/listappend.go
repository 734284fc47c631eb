package listappend

import (
	"errors"
	"fmt"
	"strings"
)

// Outcome is what became of a transaction, as far as its client knows.
type Outcome uint8

// The outcomes.
const (
	Committed Outcome = iota + 1
	Aborted
	// Unknown: it may have committed, and may still. What it has read is not believed.
	Unknown
)

func (o Outcome) String() string {
	return [...]string{"no outcome", "committed", "aborted", "unknown"}[min(o, 3)]
}

// Txn is one transaction.
type Txn struct {
	ID      int64 // names it in reports
	Process int   // begins one transaction after the other
	Invoke  int64
	Return  int64 // of one that has committed: it had by then
	Outcome Outcome
	Steps   []Step
}

// Step appends an element to a list, or reads one.
type Step struct {
	Key    string
	Append int64   // the element, which nothing else appends to that list; 0: it is a read
	Read   []int64 // what a read has seen
}

func (s Step) String() string {
	if s.Append != 0 {
		return fmt.Sprintf("append %d to %s", s.Append, s.Key)
	}
	return fmt.Sprintf("read %s = %s", s.Key, short(s.Read))
}

// shownElements is how much of the end of a long list is printed.
const shownElements = 8

func short(list []int64) string {
	if len(list) <= shownElements {
		return fmt.Sprint(list)
	}
	return fmt.Sprintf("[… %s (%d in all)", strings.TrimPrefix(fmt.Sprint(list[len(list)-shownElements:]), "["), len(list))
}

func (t *Txn) String() string {
	steps := make([]string, len(t.Steps))
	for i, s := range t.Steps {
		steps[i] = s.String()
	}
	return fmt.Sprintf("transaction %d of process %d (%s): %s", t.ID, t.Process, t.Outcome, strings.Join(steps, "; "))
}

// Class is a kind of anomaly. A cycle that needs the order of a process or real time has that at its end:
// "G-single-realtime".
type Class string

// The classes.
const (
	Garbage   Class = "garbage read"       // an element that nobody appended
	Duplicate Class = "duplicate element"  // one element twice in a list
	Lost      Class = "lost append"        // a later read lacks what was committed
	Order     Class = "incompatible order" // of two lists that were read neither begins with the other
	Internal  Class = "internal"           // a transaction contradicts itself
	G1a       Class = "G1a"                // an aborted read: what was read never committed
	G1b       Class = "G1b"                // an intermediate read: the transaction that was read from went on appending
	G0        Class = "G0"                 // a cycle of writes
	G1c       Class = "G1c"                // a cycle of writes and reads of them
	GSingle   Class = "G-single"           // one read is too old, as in a lost update
	G2        Class = "G2"                 // several are, as in a write skew
	Process         = "-process"
	Realtime        = "-realtime"
)

// Anomaly is something that must never be.
type Anomaly struct {
	Class  Class
	Txns   []int64 // the transactions in it; of a cycle, in its order
	Detail string  // says why, in words, with the transactions
}

func (a Anomaly) String() string { return string(a.Class) + ": " + a.Detail }

// ErrMalformed: no conclusion can be drawn from the history.
var ErrMalformed = errors.New("malformed history")

// Check returns the anomalies of a history in any order. Each group of transactions that depend on each other in
// circles is told of by its smallest cycle of the worst class. Errors: ErrMalformed.
func Check(history []Txn) ([]Anomaly, error) {
	c, err := read(history)
	if err != nil {
		return nil, err
	}

	c.order()
	c.relate()
	c.cycles()

	return c.found, nil
}
