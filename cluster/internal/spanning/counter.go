package spanning

import (
	"encoding/binary"
	"errors"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/crdt"
)

// This file sends the rows of grow-only counters in few bytes. A replica's id crosses a link once, and later rows refer to
// it by its index in a table that both ends keep. So the two Packers of a link must see the same batches in the same order,
// which a channel ensures.

// Row is the count of one replica of a grow-only counter, and the neighbour that it came from.
type Row struct {
	Actor crdt.Actor
	Count uint64
	From  machine.NodeID
}

// The message GCounter of crdt.proto is counterHead, and then rows with these protobuf tags.
const rowTag, actorTag, countTag = 2<<3 | byte(protowire.BytesType), 1 << 3, 2 << 3

var counterHead = crdt.NewGCounter().Append(nil)

// RowsOf returns the rows of a counter that package crdt has encoded in this process. It checks nothing.
func RowsOf(counter []byte, from machine.NodeID) []Row {
	const usualSize = 14
	rows := make([]Row, 0, len(counter)/usualSize+1)
	for b := counter[len(counterHead):]; len(b) > 0; b = b[2+b[1]:] {
		actor, size := protowire.ConsumeVarint(b[3:]) // after rowTag, the length and actorTag
		count, _ := protowire.ConsumeVarint(b[4+size:])
		rows = append(rows, Row{crdt.Actor(actor), count, from})
	}

	return rows
}

// Merge returns the row with the greatest count for each replica. The lists and the result are sorted by replica.
func Merge(lists [][]Row) []Row {
	switch len(lists) {
	case 0:
		return nil
	case 1:
		return lists[0]
	}

	a := Merge(lists[:len(lists)/2])
	b := Merge(lists[len(lists)/2:])
	rows := make([]Row, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0].Actor < b[0].Actor:
			rows = append(rows, a[0])
			a = a[1:]
		case a[0].Actor > b[0].Actor:
			rows = append(rows, b[0])
			b = b[1:]
		case a[0].Count < b[0].Count:
			a = a[1:]
		default:
			b = b[1:]
		}
	}

	return append(append(rows, a...), b...)
}

// Packer encodes or decodes the rows of one direction of a link. Both ends keep a sorted table of the replica ids that have
// crossed the link, at 8 bytes each. A batch is:
//
//	the number of new ids, then each as its distance from the one before
//	for each row: 4 × the ids of the table that it skips + a code
//
// All numbers are varints. The codes 0, 1 and 2 mean that the row's count is the previous row's count, minus 1, plus 0 or plus 1.
// After code 3 comes the difference itself. So a row takes one byte if replicas count at the same rate, and up to three if their
// counts are within 8,000 of each other.
type Packer struct{ table []crdt.Actor }

const codeExplicit = 3

// Pack appends the batch of some rows, which are sorted by replica.
func (c *Packer) Pack(b []byte, rows []Row) []byte {
	var newIDs []crdt.Actor
	index := 0
	for _, r := range rows {
		index = c.seek(index, r.Actor)
		if index == len(c.table) || c.table[index] != r.Actor {
			newIDs = append(newIDs, r.Actor)
		}
	}

	if len(newIDs) > 0 {
		c.intern(newIDs)
	}

	b = binary.AppendUvarint(slices.Grow(b, len(rows)+1), uint64(len(newIDs)))
	var prevID crdt.Actor
	for _, id := range newIDs {
		b = binary.AppendUvarint(b, uint64(id-prevID))
		prevID = id
	}

	next := 0
	last := uint64(0)
	for _, r := range rows {
		index := c.seek(next, r.Actor)
		code := min(r.Count-last+1, codeExplicit)
		b = binary.AppendUvarint(b, uint64(index-next)<<2|code)
		if code == codeExplicit {
			b = binary.AppendVarint(b, int64(r.Count-last))
		}

		next = index + 1
		last = r.Count
	}

	return b
}

// seek returns the first index from start on whose id is not less than id. The result is usually close to start.
func (c *Packer) seek(start int, id crdt.Actor) int {
	for end := min(start+16, len(c.table)); start < end; start++ {
		if c.table[start] >= id {
			return start
		}
	}

	n, _ := slices.BinarySearch(c.table[start:], id)
	return start + n
}

// intern merges sorted ids into the table, and reports whether all were new.
func (c *Packer) intern(newIDs []crdt.Actor) bool {
	old := c.table
	c.table = make([]crdt.Actor, 0, len(old)+len(newIDs)) // no spare capacity: most tables soon stop growing
	for _, id := range newIDs {
		for len(old) > 0 && old[0] < id {
			c.table = append(c.table, old[0])
			old = old[1:]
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

// Unpack returns a batch as the message GCounter of crdt.proto, which package crdt then checks.
func (c *Packer) Unpack(b []byte) ([]byte, error) {
	r := reader{b: b}
	if err := c.readIDs(&r); err != nil {
		return nil, err
	}

	message := append(make([]byte, 0, 16*min(len(r.b), len(c.table))+len(counterHead)), counterHead...)
	var index, count uint64
	for ; len(r.b) > 0; index++ {
		head := r.uint()
		if code := head & 3; code == codeExplicit {
			count += uint64(protowire.DecodeZigZag(r.uint()))
		} else {
			count += code - 1
		}

		index += head >> 2
		if r.bad || index >= uint64(len(c.table)) {
			return nil, errRows
		}

		start := len(message)
		message = protowire.AppendVarint(append(message, rowTag, 0, actorTag), uint64(c.table[index]))
		message = protowire.AppendVarint(append(message, countTag), count)
		message[start+1] = byte(len(message) - start - 2) // at most 22
	}

	return message, nil
}

func (c *Packer) readIDs(r *reader) error {
	n := r.uint()
	if r.bad || n > uint64(len(r.b)) {
		return errIDs
	}
	if n == 0 {
		return nil
	}

	newIDs := make([]crdt.Actor, n)
	var prevID crdt.Actor
	for i := range newIDs {
		newIDs[i] = prevID + crdt.Actor(r.uint())
		if newIDs[i] <= prevID {
			return errIDs
		}
		prevID = newIDs[i]
	}

	if !c.intern(newIDs) {
		return errIDs
	}

	return nil
}
