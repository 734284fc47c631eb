package commit

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file lets the leader of ledger 0 predict what an entry will do to global variables, before it appends the entry. It is
// used by cluster/silo/internal/stamps.

// Preview describes what can be learned about an entry without fully decoding it.
type Preview struct {
	Imports  bool // it has an [Import]
	Operates bool // it has a decision with an operation on one of the given kinds
	Late     bool // such a decision has Decision.Late set: its operations also observe later commits
}

// PreviewOf inspects an entry without allocating. It ignores anything that it cannot decode, because Apply reports such errors.
func PreviewOf(entry []byte, kinds map[string]wire.Lattice) (p Preview) {
	if len(entry) == 0 {
		return p
	}

	decision := func(b []byte) {
		operates := false
		eachValue(b, 4, func(operation []byte) { // Decision.Ops
			eachValue(operation, 1, func(kind []byte) { operates = operates || kinds[string(kind)] != nil })
		})

		if operates {
			p.Operates = true
			eachValue(b, 6, func([]byte) { p.Late = true }) // Decision.Late
		}
	}

	_ = eachField(entry[1:], func(f wire.Field) error {
		switch _, body := f.Raw(); f.Number {
		case tagImport:
			p.Imports = true
		case tagDecision:
			decision(body)
		case tagConclude:
			eachValue(body, 1, decision) // Conclude.Share
		}

		return nil
	})

	return p
}

// eachValue calls visit with the bytes of each field of message that has the given number.
func eachValue(message []byte, number protowire.Number, visit func([]byte)) {
	_ = eachField(message, func(f wire.Field) error {
		if _, b := f.Raw(); f.Number == number {
			visit(b)
		}
		return nil
	})
}

// Recent calls use with each state of a variable that the operation of a decision with Decision.Late set would observe now: the
// recent deltas, joined per segment (see recentDeltas). use must not modify or retain a state, or call the ledger.
func (l *Ledger) Recent(variable wire.ID, use func(wire.Object) error) error {
	l.mu.Lock() // joining changes the states that the segments cache
	defer l.mu.Unlock()

	for _, e := range l.variables.recent.segments {
		c := e.changesOf(variable)
		if c == nil {
			continue
		}

		state, err := e.join(c, func() wire.Object { return l.config.Object(variable) })
		if err == nil {
			err = use(state)
		}

		if err != nil {
			return err
		}
	}

	return nil
}
