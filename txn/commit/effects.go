package commit

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// effects are what a decision's operations do, computed before anything is changed.
type effects struct {
	own    map[wire.ID][]byte
	deltas []Delta

	// Most decisions have one operation. Then these stand in place of the others.
	one    bool
	delta  Delta
	newOwn []byte
}

func (l *Ledger) effects(d Decision) (e effects, err error) {
	if len(d.Ops) == 0 {
		return e, nil
	}
	if l.config.Effect == nil {
		return e, errors.New("this ledger takes no operations on variables")
	}
	for _, o := range d.Ops {
		if l.deletedAt(o.Variable) != 0 {
			return e, wire.ErrMissed // the block runs again, and a replica refuses the write
		}
	}
	if len(d.Ops) == 1 {
		o := d.Ops[0]
		own, _ := l.own.get(o.Variable)
		e.one, e.delta = true, Delta{Pos: l.pos, Variable: o.Variable}
		e.delta.Bytes, e.newOwn, err = l.effect(own, d.Late, missed{op: o})
		return e, err
	}
	e.own = make(map[wire.ID][]byte, len(d.Ops))
	made, all := &era{}, map[wire.ID]*before{}
	for _, o := range d.Ops {
		own, ok := e.own[o.Variable]
		if !ok {
			own, _ = l.own.get(o.Variable)
		}
		past := missed{op: o, made: made}
		if d.Late {
			if all[o.Variable] == nil {
				all[o.Variable] = &before{own: map[uint64][]byte{}}
			}
			past.before = all[o.Variable]
			past.change = past.before.names.Next(o.Op)
		}
		delta, newOwn, err := l.effect(own, d.Late, past)
		if err != nil {
			return effects{}, err
		}
		if past.change != 0 {
			past.before.own[past.change] = own
		}
		e.own[o.Variable] = newOwn
		if len(delta) > 0 {
			e.deltas = append(e.deltas, Delta{Pos: l.pos, Variable: o.Variable, Bytes: delta})
			if d.Late {
				made.add(e.deltas[len(e.deltas)-1])
			}
		}
	}
	return e, nil
}

// effect lends the host's function the machine's own bytes and the past, but its own copy of the entry's, which it
// may keep.
func (l *Ledger) effect(own []byte, late bool, past missed) (delta, newOwn []byte, err error) {
	variable, op := past.op.Variable, l.past.copies.of(past.op.Op)
	var lent wire.Past
	if late && l.config.EffectAfter != nil {
		past.ledger = l
		l.past.lent, lent = past, &l.past.lent
	}
	exact, err := l.exactLattice(variable, op)
	switch {
	case err != nil:
	case exact != nil:
		delta, newOwn, err = exact.EffectExactly(Actor, own, op, lent, nil)
	case lent != nil:
		delta, newOwn, err = l.config.EffectAfter(variable, own, op, lent)
	default:
		delta, newOwn, err = l.config.Effect(variable, own, op)
	}
	l.past.lent = missed{}
	if err != nil {
		return nil, nil, fmt.Errorf("an operation on %v: %w", variable, err)
	}
	return delta, newOwn, nil
}

// ExactFormat is the first format in which the ledger refuses an amount that its row of a counter cannot hold. In entries of
// earlier formats the amount counts in part, as it does in the releases that wrote them.
const ExactFormat = formatV6

// Exactly returns an entry with ExactFormat at least. It leaves the given bytes as they are.
func Exactly(entry []byte) []byte {
	if len(entry) == 0 || entry[0] == 0 || entry[0] >= ExactFormat {
		return entry
	}
	entry = bytes.Clone(entry)
	entry[0] = ExactFormat
	return entry
}

func (l *Ledger) exactLattice(variable wire.ID, op []byte) (wire.ExactLattice, error) {
	if !l.exact || l.config.Exact == nil {
		return nil, nil
	}
	return l.config.Exact(variable, op)
}

// effectAs is effect for a change of a device.
func (l *Ledger) effectAs(variable wire.ID, own, op []byte, n *crdt.Naming) (delta, newOwn []byte, err error) {
	exact, err := l.exactLattice(variable, op)
	if err != nil {
		return nil, nil, err
	}
	if exact != nil {
		return exact.EffectExactly(Actor, own, op, nil, n)
	}
	return l.config.EffectAs(variable, own, op, n)
}

// copies makes small copies, many with one allocation. Whoever keeps one keeps its neighbours.
type copies struct{ room []byte }

const copiesAtOnce = 1 << 10 // bytes

func (c *copies) of(b []byte) []byte {
	if len(b) == 0 || len(b) > copiesAtOnce/8 {
		return bytes.Clone(b)
	}
	if len(c.room) < len(b) {
		c.room = make([]byte, copiesAtOnce)
	}
	n := copy(c.room, b)
	b, c.room = c.room[:n:n], c.room[n:]
	return b
}

func (l *Ledger) emit(e effects) {
	if e.one {
		l.putOwn(e.delta.Variable, e.newOwn)
		if len(e.delta.Bytes) > 0 {
			l.owe(e.delta)
		}
		return
	}
	if len(e.own) > 0 {
		for _, v := range slices.SortedFunc(maps.Keys(e.own), compareID) {
			l.putOwn(v, e.own[v])
		}
	}
	for _, d := range e.deltas {
		l.owe(d)
	}
}

func (l *Ledger) owe(d Delta) {
	l.fresh = append(l.fresh, d)
	l.outbox.add(d)
	l.past.add(d)
	for _, t := range l.taps[d.Variable] {
		t.add(d)
	}
}
