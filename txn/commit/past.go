package commit

import (
	"encoding/binary"
	"iter"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// past is what blocks did to variables lately. An operation was prepared at a replica that may have lacked some
// of it, and observes it here when it takes effect: so blocks change variables in the order of the log.
//
// It is kept in eras, which end by what they hold and go as a whole, so that replicas that have applied the same
// entries hold the same, and what an era says of a variable is joined once.
type past struct {
	eras   []*era // oldest first; none until an operation that observes was applied
	lent   missed // to the operation at hand
	copies copies // of operations
}

// era is what was done after a position, up to that of the next era.
type era struct {
	after uint64
	last  uint64 // position of the newest
	log   pages
	bytes int

	// Most operations never ask for the past. So the log is indexed only when somebody asks.
	mu      sync.Mutex // readers of the ledger ask, too
	indexed mark       // where the first delta stands that is not in index
	index   map[wire.ID]*changes
}

// pages are encoded deltas in their order, and only appended to. The collector need not look into them.
type pages [][]byte

// mark is where a delta stands in pages.
type mark struct{ page, offset int32 }

// A page is twice as large as the one before it, within these bounds, or as large as its one delta.
const leastPage, mostPage = 256, 64 << 10

func (p pages) with(d Delta) pages {
	kind, key := d.Variable.Kind(), d.Variable.Key()
	size := 4*binary.MaxVarintLen64 + len(kind) + len(key) + len(d.Bytes)
	if n := len(p); n == 0 {
		p = append(p, make([]byte, 0, max(size, leastPage)))
	} else if last := p[n-1]; cap(last)-len(last) < size {
		p = append(p, make([]byte, 0, max(size, min(2*cap(last), mostPage))))
	}
	b := binary.AppendUvarint(p[len(p)-1], d.Pos)
	b = append(binary.AppendUvarint(b, uint64(len(kind))), kind...)
	b = append(binary.AppendUvarint(b, uint64(len(key))), key...)
	p[len(p)-1] = append(binary.AppendUvarint(b, uint64(len(d.Bytes))), d.Bytes...)
	return p
}

// read returns the parts of the delta at a mark, and the mark behind it.
func (p pages) read(at mark) (pos uint64, kind, key, delta []byte, behind mark) {
	b := p[at.page][at.offset:]
	next := func() []byte {
		size, n := binary.Uvarint(b)
		end := n + int(size)
		part := b[n:end:end]
		b = b[end:]
		return part
	}
	pos, n := binary.Uvarint(b)
	b = b[n:]
	kind, key, delta = next(), next(), next()
	return pos, kind, key, delta, mark{at.page, int32(len(p[at.page]) - len(b))}
}

// delta returns the delta at a mark, which is one of that variable.
func (p pages) delta(at mark, variable wire.ID) Delta {
	pos, _, _, delta, _ := p.read(at)
	return Delta{Pos: pos, Variable: variable, Bytes: delta}
}

// from yields the deltas from a mark on, and their marks.
func (p pages) from(at mark) iter.Seq2[mark, Delta] {
	return func(yield func(mark, Delta) bool) {
		var name string // of the last kind
		for int(at.page) < len(p) {
			if int(at.offset) == len(p[at.page]) {
				at = mark{page: at.page + 1}
				continue
			}
			pos, kind, key, delta, behind := p.read(at)
			if string(kind) != name {
				name = string(kind)
			}
			if !yield(at, Delta{Pos: pos, Variable: wire.NewID(name, string(key)), Bytes: delta}) {
				return
			}
			at = behind
		}
	}
}

// changes are an era's of one variable.
type changes struct {
	at     []mark
	last   uint64 // position of the newest
	joined int    // how many of them state holds
	state  wire.Object
}

const (
	// eras is how many there are at most, which share Config.Past.
	eras = 4
	// changeCost is what a delta takes beside its bytes.
	changeCost = 160
)

// begin begins the record, if there is none, with what comes after a position.
func (p *past) begin(after uint64) {
	if len(p.eras) == 0 {
		p.eras = []*era{{after: after}}
	}
}

// turn ends the newest era if it is full, before what is done after a position, and lets the oldest go.
func (p *past) turn(after uint64, limit int) {
	if len(p.eras) == 0 || p.eras[len(p.eras)-1].bytes < limit/eras {
		return
	}
	p.eras = append(p.eras, &era{after: after})
	if len(p.eras) > eras {
		p.eras = slices.Clone(p.eras[1:])
	}
}

func (p *past) add(d Delta) {
	if len(p.eras) == 0 {
		return
	}
	p.eras[len(p.eras)-1].add(d)
}

func (e *era) add(d Delta) {
	e.log, e.last = e.log.with(d), d.Pos
	e.bytes += d.cost()
}

// cost is how many bytes a delta counts in the past.
func (d Delta) cost() int {
	return changeCost + len(d.Bytes) + len(d.Variable.Kind()) + len(d.Variable.Key())
}

// of returns the changes of a variable, nil if there are none. e may be nil.
func (e *era) of(variable wire.ID) *changes {
	if e == nil || len(e.log) == 0 {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.index == nil {
		e.index = map[wire.ID]*changes{}
	}
	for at, d := range e.log.from(e.indexed) {
		c := e.index[d.Variable]
		if c == nil {
			c = &changes{}
			e.index[d.Variable] = c
		}
		c.at, c.last = append(c.at, at), d.Pos
	}
	last := len(e.log) - 1
	e.indexed = mark{int32(last), int32(len(e.log[last]))}
	return e.index[variable]
}

// since returns the changes of a variable if there is one after a position, and nil otherwise.
func (e *era) since(variable wire.ID, pos uint64) *changes {
	if e.last > pos {
		if c := e.of(variable); c != nil && c.last > pos {
			return c
		}
	}
	return nil
}

// join brings the state of one variable's changes up to date, and returns it.
func (e *era) join(c *changes, empty func() wire.Object) (wire.Object, error) {
	if c.state == nil {
		c.state = empty()
	}
	for ; c.joined < len(c.at); c.joined++ {
		_, _, _, delta, _ := e.log.read(c.at[c.joined])
		if _, err := c.state.Join(delta); err != nil {
			return nil, err
		}
	}
	return c.state, nil
}

// captured is the past as it was at one time, for a snapshot.
type captured struct {
	after uint64
	log   pages
}

func (p *past) capture() []captured {
	var all []captured
	for _, e := range p.eras {
		all = append(all, captured{e.after, slices.Clone(e.log)})
	}
	return all
}

// missed is the past of one variable as an operation meets it. It implements [wire.Past].
type missed struct {
	ledger *Ledger
	op     Operation
	made   *era // by earlier operations of the same decision; it and before may be nil
	before *before
	change uint64
}

// before is what the ledger's actor kept for a variable before each of a decision's operations on it, by their names.
type before struct {
	names wire.ChangeNames
	own   map[uint64][]byte
}

func (m missed) reaches() bool {
	eras := m.ledger.past.eras
	return len(eras) > 0 && eras[0].after <= m.op.At
}

// States implements wire.Past. All that is kept of the variable is in them, whatever the operation had observed: a
// replica that is new may not know what it lacks, and observing twice does no harm.
func (m missed) States() (states []wire.Object, err error) {
	if m.ledger.faults.blindOps.On() {
		return nil, nil
	}
	if !m.reaches() {
		return nil, wire.ErrMissed
	}
	empty := func() wire.Object { return m.ledger.config.Object(m.op.Variable) }
	for _, e := range m.ledger.past.eras {
		if c := e.of(m.op.Variable); c != nil {
			state, err := e.join(c, empty)
			if err != nil {
				return nil, err
			}
			states = append(states, state)
		}
	}
	if c := m.made.of(m.op.Variable); c != nil {
		state, err := m.made.join(c, empty)
		if err != nil {
			return nil, err
		}
		states = append(states, state)
	}
	return states, nil
}

// Change implements wire.Past.
func (m missed) Change() uint64 { return m.change }

// Before implements wire.Past.
func (m missed) Before(change uint64) (own []byte, made bool) {
	if m.before != nil {
		own, made = m.before.own[change]
	}
	return own, made
}

// Changed implements wire.Past.
func (m missed) Changed() (bool, error) {
	if m.ledger.faults.blindOps.On() {
		return false, nil
	}
	if !m.reaches() {
		return false, wire.ErrMissed
	}
	for _, e := range m.ledger.past.eras {
		if e.since(m.op.Variable, m.op.At) != nil {
			return true, nil
		}
	}
	return false, nil
}
