package commit

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// Lister says in which lists the states of an application are. A ledger changes its lists with each write, so that silos find
// some states without reading all. Lists are in checkpoints, but in no snapshot's stream and no hash.
type Lister struct {
	// Version names what Of does. A ledger makes the lists of a checkpoint anew if another version has made them.
	Version string
	// Of returns nil if no value of that state is in a list. Marks must depend on the value alone, and keep nothing of it.
	Of func(StateKey) (marks func(value []byte) []Mark)
}

// Mark is the place of a state in a list. No two of a state have the same List and Order.
type Mark struct {
	// List is a name among the states of one kind and number. There must be few, because their lengths are in memory.
	List  string
	Order int64
	Brief string // what a page shows of the state
}

// Compare sorts by list, order and brief.
func (m Mark) Compare(o Mark) int {
	return cmp.Or(m.comparePlace(o), strings.Compare(m.Brief, o.Brief))
}

func (m Mark) comparePlace(o Mark) int {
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

// placeKey sorts by order, and then by key.
func placeKey(order int64, key string) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(order)^1<<63)) + key
}

// lists are those of one ledger. The zero value has none.
type lists struct {
	rows    Rows
	lengths map[string]map[string]int // by family and list; none is 0
	derived map[string]string         // the family of each Derived, by name
}

// openLists takes over the lists of the store. If that cannot be read, the ledger has halted.
func (l *Ledger) openLists() {
	if l.config.Lister.Of == nil {
		return
	}
	l.lists = lists{rows: l.store, lengths: map[string]map[string]int{}}
	if l.store == nil {
		l.lists.rows = newMemoryRows()
		return
	}
	rows, current := l.store.CaptureRows(), false
	defer rows.Release()
	_ = rows.Scan(versionRow, "", func(_, version string) bool {
		current = version == l.config.Lister.Version
		return false
	})
	if current {
		_ = rows.Scan(lengthRow, "", l.lists.readLength)
		return
	}
	_ = rows.Scan("", "", func(key, _ string) bool {
		if !strings.HasPrefix(key, deviceRows) {
			l.store.RemoveRow(key)
		}
		return true
	})
	_ = l.Scan(Range{}, func(w Write) bool {
		if marks := l.config.Lister.Of(w.Key); marks != nil && len(w.Value) > 0 {
			l.lists.move(w.Key, nil, marks(w.Value))
		}
		return true
	})
	l.store.PutRow(versionRow, l.config.Lister.Version)
}

func (ls *lists) readLength(key, value string) bool {
	b := []byte(key[len(lengthRow):])
	_, kind := protowire.ConsumeString(b)
	list, _ := protowire.ConsumeString(b[kind+4:])
	ls.of(string(b[:kind+4]))[list], _ = strconv.Atoi(value)
	return true
}

func (ls *lists) of(family string) map[string]int {
	if ls.lengths[family] == nil {
		ls.lengths[family] = map[string]int{}
	}
	return ls.lengths[family]
}

// relist is called before a state gets a value. An empty one is in no list.
func (l *Ledger) relist(k StateKey, value []byte) {
	if l.lists.rows == nil || !OfApplication(k.State) {
		return
	}
	marks := l.config.Lister.Of(k)
	if marks == nil {
		return
	}
	var from, to []Mark
	if old, _ := l.state(k); len(old.value) > 0 {
		from = marks(old.value)
	}
	if len(value) > 0 {
		to = marks(value)
	}
	l.lists.move(k, from, to)
}

func (ls *lists) move(k StateKey, from, to []Mark) {
	family := familyOf(k.Grain.Kind(), k.State)
	key := func(m Mark) string { return markRow + listKey(family, m.List) + placeKey(m.Order, k.Grain.Key()) }
	slices.SortFunc(from, Mark.Compare)
	slices.SortFunc(to, Mark.Compare)
	for _, m := range from {
		if _, stays := slices.BinarySearchFunc(to, m, Mark.comparePlace); !stays {
			ls.rows.RemoveRow(key(m))
			ls.count(family, m.List, -1)
		}
	}
	for _, m := range to {
		if i, was := slices.BinarySearchFunc(from, m, Mark.comparePlace); !was {
			ls.rows.AddRow(key(m), m.Brief)
			ls.count(family, m.List, +1)
		} else if from[i].Brief != m.Brief {
			ls.rows.PutRow(key(m), m.Brief)
		}
	}
}

func (ls *lists) count(family, list string, more int) {
	lengths, key := ls.of(family), lengthRow+listKey(family, list)
	if lengths[list] += more; lengths[list] > 0 {
		ls.rows.PutRow(key, strconv.Itoa(lengths[list]))
		return
	}
	delete(lengths, list)
	ls.rows.RemoveRow(key)
}
