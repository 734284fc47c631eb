package deltasync

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
)

// NewCounterCoder returns a Coder for grow-only counters. Both ends keep a sorted table of the replica ids that have
// crossed the link, at 8 bytes each. A batch is:
//
//	the number of new ids, then each as its distance from the one before
//	for each row: 4 × the places of the table that it skips + a code
//
// All numbers are varints. The codes 0, 1 and 2 say that the row's count is that of the row before, minus 1, plus 0
// or plus 1. After code 3 comes the difference itself. So a row takes one byte if replicas count at the same rate,
// and up to three if their counts are within 8,000 of each other.
func NewCounterCoder() Coder[*crdt.GCounter] { return &counterCoder{} }

type counterCoder struct{ table []crdt.Actor }

const explicit = 3

// scratch is room for one call. Coders do not own any, because a node has many of them.
type scratch struct {
	counts []uint64
	bytes  []byte
}

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// Append implements Coder.
func (c *counterCoder) Append(b []byte, deltas []*crdt.GCounter) (_ []byte, entries int) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	fresh := c.gather(s, deltas)
	if len(fresh) > 0 {
		slices.Sort(fresh)
		fresh = slices.Compact(fresh)
		c.intern(fresh)
		c.gather(s, deltas)
	}
	b = binary.AppendUvarint(b, uint64(len(fresh)))
	var before crdt.Actor
	for _, id := range fresh {
		b, before = binary.AppendUvarint(b, uint64(id-before)), id
	}
	var skipped, last uint64
	for _, count := range s.counts {
		if count == 0 {
			skipped++
			continue
		}
		code := min(count-last+1, explicit)
		b = binary.AppendUvarint(b, skipped<<2|code)
		if code == explicit {
			b = binary.AppendVarint(b, int64(count-last))
		}
		skipped, last = 0, count
		entries++
	}
	return b, entries
}

// gather puts the greatest count of each replica at its place in s.counts, and returns the ids that have no place.
func (c *counterCoder) gather(s *scratch, deltas []*crdt.GCounter) (fresh []crdt.Actor) {
	s.counts = append(s.counts[:0], make([]uint64, len(c.table))...)
	for _, d := range deltas {
		at := 0
		for id, count := range d.All() {
			if at = c.seek(at, id); at < len(c.table) && c.table[at] == id {
				s.counts[at] = max(s.counts[at], count)
			} else {
				fresh = append(fresh, id)
			}
		}
	}
	return fresh
}

// seek returns the first place from at on whose id is not less than id. It is mostly near.
func (c *counterCoder) seek(at int, id crdt.Actor) int {
	for end := min(at+16, len(c.table)); at < end; at++ {
		if c.table[at] >= id {
			return at
		}
	}
	n, _ := slices.BinarySearch(c.table[at:], id)
	return at + n
}

// intern merges sorted ids into the table, and says whether all were new.
func (c *counterCoder) intern(fresh []crdt.Actor) bool {
	old := c.table
	c.table = make([]crdt.Actor, 0, len(old)+len(fresh)) // no spare room: most tables soon stop growing
	for _, id := range fresh {
		for len(old) > 0 && old[0] < id {
			c.table, old = append(c.table, old[0]), old[1:]
		}
		if len(old) > 0 && old[0] == id {
			return false
		}
		c.table = append(c.table, id)
	}
	c.table = append(c.table, old...)
	return true
}

var (
	errIDs  = errors.New("the new replica ids of a batch are cut short, out of order or known")
	errRows = errors.New("a row of a batch is cut short, or names no known replica")
)

// Decode implements Coder. It writes the rows as the message GCounter of crdt.proto, which package crdt then checks.
func (c *counterCoder) Decode(b []byte) (*crdt.GCounter, error) {
	r := reader{b: b}
	if err := c.readIDs(&r); err != nil {
		return nil, err
	}
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	message := crdt.NewGCounter().Append(s.bytes[:0])
	var at, count uint64
	for ; len(r.b) > 0; at++ {
		head := r.uint()
		if code := head & 3; code == explicit {
			count += uint64(protowire.DecodeZigZag(r.uint()))
		} else {
			count += code - 1
		}
		if at += head >> 2; r.bad || at >= uint64(len(c.table)) {
			return nil, errRows
		}
		const row, actorField, countField = 2<<3 | byte(protowire.BytesType), 1 << 3, 2 << 3
		start := len(message)
		message = protowire.AppendVarint(append(message, row, 0, actorField), uint64(c.table[at]))
		message = protowire.AppendVarint(append(message, countField), count)
		message[start+1] = byte(len(message) - start - 2) // at most 22
	}
	s.bytes = message
	return crdt.DecodeGCounter(message)
}

func (c *counterCoder) readIDs(r *reader) error {
	n := r.uint()
	if r.bad || n > uint64(len(r.b)) {
		return errIDs
	}
	if n == 0 {
		return nil
	}
	fresh := make([]crdt.Actor, n)
	var before crdt.Actor
	for i := range fresh {
		if fresh[i] = before + crdt.Actor(r.uint()); fresh[i] <= before {
			return errIDs
		}
		before = fresh[i]
	}
	if !c.intern(fresh) {
		return errIDs
	}
	return nil
}
