package wire

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
)

// A Kind describes one declaration of the application to a node, without its Go types. Generated code makes the kinds of a
// package, and the application passes them in Config.Grains. Each sort has a part of its own: GrainKind, VariableKind,
// NodeKind for an operator of a dataflow graph, and ProcessKind. Lattice and Object are how hosts handle a variable of any
// type, as bytes.

// Kind is anything that is hosted: a grain, a variable or a family of them, an operator, a process, a store of files.
// Exactly one of its parts is set.
type Kind struct {
	name     string
	grain    *GrainKind
	variable *VariableKind
	node     *NodeKind
	process  *ProcessKind
	events   *EventKind // beside grain
	files    any        // see Files

	pkg string // import path of the package that implements a grain

	table  *Schema // of the package, nil where its generated code has none
	schema *KindSchema
}

// Clash says why k and another kind of the same name cannot be in one list, and what to do.
func (k Kind) Clash(other Kind) string {
	if k.pkg != other.pkg && k.pkg != "" && other.pkg != "" {
		return fmt.Sprintf("kind %q is declared in %s and in %s. Give one another name: //grain:kind NAME above its interface", k.name, k.pkg, other.pkg)
	}
	return fmt.Sprintf("kind %q is listed twice. List each package's Grains() once: it contains Shared()", k.name)
}

// Name is the kind's qualified name, "package.Name"; it is unique in a cluster.
func (k Kind) Name() string { return k.name }

// Grain returns what is needed to host a grain, nil if k is none.
func (k Kind) Grain() *GrainKind { return k.grain }

// Grouping returns that of a grain, and Ungrouped for any other kind.
func (k Kind) Grouping() Grouping {
	if k.grain == nil {
		return Ungrouped
	}
	return k.grain.Group
}

// Variable returns what is needed to host a variable, nil if k is none.
func (k Kind) Variable() *VariableKind { return k.variable }

// Node returns what is needed to host an operator, nil if k is none. A variable is the operator, without
// inputs, that is the source of graphs over it.
func (k Kind) Node() *NodeKind {
	if k.variable != nil {
		return k.variable.Source
	}
	return k.node
}

// Process returns what is needed to host a process, nil if k is none.
func (k Kind) Process() *ProcessKind { return k.process }

// GrainKind is how a silo makes and calls grains of a kind.
type GrainKind struct {
	KindOptions
	// New makes an instance for g, its fields bound; what it returns implements the grain's interface.
	New func(g *Grain) any
	// Impl is the struct type of the implementation. It is nil unless NewKind has made the kind.
	Impl reflect.Type
	// Methods by number; a number that was retired is nil.
	Methods []Handler
	// Of is the interface as this build knows it, nil where generated code does not say.
	Of *Interface
	// Delivery brings the grains the events of streams, nil where they are subscribed to none.
	Delivery *Delivery
	// Lookup is the kind whose states name these grains, nil if an erasure need not know of one.
	Lookup *Lookup

	pipelined []uint32
	noReplies []uint32
	reruns    []uint32

	// These are set by Kind.Embedding.
	stub     func(Ref) Referrer
	embedded map[uint32]Handler

	presence any // see Kind.Presence

	hasOrdered bool
}

// Method returns the method of that number, nil if there is none. Beyond the interface's own it knows those that the
// framework adds: for reminders, for expiry, for the delivery of events, and for calls through embedded interfaces or IfActive.
func (k *GrainKind) Method(number uint32) Handler {
	if number >= uint32(len(k.Methods)) {
		if number == remind.Number {
			return &remind
		}
		if number == redeliver.Number {
			return &redeliver
		}
		if isExpiry(number) {
			return expiryMethod(number)
		}
		if number == DeliverNumber && k.Delivery != nil {
			return k.Delivery.Method
		}

		return k.applicationMethod(number)
	}

	return k.Methods[number]
}

// IsPipelined says whether Pipelined names the method with that number.
func (k *GrainKind) IsPipelined(number uint32) bool { return slices.Contains(k.pipelined, number) }

// HasPipelined reports whether Pipelined names any method.
func (k *GrainKind) HasPipelined() bool { return len(k.pipelined) > 0 }

// KeepsReplies reports whether NoReplies does not name the method with that number.
func (k *GrainKind) KeepsReplies(number uint32) bool { return !slices.Contains(k.noReplies, number) }

// Reruns reports whether a retry runs a method again, even if a transaction that it began has committed.
func (k *GrainKind) Reruns(m Handler) bool {
	return len(k.reruns) > 0 && slices.Contains(k.reruns, m.Info().Number)
}

// IsBlockMethod says whether BlockMethods names the method with that number.
//
// Deprecated: Silos ignore BlockMethods. Use IsPipelined.
func (k *GrainKind) IsBlockMethod(number uint32) bool {
	m := k.Method(number)
	return m != nil && slices.Contains(strings.Fields(k.BlockMethods), m.Info().Name)
}

// Spread returns k without the effect of //grain:place ledger. graintest.Explore uses it.
func Spread(k Kind) Kind {
	if k.grain != nil && k.grain.WithLedger {
		spread := *k.grain
		spread.WithLedger, k.grain = false, &spread
	}
	return k
}

// KindOptions are what the directives of an implementation say of its grains.
type KindOptions struct {
	// IdleAfter is how long an activation is kept without calls; 0: as long as the silo's Config says.
	IdleAfter time.Duration
	// Workers makes the grain a stateless worker: each silo runs its calls itself, on so many activations of each key
	// at the most. 0: it has one activation in the cluster.
	Workers int
	// Label is the label that a silo needs to have the grains, as a name or as name=value. "": each silo may have them.
	Label string
	// PreferLocal puts a grain on the silo that makes its first call, or receives it from a client.
	PreferLocal bool
	// LeastLoadedOf puts a grain on the silo with the fewest activations, of so many that its first call picks at random.
	LeastLoadedOf int
	// WithLedger keeps a grain on the silo that leads the ledger of its states.
	WithLedger bool
	// Pipelined names the methods with //grain:pipelined, separated by spaces.
	Pipelined string
	// OneTransaction names the other methods that would be allowed to have that directive, separated by spaces. It is only a
	// hint, because they may have been edited since: each gets its turn back before its transaction returns.
	OneTransaction string
	// NoReplies names the methods that do not simply return the result of their only writing transaction, separated by spaces.
	// The ledger keeps no reply of theirs for txn.Retry.
	NoReplies string
	// MultiStep names the idempotent methods that use the cluster again after a transaction has committed, separated by spaces.
	// With location transparency, a retry runs them again. Without it, programs may rely on that transaction committing once.
	MultiStep string
	// BlockMethods names the methods in which an earlier grainc saw only one atomic block.
	//
	// Deprecated: Silos ignore it, because those methods may have been edited since. Use //grain:pipelined.
	BlockMethods string
	// Group says which part of its key alone decides the slot of a grain.
	Group Grouping
	// Sealed is for the framework's own grains. Clients can store durable calls there, but neither call a durable or reminder
	// method, nor list, set or clear reminders.
	Sealed bool
}

// ChoosesSlot says whether the first call of a grain chooses its slot. Otherwise a hash of its name does.
func (o *KindOptions) ChoosesSlot() bool { return o.PreferLocal || o.LeastLoadedOf > 0 }

// PlaceState is the number of the state in which the ledger keeps the slot that was chosen for a grain.
const PlaceState = ReminderState + 3

// NewKind returns the kind of a grain. Where the methods say what the kind of their interface is, that is its name.
func NewKind[G interface{ attach(*Grain) }](name string, o KindOptions, build func(*Grain) G, methods ...Handler) Kind {
	k := &GrainKind{KindOptions: o, New: func(g *Grain) any {
		impl := build(g)
		impl.attach(g)
		return impl
	}}

	for _, m := range methods {
		info := m.Info()
		if k.Of == nil {
			k.Of = info.Of
		}

		n := int(info.Number)
		for len(k.Methods) <= n {
			k.Methods = append(k.Methods, nil)
		}

		k.Methods[n] = m
		k.hasOrdered = k.hasOrdered || IsOrdered(m)
		if slices.Contains(strings.Fields(o.Pipelined), info.Name) {
			k.pipelined = append(k.pipelined, info.Number)
		}
		if slices.Contains(strings.Fields(o.NoReplies), info.Name) {
			k.noReplies = append(k.noReplies, info.Number)
		}
		if info.Idempotent && info.Of != nil && info.Of.Transparent && slices.Contains(strings.Fields(o.MultiStep), info.Name) {
			k.reruns = append(k.reruns, info.Number)
		}
	}

	if k.Of != nil && k.Of.Kind != "" {
		name = k.Of.Kind
	}

	impl := reflect.TypeOf((*G)(nil)).Elem()
	if impl.Kind() == reflect.Pointer {
		impl = impl.Elem()
	}

	k.Impl = impl
	return Kind{name: name, grain: k, pkg: impl.PkgPath()}
}

// Lattice is what hosts know of a variable's type. Operations, deltas, digests and states are bytes in
// the type's own encoding. Its methods may be called from any goroutine.
type Lattice interface {
	// New returns an empty state.
	New() Object
	// Effect returns the delta of a prepared operation when actor applies it, or nil for none. own is the actor's private
	// record for this variable (its dot counter, its row of a counter), and nil at first. newOwn replaces it, and must be
	// durable before anybody is shown the delta.
	Effect(actor crdt.Actor, own, op []byte) (delta, newOwn []byte, err error)
}

// LateLattice is a Lattice for atomic blocks. A block prepares an operation at one replica, and the ledger puts it into
// effect at the commit. Other blocks may have changed the variable meanwhile, or that replica may have lagged. The later
// block must win all the same, so its operation observes those changes late.
type LateLattice interface {
	Lattice
	// EffectAfter is Effect of an operation that also observes past. The error is ErrMissed if the type cannot tell what the
	// operation would have been had it been prepared later. It must then be prepared again.
	EffectAfter(actor crdt.Actor, own, op []byte, past Past) (delta, newOwn []byte, err error)
	// With returns the variable as a block sees it after its own prepared operations. It does not change state.
	With(state Object, ops [][]byte) (Object, error)
}

// Past is what atomic blocks did to a variable before an operation takes effect. Its methods return ErrMissed where
// the operation was prepared too long ago for anybody to know.
type Past interface {
	// States returns states that hold together all that the operation may have missed, and perhaps more. They are only
	// read.
	States() ([]Object, error)
	// Changed says whether another block has changed the variable since the operation was prepared.
	Changed() (bool, error)
	// Change is the operation's name among those of its block; see ChangeNames. An operation may have observed additions of
	// earlier ones under provisional dots, which are made of these names.
	Change() uint64
	// Before is the actor's own record as it was before an earlier operation of the same block. It tells which real dots
	// that operation has got. made is false if the block has no operation of that name.
	Before(change uint64) (own []byte, made bool)
}

// ErrMissed is the error of an operation that has to be prepared again, at a replica that has the changes which it missed.
var ErrMissed = errors.New("another atomic block has changed the variable since the operation was prepared")

// Object is the state of one variable. It is not safe for concurrent use.
type Object interface {
	// Prepare adds to an operation what it observes: dots, or a timestamp not before now (nanoseconds
	// since 1970). It does not change the state.
	Prepare(now int64, op []byte) ([]byte, error)
	// Join merges a delta and returns the part of it that was new, nil for none. After an error the
	// state is as it was.
	Join(delta []byte) (novelty []byte, err error)
	// Hash is equal for equal states. It is 0 for the state of a new object, which is Empty.
	Hash() uint64
	// Digest and Since: Since(d) is the smallest delta that a replica whose Digest is d lacks, nil for
	// none.
	Digest() []byte
	Since(digest []byte) (delta []byte, err error)
	// Pieces is Since, split into deltas of at most limit bytes, except for parts that cannot be divided. The deltas are
	// made on demand. The sequence can be read once, even after the state has changed. A nil digest is that of an empty
	// state.
	Pieces(digest []byte, limit int) (iter.Seq[[]byte], error)
	// State is the delta that is the whole state, in canonical encoding.
	State() []byte
	// Empty says whether the state holds no value that a reader could see.
	Empty() bool
	String() string
}

// VariableKind is how a silo hosts a variable.
type VariableKind struct {
	Lattice Lattice
	// Replicas is on how many silos each variable is kept: 0 stands for 3, Everywhere for all.
	Replicas int
	// Global says that all linked regions share the variable: see variable.Global.
	Global bool
	// Family says that there is one variable for each key.
	Family bool
	// Parts is into how many parts a family is split as a source; 0 and 1: it is not.
	Parts int
	// Source is the variable as a source of graphs, and NewFeed makes what feeds it; both are nil where
	// the lattice has no elements.
	Source  *NodeKind
	NewFeed func() flow.Feed
	// Values is nil unless the variable is a map, a register or a list.
	Values *VariableValues
	// Problem is what is wrong with the declaration, for the node that is given the kind to refuse.
	Problem error
}

// Everywhere as a number of replicas stands for all silos.
const Everywhere = -1

// NewVariable returns the kind of a variable or family.
func NewVariable(name string, v VariableKind) Kind { return Kind{name: name, variable: &v} }

// NodeKind is an operator of a graph.
type NodeKind struct {
	Bound flow.Bound
	// Materialize makes an empty copy of the operator's output, for readers.
	Materialize func() Materialized
	// Index is set if states of grains feed the node.
	Index *Index

	codec  any // a Codec of its elements
	encode func(elements any, yield func([]byte) bool)
	typed  func(boxed []any) any
}

// Copy returns a slice that a Materialized of k has returned, with elements that share nothing mutable with those.
func (k *NodeKind) Copy(elements any) any {
	codec := k.Bound.Boxed()
	if codec.Clone == nil {
		return elements
	}

	var copies []any
	k.encode(elements, func(b []byte) bool {
		e, _ := codec.Decode(b) // it has been decoded before
		copies = append(copies, e)
		return true
	})

	return k.typed(copies)
}

// Encode yields the encoding of each element of a slice that a Materialized of k has returned. An encoding is valid until
// the next is yielded.
func (k *NodeKind) Encode(elements any) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) { k.encode(elements, yield) }
}

// Materialized is what hosts know of a *flow.Materialized: a reader's copy of an operator's output.
type Materialized interface {
	// Apply joins a change. It returns the elements that were added (born) and removed (died), each a slice of the element
	// type.
	Apply(batch []byte) (born, died any, err error)
	// Replace makes the copy what the batches say.
	Replace(batches [][]byte) (born, died any, err error)
	// All is the whole copy as a slice of the element type.
	All() any
	// Typed is the *flow.Materialized[any]. Its elements have the type of the operator's.
	Typed() any
}

// NewNode returns the kind of an operator: n, with the codec of its elements and the fingerprint of the
// functions in it.
func NewNode[E any](n flow.Node[E], codec Codec[E], fingerprint uint64) Kind {
	return Kind{name: n.Spec().Name, node: BindNode(n, codec, fingerprint)}
}

// BindNode returns what is needed to host n.
//
//go:noinline
func BindNode[E any](n flow.Node[E], codec Codec[E], fingerprint uint64) *NodeKind {
	encode := func(elements any, yield func([]byte) bool) {
		var b []byte
		all, _ := elements.([]E)
		for _, e := range all {
			b = codec.Append(b[:0], e)
			if !yield(b) {
				return
			}
		}
	}

	return newNodeKind(flow.Bind(n, codec, fingerprint), codec, encode, typedSlice[E])
}

// typedSlice returns a []E, which is nil for nil.
func typedSlice[E any](boxed []any) any {
	var all []E
	if boxed != nil {
		all = make([]E, len(boxed))
	}

	for i, e := range boxed {
		all[i], _ = e.(E)
	}

	return all
}

//go:noinline
func newNodeKind(bound flow.Bound, codec any, encode func(any, func([]byte) bool), typed func([]any) any) *NodeKind {
	return &NodeKind{Bound: bound, codec: codec, encode: encode, typed: typed, Materialize: func() Materialized {
		return &materialized{flow.NewMaterialized(bound.Boxed()), typed}
	}}
}

// materialized is not generic, so that it is compiled once.
type materialized struct {
	copy  *flow.Materialized[any]
	typed func([]any) any
}

func (m *materialized) Apply(batch []byte) (born, died any, err error) {
	come, gone, err := m.copy.Apply(batch)
	return m.typed(come), m.typed(gone), err
}

func (m *materialized) Replace(batches [][]byte) (born, died any, err error) {
	come, gone, err := m.copy.Reset(batches)
	return m.typed(come), m.typed(gone), err
}

func (m *materialized) All() any {
	return m.typed(slices.AppendSeq(make([]any, 0, m.copy.Len()), m.copy.All()))
}

func (m *materialized) Typed() any { return m.copy }

// ProcessKind is a function that reads variables and views, writes variables, and runs again when what
// it read has changed.
type ProcessKind struct {
	// Of is the family for each of whose keys the process runs; "" for a process that runs once.
	Of string
	// Round is the least time between two runs because of views; changes of variables start a run at
	// once.
	Round time.Duration
	// Stays says that a run lasts until its silo loses the process. It watches by itself what it depends on.
	Stays bool
	// Acts says that runs have effects outside of variables. Their reads without a level show the silo's own copy, and no
	// change shortens the pause after a failure.
	Acts bool
	// Run is one run, for key, on the engine of the turn.
	Run func(ctx context.Context, turn Engine, key string) error
	// Watches is the variable of a trigger that runs once; "" for other processes.
	Watches string
	// Progress is the name under which a move keeps its records; "" for other processes.
	Progress string
	// StartScheduler calls s.RunProcesses. NewProcess sets it. An edge node starts its scheduler only this way, so that a program
	// without processes does not link that.
	StartScheduler func(s ProcessScheduler)
}

// ProcessScheduler runs the processes of an edge node.
type ProcessScheduler interface{ RunProcesses() }

// NewProcess returns the kind of a process.
func NewProcess(name string, p ProcessKind) Kind {
	// The writes of all but invariants and triggers are marked, so that engines refuse them for global variables.
	if run := p.Run; run != nil && !p.HasAction() {
		p.Run = func(ctx context.Context, turn Engine, key string) error {
			return run(WithConsistency(ctx, func(c *Consistency) { c.Derived = true }), turn, key)
		}
	}

	p.StartScheduler = ProcessScheduler.RunProcesses
	return Kind{name: name, process: &p}
}

// HasAction says that the process is an invariant or a trigger. A move may have Acts too, but it has a Progress.
func (p *ProcessKind) HasAction() bool { return p.Acts && p.Progress == "" }

// GeneratedCodeAndModuleDisagree_RunGoGenerate_4 is referred to by generated code as an assertion: code that a newer
// grainc wrote than this module goes with fails to compile, at this name. Code of an older one refers to an older
// name, which is there for as long as such code works.
const (
	GeneratedCodeAndModuleDisagree_RunGoGenerate_2 = 2
	GeneratedCodeAndModuleDisagree_RunGoGenerate_3 = 3
	GeneratedCodeAndModuleDisagree_RunGoGenerate_4 = 4
)
