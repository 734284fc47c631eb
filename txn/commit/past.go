package commit

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"sync"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps the recent deltas of variables in memory. variables.publish adds each new delta. There are two readers:
// check.go asks whether a variable has changed since a position, and the operations of late decisions observe the deltas
// through operationPast. An era here is one segment of these deltas, and has nothing to do with the eras of regions. Pages
// are byte buffers.

// past has the recent deltas of all variables. An operation was prepared at a replica that may have lacked some of them, and
// observes them here when it takes effect. So blocks change variables in the order of the log.
//
// The deltas are kept in a few segments, which snapshots call eras. An era ends when it is full, and is dropped as a whole. So all
// replicas keep the same deltas, and those of a variable in one era are joined only once.
type past struct {
	eras []*era // oldest first; none before the first decision that is Late
}

// era has the deltas after a position, up to that of the next era.
type era struct {
	after uint64
	last  uint64 // position of the newest
	log   pages
	bytes int

	// Most operations never ask for the past. So the log is indexed only when somebody asks.
	mu      sync.Mutex // readers of the ledger ask, too
	indexed pageOffset // where the first delta stands that is not in index
	index   map[wire.ID]*changes
}

// pages are encoded deltas in their order, and only appended to. The collector need not look into them.
type pages [][]byte

// pageOffset is where a delta stands in pages.
type pageOffset struct{ page, offset int32 }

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

// read returns the parts of the delta at an offset, and the offset behind it.
func (p pages) read(at pageOffset) (pos uint64, kind, key, delta []byte, behind pageOffset) {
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
	kind = next()
	key = next()
	delta = next()

	return pos, kind, key, delta, pageOffset{at.page, int32(len(p[at.page]) - len(b))}
}

// delta returns the delta at an offset, which is one of that variable.
func (p pages) delta(at pageOffset, variable wire.ID) Delta {
	pos, _, _, delta, _ := p.read(at)
	return Delta{Pos: pos, Variable: variable, Bytes: delta}
}

// from yields the deltas from an offset on, and their offsets.
func (p pages) from(at pageOffset) iter.Seq2[pageOffset, Delta] {
	return func(yield func(pageOffset, Delta) bool) {
		var name string // of the last kind
		for int(at.page) < len(p) {
			if int(at.offset) == len(p[at.page]) {
				at = pageOffset{page: at.page + 1}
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

// changes are the deltas of one variable in one era.
type changes struct {
	at     []pageOffset
	last   uint64 // position of the newest
	joined int    // how many of them state holds
	state  wire.Object
}

const (
	// maxEras is how many eras there are at most. They share Config.Past.
	maxEras = 4
	// changeCost is what a delta takes beside its bytes.
	changeCost = 160
)

// begin has the deltas after a position kept, unless deltas are kept already.
func (p *past) begin(after uint64) {
	if len(p.eras) == 0 {
		p.eras = []*era{{after: after}}
	}
}

// rotate begins a new era after a position if the newest is full, and then drops the oldest. limit is Config.Past.
func (p *past) rotate(after uint64, limit int) {
	if len(p.eras) == 0 || p.eras[len(p.eras)-1].bytes < limit/maxEras {
		return
	}

	p.eras = append(p.eras, &era{after: after})
	if len(p.eras) > maxEras {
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
	e.log = e.log.with(d)
	e.last = d.Pos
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

		c.at = append(c.at, at)
		c.last = d.Pos
	}

	last := len(e.log) - 1
	e.indexed = pageOffset{int32(last), int32(len(e.log[last]))}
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

// remove drops the deltas of a variable.
func (p *past) remove(v wire.ID) {
	for _, e := range p.eras {
		e.remove(v)
	}
}

// remove takes the deltas of a variable out. It copies their pages, because a snapshot may be reading them. The other deltas
// of such a page move up, so their offsets in the index are corrected.
func (e *era) remove(v wire.ID) {
	if e.index != nil && e.of(v) == nil { // e.of also indexes all deltas, which the loop relies on
		return
	}

	delete(e.index, v)
	name := wire.AppendText(wire.AppendText(nil, v.Kind()), v.Key())
	for i, page := range e.log {
		// A page has kinds and keys in the same encoding, so one without these bytes has no delta of v.
		if !bytes.Contains(page, name) {
			continue
		}

		rest := pages{make([]byte, 0, len(page)+4*binary.MaxVarintLen64)} // with room, so it stays one page
		for old, d := range (pages{page}).from(pageOffset{}) {
			if d.Variable == v {
				e.bytes -= d.cost()
				continue
			}

			if c := e.index[d.Variable]; c != nil {
				n, _ := slices.BinarySearchFunc(c.at, pageOffset{int32(i), old.offset}, pageOffset.compare)
				c.at[n].offset = int32(len(rest[0]))
			}

			rest = rest.with(d)
		}

		e.log[i] = rest[0]
		if e.index != nil && int(e.indexed.page) == i {
			e.indexed.offset = int32(len(rest[0]))
		}
	}
}

func (m pageOffset) compare(o pageOffset) int { return int(cmp.Or(m.page-o.page, m.offset-o.offset)) }

// capturedEra is an era as it was at one time, for a snapshot.
type capturedEra struct {
	after uint64
	log   pages
}

func (p *past) capture() []capturedEra {
	var all []capturedEra
	for _, e := range p.eras {
		all = append(all, capturedEra{e.after, slices.Clone(e.log)})
	}
	return all
}

// operationPast is the past of one variable as an operation meets it. It implements [wire.Past].
type operationPast struct {
	eras     []*era
	object   func(wire.ID) wire.Object // Config.Object
	blindOps mutations.Switch          // that of the faults

	op     Operation
	made   *era // by earlier operations of the same decision; it and before may be nil
	before *ownBefore
	change uint64 // the operation's name among those of its decision; 0 if it is the only one, or not late
}

// ownBefore has, for one variable, the ledger's own part as it was before each operation of a decision. The keys of own come
// from names.
type ownBefore struct {
	names wire.ChangeNames
	own   map[uint64][]byte
}

// reaches says whether the eras go back to the position at which the operation was prepared.
func (m operationPast) reaches() bool { return len(m.eras) > 0 && m.eras[0].after <= m.op.At }

// States implements wire.Past. All that is kept of the variable is in them, whatever the operation had observed: a
// replica that is new may not know what it lacks, and observing twice does no harm.
func (m operationPast) States() (states []wire.Object, err error) {
	if m.blindOps.On() {
		return nil, nil
	}
	if !m.reaches() {
		return nil, wire.ErrMissed
	}

	empty := func() wire.Object { return m.object(m.op.Variable) }
	for _, e := range m.eras {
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
func (m operationPast) Change() uint64 { return m.change }

// Before implements wire.Past.
func (m operationPast) Before(change uint64) (own []byte, made bool) {
	if m.before != nil {
		own, made = m.before.own[change]
	}
	return own, made
}

// Changed implements wire.Past.
func (m operationPast) Changed() (bool, error) {
	if m.blindOps.On() {
		return false, nil
	}
	if !m.reaches() {
		return false, wire.ErrMissed
	}

	for _, e := range m.eras {
		if e.since(m.op.Variable, m.op.At) != nil {
			return true, nil
		}
	}

	return false, nil
}
