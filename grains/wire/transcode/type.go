package transcode

import (
	"slices"
	"strconv"
	"strings"
	"unicode"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A Type is a type of the schema, with the names of its component types resolved to pointers. The encoder and the decoder walk it.
// Table.add creates all Types through a resolver, once. This file also has the rules by which a name in JSON finds its field.

// Class specifies how a type is encoded.
type Class uint8

// The classes.
const (
	Nothing Class = iota // the result of a method that has none
	Bool
	Int
	Uint
	Float
	String
	Bytes
	ByteArray
	Time
	ErrorValue
	Proto
	Reference
	Observer
	Pointer
	Slice
	Array
	Map
	Struct
	Entry // of a view or a map, or a pair
	Arguments
	Lattice // only its elements can be transcoded
)

// Type is a type that is stored or sent.
type Type struct {
	Name  string // in the schema of its package
	Class Class
	// Lattice is the wire.TypeSchema.Class of a lattice, which is the CRDT type of a variable: the name of a type of package crdt,
	// such as "Set", or "lattice" for a struct of lattices, or "own" for a lattice with an encoding of its own.
	Lattice string
	// MergesFields reports whether a lattice "Map" has variable.MergeFields. The schema gives it the class "MergingMap".
	MergesFields bool
	// Len is the length of an array, or the bit size of a number.
	Len int
	// Of lists the component types. For a map, these are the key type and then the value type.
	Of []*Type
	// Fields are in the order of their encoding. The fields of an ErrorValue are the errors of its package.
	Fields []Field
	// To is what a Reference or an Observer refers to, if the table has it.
	To *Kind

	entry *Type // the entry type of a map
	// protoJSON converts a Proto to its standard JSON. It is nil for base64.
	protoJSON wire.MessageJSON
	// version and storedRaw specify how a kind stores the value: tagged with its version if that is 2 or higher (see stored.go), or
	// as raw bytes without a message around them.
	version   uint32
	storedRaw bool
	recode    func([]byte) ([]byte, error) // see Through
	// ambiguous is true if the value identifies an element or a key of a variable, and JSON omits a part of it.
	ambiguous bool
	// allowsOtherKind is true if a Reference may name a grain of another kind: see ReferenceWithKind.
	allowsOtherKind bool
}

// Field is a field of a struct, a parameter, a signal or an error.
type Field struct {
	Number uint32
	Name   string // in JSON, or Hidden
	Type   *Type
	// Constants lists the constants of the field's Go type.
	Constants []wire.Constant

	aliases []string // its current and former names in Go
}

// Hidden is the name of a field that JSON leaves out.
const Hidden = "-"

// Nullable reports whether null is one of the type's values.
func (t *Type) Nullable() bool {
	switch t.Class {
	case Nothing, ErrorValue, Proto, Reference, Observer, Pointer:
		return true
	}
	return false
}

// NamesMembers reports whether a map with keys of this type is a JSON object. Any other map is an array of entries.
func (t *Type) NamesMembers() bool { return t.Class == String || t.Class == Int || t.Class == Uint }

// isPacked reports whether lists pack values of this type into one field.
func (t *Type) isPacked() bool { return t.wireType() != protowire.BytesType }

func (t *Type) wireType() protowire.Type {
	switch {
	case t.Class == Bool || t.Class == Int || t.Class == Uint:
		return protowire.VarintType
	case t.Class == Float && t.Len == 32:
		return protowire.Fixed32Type
	case t.Class == Float:
		return protowire.Fixed64Type
	}

	return protowire.BytesType
}

// isOneArgument reports whether t is a list of a single argument, which is encoded as that argument alone.
func (t *Type) isOneArgument() bool { return t.Class == Arguments && len(t.Fields) == 1 }

// FieldIndex returns the index of the field that a name in JSON means, or -1.
func (t *Type) FieldIndex(name string) int { return t.findField([]byte(name), 0) }

// findField implements FieldIndex. Most writers keep the order of the fields, so the search starts at likelyIndex.
func (t *Type) findField(name []byte, likelyIndex int) int {
	if string(name) == Hidden {
		return -1
	}

	for n := range t.Fields {
		if i := (likelyIndex + n) % len(t.Fields); t.Fields[i].Name == string(name) {
			return i
		}
	}

	alias := -1
	text := string(name)
	for i, f := range t.Fields {
		switch {
		case f.Name == Hidden:
		case matchesName(text, f.Name):
			return i
		case matchesName(text, f.aliases...):
			alias = i
		}
	}

	return alias
}

// matchesName reports whether name equals one of others, ignoring case and underscores.
func matchesName(name string, others ...string) bool {
	name = strings.ReplaceAll(name, "_", "")
	return slices.ContainsFunc(others, func(other string) bool { return strings.EqualFold(name, strings.ReplaceAll(other, "_", "")) })
}

// LowerCamel returns a Go name in lower camel case: ID is id, IDs is ids, HTTPPort is httpPort, and UserID is userID. JSON names
// depend on it, so it never changes.
func LowerCamel(name string) string {
	runes := []rune(name)
	capitals := 0
	for capitals < len(runes) && unicode.IsUpper(runes[capitals]) {
		capitals++
	}

	isLower := func(i int) bool { return i < len(runes) && unicode.IsLower(runes[i]) }
	if capitals > 1 && isLower(capitals) {
		if plural := runes[capitals] == 's' && !isLower(capitals+1); !plural {
			capitals-- // the last capital begins the next word
		}
	}

	return strings.ToLower(string(runes[:capitals])) + string(runes[capitals:])
}

// DefaultName returns the JSON name of a field without a tag. It comes from the field's original name, so a rename keeps it.
func DefaultName(name string, formerNames []string) string {
	if len(formerNames) > 0 {
		name = formerNames[0]
	}
	return LowerCamel(name)
}

// resolver links the types of one package.
type resolver struct {
	table  *Table
	schema *wire.Schema
	types  map[string]*Type
	errors []Field
}

const observerRef = "github.com/martinelli-go/martinelli/grains/wire.ObserverRef"

// typ returns the Type of a name in the schema. It enters the Type in r.types before it resolves the component types, so
// that a recursive type finds itself.
func (r resolver) typ(name string) *Type {
	if t := r.types[name]; t != nil {
		return t
	}

	t := &Type{Name: name}
	r.types[name] = t
	s, isComposite := r.schema.Types[name]
	if !isComposite {
		r.resolveBasic(t)
		return t
	}

	for _, component := range s.Of {
		t.Of = append(t.Of, r.typ(component))
	}

	t.Len, t.Fields = int(s.Len), r.fields(s.Fields)
	switch s.Class {
	case "struct":
		t.Class = Struct
		if to := r.referredKind(name); to != nil || name == observerRef {
			t.Class = Observer
			t.To = to
		}
	case "reference":
		t.Class, t.To = Reference, r.referredKind(strings.TrimPrefix(name, "&"))
	case ReferenceWithKind:
		t.Class = Reference
		t.allowsOtherKind = true
	case "proto":
		t.Class = Proto
		if !r.table.base64 {
			t.protoJSON = r.schema.Messages[name]
		}
	case "pointer":
		t.Class = Pointer
	case "slice":
		t.Class = Slice
	case "array":
		t.Class = Array
	case "bytes":
		t.Class = ByteArray
	case "map":
		t.Class, t.entry = Map, &Type{Class: Entry, Fields: pairFields("key", "value", t.Of)}
	case "entry":
		t.Class, t.Fields = Entry, pairFields("key", "value", t.Of)
	case "pair":
		t.Class, t.Fields = Entry, pairFields("a", "b", t.Of)
	default:
		t.MergesFields = s.Class == "MergingMap"
		if t.MergesFields {
			s.Class = "Map"
		}

		t.Class = Lattice
		t.Lattice = s.Class

		// Elements and keys of these lattices are sent back by clients as JSON to be removed or inserted again. With a field that
		// JSON omits they would come back as other values. So the lattice gets a copy of their type that FromJSON refuses.
		canRemove := slices.Contains([]string{"Set", "RWSet", "SetStore", "Map", "RegisterMap", "ORMap", "MapStore"}, s.Class)
		canRestore := s.Class == "List" || s.Class == "MovableList" // An undo inserts the JSON of an element again.
		if (canRemove || canRestore) && t.Of[0].HidesFields() {
			t.Of[0] = new(*t.Of[0])
			t.Of[0].ambiguous = true
		}
	}

	return t
}

// HidesFields reports whether JSON leaves out a part of a value.
func (t *Type) HidesFields() bool { return t.hidesFields(map[*Type]bool{}) }

func (t *Type) hidesFields(seen map[*Type]bool) bool {
	if t == nil || seen[t] {
		return false
	}

	seen[t] = true
	omitsFields := func(component *Type) bool { return component.hidesFields(seen) }
	return slices.ContainsFunc(t.Of, omitsFields) || slices.ContainsFunc(t.Fields, func(f Field) bool { return f.Name == Hidden || omitsFields(f.Type) })
}

func (r resolver) resolveBasic(t *Type) {
	baseName := strings.TrimRight(t.Name, "0123456789")
	t.Len, _ = strconv.Atoi(t.Name[len(baseName):])

	switch baseName {
	case "bool":
		t.Class = Bool
	case "int":
		t.Class = Int
	case "uint":
		t.Class = Uint
	case "float":
		t.Class = Float
	case "string":
		t.Class = String
	case "bytes":
		t.Class = Bytes
	case "time":
		t.Class = Time
	case "error":
		t.Class = ErrorValue
		t.Fields = r.errors
	}
}

func pairFields(first, second string, types []*Type) []Field {
	return []Field{{Number: 1, Name: first, Type: types[0]}, {Number: 2, Name: second, Type: types[1]}}
}

func (r resolver) fields(all []wire.FieldSchema) (fields []Field) {
	for _, f := range all {
		if f.JSON == "" {
			f.JSON = DefaultName(f.Name, f.Was)
		}
		fields = append(fields, Field{f.Number, f.JSON, r.typ(f.Type), f.Constants, append([]string{f.Name}, f.Was...)})
	}

	return fields
}

// referredKind returns the interface whose references have the named type, or nil.
func (r resolver) referredKind(name string) *Kind {
	if !strings.Contains(name, ".") {
		name = r.schema.Package + "." + name
	}
	return r.table.byRef[name]
}

// partType returns the current type of what a kind stores, as a copy that also records how it is stored. An event that is a string
// or bytes is stored raw, without a message around it.
func (r resolver) partType(p wire.PartSchema) *Type {
	t := *r.typ(p.Types[len(p.Types)-1])
	t.version, t.storedRaw = p.Version(), p.Is == wire.IsEvent && (t.Class == String || t.Class == Bytes)
	if t.Class == Lattice && t.version > 1 { // each value is versioned separately
		return t.withValues(func(value *Type) { value.version = t.version })
	}

	return &t
}
