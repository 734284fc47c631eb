package cluster

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The descriptions of stored data that need no silo: the Catalog of kinds and states, which Data and BackupData both embed,
// and the reading of a backup as records. These are the public forms of types in cluster/internal/records.

type (
	// Record is one stored value, with these fields. docs/data.md describes them, and their JSON.
	//
	//	Kind, Key string          // the owner of the value; the key as text
	//	Is        string          // "txn.State", "grains.State", "grains.Journal", "reminder", "durable call",
	//	                          // "variable", "entry", "view", "run" or "unknown"
	//	State     string          // the name of the field, or of the method
	//	Event     uint64          // the number of a journal's event, from 1
	//	Version   uint32          // of the type; in a record that is put, 0 means the current version
	//	Tag       string          // identifies the stored value of a state, a set, a map or a register
	//	Value     json.RawMessage
	//	Problem   string          // why there is no Value, or what Value leaves out
	//	Encoded   []byte          // the stored bytes if there is a Problem, unless the record is a variable with a Value
	//
	// A Tag is a hash of the stored bytes. So a value that has changed and changed back has its old tag, and the tag of a value
	// with a map may change when it is saved again. The arguments of a durable call are named by their positions, from "1" on.
	// Value leaves nothing out that the schema has, not even references to observers. If the stored value has fields that the
	// schema lacks, Problem says so: another build has written those fields, or the application has removed them. A variable that
	// HTTP shows only by its MarshalJSON, such as a graph, has only Encoded. So do all records of a kind whose generated code has
	// no schema.
	Record = records.Record

	// Column is a leaf of a value: a field, or the whole value, that is not a struct. Its Path has the JSON names of the fields
	// that lead to it. Its Type is "text", "integer", "number", "boolean", "time" or "json".
	Column = records.Column

	// EntryColumn is a Column of the entries of a map or a set. Its Path begins with "key" or "value". Optional reports whether
	// it is a pointer, so its JSON may be null.
	EntryColumn = records.EntryColumn
)

// Catalog describes what a cluster or a backup can store.
type Catalog struct{ kinds *records.Catalog }

// StoredKind describes a kind of stored data: a grain, a variable or a saga.
type StoredKind struct {
	Name string `json:"name"`
	Is   string `json:"is"` // "grain", "variable" or "saga"
	// Key is the type of the keys: "string", or "(string int64)" for a struct. A single variable has none.
	Key    string        `json:"key,omitempty"`
	States []StoredState `json:"states,omitempty"`
}

// StoredState describes a field of a grain that is stored.
type StoredState struct {
	Name    string   `json:"name"`
	Is      string   `json:"is"`      // "txn.State", "grains.State" or "grains.Journal"
	Version uint32   `json:"version"` // the current version
	Columns []Column `json:"columns"` // of its value, or of an event
	Number  uint32   `json:"number"`  // unchanged when the field is renamed, and never reused for another field
}

// Kinds returns all kinds, sorted by name, including those that no silo declares any more. Generated code without a schema
// describes no kinds.
func (c Catalog) Kinds() (all []StoredKind) {
	for _, k := range c.kinds.Kinds() {
		all = append(all, storedKind(k))
	}
	return all
}

// Kind returns the kind with the given name. The name may be in any case, and may omit the package or "saga:", as long as it
// stays unambiguous. The error is a grains.ErrNoSuchKind if no kind has the name.
func (c Catalog) Kind(name string) (StoredKind, error) {
	k, err := c.kinds.Find(name)
	if err != nil {
		return StoredKind{}, err
	}
	return storedKind(k), nil
}

// State returns a state of a kind, by a name that it has or had. The name may be empty if the kind has only one state. A set, a
// map or a register has one state without a name, whose Is is "variable".
func (c Catalog) State(kind, name string) (StoredState, error) {
	k, err := c.kinds.Find(kind)
	if err != nil {
		return StoredState{}, err
	}

	p, err := k.State(name)
	if err != nil {
		return StoredState{}, err
	}

	return storedState(p), nil
}

func storedKind(k *records.Kind) StoredKind {
	kind := StoredKind{Name: k.Schema.Name, Is: string(k.Schema.Is), Key: k.Schema.Key}
	for _, p := range k.States() {
		kind.States = append(kind.States, storedState(p))
	}
	return kind
}

func storedState(p *records.Part) StoredState {
	s := StoredState{p.Name, string(p.Is), p.Version(), p.Columns(), p.Number}
	if p.Is == wire.IsValue {
		s.Is = records.IsVariable
	}
	return s
}

// EntryColumns returns the columns of the records that [Catalog.Entries] returns for a kind. It fails unless the kind is a map or
// a set.
func (c Catalog) EntryColumns(kind string) ([]EntryColumn, error) {
	k, err := c.kinds.Find(kind)
	if err != nil {
		return nil, err
	}
	return k.EntryColumns()
}

// RegisterColumns returns a column for each field of the struct in a register. It returns nil for any other kind.
func (c Catalog) RegisterColumns(kind string) (all []Column) {
	k, err := c.kinds.Find(kind)
	if err != nil || k.Value() == nil || k.Value().Type().Lattice != "Register" {
		return nil
	}

	for _, column := range records.FormOf(k.Value().Type().Of[0]).Columns {
		if column.Optional { // as in a state, a pointer is JSON
			column.Type = records.JSON
		}
		if len(column.Path) > 0 {
			all = append(all, column.Column)
		}
	}
	return all
}

// Entries splits the record of a map or a set into one record per entry, each with its own Tag. Their Is is "entry", and their Value
// is {"key": …, "value": …} for a map, or {"value": …} for a set. [Data.Import] adds or replaces such entries, and removes none.
// Entries refuses a record with a Problem.
func (c Catalog) Entries(variable Record) ([]Record, error) {
	k, err := c.kinds.Find(variable.Kind)
	if err != nil {
		return nil, err
	}
	return k.Entries(variable)
}

// IsView reports whether [Data.Get] shows a view under that name. A view is identified by its exact name. Put "view:" before a
// name that [Catalog.Kind] accepts too.
func (c Catalog) IsView(name string) bool {
	_, ok := c.kinds.View(name)
	return ok
}

// Checked is a record that can be stored with [Data.Put]. It has the full names of its kind and its state.
type Checked struct {
	Record Record
	// Lacks names the parts that its JSON leaves out, such as "value.age, value.address.town". Such a record can only create a
	// state.
	Lacks string
	// Entry is the JSON of the key of an entry, or of the element of a set. It is empty for other records.
	Entry string
}

// Check validates a record, and returns an error if it cannot be put. It contacts no silo, so it does not check the silos'
// limits: [Data.CheckImport] does. It refuses a variable with a Problem, because its Value is incomplete.
func (c Catalog) Check(r Record) (Checked, error) {
	if r.Is != "" && r.Is != string(wire.IsTxnState) && r.Is != string(wire.IsState) && r.Is != records.IsVariable && r.Is != records.IsEntry {
		return Checked{}, fmt.Errorf("the record is a %.50s, and only a txn.State, a grains.State or a variable can be put", r.Is)
	}

	k, err := c.kinds.Find(r.Kind)
	if err != nil {
		return Checked{}, err
	}

	e, err := k.Encode(r)
	if err != nil {
		return Checked{}, err
	}

	r.Kind = k.Schema.Name
	r.State = e.Part.Name
	r.Problem = ""
	r.Encoded = nil

	return Checked{r, e.Lacks, e.Entry}, nil
}

// BackupData is what a backup holds, as JSON. It is a consistent snapshot.
type BackupData struct {
	Catalog
	Backup *Backup
	// Elsewhere lists the kinds whose grains.State and journals are missing, because a provider other than the ledger keeps them.
	Elsewhere []string

	files *records.Backup
}

// OpenBackup checks a backup as [VerifyBackup] does, and reads its schemas. It contacts no silo, and leaves no file open.
func OpenBackup(dir string) (*BackupData, error) {
	b, err := records.OpenBackup(dir)
	if err != nil {
		return nil, err
	}
	return &BackupData{Catalog{b.Catalog}, b.Manifest, b.Elsewhere, b}, nil
}

// Records yields the records of the given kinds, which need their full names, or of all kinds if none is given. Grains and runs
// come first, sorted by kind and key. Memory use does not grow with their number. An error ends the sequence.
//
// A variable that has a value of an earlier version is returned entirely in that version, with a Problem: see [Data.Converted].
func (b *BackupData) Records(kinds ...string) iter.Seq2[Record, error] {
	return b.files.Records(kindFilter(kinds))
}

// Converted is [BackupData.Records] for a recent backup of this cluster. The silos convert the values of variables that have an
// earlier version.
func (d *Data) Converted(ctx context.Context, b *BackupData, kinds ...string) iter.Seq2[Record, error] {
	return b.files.Converted(ctx, d.ask, kindFilter(kinds))
}

func kindFilter(kinds []string) func(string) bool {
	return func(kind string) bool { return len(kinds) == 0 || slices.Contains(kinds, kind) }
}
