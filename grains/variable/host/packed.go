package host

import (
	"bytes"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A new replica fetches all variables, and few of them are used soon. So a small one stays encoded until somebody reads or
// changes it. Lists, comparisons of hashes and other new replicas do not require its object.

// packedBytes is the largest state that stays encoded. Its first user waits while it is decoded.
const packedBytes = 1 << 10

// summary is what lists and comparisons require of a state. Its zero value stands for none.
type summary struct {
	hash   uint64
	filled bool
}

// fetched returns the entry that logs a delta from another replica, without its variable; nil if the delta is empty.
// The error says that the delta does not decode.
func fetched(l wire.Lattice, delta []byte) (*entry, error) {
	if len(delta) == 0 {
		return nil, nil
	}
	o := l.New()
	state, err := o.Join(delta)
	if err != nil || len(state) == 0 {
		return nil, err
	}
	e := &entry{delta: delta, bulk: true}
	if len(state) <= packedBytes && bytes.Equal(state, delta) {
		e.delta = state // delta is part of a large message
		e.alone = summary{o.Hash(), !o.Empty()}
	}
	return e, nil
}

// join joins the entry's delta into its variable, and returns the novelty.
func (e *entry) join() ([]byte, error) {
	if e.alone.hash != 0 && e.variable.pack(e.delta, e.alone) {
		return e.delta, nil
	}
	return e.variable.Join(e.delta)
}

// pack gives a variable its first state. It is false if the variable has been used already.
func (v *variable) pack(state []byte, s summary) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.decoded != nil || v.packed != nil {
		return false
	}
	v.packed, v.hash, v.hashed, v.filled = state, s.hash, true, s.filled
	return true
}

// object returns the variable's object, which the first call makes. The caller holds mu.
func (v *variable) object() wire.Object {
	if v.decoded != nil {
		return v.decoded
	}
	o := v.lattice.New()
	if v.packed != nil {
		if _, err := o.Join(v.packed); err != nil {
			panic(fmt.Sprintf("variable %v: its state decoded when it was fetched, and does not now: %v", v.id, err))
		}
	}
	v.decoded, v.packed = o, nil
	return o
}
