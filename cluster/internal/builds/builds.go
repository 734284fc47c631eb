// Package builds holds what a cluster remembers about the builds of its application: the schemas that have run, kind by kind, and
// the build of each store. It decides whether a build may start, and does no I/O.
//
// The ledger holds one [Record], which each silo replaces by compare-and-swap before it joins. So of two silos that start at
// once, the second is checked against what the first has written. Each schema is a record of its own, written once.
//
// A store is the data directory of a silo, named by its view.SiloID, and a [Run] is one incarnation of that silo. A part is
// what a kind stores under one name or number, such as a state. cluster/silo/internal/schemas reads and writes the records.
package builds

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Key is where ledger 0 keeps the Record.
var Key = SchemaKey("")

// SchemaKey is where ledger 0 keeps the schema with an ID.
func SchemaKey(id string) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID("martinelli.schemas", id), State: wire.PlaceState}
}

// Shown is the name and value that a silo advertises in the membership (Versions) if it adds its build to the Record. Releases
// that predate the Record do neither.
var Shown = view.Pair{Name: "schemas", Value: "1"}

// Record lists the schemas that have run, and the build that each store ran last. It is stored as JSON.
type Record struct {
	Serial uint64              `json:"serial"` // grows with each write
	Kinds  map[string]History  `json:"kinds,omitempty"`
	Stores map[view.SiloID]Run `json:"stores,omitempty"`
	// Builds has the builds that Stores names. Each maps its kinds to the IDs of their schemas, or to "" for none.
	Builds map[string]map[string]string `json:"builds,omitempty"`
}

// History records which schemas of one kind have run.
type History struct {
	Schemas []string `json:"schemas,omitempty"` // IDs, in the order in which they first ran
	// Setbacks counts downgrades. It grows whenever a build starts that may write an older version than an earlier build had.
	Setbacks uint64 `json:"setbacks,omitempty"`
	// Everywhere means that the builds of all stores have had the kind at the same time. A trial on some silos does not set it.
	Everywhere bool `json:"everywhere,omitempty"`
	// Since holds, by PartName, the oldest version of the parts whose migrations a build has removed. No older value is left,
	// because builds that would write such a value are refused from then on. A build without a schema is not refused, and clears
	// this map.
	Since map[string]uint32 `json:"since,omitempty"`
}

// Run is the last incarnation of the silo of a store.
type Run struct {
	Incarnation uint64 `json:"incarnation"`
	Build       string `json:"build,omitempty"` // "" for a release that predates the Record
}

// Encode returns the stored form.
func (r Record) Encode() []byte { return encode(r) }

func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // it holds strings and numbers only
	}
	return b
}

// Known is a Record with the schemas that it names. The zero value describes a new cluster.
type Known struct {
	Record
	Schemas map[string]schema.Kind `json:"schemas,omitempty"` // by ID
	// Converted holds, by kind and PartName, up to which version all values have been converted. Read leaves it empty.
	Converted map[string]map[string]uint32 `json:"converted,omitempty"`
}

// PartName returns a name that identifies a part within its kind, and that stays the same if the part is renamed.
func PartName(p wire.PartSchema) string {
	switch {
	case schema.IsState(p):
		return fmt.Sprint("state ", p.Number)
	case p.Number != 0:
		return fmt.Sprint("method ", p.Number)
	}

	return fmt.Sprint(p.Is, " ", p.Name)
}

// Get reads a record of the ledger, as (*commit.Ledger).Get does.
type Get func(commit.StateKey) (version commit.Attempt, value []byte, ok bool)

// Read returns what a ledger knows. It decodes every schema.
func Read(get Get) (k Known, err error) {
	_, value, _ := get(Key)
	if len(value) == 0 {
		return k, nil
	}
	if err := json.Unmarshal(value, &k.Record); err != nil {
		return Known{}, fmt.Errorf("the cluster's record of its builds: %w", err)
	}

	k.Schemas = map[string]schema.Kind{}
	for _, id := range k.schemaIDs() {
		_, value, _ := get(SchemaKey(id))
		k.Schemas[id], err = decodeSchema(value)
		if err != nil {
			return Known{}, fmt.Errorf("the cluster's record %s: %w", id, err)
		}
	}

	return k, nil
}

// schemaIDs returns the IDs of the schemas that a record names.
func (r Record) schemaIDs() (ids []string) {
	for _, h := range r.Kinds {
		ids = append(ids, h.Schemas...)
	}

	for _, b := range r.Builds {
		for _, id := range b {
			if id != "" {
				ids = append(ids, id)
			}
		}
	}

	slices.Sort(ids)
	return slices.Compact(ids)
}

// Encode returns the form in which a silo stores and sends its copy of a Known.
func (k Known) Encode() []byte { return encode(k) }

// Decode reads what [Known.Encode] returned.
func Decode(b []byte) (k Known, err error) {
	if err := json.Unmarshal(b, &k); err != nil {
		return Known{}, err
	}
	return k, nil
}

// Ran returns the schemas of a kind that have run, oldest first.
func (k Known) Ran(kind string) (all []schema.Kind) {
	for _, id := range k.Kinds[kind].Schemas {
		all = append(all, k.Schemas[id])
	}
	return all
}

// Of returns the schema of a kind in the build that a store ran last. It is nil if that build has none. The result hasKind is
// false if the build certainly lacks the kind. The membership table t shows the incarnations that the Record lacks so far,
// because their release predates it.
func (k Known) Of(store view.SiloID, kind schema.Kind, t *view.Table) (s *schema.Kind, hasKind bool) {
	run := k.Stores[store]
	m, member := t.Member(store)
	if run.Build == "" || member && m.Incarnation > run.Incarnation {
		hasSlots := kind.Is == wire.IsGrain || kind.Is == wire.IsSaga
		return nil, !member || !hasSlots || m.Hosts(kind.Name)
	}

	id, hasKind := k.Builds[run.Build][kind.Name]
	if found, ok := k.Schemas[id]; ok {
		return &found, true
	}

	return nil, hasKind
}

// Lowest returns the lowest version of a part that any of the given stores has. Stores without the part do not count. Pass
// (*commit.Ledger).Silos for all stores that run or may come back.
func (k Known) Lowest(kind schema.Kind, part wire.PartSchema, stores []string, t *view.Table) uint32 {
	lowest := part.Version()
	for _, store := range stores {
		s, has := k.Of(view.SiloID(store), kind, t)
		if s == nil && has {
			return 1
		}

		if s != nil {
			if theirs, has := s.Part(part); has {
				lowest = min(lowest, theirs.Version())
			}
		}
	}

	return lowest
}

// Build is what one silo declares.
type Build struct {
	// Schemas holds the schema of each kind that has one, by the kind's name.
	Schemas map[string]schema.Kind
	// Undescribed are the kinds that store something, and whose generated code is too old to have a schema. They are sorted.
	Undescribed []string

	ids map[string]string // as in Record.Builds
}

// New returns the build that declares the given kinds.
func New(kinds []wire.Kind) Build {
	b := Build{Schemas: map[string]schema.Kind{}, ids: map[string]string{}}
	for _, k := range kinds {
		if s, ok := schema.Of(k); ok {
			b.Schemas[k.Name()], b.ids[k.Name()] = s, s.ID()
		} else if k.Grain() != nil || k.Variable() != nil {
			b.ids[k.Name()] = ""
			if !k.Described() {
				b.Undescribed = append(b.Undescribed, k.Name())
			}
		}
	}

	slices.Sort(b.Undescribed)
	return b
}

func (b Build) id() string {
	sum := sha256.Sum256(encode(b.ids))
	return hex.EncodeToString(sum[:8])
}

func isVersioned(s schema.Kind) bool {
	return slices.ContainsFunc(s.Parts, func(p wire.PartSchema) bool { return p.Version() > 1 })
}
