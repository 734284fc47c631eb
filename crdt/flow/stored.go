package flow

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"
)

// StoreBy is an OrderBy whose pages silos keep on their disks. It sorts each group by rank, least first. Elements of equal rank
// have a fixed order. in must be an index of grains, or a chain of Filters over one. An index is the source that //grain:indexed
// declares. It has one element, called a row, for each grain that has stored the indexed state. by and rank must be pure.
//
// Only pages are read from disk. For any other reader, and for a downstream operator, StoreBy runs in memory as OrderBy does.
//
// In a cluster:
//
//   - Memory grows neither with the rows nor with the groups. Reading a page takes two requests to each ledger. Each replica of a
//     ledger calls the functions for each write, and stores the row twice.
//   - A row must fit into one message (MaxMessage), together with its rank and three copies of its group's key.
//   - After a start, or a move of a slot, no state is read again if the ledger has checkpoints.
//   - After a query (a StoreBy with its Filters) is added or changed, or after a restore, each replica reads all states of the
//     kind once, in the background. Pages wait until one replica of each ledger has finished. A query has changed if its code
//     has: see package dataflow.
//   - A reader needs a replica of each ledger on a silo that has the reader's query. With several ledgers, there may be no such
//     replica while only a few silos run the reader's build, early or late in a rolling upgrade. Pages then wait. To avoid that,
//     deploy the new query under another name before you read it.
//   - If a function panics, pages fail with a *dataflow.OperatorError until that state or the function changes.
//   - If a function is slow or hangs, commits continue, and their states queue up on disk. Pages wait, and siloctl status reports
//     it.
//   - Pages come from a replica whose build decodes all states. If none answers, they lack the rows that cannot be decoded, and
//     siloctl status reports it. A silo retries such states when it starts.
func StoreBy[K, E comparable, R int64 | string](name string, in Node[E], by func(E) K, rank func(E) R) Node[Entry[K, E]] {
	s := declare(OpOrderBy, name, in.spec)
	s.param = "stored"
	s.addProblemIf(by == nil || rank == nil, "one of its functions is nil")
	byRank := func(a, b E) int { return cmp.Compare(rank(a), rank(b)) }
	return node[Entry[K, E]](s, s.store(boxedFunc(by), boxedFunc(rank), boxedOrder(byRank), entries[K, E]()))
}

// store completes the Spec of a StoreBy, and returns its builder.
func (s *Spec) store(by, rank func(any) any, byRank func(a, b any) int, entry twoParts) builder {
	source := s.Inputs[0]
	var filters []func(any) bool
	for ; source != nil && source.keep != nil; source = source.Inputs[0] {
		filters = append(filters, source.keep)
	}

	slices.Reverse(filters)
	s.addProblemIf(source != nil && source.Op != "input", "only Filters may stand between an index of grains and a StoreBy; use OrderBy for other inputs")
	s.order = byValues(entry, byRank)
	s.stored = func(rows, entries codec) Stored { return &stored{source.Name, filters, by, rank, entry, rows, entries} }

	return func(inputs []codec, entries codec) engine {
		var x, y []byte

		// In memory, elements of equal rank are sorted by the bytes of their entries, as on disk: see Stored.
		return buildTop("StoreBy", by, math.MaxInt, func(a, b any) int {
			if c := byRank(a, b); c != 0 {
				return c
			}
			x, y = entries.Append(x[:0], entry.combine(nil, a)), entries.Append(y[:0], entry.combine(nil, b))
			return bytes.Compare(x, y)
		}, entry)(inputs, entries)
	}
}

// Stored is a StoreBy as hosts see it. A group is sorted by the bytes of a rank, followed by those of the encoded entry. The
// methods call the application's functions, which may panic.
type Stored interface {
	// Source is the name of the index.
	Source() string
	// Place returns the rank and the entry under which to store an encoded row of the index. The entry is nil if a Filter drops
	// the row.
	Place(row []byte) (rank, entry []byte, err error)
	// Start returns the rank and the entry at which a page starts, given the arguments of Operator.Page. The rank is nil unless
	// after is true.
	Start(from []byte, after bool) (rank, entry []byte, err error)
}

// Stored returns nil unless StoreBy has declared the node with that name.
func (g *Graph) Stored(name string) Stored {
	if v := g.named[name]; v != nil && v.spec.stored != nil {
		return v.spec.stored(v.inputs[0], v.bound.Boxed())
	}
	return nil
}

// stored implements Stored. It holds no rows: it only tells a host under which bytes to keep each of them.
type stored struct {
	source  string
	filters []func(any) bool
	by      func(any) any
	rank    func(any) any
	entry   twoParts
	rows    codec
	entries codec
}

func (s *stored) Source() string { return s.source }

func (s *stored) Place(row []byte) (rank, entry []byte, err error) {
	e, err := s.rows.Decode(row)
	if err != nil || slices.ContainsFunc(s.filters, func(keep func(any) bool) bool { return !keep(e) }) {
		return nil, nil, err
	}
	return rankBytes(s.rank(e)), s.entries.Append(nil, s.entry.combine(s.by(e), e)), nil
}

func (s *stored) Start(from []byte, after bool) (rank, entry []byte, err error) {
	e, err := s.entries.Decode(from)
	if err != nil {
		return nil, nil, err
	}

	if after {
		_, row := s.entry.split(e)
		rank = rankBytes(s.rank(row))
	}

	return rank, s.entries.Append(nil, e), nil
}

// rankBytes encodes a rank so that byte order equals rank order, whatever follows the encoding. Silos store these bytes, so the
// encoding must not change. A number has its sign bit flipped. A string has its zero bytes escaped, and ends with the bytes 0 1.
func rankBytes(rank any) []byte {
	if n, ok := rank.(int64); ok {
		return binary.BigEndian.AppendUint64(nil, uint64(n)^1<<63)
	}
	return []byte(strings.ReplaceAll(rank.(string), "\x00", "\x00\xff") + "\x00\x01")
}
