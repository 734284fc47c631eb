package check

import (
	"go/token"
	"go/types"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file declares the model: what grainc has read of one package, as plain data. Check fills it. Model.Number adds the
// numbers, the JSON names, the migration histories (History) and the fingerprints of interfaces. Packages emit and client read
// it. In all these types, Name is the name in Go, Was is the former name from //grain:was, and Number is the number from the lock
// file. Types that belong to one feature, such as Saga and Stream, are declared in that feature's file.

// Model is what grainc knows of one package.
type Model struct {
	// Accepted names the methods whose changed signatures the user has accepted, like "shop.Cart.Add". HasProto is true if the
	// package has a generated .proto file for gRPC clients, in which case such changes cannot be accepted. Set both before
	// calling Number.
	Accepted []string
	HasProto bool

	checker *checker // the checker that built the model

	Package    *load.Package
	Fset       *token.FileSet
	Prefix     string // the prefix of kind names: "wine" in "wine.User"
	Interfaces []*Interface
	Observers  []*Interface // these have no key, and their kind is their JSON name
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
	// Drops holds the positions of the //grain:dropped comments by their arguments, such as "variable taps".
	Drops map[string]token.Pos
	// Types holds every type that needs a codec, by its identity.
	Types *Types
}

// Empty reports whether there is nothing to generate.
func (m *Model) Empty() bool {
	return len(m.Interfaces) == 0 && len(m.Observers) == 0 && len(m.Impls) == 0 && len(m.Lattices) == 0 && !m.Lists()
}

// Lists reports whether the package has the generated functions Grains and Shared.
func (m *Model) Lists() bool {
	return len(m.Impls) > 0 || len(m.Variables) > 0 || len(m.Streams) > 0 || len(m.Rooms) > 0 || len(m.Nodes) > 0 || len(m.Rules) > 0 || len(m.Sagas) > 0 ||
		len(m.FileStores) > 0
}

// Described reports whether the package has the generated function GrainSchema, which describes what the package stores and sends.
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
	// Reentrant reports whether all its methods are reentrant.
	Reentrant bool
	Version   uint32
	// GRPC reports whether the errors of its methods keep their gRPC status.
	GRPC bool
	// Fingerprint is a hash of the interface, and Lineage is the first fingerprint that it had. Builds with the same lineage can
	// call each other. Model.Number sets both.
	Fingerprint, Lineage uint64
}

// Has reports whether the interface has a method of that name.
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
	// Ordered reports whether it has //grain:ordered. It then has the trait OneWay too.
	Ordered bool
	Params  []Param // without the context
	Result  *Type   // nil if it returns only an error; for an iterator, the type of its elements
	Number  uint32
	JSON    []string // the names of the parameters in JSON
	// ServerStream is the type of the gRPC stream that a server-streaming method takes. It is nil for other methods.
	ServerStream types.Type
	// wasStored is true if the method used to be durable or a reminder, so that stored calls of it may still be pending.
	wasStored bool
}

// Param is a parameter of a method.
type Param struct {
	Name string
	Type *Type
}

// Impl is a struct that implements a grain interface.
type Impl struct {
	Name           string
	Pos            token.Pos
	Type           types.Type
	Iface          types.Type
	Local          *Interface // nil if the interface is another package's
	Kind           string
	ClusterKind    string // the kind in the cluster: an interface of another package may have a //grain:kind
	Key            types.Type
	Constructor    *types.Func
	States         []*State
	Receives       []*Receiver
	IdleAfter      time.Duration
	Workers        int      // the number in //grain:worker, or AsManyAsCPUs; 0 if it is not a worker
	Label          string   // the label that a silo needs to host the grains; "" for none
	PreferLocal    bool     // set by //grain:place local
	LeastLoadedOf  int      // how many silos //grain:place least-loaded compares; 0 without it
	WithLedger     bool     // set by //grain:place ledger
	Pipelined      []string // the methods with //grain:pipelined; see wire.KindOptions
	OneTransaction []string // the other methods that could have that directive; see wire.KindOptions
	NoReplies      []string // the methods whose replies the ledger does not keep for txn.Retry; see wire.KindOptions
	MultiStep      []string // the idempotent methods that use the cluster again after a commit; see wire.KindOptions
	Group          wire.Grouping
}

// State is a field of transactional state, of durable state, or a journal.
type State struct {
	Durable   bool          // a grains.State or a journal, as opposed to a txn.State
	Event     *Type         // journals only: the type of the events
	Folded    types.Type    // journals only: the type that has the method Fold
	Fold      uint64        // journals only: the fingerprint of the method Fold
	History   History       // the migrations of Type, or of a journal's Event
	Expire    time.Duration // the TTL after the last write, or 0 for none
	Name, Was string
	Pos       token.Pos
	Type      *Type
	Number    uint32
}

// ErrorDef is an error that callers can recognise with errors.Is or errors.As after a remote call.
type ErrorDef struct {
	Name   string
	Was    string
	Pos    token.Pos
	Type   *Type // nil for a package-level variable
	Number uint32
	JSON   string // its name in JSON
}

// Variable is a package-level variable.Var or variable.Family.
type Variable struct {
	Name         string // the name of the Go variable
	DeclaredName string // the name in the cluster
	Pos          token.Pos
	Key          types.Type // nil for a single variable
	Func         string     // the function of package variable that creates its wire.Kind, such as "SetKind"
	// Codecs are the types whose codecs Func takes: of elements, keys or values.
	Codecs []*Type
	// Lattices are the CRDT types whose codecs Func takes after those of Codecs.
	Lattices []*Lattice
	History  History // the migrations of the type that Values returns
	Global   bool
	// MergesFields reports whether a Map has variable.MergeFields.
	MergesFields bool
}

// Values returns the type of the values of a map, a register or a list, which is the last of Codecs. It is nil for other CRDT
// types.
func (v *Variable) Values() *Type {
	if !slices.Contains([]string{"Map", "Register", "MVRegister", "List", "MovableList"}, v.Class()) {
		return nil
	}
	return v.Codecs[len(v.Codecs)-1]
}

// Node is a package-level flow.Node: an operator of a dataflow graph, with its view.
type Node struct {
	Name         string
	DeclaredName string
	Pos          token.Pos
	Elem         *Type
	Index        *Index // nil unless grainc generates the node for //grain:indexed
	Paged        bool   // whether it is declared by OrderBy or StoreBy
	Fingerprint  uint64
	functions    []string // the source text of its functions and of what they call
}

// Code returns the code hash of the variable, node or index with the given Go name: a hash of what it computes. Call it after
// Number.
func (m *Model) Code(name string) uint64 { return m.checker.codeHash(name) }

// Rule is a package-level dataflow.Rule, such as a process or a trigger.
type Rule struct {
	Name         string
	DeclaredName string
	Pos          token.Pos
}

// Class is how a type is encoded.
type Class int

// The classes. Most are named after the Go types that they encode. Proto is a pointer to a protobuf message.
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
	Entry // a flow.Entry that is an element of a graph; Pair is the same for flow.Pair. Key and Elem are its parts.
	Pair
	Ref    // a reference to a grain
	Text   // a type that MarshalText encodes, like a String
	Binary // a type that MarshalBinary encodes, like Bytes
)

// Number reports whether values are numbers, which slices encode in packed form.
func (c Class) Number() bool { return c >= Bool && c <= Float64 }

// Scalar reports whether package wire has a built-in codec for the class.
func (c Class) Scalar() bool { return c >= Bool && c <= Bytes || c == Time }

// Type describes how a Go type that is sent or stored is encoded.
type Type struct {
	Go        types.Type
	Class     Class
	Name      string // unique in the generated file; part of the names of its functions
	Elem, Key *Type
	Ref       types.Type // for a reference to a grain, the type of its key
	Len       int64
	Fields    []*Field
	// Unknown is the name of the struct's field of type grains.Unknown, which keeps the fields that this build does not know. It
	// is "" if there is none.
	Unknown   string
	Mutable   bool // a plain copy would share memory with the original
	Recursive bool // the type contains itself
	// Message is the full protobuf name of a Proto, if it is known. ProtoJSON reports whether JSON shows its fields, rather than
	// base64.
	Message   string
	ProtoJSON bool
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
	JSON      string // its name in JSON; before Model.Number, the name in its tag
}

// InModule reports whether a package belongs to the module that code is generated for.
func (m *Model) InModule(p *types.Package) bool {
	return p != nil && m.checker.program.Source[p.Path()] != nil
}
