package machine

import (
	"strconv"
	"time"
)

// Machine is a protocol in the form of a state machine: inputs of type I go in, effects of type E come out.
type Machine[I, E any] interface {
	// Step takes one input at the time now, which never decreases, and returns out with the effects of the input appended. It is
	// not safe for concurrent use, does not block and does not retain the slice out.
	Step(now time.Duration, in I, out []E) []E
}

// NodeID identifies a participant for as long as its storage exists: it is a silo's store id. It is generated with the data
// directory, and again if that is lost. It does not identify an incarnation. Zero means no node.
type NodeID uint64

// String prints the id as n followed by its decimal digits.
func (n NodeID) String() string { return "n" + strconv.FormatUint(uint64(n), 10) }

// Incarnation identifies one start of a participant's process. Each start of a node has a greater incarnation than the last.
// Whatever is agreed between two processes (windows, acknowledgements, leases) is valid for a pair of incarnations and ends with
// either. Zero means no incarnation.
type Incarnation uint64

// String prints the incarnation as # followed by its decimal digits.
func (i Incarnation) String() string { return "#" + strconv.FormatUint(uint64(i), 10) }
