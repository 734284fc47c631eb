package trial

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// This file has the CRDT by which nodes find out that a run is over. Each node joins a mark that says how far it is, and
// node.go reads the marks of all.

// marks is the convergence structure. The run is over when the first node sees the mark complete of all.
var (
	marks     = variable.Of[*Roll]("marks")
	marksKind = variable.OfKind(marks, crdt.CodecOf(DecodeRoll))
)

// A stage is something that a node says about itself.
type stage uint32

const (
	finished stage = iota // it has made its last update
	complete              // it has the changes of all
)

// A mark has a node in its upper 15 bits, then the number of that node's changes modulo 65,536, and its stage in the last bit.
// It needs that number because it may overtake the changes: a mesh keeps no order between variables.
type mark uint32

const nodeShift, maxNodes = 17, 1 << 15

func (m mark) node() uint64 { return uint64(m >> nodeShift) }

// Roll is a crdt.Lattice that has the greatest mark of each node. A crdt.GSet would need many times the memory.
type Roll struct {
	marks []mark // sorted
}

// rollOf returns the roll of one mark. Nodes count from 0.
func rollOf(node, changes int, s stage) *Roll {
	return &Roll{[]mark{mark(node)<<nodeShift | mark(uint16(changes))<<1 | mark(s)}}
}

func (r *Roll) list() []mark {
	if r == nil {
		return nil
	}
	return r.marks
}

// reached reports whether all nodes have reached a stage, and then sums their changes.
func (r *Roll) reached(nodes int, s stage) (changes uint16, all bool) {
	if r.Size() < nodes {
		return 0, false
	}

	for _, m := range r.marks {
		if stage(m&1) < s {
			return 0, false
		}
		changes += uint16(m >> 1)
	}

	return changes, true
}

// minus returns the marks that are greater than those of o, or nil.
func (r *Roll) minus(o *Roll) *Roll {
	var greater []mark
	for _, m := range r.list() {
		if i, _ := slices.BinarySearch(o.list(), m); i == o.Size() || o.marks[i].node() != m.node() {
			greater = append(greater, m)
		}
	}

	if greater == nil {
		return nil
	}

	return &Roll{greater}
}

// Join implements crdt.Lattice.
func (r *Roll) Join(delta *Roll) *Roll {
	novelty := delta.minus(r)
	if novelty == nil {
		return nil
	}

	old, joined := r.marks, make([]mark, 0, r.Size()+novelty.Size())
	for _, m := range novelty.marks {
		for ; len(old) > 0 && old[0] < m; old = old[1:] {
			if old[0].node() != m.node() {
				joined = append(joined, old[0])
			}
		}

		joined = append(joined, m)
	}

	r.marks = append(joined, old...)
	return novelty
}

// LessOrEqual implements crdt.Lattice.
func (r *Roll) LessOrEqual(o *Roll) bool { return r.minus(o) == nil }

// Equal implements crdt.Lattice.
func (r *Roll) Equal(o *Roll) bool { return slices.Equal(r.list(), o.list()) }

// Clone implements crdt.Lattice.
func (r *Roll) Clone() *Roll { return &Roll{slices.Clone(r.list())} }

// IsEmpty implements crdt.Lattice.
func (r *Roll) IsEmpty() bool { return r.Size() == 0 }

// Size implements crdt.Lattice.
func (r *Roll) Size() int { return len(r.list()) }

// Hash implements crdt.Lattice.
func (r *Roll) Hash() uint64 { return xxh3.Hash(r.Append(nil)) }

// Digest implements crdt.Lattice.
func (r *Roll) Digest() []byte { return r.Append(nil) }

// String implements crdt.Lattice.
func (r *Roll) String() string { return fmt.Sprintf("Roll(%d nodes)", r.Size()) }

// Since implements crdt.Lattice.
func (r *Roll) Since(digest []byte) (*Roll, error) {
	theirs, err := DecodeRoll(digest)
	if err != nil {
		return nil, err
	}
	return r.minus(theirs), nil
}

// Parts implements crdt.Lattice.
func (r *Roll) Parts() (parts []*Roll) {
	for _, m := range r.list() {
		parts = append(parts, &Roll{[]mark{m}})
	}
	return parts
}

// Append writes two varints for each mark: how many nodes were left out before it, and its other bits.
func (r *Roll) Append(b []byte) []byte {
	var next uint64
	for _, m := range r.list() {
		b = binary.AppendUvarint(b, m.node()-next)
		b = binary.AppendUvarint(b, uint64(m%(1<<nodeShift)))
		next = m.node() + 1
	}

	return b
}

// DecodeRoll reads what Append has written.
func DecodeRoll(b []byte) (*Roll, error) {
	r := &Roll{}
	malformed := false
	below := func(limit uint64) uint64 {
		n, size := binary.Uvarint(b)
		padded := size > 1 && b[size-1] == 0
		malformed = malformed || size <= 0 || padded || n >= limit
		b = b[max(0, size):]
		return n
	}

	for node := uint64(0); len(b) > 0; node++ {
		node += below(maxNodes - node)
		r.marks = append(r.marks, mark(node<<nodeShift|below(1<<nodeShift)))
		if malformed {
			return nil, errors.New("a mark of the convergence structure is malformed or out of range")
		}
	}

	return r, nil
}
