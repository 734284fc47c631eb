// Package check turns a type-checked package into the model that is written out, and says, with the fix,
// everything that stands in the way.
package check

import (
	"go/token"
	"go/types"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Model is what grainc knows of one package.
type Model struct {
	checker *checker // that has made it

	Package    *load.Package
	Fset       *token.FileSet
	Prefix     string // of kinds
	Interfaces []*Interface
	Observers  []*Interface // without a key; their kind is their name in JSON
	Impls      []*Impl
	Deps       []load.Dependency // parameters of Grains
	Errors     []*ErrorDef
	Variables  []*Variable
	Streams    []*Stream
	Rooms      []*Room
	FileStores []*FileStore
	Nodes      []*Node
	Rules      []*Rule
	Sagas      []*Saga
	Signals    []*Signal
	Lattices   []*LatticeStruct
	Migrations []*Migration
	// Drops are the //grain:dropped comments, by what stands behind the word: "variable taps".
	Drops map[string]token.Pos
	// Types holds every type that needs a codec, by its identity.
	Types *Types
}

// Empty says whether there is nothing to generate.
func (m *Model) Empty() bool {
	return len(m.Interfaces) == 0 && len(m.Observers) == 0 && len(m.Impls) == 0 && len(m.Lattices) == 0 && !m.Lists()
}

// Lists says whether the package has the functions Grains and Shared.
func (m *Model) Lists() bool {
	return len(m.Impls) > 0 || len(m.Variables) > 0 || len(m.Streams) > 0 || len(m.Rooms) > 0 || len(m.Nodes) > 0 || len(m.Rules) > 0 || len(m.Sagas) > 0 ||
		len(m.FileStores) > 0
}

// Described says whether the package has the function GrainSchema.
func (m *Model) Described() bool { return m.Lists() || len(m.Interfaces) > 0 || len(m.Observers) > 0 }

// Interface is a grain interface.
type Interface struct {
	Name    string
	Was     string
	Kind    string // "wine.User"
	Type    types.Type
	Key     types.Type
	Pos     token.Pos
	Methods []*Method
	// Reentrant says that all its methods are.
	Reentrant bool
	Version   uint32
	// Fingerprint and Lineage are known once there are numbers.
	Fingerprint, Lineage uint64
}

// Has says whether the interface has a method of that name.
func (i *Interface) Has(name string) bool {
	return slices.ContainsFunc(i.Methods, func(m *Method) bool { return m.Name == name })
}

// Method is one method of a grain interface.
type Method struct {
	Name string
	Was  string
	Pos  token.Pos
	Traits
	Limits Limits
	Params []Param // without the context
	Result *Type   // nil for an error alone; of a stream its elements
	Number uint32
	JSON   []string // the names of the parameters there
	// wasStored says that the method was durable or a reminder once, so that calls of it may still wait.
	wasStored bool
}

// Param is a parameter of a method.
type Param struct {
	Name string
	Type *Type
}

// Impl is a struct that implements a grain interface.
type Impl struct {
	Name          string
	Pos           token.Pos
	Type          types.Type
	Iface         types.Type
	Local         *Interface // nil if the interface is another package's
	Kind          string
	Hosted        string // the kind in the cluster: an interface of another package may have a //grain:kind
	Key           types.Type
	Constructor   *types.Func
	States        []*State
	Receives      []*Receiver
	IdleAfter     time.Duration
	Workers       int
	Label         string // that silos need to have the grains; "" for none
	PreferLocal   bool
	LeastLoadedOf int
	WithLedger    bool
	BlockMethods  []string // see wire.KindOptions
	Group         wire.Grouping
}

// State is a field of transactional state, of durable state, or a journal.
type State struct {
	Durable   bool
	Event     *Type         // of a journal
	Folded    types.Type    // the same: what has the method Fold
	Fold      uint64        // the same: the fingerprint of that method
	History   History       // of Type, or of a journal's Event
	Expire    time.Duration // after its last write; 0: never
	Name, Was string
	Pos       token.Pos
	Type      *Type
	Number    uint32
}

// ErrorDef is an error that keeps its identity.
type ErrorDef struct {
	Name   string
	Was    string
	Pos    token.Pos
	Type   *Type // nil for a package-level variable
	Number uint32
	JSON   string // its name there
}

// Variable is a package-level variable.Var or variable.Family.
type Variable struct {
	Name   string // of the Go variable
	Called string // its declared name
	Pos    token.Pos
	Key    types.Type // nil for a single variable
	Func   string     // that makes the kind: SetKind
	Codecs []*Type
	// Lattices are what comes after the codecs: those of lattices.
	Lattices []*Lattice
	History  History // of Values
	Global   bool
}

// Values returns the type of the values of a map, a register or a list, which is the last of Codecs. It is nil for other classes.
func (v *Variable) Values() *Type {
	if !slices.Contains([]string{"Map", "Register", "MVRegister", "List", "MovableList"}, v.Class()) {
		return nil
	}
	return v.Codecs[len(v.Codecs)-1]
}

// Node is a package-level flow.Node.
type Node struct {
	Name        string
	Called      string
	Pos         token.Pos
	Elem        *Type
	Index       *Index // nil for a node that people have declared
	Paged       bool   // it is made by OrderBy or StoreBy
	Fingerprint uint64
	functions   []string // normal form of the source of its functions and of what they call
}

// Code hashes what a variable, a node or an index computes, by its name in Go. Call it once there are numbers.
func (m *Model) Code(name string) uint64 { return m.checker.code(name) }

// Rule is a package-level process.
type Rule struct {
	Name   string
	Called string
	Pos    token.Pos
}

// Class is how a type is encoded.
type Class int

// The classes.
const (
	Bool Class = iota + 1
	Int
	Uint
	Float32
	Float64
	String
	Bytes
	ByteArray
	Time
	Error
	Proto
	Struct
	Pointer
	Slice
	Array
	Map
	Entry // a flow.Entry that is an element of a graph; Pair alike. Key and Elem are its parts.
	Pair
	Ref // a reference to a grain
)

// Number says whether values are numbers, which slices pack.
func (c Class) Number() bool { return c >= Bool && c <= Float64 }

// Scalar says whether package wire has a ready codec.
func (c Class) Scalar() bool { return c >= Bool && c <= Bytes || c == Time }

// Type is a type that travels or is stored.
type Type struct {
	Go        types.Type
	Class     Class
	Name      string // unique in the generated file; part of the names of its functions
	Elem, Key *Type
	Ref       types.Type // the type of the key, of a reference
	Len       int64
	Fields    []*Field
	// Unknown is the field of a struct that keeps unknown fields, "" for none.
	Unknown   string
	Mutable   bool
	Recursive bool
	// Was is the old name of a struct.
	Was string
	Pos token.Pos
}

// Field is a field of a struct.
type Field struct {
	Name, Was string
	Pos       token.Pos
	Type      *Type
	Number    uint32
	JSON      string // its name there; until it has a number, what its tag says
}

// InModule says whether a package belongs to the module that code is generated for.
func (m *Model) InModule(p *types.Package) bool {
	return p != nil && m.checker.program.Source[p.Path()] != nil
}
