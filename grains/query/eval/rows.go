package eval

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/variable/copies"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the copy of a set or a map that all queries of a node share. live.go runs a query over it.

// rows holds the encoded rows of a set or a map, and implements copies.Form. It has each distinct row once, so its changes are
// []Row with the weights +1 and -1.
type rows struct {
	feed    Feed
	lattice string // the name of the CRDT type
	// mergePath is the path of the whole row if rows with equal sort keys count as one, and otherwise nil.
	mergePath *path

	all     []string
	index   map[string]indexEntry // by the row, or by its sort key if mergePath is set
	ids     []string              // for each row in all, its key in index; nil if the keys are the rows themselves
	count   int64                 // the sum of the weights
	bytes   int64                 // the sum of the rows' sizes times their weights
	idBytes int
	removed copies.Tombstones

	flushed bool
	change  []Row // the changes since the last Flush; none are recorded before the first
}

type indexEntry struct{ position, weight int32 }

// indexOverhead is the approximate memory, in bytes, that a row takes in rows.all and rows.index.
const indexOverhead = 64

// Copy returns the request with which package copies opens the shared copy of a variable's rows for this query. If asJSON is set,
// rows that differ only in what JSON leaves out count as one, as in [Query.NewJSONResult].
func (q *Query) Copy(k *wire.VariableKind, id wire.ID, asJSON bool) copies.Request {
	name := "rows"
	lattice := q.lattice
	var merged *path
	if asJSON && !q.byKey {
		name = "rows as JSON"
		merged = &path{typ: q.filter.row}
	}

	return copies.Request{Key: copies.Key{Variable: id, Form: name}, New: func() copies.Form {
		return &rows{feed: NewFeed(k, id.Key()), lattice: lattice, mergePath: merged}
	}}
}

// decodingBytes is about how many bytes of memory a byte of a state takes while it becomes rows.
const decodingBytes = 3

// Weigh implements copies.Form. It estimates the memory that decoding a state takes, and refuses a state that is too large.
func (r *rows) Weigh(size int, state []byte) (int, error) {
	live, removed := copies.Count(r.lattice, state)
	return decodingBytes*size + copies.EntryBytes*(live+removed), CheckSource(int64(live), int64(size))
}

// Join implements copies.Form. It merges a delta, or replaces the state.
func (r *rows) Join(delta []byte, replace bool) error {
	change, err := r.feed.merge(delta, replace)
	if err != nil {
		return err
	}

	if replace {
		r.removed = copies.Tombstones{}
	}

	r.removed.Note(r.lattice, delta)
	if r.index == nil {
		r.index = make(map[string]indexEntry, len(change))
		r.all = make([]string, 0, len(change))
	}

	var encoded, key []byte
	for _, row := range change {
		id := row.Elem
		if r.mergePath != nil {
			encoded = append(encoded[:0], row.Elem...)
			key = r.mergePath.valueIn(standalone(r.mergePath.typ, encoded)).appendNullable(key[:0])
			id = string(key)
		}

		r.add(id, row)
	}

	return CheckSource(r.count, r.bytes+int64(r.removed.KeyBytes()))
}

// add changes the weight of a row. The last row takes the place of one that leaves.
func (r *rows) add(id string, row Row) {
	e, exists := r.index[id]
	if !exists && row.Weight < 0 {
		return
	}

	r.count = r.count + row.Weight
	r.bytes = r.bytes + row.Weight*int64(len(row.Elem))
	if !exists {
		e.position, r.all = int32(len(r.all)), append(r.all, row.Elem)
		if r.mergePath != nil {
			r.ids = append(r.ids, id)
			r.idBytes = r.idBytes + len(id)
		}

		r.recordChange(row.Elem, +1)
	}

	e.weight += int32(row.Weight)
	if e.weight > 0 {
		r.index[id] = e
		return
	}

	r.recordChange(r.all[e.position], -1)
	last := len(r.all) - 1
	moved := r.all[last]
	r.all[e.position] = moved
	r.all = slices.Delete(r.all, last, last+1)

	if r.mergePath != nil {
		moved = r.ids[last]
		r.ids[e.position] = moved
		r.ids = slices.Delete(r.ids, last, last+1)
		r.idBytes = r.idBytes - len(id)
	}

	r.index[moved] = indexEntry{e.position, r.index[moved].weight}
	delete(r.index, id)
}

func (r *rows) recordChange(row string, weight int64) {
	if r.flushed {
		r.change = append(r.change, Row{Elem: row, Weight: weight})
	}
}

// Flush implements copies.Form. It returns the changes since its last call, and their size.
func (r *rows) Flush() (_ any, bytes int) {
	change := r.change
	r.change = nil
	r.flushed = true

	if change == nil {
		return nil, 0
	}

	for _, row := range change {
		bytes += indexOverhead + len(row.Elem)
	}

	return change, bytes
}

// Bytes implements copies.Form. The feed's state has the bytes of each row too.
func (r *rows) Bytes() int {
	return int(2*r.bytes+(copies.EntryBytes+indexOverhead)*r.count) + r.idBytes + r.removed.Bytes()
}
