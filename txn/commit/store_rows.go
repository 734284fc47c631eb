package commit

import (
	"strings"
	"sync"

	"github.com/RaduBerinde/btreemap"
)

// Rows is an ordered map, in which a ledger keeps its secondary indexes ([Lister]), the receipts of devices ([Receipt]) and the
// log of its [Region]. The ledger never changes it concurrently with another call.
type Rows interface {
	// Row looks up a key. After a failure of the store, it finds nothing.
	Row(key string) (value string, ok bool)
	PutRow(key, value string)
	// AddRow is PutRow for a key that is absent.
	AddRow(key, value string)
	RemoveRow(key string)
	// CaptureRows returns all rows as they are now. Its running time does not depend on their number.
	CaptureRows() CapturedRows
}

// replicatedRows is the key prefix of the rows that belong to the replicated state. A replica may drop all other rows, and
// rebuild them from the states.
const replicatedRows = "R"

// CapturedRows is [Rows] at one moment.
type CapturedRows interface {
	// Scan calls each in order with the keys that begin with prefix, from prefix+from on, until each returns false.
	Scan(prefix, from string, each func(key, value string) bool) error
	Release()
}

// memoryRows implements Rows and CapturedRows for a ledger without a store.
type memoryRows struct {
	cloning sync.Mutex
	tree    *btreemap.BTreeMap[string, string]
}

// newMemoryRows must not be inlined, or each package that creates a ledger would compile the generic tree again.
//
//go:noinline
func newMemoryRows() Rows {
	return &memoryRows{tree: btreemap.New[string, string](16, strings.Compare)}
}

func (m *memoryRows) Row(key string) (string, bool) {
	_, value, ok := m.tree.Get(key)
	return value, ok
}

func (m *memoryRows) PutRow(key, value string) { m.tree.ReplaceOrInsert(key, value) }
func (m *memoryRows) AddRow(key, value string) { m.PutRow(key, value) }
func (m *memoryRows) RemoveRow(key string)     { m.tree.Delete(key) }
func (m *memoryRows) Release()                 {}

func (m *memoryRows) CaptureRows() CapturedRows {
	m.cloning.Lock()
	defer m.cloning.Unlock()
	return &memoryRows{tree: m.tree.Clone()}
}

func (m *memoryRows) Scan(prefix, from string, each func(key, value string) bool) error {
	m.tree.AscendFunc(btreemap.GE(prefix+from), btreemap.Max[string](), func(key, value string) bool {
		return strings.HasPrefix(key, prefix) && each(key, value)
	})
	return nil
}
