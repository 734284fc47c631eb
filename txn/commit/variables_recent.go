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
// read_check.go asks whether a variable has changed since a position, and the operations of decisions with Decision.Late set
// observe the deltas through operationHistory. The deltas are divided into segments. The snapshot record of a segment is called Era,
// and is unrelated to the epochs of regions. Pages are byte buffers.

// recentDeltas holds the recent deltas of all variables. An operation is prepared at a replica that may lack some of them, and
// observes them here when it takes effect. So transactions change variables in log order.
//
// The deltas are kept in a few segments. A segment ends when it is full, and is dropped as a whole. So all replicas keep the same
// deltas, and the deltas of a variable in one segment are joined only once.
type recentDeltas struct {
	segments []*deltaSegment // oldest first; empty before the first decision with Decision.Late set
}

// deltaSegment is one segment of the recent deltas. It holds the deltas after a position, up to the start of the next segment.
type deltaSegment struct {
	after uint64
	last  uint64 // position of the newest delta
	log   pages
	bytes int

	// Most operations never look at the recent deltas, so the log is indexed only on demand.
	mu      sync.Mutex // needed because concurrent readers of the ledger also build the index
	indexed pageOffset // the offset of the first delta that is not in index
	index   map[wire.ID]*variableDeltas
}

// pages holds encoded deltas in order, and is append-only. The garbage collector does not need to scan its contents.
type pages [][]byte

// pageOffset is the location of a delta in pages.
type pageOffset struct{ page, offset int32 }

// A page is twice as large as the previous page, within these bounds, or as large as its single delta.
const minPageBytes, maxPageBytes = 256, 64 << 10

func (p pages) add(d Delta) pages {
	kind, key := d.Variable.Kind(), d.Variable.Key()
	size := 4*binary.MaxVarintLen64 + len(kind) + len(key) + len(d.Bytes)
	if n := len(p); n == 0 {
		p = append(p, make([]byte, 0, max(size, minPageBytes)))
	} else if last := p[n-1]; cap(last)-len(last) < size {
		p = append(p, make([]byte, 0, max(size, min(2*cap(last), maxPageBytes))))
	}

	b := binary.AppendUvarint(p[len(p)-1], d.Pos)
	b = append(binary.AppendUvarint(b, uint64(len(kind))), kind...)
	b = append(binary.AppendUvarint(b, uint64(len(key))), key...)
	p[len(p)-1] = append(binary.AppendUvarint(b, uint64(len(d.Bytes))), d.Bytes...)

	return p
}

// read returns the fields of the delta at an offset, and the offset that follows it.
func (p pages) read(offset pageOffset) (pos uint64, kind, key, delta []byte, nextOffset pageOffset) {
	b := p[offset.page][offset.offset:]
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

	return pos, kind, key, delta, pageOffset{offset.page, int32(len(p[offset.page]) - len(b))}
}

// delta returns the delta at an offset, which must belong to the given variable.
func (p pages) delta(offset pageOffset, variable wire.ID) Delta {
	pos, _, _, delta, _ := p.read(offset)
	return Delta{Pos: pos, Variable: variable, Bytes: delta}
}

// from yields the deltas starting at an offset, together with their offsets.
func (p pages) from(offset pageOffset) iter.Seq2[pageOffset, Delta] {
	return func(yield func(pageOffset, Delta) bool) {
		var name string // the previous delta's kind, reused to save allocations
		for int(offset.page) < len(p) {
			if int(offset.offset) == len(p[offset.page]) {
				offset = pageOffset{page: offset.page + 1}
				continue
			}

			pos, kind, key, delta, nextOffset := p.read(offset)
			if string(kind) != name {
				name = string(kind)
			}

			if !yield(offset, Delta{Pos: pos, Variable: wire.NewID(name, string(key)), Bytes: delta}) {
				return
			}

			offset = nextOffset
		}
	}
}

// variableDeltas indexes the deltas of one variable in one segment.
type variableDeltas struct {
	at     []pageOffset
	last   uint64 // position of the newest delta
	joined int    // how many of the deltas have been joined into state
	state  wire.Object
}

const (
	// maxSegments is the maximum number of segments. They share the limit Config.Past.
	maxSegments = 4
	// deltaCost is the size that a delta counts in addition to its bytes.
	deltaCost = 160
)

// begin starts keeping the deltas after a position, unless deltas are already being kept.
func (p *recentDeltas) begin(after uint64) {
	if len(p.segments) == 0 {
		p.segments = []*deltaSegment{{after: after}}
	}
}

// rotate begins a new segment after a position if the newest segment is full, and then drops the oldest if there are too many.
// limit is Config.Past.
func (p *recentDeltas) rotate(after uint64, limit int) {
	if len(p.segments) == 0 || p.segments[len(p.segments)-1].bytes < limit/maxSegments {
		return
	}

	p.segments = append(p.segments, &deltaSegment{after: after})
	if len(p.segments) > maxSegments {
		p.segments = slices.Clone(p.segments[1:])
	}
}

func (p *recentDeltas) add(d Delta) {
	if len(p.segments) == 0 {
		return
	}
	p.segments[len(p.segments)-1].add(d)
}

func (e *deltaSegment) add(d Delta) {
	e.log = e.log.add(d)
	e.last = d.Pos
	e.bytes += d.cost()
}

// cost returns how many bytes a delta counts against Config.Past.
func (d Delta) cost() int {
	return deltaCost + len(d.Bytes) + len(d.Variable.Kind()) + len(d.Variable.Key())
}

// changesOf returns the deltas of a variable, or nil if there are none. e may be nil.
func (e *deltaSegment) changesOf(variable wire.ID) *variableDeltas {
	if e == nil || len(e.log) == 0 {
		return nil
	}

	e.mu.Lock()
	defer e.mu.Unlock()

	if e.index == nil {
		e.index = map[wire.ID]*variableDeltas{}
	}

	for offset, d := range e.log.from(e.indexed) {
		c := e.index[d.Variable]
		if c == nil {
			c = &variableDeltas{}
			e.index[d.Variable] = c
		}

		c.at = append(c.at, offset)
		c.last = d.Pos
	}

	last := len(e.log) - 1
	e.indexed = pageOffset{int32(last), int32(len(e.log[last]))}
	return e.index[variable]
}

// since returns the deltas of a variable if any of them is after pos, and nil otherwise.
func (e *deltaSegment) since(variable wire.ID, pos uint64) *variableDeltas {
	if e.last > pos {
		if c := e.changesOf(variable); c != nil && c.last > pos {
			return c
		}
	}

	return nil
}

// join joins any new deltas of one variable into its cached state, and returns that state.
func (e *deltaSegment) join(c *variableDeltas, empty func() wire.Object) (wire.Object, error) {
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
func (p *recentDeltas) remove(v wire.ID) {
	for _, e := range p.segments {
		e.remove(v)
	}
}

// remove drops the deltas of a variable. It copies the affected pages, because a snapshot may be reading them. The other deltas
// in such a page move forward, so their offsets in the index are corrected.
func (e *deltaSegment) remove(v wire.ID) {
	if e.index != nil && e.changesOf(v) == nil { // changesOf also indexes all deltas, which the loop relies on
		return
	}

	delete(e.index, v)
	name := wire.AppendText(wire.AppendText(nil, v.Kind()), v.Key())
	for i, page := range e.log {
		// A page stores kinds and keys in the same encoding, so a page without these bytes has no delta of v.
		if !bytes.Contains(page, name) {
			continue
		}

		rest := pages{make([]byte, 0, len(page)+4*binary.MaxVarintLen64)} // spare capacity, so that it stays a single page
		for old, d := range (pages{page}).from(pageOffset{}) {
			if d.Variable == v {
				e.bytes -= d.cost()
				continue
			}

			if c := e.index[d.Variable]; c != nil {
				n, _ := slices.BinarySearchFunc(c.at, pageOffset{int32(i), old.offset}, pageOffset.compare)
				c.at[n].offset = int32(len(rest[0]))
			}

			rest = rest.add(d)
		}

		e.log[i] = rest[0]
		if e.index != nil && int(e.indexed.page) == i {
			e.indexed.offset = int32(len(rest[0]))
		}
	}
}

func (m pageOffset) compare(o pageOffset) int { return int(cmp.Or(m.page-o.page, m.offset-o.offset)) }

// capturedSegment is a segment as it was at one moment, for a snapshot.
type capturedSegment struct {
	after uint64
	log   pages
}

func (p *recentDeltas) capture() []capturedSegment {
	var all []capturedSegment
	for _, e := range p.segments {
		all = append(all, capturedSegment{e.after, slices.Clone(e.log)})
	}
	return all
}

// operationHistory is the history of one variable as one operation observes it. It implements [wire.Past].
type operationHistory struct {
	segments           []*deltaSegment
	object             func(wire.ID) wire.Object // Config.Object
	ignoreRecentDeltas mutations.Switch          // copied from faults

	op         Operation
	earlierOps *deltaSegment // deltas of earlier operations in the same decision; this field and before may be nil
	before     *writerStateHistory
	change     uint64 // identifies the operation within its decision; 0 if it is the only one, or Decision.Late is not set
}

// writerStateHistory holds, for one variable, the ledger's writer state as it was before each operation of a decision. The keys
// of writerState come from names.
type writerStateHistory struct {
	names       wire.ChangeNames
	writerState map[uint64][]byte
}

// coversOperation reports whether the segments go back to the position at which the operation was prepared.
func (m operationHistory) coversOperation() bool {
	return len(m.segments) > 0 && m.segments[0].after <= m.op.At
}

// States implements wire.Past. The states contain all recent deltas of the variable, regardless of what the operation had already
// observed. A new replica may not know what it lacks, and observing a delta twice does no harm.
func (m operationHistory) States() (states []wire.Object, err error) {
	if m.ignoreRecentDeltas.On() {
		return nil, nil
	}
	if !m.coversOperation() {
		return nil, wire.ErrMissed
	}

	empty := func() wire.Object { return m.object(m.op.Variable) }
	for _, e := range m.segments {
		if c := e.changesOf(m.op.Variable); c != nil {
			state, err := e.join(c, empty)
			if err != nil {
				return nil, err
			}
			states = append(states, state)
		}
	}

	if c := m.earlierOps.changesOf(m.op.Variable); c != nil {
		state, err := m.earlierOps.join(c, empty)
		if err != nil {
			return nil, err
		}
		states = append(states, state)
	}

	return states, nil
}

// Change implements wire.Past.
func (m operationHistory) Change() uint64 { return m.change }

// Before implements wire.Past.
func (m operationHistory) Before(change uint64) (writerState []byte, found bool) {
	if m.before != nil {
		writerState, found = m.before.writerState[change]
	}
	return writerState, found
}

// Changed implements wire.Past.
func (m operationHistory) Changed() (bool, error) {
	if m.ignoreRecentDeltas.On() {
		return false, nil
	}
	if !m.coversOperation() {
		return false, wire.ErrMissed
	}

	for _, e := range m.segments {
		if e.since(m.op.Variable, m.op.At) != nil {
			return true, nil
		}
	}

	return false, nil
}
