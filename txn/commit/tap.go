package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A tap is a temporary subscription to the deltas of some variables: see [Ledger.Tap]. A silo gives devices the state of a
// variable together with its receipts, to pass on to friends. The state comes from a replica of the variable, and the
// receipts from the ledger. The tap collects the deltas in between, so that both are of one position. The ledger's lock
// guards all here.

// Tapped is what the ledger has done to some variables up to a position.
type Tapped struct {
	Position uint64
	// Variables lacks those whose deltas were too large, and all if the ledger was restored from a snapshot meanwhile.
	Variables map[wire.ID]*Trace
}

// Trace is the deltas of a variable since a tap began, and all its receipts and ties at the end.
type Trace struct {
	Deltas   [][]byte
	Receipts []Owned
	Ties     Ties
}

// tap collects deltas while it has room.
type tap struct {
	traces map[wire.ID]*Trace
	room   int
}

func (t *tap) add(d Delta) {
	trace := t.traces[d.Variable]
	if trace == nil || len(d.Bytes) > t.room {
		delete(t.traces, d.Variable)
		return
	}

	trace.Deltas = append(trace.Deltas, slices.Clone(d.Bytes))
	t.room = t.room - len(d.Bytes)
}

// taps has the open taps of each variable: see [Ledger.Tap]. The zero value has none.
type taps struct{ of map[wire.ID][]*tap }

// open begins to collect the deltas of some variables, up to so many bytes.
func (ts *taps) open(variables []wire.ID, room int) *tap {
	if ts.of == nil {
		ts.of = map[wire.ID][]*tap{}
	}

	t := &tap{map[wire.ID]*Trace{}, room}
	for _, id := range variables {
		if t.traces[id] == nil {
			t.traces[id], ts.of[id] = &Trace{}, append(ts.of[id], t)
		}
	}

	return t
}

// close ends a tap that was opened with these variables.
func (ts *taps) close(t *tap, variables []wire.ID) {
	for _, id := range variables {
		ts.of[id] = slices.DeleteFunc(ts.of[id], func(other *tap) bool { return other == t })
		if len(ts.of[id]) == 0 {
			delete(ts.of, id)
		}
	}
}

func (ts *taps) add(d Delta) {
	for _, t := range ts.of[d.Variable] {
		t.add(d)
	}
}

// remove drops what was collected of a variable.
func (ts *taps) remove(v wire.ID) {
	for _, t := range ts.of[v] {
		delete(t.traces, v)
	}
}
