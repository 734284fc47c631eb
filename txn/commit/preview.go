package commit

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file lets the leader of ledger 0 foresee what an entry will do to global variables, before it appends the entry. See
// cluster/silo/internal/stamps.

// Preview is what can be told about an entry without decoding it.
type Preview struct {
	Imports  bool // it has an [Import]
	Operates bool // it has a decision with an operation on one of the given kinds
	Late     bool // such a decision is late
}

// PreviewOf looks at an entry without allocating. It ignores what it cannot read: Apply says what is wrong with that.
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

// eachValue calls do with the bytes of each field of a message that has the given number.
func eachValue(message []byte, number protowire.Number, do func([]byte)) {
	_ = eachField(message, func(f wire.Field) error {
		if _, b := f.Raw(); f.Number == number {
			do(b)
		}
		return nil
	})
}

// Recent calls use with each state of a variable that the operation of a late decision would observe now. use must not change
// or keep a state, nor call the ledger.
func (l *Ledger) Recent(variable wire.ID, use func(wire.Object) error) error {
	l.mu.Lock() // joining changes the states that the eras cache
	defer l.mu.Unlock()

	for _, e := range l.variables.past.eras {
		c := e.of(variable)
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
