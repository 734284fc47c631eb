package commit

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A tap is a temporary subscription to the deltas of some variables: see [Ledger.Tap]. A silo gives devices the state of a
// variable together with its receipts, so that they can forward both to devices of other principals. The state comes from a
// replica of the variable, and the receipts come from the ledger. The tap collects the deltas in between, so that state and
// receipts correspond to the same position. The ledger's lock guards everything in this file.

// Tapped holds the changes that the ledger has made to the tapped variables, up to a position.
type Tapped struct {
	Position uint64
	// Variables omits the variables whose deltas were too large. It is empty if the ledger was restored from a snapshot in the
	// meantime.
	Variables map[wire.ID]*Trace
}

// Trace holds the deltas of a variable since a tap began, and all its receipts and dependencies at the end of the tap.
type Trace struct {
	Deltas   [][]byte
	Receipts []Owned
	Ties     Ties
}

// tap collects deltas up to a size limit.
type tap struct {
	collected      map[wire.ID]*Trace
	remainingBytes int
}

func (t *tap) add(d Delta) {
	result := t.collected[d.Variable]
	if result == nil || len(d.Bytes) > t.remainingBytes {
		delete(t.collected, d.Variable)
		return
	}

	result.Deltas = append(result.Deltas, slices.Clone(d.Bytes))
	t.remainingBytes = t.remainingBytes - len(d.Bytes)
}

// taps holds the open taps of each variable: see [Ledger.Tap]. The zero value is empty.
type taps struct{ byVariable map[wire.ID][]*tap }

// open begins to collect the deltas of the given variables, up to maxBytes.
func (ts *taps) open(variables []wire.ID, maxBytes int) *tap {
	if ts.byVariable == nil {
		ts.byVariable = map[wire.ID][]*tap{}
	}

	t := &tap{map[wire.ID]*Trace{}, maxBytes}
	for _, id := range variables {
		if t.collected[id] == nil {
			t.collected[id], ts.byVariable[id] = &Trace{}, append(ts.byVariable[id], t)
		}
	}

	return t
}

// close ends a tap that was opened with these variables.
func (ts *taps) close(t *tap, variables []wire.ID) {
	for _, id := range variables {
		ts.byVariable[id] = slices.DeleteFunc(ts.byVariable[id], func(other *tap) bool { return other == t })
		if len(ts.byVariable[id]) == 0 {
			delete(ts.byVariable, id)
		}
	}
}

func (ts *taps) add(d Delta) {
	for _, t := range ts.byVariable[d.Variable] {
		t.add(d)
	}
}

// remove drops the deltas that were collected for a variable.
func (ts *taps) remove(v wire.ID) {
	for _, t := range ts.byVariable[v] {
		delete(t.collected, v)
	}
}
