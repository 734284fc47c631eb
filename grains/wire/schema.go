package wire

// A schema is plain data that describes an application's types, methods and stored values. Code that lacks the Go types
// works from it, as package transcode does for JSON. Clusters also store the schemas of kinds, as JSON.

// Schema describes what one package stores and sends. grainc writes it into the generated function GrainSchema. The generated
// function Grains calls GrainSchema. The generated function Shared, which lists the kinds for clients and devices, does not, so a
// program for the browser does not link it.
type Schema struct {
	// Package is the import path. It is "" in generated code that describes only what is stored.
	Package string
	Kinds   []KindSchema
	// Interfaces lists the grain and observer interfaces that the package declares.
	Interfaces []InterfaceSchema
	// Errors lists the errors that keep their identity across the wire. A sentinel has no type.
	Errors []FieldSchema
	// Imports describe the other packages whose interfaces this one implements or names.
	Imports []*Schema
	// Types describes each type that a [PartSchema] or another type names. Types without an entry are bool, int8 to int64,
	// uint8 to uint64, float32, float64, string, bytes, time and error.
	Types map[string]TypeSchema
	// Messages has the protobuf messages among the Types, if the package has //grain:protojson.
	Messages map[string]MessageJSON `json:"-"`
}

// MessageJSON converts between the encoding of a protobuf message and its standard JSON. Package grains/wire/messagejson
// implements it, so that other programs do not link the conversion.
type MessageJSON interface {
	// AppendJSON appends JSON without line breaks.
	AppendJSON(b, encoded []byte) ([]byte, error)
	Encode(json []byte) ([]byte, error)
}

// Sort is the category of a kind, or of a part of a kind. A part is one place where the kind stores values: see PartSchema.
type Sort string

// The categories of kinds.
const (
	IsGrain    Sort = "grain"
	IsVariable Sort = "variable"
	IsStream   Sort = "stream"
	IsView     Sort = "view"
	IsProcess  Sort = "process"
	IsSaga     Sort = "saga"
	IsObserver Sort = "observer" // applies only to interfaces
)

// The categories of parts.
const (
	IsTxnState Sort = "txn.State"
	IsState    Sort = "grains.State"
	IsJournal  Sort = "grains.Journal" // its type is the event type
	IsMethod   Sort = "method"         // its calls are not stored, so it has no type
	IsCall     Sort = "stored call"    // a durable method or a reminder
	IsValue    Sort = "value"          // of a variable
	IsEvent    Sort = "event"          // of a stream
	IsData     Sort = "data"           // of a saga
	IsSignal   Sort = "signal"         // of a saga
)

// KindSchema describes one kind. Clusters store it as JSON.
type KindSchema struct {
	Name string `json:"name"` // as Kind.Name
	Is   Sort   `json:"is"`
	// Key describes the type of the keys: "string", or "(string int64)" for a struct. It is "" for a single variable or stream.
	Key string `json:"key,omitempty"`
	// KeyFields are the names of the fields of a struct key, in order.
	KeyFields []string     `json:"keyFields,omitempty"`
	Parts     []PartSchema `json:"parts,omitempty"`
	// Paged reports whether a view is ordered, and is read in pages.
	Paged bool `json:"-"`
}

// InterfaceSchema describes the calls of a grain or an observer.
type InterfaceSchema struct {
	Name string // as Kind.Name
	Is   Sort
	// Ref is the name of the type of its references, in its package.
	Ref string
	// Key and KeyFields are as in a KindSchema.
	Key       string
	KeyFields []string
	Methods   []MethodSchema
}

// MethodSchema describes a method.
type MethodSchema struct {
	Number uint32
	Name   string
	Was    []string // its earlier names
	Traits Traits
	Args   []FieldSchema
	// Result is the type of the result, or of an iterator's elements. It is "" for none.
	Result string
}

// PartSchema describes one place where a kind stores values.
type PartSchema struct {
	Is Sort `json:"is"`
	// Number is the number of a state or a method. Other parts have 0, and are identified by Is and Name.
	Number uint32   `json:"number,omitempty"`
	Name   string   `json:"name,omitempty"`
	Was    []string `json:"was,omitempty"` // its earlier names
	// Retired are the numbers of dropped parts that had this name.
	Retired []uint32 `json:"retired,omitempty"`
	// Types has the type of each version, from version 1 to the current one. It is "" for a version that this build no longer
	// reads.
	Types []string `json:"types,omitempty"`
	// Back is the number of earlier versions in which this build also writes each value.
	Back uint32 `json:"back,omitempty"`
	// Constants lists the constants of the current type, or of a variable's value type.
	Constants []Constant `json:"-"`
}

// Version returns the current version of the values.
func (p PartSchema) Version() uint32 { return max(1, uint32(len(p.Types))) }

// OldestRead returns the oldest version that the build reads.
func (p PartSchema) OldestRead() uint32 {
	oldest := uint32(1)
	for oldest < p.Version() && p.Types[oldest-1] == "" {
		oldest++
	}
	return oldest
}

// OldestWritten returns the oldest version that can read what the build writes.
func (p PartSchema) OldestWritten() uint32 { return p.Version() - min(p.Back, p.Version()-1) }

// TypeSchema describes a composite type.
type TypeSchema struct {
	// Class is struct, lattice (a struct of lattices), pointer, slice, array, bytes (an array of them), map, entry, pair,
	// arguments, reference, proto, own (a lattice with an encoding of its own), or the name of a type of package crdt.
	Class string `json:"class"`
	Len   int64  `json:"len,omitempty"` // of an array
	// Of lists the component types. For a map, these are the key type and then the value type.
	Of     []string      `json:"of,omitempty"`
	Fields []FieldSchema `json:"fields,omitempty"`
}

// FieldSchema describes a field of a struct.
type FieldSchema struct {
	Number uint32   `json:"number"`
	Name   string   `json:"name"`
	Type   string   `json:"type"`
	Was    []string `json:"was,omitempty"` // its earlier names
	// Retired are the numbers of dropped fields that had this name.
	Retired []uint32 `json:"retired,omitempty"`
	// JSON is the field's name in JSON, if that differs from the field's original name in lower camel case. It is "-" if JSON
	// omits the field.
	JSON string `json:"json,omitempty"`
	// Constants lists the constants of the field's type.
	Constants []Constant `json:"-"`
}

// Constant is an exported constant of a string or integer type of the application. Input forms in a user interface offer it as a
// choice. Other values of the type are valid too. Clusters do not store constants, so adding one does not change the schema of a
// kind.
type Constant struct {
	Name  string `json:"name"`
	Value string `json:"value"` // the string, or the integer in decimal
}

// WithSchema attaches the schema, and each kind's entry in it, to the kinds, and returns them.
func WithSchema(s *Schema, kinds []Kind) []Kind {
	described := make(map[string]*KindSchema, len(s.Kinds))
	for i := range s.Kinds {
		described[s.Kinds[i].Name] = &s.Kinds[i]
	}

	for i := range kinds {
		kinds[i].packageSchema = s
		kinds[i].schema = described[kinds[i].name]
	}

	return kinds
}

// Schema returns the description of what the kind stores, and the types that it refers to. Neither may be modified. The schema is
// nil if the generated code has none for the kind.
func (k Kind) Schema() (*KindSchema, map[string]TypeSchema) {
	if k.schema == nil {
		return nil, nil
	}
	return k.schema, k.packageSchema.Types
}

// Described reports whether the kind comes from generated code that has a schema.
func (k Kind) Described() bool { return k.packageSchema != nil }

// Table returns the schema of the kind's package, which must not be modified. It is nil unless the kind is Described.
func (k Kind) Table() *Schema { return k.packageSchema }
