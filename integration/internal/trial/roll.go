package trial

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math/bits"
	"slices"

	"github.com/zeebo/xxh3"
)

// A stage is something that a node says about itself in the roll.
type stage int

const (
	finished stage = iota // it has made its last update
	complete              // it has seen that all have finished, so it has all updates
)

// roll is the convergence structure: a grow-only set of marks (node, stage). It travels in one state with the
// scenario's CRDT, and batches keep their causal order, so whoever has a mark has all that its node had. The run is
// over when a node sees the mark complete of all.
//
// It is a crdt.Lattice. A crdt.GSet would do the same with a map entry for each mark, where this has a bit.
type roll struct {
	words []uint64 // bit 2 × node + stage; the last word is not 0
}

const maxMarks = 1 << 16

func rollOf(marks ...int) *roll {
	r := &roll{}
	for _, m := range marks {
		r.set(m)
	}
	return r
}

func (r *roll) set(mark int) {
	for len(r.words) <= mark/64 {
		r.words = append(r.words, 0)
	}
	r.words[mark/64] |= 1 << (mark % 64)
}

func (r *roll) list() []uint64 {
	if r == nil {
		return nil
	}
	return r.words
}

func (r *roll) marks() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i, w := range r.list() {
			for ; w != 0; w &= w - 1 {
				if !yield(64*i + bits.TrailingZeros64(w)) {
					return
				}
			}
		}
	}
}

// mark returns the delta, or nil if the mark was there. Nodes count from 0.
func (r *roll) mark(node int, s stage) *roll { return r.Join(rollOf(2*node + int(s))) }

// count returns how many nodes have reached a stage.
func (r *roll) count(s stage) (n int) {
	for _, w := range r.list() {
		n += bits.OnesCount64(w >> s & 0x5555555555555555)
	}
	return n
}

// minus returns the marks that o lacks, or nil.
func (r *roll) minus(o *roll) *roll {
	words := slices.Clone(r.list())
	for i, w := range o.list()[:min(len(words), len(o.list()))] {
		words[i] &^= w
	}
	for len(words) > 0 && words[len(words)-1] == 0 {
		words = words[:len(words)-1]
	}
	if len(words) == 0 {
		return nil
	}
	return &roll{words}
}

func (r *roll) Join(delta *roll) *roll {
	novelty := delta.minus(r)
	for i, w := range novelty.list() {
		if i == len(r.words) {
			r.words = append(r.words, 0)
		}
		r.words[i] |= w
	}
	return novelty
}

func (r *roll) LessOrEqual(o *roll) bool { return r.minus(o) == nil }
func (r *roll) Equal(o *roll) bool       { return slices.Equal(r.list(), o.list()) }
func (r *roll) Clone() *roll             { return &roll{slices.Clone(r.list())} }
func (r *roll) IsEmpty() bool            { return len(r.list()) == 0 }
func (r *roll) Size() int                { return r.count(finished) + r.count(complete) }
func (r *roll) Hash() uint64             { return xxh3.Hash(r.Append(nil)) }
func (r *roll) Digest() []byte           { return r.Append(nil) }

func (r *roll) String() string {
	return fmt.Sprintf("roll(%d finished, %d complete)", r.count(finished), r.count(complete))
}

func (r *roll) Since(digest []byte) (*roll, error) {
	theirs, err := decodeRoll(digest)
	if err != nil {
		return nil, err
	}
	return r.minus(theirs), nil
}

func (r *roll) Parts() (parts []*roll) {
	for m := range r.marks() {
		parts = append(parts, rollOf(m))
	}
	return parts
}

// Append writes, for each mark, how many were left out before it.
func (r *roll) Append(b []byte) []byte {
	next := 0
	for m := range r.marks() {
		b, next = binary.AppendUvarint(b, uint64(m-next)), m+1
	}
	return b
}

func decodeRoll(b []byte) (*roll, error) {
	r := &roll{}
	for next := 0; len(b) > 0; next++ {
		gap, size := binary.Uvarint(b)
		if size <= 0 || size > 1 && b[size-1] == 0 || gap >= uint64(maxMarks-next) {
			return nil, errors.New("a mark of the convergence structure is malformed or out of range")
		}
		next, b = next+int(gap), b[size:]
		r.set(next)
	}
	return r, nil
}
