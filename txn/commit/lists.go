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
// says in which lists a value is, and each such entry, a Mark, is one row. lists_page.go reads them page by page.

// Lister says in which lists the states of an application are. A ledger changes its lists with each write, so that silos find
// some states without reading all. Lists are in checkpoints, but in no snapshot's stream and no hash.
type Lister struct {
	// Version names what Of does. A ledger makes the lists of a checkpoint anew if another version has made them.
	Version string
	// Of returns nil if no value of that state is in a list. Marks must depend on the value alone, and keep nothing of it.
	Of func(StateKey) (marks func(value []byte) []Mark)
}

// Mark is a state's entry in a list. No two marks of one state have the same List and Order.
type Mark struct {
	// List is a name among the states of one kind and number. There must be few, because their lengths are in memory.
	List  string
	Order int64
	Brief string // what a page shows of the state
}

// Compare sorts by list, order and brief.
func (m Mark) Compare(o Mark) int {
	return cmp.Or(m.comparePosition(o), strings.Compare(m.Brief, o.Brief))
}

func (m Mark) comparePosition(o Mark) int {
	return cmp.Or(strings.Compare(m.List, o.List), cmp.Compare(m.Order, o.Order))
}

// The first byte of a row's key. A family is a kind and a state's number. Kinds and the names of lists begin with their lengths.
const (
	lengthRow  = "c" // family, list: its length in decimal
	markRow    = "m" // family, list, order, the grain's key: the brief
	versionRow = "v" // Lister.Version
)

func familyOf(kind string, state uint32) string {
	return string(binary.BigEndian.AppendUint32(protowire.AppendString(make([]byte, 0, 64), kind), state))
}

func listKey(family, list string) string { return string(protowire.AppendString([]byte(family), list)) }

// positionKey sorts by order, and then by key. Flipping the sign bit puts negative orders first.
func positionKey(order int64, key string) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(order)^1<<63)) + key
}

// lists keeps the marks of all states in order, and the length of each list. With each write it derives the state's marks from the
// old and the new bytes, and changes the rows that differ. The zero value is that of a ledger without a Lister.
type lists struct {
	of      func(StateKey) (marks func(value []byte) []Mark) // Lister.Of
	rows    Rows
	lengths map[string]map[string]int // by family and list; none is 0
}

// open takes over the lists of a store, which may be nil. If the store cannot be read, the ledger has halted.
func (ls *lists) open(lister Lister, store Store) {
	if lister.Of == nil {
		return
	}

	*ls = lists{of: lister.Of, rows: store, lengths: map[string]map[string]int{}}
	if store == nil {
		ls.rows = newMemoryRows()
		return
	}

	rows := store.CaptureRows()
	current := false
	defer rows.Release()

	_ = rows.Scan(versionRow, "", func(_, version string) bool {
		current = version == lister.Version
		return false
	})

	if current {
		_ = rows.Scan(lengthRow, "", ls.readLength)
		return
	}

	// Another Lister has made the lists, or none has. Drop all rows that can be made again from the states, those of a
	// Derived too. Receipts and the log of a region stay.
	_ = rows.Scan("", "", func(key, _ string) bool {
		if !strings.HasPrefix(key, replicatedRows) {
			store.RemoveRow(key)
		}
		return true
	})

	ls.addAll(store)
	store.PutRow(versionRow, lister.Version)
}

// addAll enters all states of a store into lists that are empty.
func (ls *lists) addAll(store Store) {
	all := store.Capture(Range{})
	defer all.Release()

	_ = all.Scan(func(k StateKey, v Value) bool {
		if marks := ls.of(k); marks != nil && len(v.Bytes) > 0 {
			ls.move(k, nil, marks(v.Bytes))
		}
		return true
	})
}

// marksOf returns nil if no value of a state is in a list.
func (ls *lists) marksOf(k StateKey) func(value []byte) []Mark {
	if ls.rows == nil || !OfApplication(k.State) {
		return nil
	}
	return ls.of(k)
}

// readLength takes in one lengthRow. In its key, the kind is followed by the 4 bytes of the state's number, and the list.
func (ls *lists) readLength(key, value string) bool {
	b := []byte(key[len(lengthRow):])
	_, kind := protowire.ConsumeString(b)
	list, _ := protowire.ConsumeString(b[kind+4:])
	ls.lengthsOf(string(b[:kind+4]))[list], _ = strconv.Atoi(value)
	return true
}

func (ls *lists) lengthsOf(family string) map[string]int {
	if ls.lengths[family] == nil {
		ls.lengths[family] = map[string]int{}
	}
	return ls.lengths[family]
}

// move replaces the marks of a state.
func (ls *lists) move(k StateKey, from, to []Mark) {
	family := familyOf(k.Grain.Kind(), k.State)
	key := func(m Mark) string { return markRow + listKey(family, m.List) + positionKey(m.Order, k.Grain.Key()) }
	slices.SortFunc(from, Mark.Compare)
	slices.SortFunc(to, Mark.Compare)

	for _, m := range from {
		if _, stays := slices.BinarySearchFunc(to, m, Mark.comparePosition); !stays {
			ls.rows.RemoveRow(key(m))
			ls.count(family, m.List, -1)
		}
	}

	for _, m := range to {
		if i, was := slices.BinarySearchFunc(from, m, Mark.comparePosition); !was {
			ls.rows.AddRow(key(m), m.Brief)
			ls.count(family, m.List, +1)
		} else if from[i].Brief != m.Brief {
			ls.rows.PutRow(key(m), m.Brief)
		}
	}
}

func (ls *lists) count(family, list string, more int) {
	lengths := ls.lengthsOf(family)
	key := lengthRow + listKey(family, list)
	lengths[list] += more

	if lengths[list] > 0 {
		ls.rows.PutRow(key, strconv.Itoa(lengths[list]))
		return
	}

	delete(lengths, list)
	ls.rows.RemoveRow(key)
}
