package commit

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// Lists are sorted secondary indexes that the ledger updates with each write, under its lock (states.updateLists). A Lister
// determines which lists a value belongs to. Each entry in a list, a Mark, is stored as one row. index_lists_query.go reads the lists
// page by page.

// Lister determines which lists the application's states belong to. A ledger updates its lists with each write, so that silos can
// find certain states without reading all of them. Lists are included in checkpoints, but not in snapshot streams or the ledger's
// hash.
type Lister struct {
	// Version identifies the behavior of Of. A ledger rebuilds the lists of a checkpoint if they were built under a different
	// Version.
	Version string
	// Of returns the function that computes the list entries of a state, or nil if no value of that state is in a list. The
	// entries must depend only on the value, and must not alias it.
	Of func(StateKey) (entries func(value []byte) []Mark)
}

// Mark is a state's entry in a list. No two entries of one state have the same List and Order.
type Mark struct {
	// List names a list among the states of one kind and number. There must be few lists, because their lengths are kept in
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
// state number. Kinds and list names are length-prefixed.
const (
	lengthRow    = "c" // state type, list: its length in decimal
	listEntryRow = "m" // state type, list, order, the grain's key: Mark.Brief
	versionRow   = "v" // Lister.Version
)

func stateTypeOf(kind string, state uint32) string {
	return string(binary.BigEndian.AppendUint32(protowire.AppendString(make([]byte, 0, 64), kind), state))
}

func listKey(stateType, list string) string {
	return string(protowire.AppendString([]byte(stateType), list))
}

// positionKey sorts by order, and then by key. Flipping the sign bit puts negative orders first.
func positionKey(order int64, key string) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(order)^1<<63)) + key
}

// lists keeps the entries of all states in order, and the length of each list. On each write it computes the state's entries from
// the old and the new value, and changes the rows that differ. A ledger without a Lister has the zero value.
type lists struct {
	entriesFunc func(StateKey) (entries func(value []byte) []Mark) // Lister.Of
	rows        Rows
	lengths     map[string]map[string]int // by state type and list; empty lists are omitted
}

// open loads the lists of a store, which may be nil. If the store cannot be read, the ledger halts.
func (ls *lists) open(lister Lister, store Store) {
	if lister.Of == nil {
		return
	}

	*ls = lists{entriesFunc: lister.Of, rows: store, lengths: map[string]map[string]int{}}
	if store == nil {
		ls.rows = newMemoryRows()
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
		_ = rows.Scan(lengthRow, "", ls.readLength)
		return
	}

	// The lists were built by another Lister, or not at all. Drop all rows that can be rebuilt from the states, including those
	// of a Derived. Receipts and the log of a region are kept.
	_ = rows.Scan("", "", func(key, _ string) bool {
		if !strings.HasPrefix(key, replicatedRows) {
			store.RemoveRow(key)
		}
		return true
	})

	ls.addAll(store)
	store.PutRow(versionRow, lister.Version)
}

// addAll adds all states of a store to the lists, which must be empty.
func (ls *lists) addAll(store Store) {
	all := store.Capture(Range{})
	defer all.Release()

	_ = all.Scan(func(k StateKey, v Value) bool {
		if entriesFor := ls.entriesFunc(k); entriesFor != nil && len(v.Bytes) > 0 {
			ls.replaceEntries(k, nil, entriesFor(v.Bytes))
		}
		return true
	})
}

// entriesFuncOf returns the function that computes the list entries of a state, or nil if no value of that state is in a list.
func (ls *lists) entriesFuncOf(k StateKey) func(value []byte) []Mark {
	if ls.rows == nil || !OfApplication(k.State) {
		return nil
	}
	return ls.entriesFunc(k)
}

// readLength loads one lengthRow. In its key, the kind is followed by the 4 bytes of the state number, and then by the list.
func (ls *lists) readLength(key, value string) bool {
	b := []byte(key[len(lengthRow):])
	_, kindLen := protowire.ConsumeString(b)
	list, _ := protowire.ConsumeString(b[kindLen+4:])
	ls.lengthsOf(string(b[:kindLen+4]))[list], _ = strconv.Atoi(value)
	return true
}

func (ls *lists) lengthsOf(stateType string) map[string]int {
	if ls.lengths[stateType] == nil {
		ls.lengths[stateType] = map[string]int{}
	}
	return ls.lengths[stateType]
}

// replaceEntries replaces the list entries of a state.
func (ls *lists) replaceEntries(k StateKey, oldEntries, newEntries []Mark) {
	stateType := stateTypeOf(k.Grain.Kind(), k.State)
	key := func(m Mark) string {
		return listEntryRow + listKey(stateType, m.List) + positionKey(m.Order, k.Grain.Key())
	}
	slices.SortFunc(oldEntries, Mark.Compare)
	slices.SortFunc(newEntries, Mark.Compare)

	for _, m := range oldEntries {
		if _, remains := slices.BinarySearchFunc(newEntries, m, Mark.comparePosition); !remains {
			ls.rows.RemoveRow(key(m))
			ls.addToLength(stateType, m.List, -1)
		}
	}

	for _, m := range newEntries {
		if i, existed := slices.BinarySearchFunc(oldEntries, m, Mark.comparePosition); !existed {
			ls.rows.AddRow(key(m), m.Brief)
			ls.addToLength(stateType, m.List, +1)
		} else if oldEntries[i].Brief != m.Brief {
			ls.rows.PutRow(key(m), m.Brief)
		}
	}
}

func (ls *lists) addToLength(stateType, list string, increment int) {
	lengths := ls.lengthsOf(stateType)
	key := lengthRow + listKey(stateType, list)
	lengths[list] += increment

	if lengths[list] > 0 {
		ls.rows.PutRow(key, strconv.Itoa(lengths[list]))
		return
	}

	delete(lengths, list)
	ls.rows.RemoveRow(key)
}
