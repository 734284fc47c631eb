package commit

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// This file contains the sorted secondary indexes, which exported names call lists. The ledger updates them with each write,
// under its lock (states.updateIndexes). A Lister determines which indexes a value belongs to. Each entry in an index, a Mark, is
// stored as one row. index_sorted_query.go reads the indexes page by page.

// Lister determines which sorted indexes the application's states belong to. A ledger updates its indexes with each write, so
// that silos can find certain states without reading all of them. The indexes are included in checkpoints, but not in snapshot
// streams or the ledger's hash.
type Lister struct {
	// Version identifies the behavior of Of. A ledger rebuilds the indexes of a checkpoint if they were built under a different
	// Version.
	Version string
	// Of returns the function that computes the index entries of a state, or nil if no value of that state is in an index. The
	// entries must depend only on the value, and must not alias it.
	Of func(StateKey) (entries func(value []byte) []Mark)
}

// Mark is a state's entry in an index. No two entries of one state have the same List and Order.
type Mark struct {
	// List names an index among the states of one kind and number. There must be few indexes, because their lengths are kept in
	// memory.
	List  string
	Order int64
	Brief string // the summary of the state that a ListPage shows
}

// Compare sorts by List, Order and Brief.
func (m Mark) Compare(o Mark) int {
	return cmp.Or(m.comparePosition(o), strings.Compare(m.Brief, o.Brief))
}

func (m Mark) comparePosition(o Mark) int {
	return cmp.Or(strings.Compare(m.List, o.List), cmp.Compare(m.Order, o.Order))
}

// The first byte of a row's key. Each comment gives the rest of the key, and then the value. A state type is a grain kind and a
// state number. Kinds and index names are length-prefixed.
const (
	lengthRow     = "c" // state type, index: its length in decimal
	indexEntryRow = "m" // state type, index, order, the grain's key: Mark.Brief
	versionRow    = "v" // Lister.Version
)

func stateTypeOf(kind string, state uint32) string {
	return string(binary.BigEndian.AppendUint32(protowire.AppendString(make([]byte, 0, 64), kind), state))
}

func indexKey(stateType, index string) string {
	return string(protowire.AppendString([]byte(stateType), index))
}

// positionKey sorts by order, and then by key. Flipping the sign bit puts negative orders first.
func positionKey(order int64, key string) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(order)^1<<63)) + key
}

// sortedIndexes keeps the entries of all states in order, and the length of each index. On each write it computes the state's
// entries from the old and the new value, and changes the rows that differ. A ledger without a Lister has the zero value.
type sortedIndexes struct {
	entriesFunc func(StateKey) (entries func(value []byte) []Mark) // Lister.Of
	rows        Rows
	lengths     map[string]map[string]int // by state type and index; empty indexes are omitted
}

// open loads the indexes of a store, which may be nil. If the store cannot be read, the ledger halts.
func (s *sortedIndexes) open(lister Lister, store Store) {
	if lister.Of == nil {
		return
	}

	*s = sortedIndexes{entriesFunc: lister.Of, rows: store, lengths: map[string]map[string]int{}}
	if store == nil {
		s.rows = newMemoryRows()
		return
	}

	rows := store.CaptureRows()
	isCurrent := false
	defer rows.Release()

	_ = rows.Scan(versionRow, "", func(_, version string) bool {
		isCurrent = version == lister.Version
		return false
	})

	if isCurrent {
		_ = rows.Scan(lengthRow, "", s.readLength)
		return
	}

	// The indexes were built by another Lister, or not at all. Drop all rows that can be rebuilt from the states, including those
	// of a Derived. Receipts and the log of a region are kept.
	_ = rows.Scan("", "", func(key, _ string) bool {
		if !strings.HasPrefix(key, replicatedRows) {
			store.RemoveRow(key)
		}
		return true
	})

	s.addAll(store)
	store.PutRow(versionRow, lister.Version)
}

// addAll adds all states of a store to the indexes, which must be empty.
func (s *sortedIndexes) addAll(store Store) {
	all := store.Capture(Range{})
	defer all.Release()

	_ = all.Scan(func(k StateKey, v Value) bool {
		if entriesFor := s.entriesFunc(k); entriesFor != nil && len(v.Bytes) > 0 {
			s.replaceEntries(k, nil, entriesFor(v.Bytes))
		}
		return true
	})
}

// entriesFuncOf returns the function that computes the index entries of a state, or nil if no value of that state is in an index.
func (s *sortedIndexes) entriesFuncOf(k StateKey) func(value []byte) []Mark {
	if s.rows == nil || !OfApplication(k.State) {
		return nil
	}
	return s.entriesFunc(k)
}

// readLength loads one lengthRow. In its key, the kind is followed by the 4 bytes of the state number, and then by the index.
func (s *sortedIndexes) readLength(key, value string) bool {
	b := []byte(key[len(lengthRow):])
	_, kindLen := protowire.ConsumeString(b)
	index, _ := protowire.ConsumeString(b[kindLen+4:])
	s.lengthsOf(string(b[:kindLen+4]))[index], _ = strconv.Atoi(value)
	return true
}

func (s *sortedIndexes) lengthsOf(stateType string) map[string]int {
	if s.lengths[stateType] == nil {
		s.lengths[stateType] = map[string]int{}
	}
	return s.lengths[stateType]
}

// replaceEntries replaces the index entries of a state.
func (s *sortedIndexes) replaceEntries(k StateKey, oldEntries, newEntries []Mark) {
	stateType := stateTypeOf(k.Grain.Kind(), k.State)
	key := func(m Mark) string {
		return indexEntryRow + indexKey(stateType, m.List) + positionKey(m.Order, k.Grain.Key())
	}
	slices.SortFunc(oldEntries, Mark.Compare)
	slices.SortFunc(newEntries, Mark.Compare)

	for _, m := range oldEntries {
		if _, remains := slices.BinarySearchFunc(newEntries, m, Mark.comparePosition); !remains {
			s.rows.RemoveRow(key(m))
			s.addToLength(stateType, m.List, -1)
		}
	}

	for _, m := range newEntries {
		if i, existed := slices.BinarySearchFunc(oldEntries, m, Mark.comparePosition); !existed {
			s.rows.AddRow(key(m), m.Brief)
			s.addToLength(stateType, m.List, +1)
		} else if oldEntries[i].Brief != m.Brief {
			s.rows.PutRow(key(m), m.Brief)
		}
	}
}

func (s *sortedIndexes) addToLength(stateType, index string, increment int) {
	lengths := s.lengthsOf(stateType)
	key := lengthRow + indexKey(stateType, index)
	lengths[index] += increment

	if lengths[index] > 0 {
		s.rows.PutRow(key, strconv.Itoa(lengths[index]))
		return
	}

	delete(lengths, index)
	s.rows.RemoveRow(key)
}
