package flow

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Frontier records the progress of a collection. For each source that the collection depends on, it has the number of the last
// batch that the collection contains. Numbers begin at 1, and 0 means that it contains no batch yet.
type Frontier map[string]uint64

// Covers reports whether f has reached the number that g has, or a higher one, for every source of g.
func (f Frontier) Covers(g Frontier) bool {
	for source, n := range g {
		if f[source] < n {
			return false
		}
	}

	return true
}

func (f Frontier) String() string {
	parts := make([]string, 0, len(f))
	for _, source := range slices.Sorted(maps.Keys(f)) {
		parts = append(parts, fmt.Sprintf("%s:%d", source, f[source]))
	}
	return "[" + strings.Join(parts, " ") + "]"
}

// Change is a change of a collection, with the frontiers before and after it. A change with an empty batch matters too: it tells
// waiting operators that the frontier has advanced without changing the collection.
type Change struct {
	From, To Frontier
	Batch    []byte
}

// GapError reports that changes before this one were lost. Nothing was applied. Ask the sender for the missing changes, or
// restore the state from a snapshot.
type GapError struct {
	Node     string
	Port     int
	Held     Frontier // the frontier of the changes that the port has accepted so far
	From, To Frontier // of the change that was refused
}

func (e *GapError) Error() string {
	return fmt.Sprintf("flow: node %q, port %d: a change from %v to %v does not follow %v; ask for what is missing, or restore a snapshot",
		e.Node, e.Port, e.From, e.To, e.Held)
}
