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

// A Kind describes one declaration of the application to a node, without its Go types. Generated code creates the kinds of a
// package, and the application passes them in Config.Grains. Each category of declaration has its own part: GrainKind,
// VariableKind, NodeKind for an operator of a dataflow graph, and ProcessKind. Lattice and Object let hosts handle a variable of
// any type, as bytes.

// Kind is anything that is hosted: a grain, a variable or a family of them, an operator, a process, or a file store. Exactly one
// of its parts is set.
type Kind struct {
	name     string
	grain    *GrainKind
	variable *VariableKind
	node     *NodeKind
	process  *ProcessKind
	events   *EventKind // set in addition to grain
	files    any        // see Files

	pkg string // import path of the package that implements a grain

	packageSchema *Schema // the package's schema; nil if its generated code has none
	schema        *KindSchema
}

// Clash returns a message that explains why k and another kind of the same name cannot be in one list, and how to fix that.
func (k Kind) Clash(other Kind) string {
	if k.pkg != other.pkg && k.pkg != "" && other.pkg != "" {
		return fmt.Sprintf("kind %q is declared in %s and in %s. Give one another name: //grain:kind NAME above its interface", k.name, k.pkg, other.pkg)
	}
	return fmt.Sprintf("kind %q is listed twice. List each package's Grains() once: it contains Shared()", k.name)
}

// Name returns the kind's qualified name, "package.Name"; it is unique in a cluster.
func (k Kind) Name() string { return k.name }

// Grain returns what is needed to host a grain, or nil if k is not a grain.
func (k Kind) Grain() *GrainKind { return k.grain }

// Grouping returns the Grouping of a grain kind, and Ungrouped for any other kind.
func (k Kind) Grouping() Grouping {
	if k.grain == nil {
		return Ungrouped
	}
	return k.grain.Group
}

// Variable returns what is needed to host a variable, or nil if k is not a variable.
func (k Kind) Variable() *VariableKind { return k.variable }

// Node returns what is needed to host an operator, or nil if k is not an operator. A variable counts as an operator without
// inputs, which is the source of the graphs over it.
func (k Kind) Node() *NodeKind {
	if k.variable != nil {
		return k.variable.Source
	}
	return k.node
}

// Process returns what is needed to host a process, or nil if k is not a process.
func (k Kind) Process() *ProcessKind { return k.process }

// GrainKind tells a silo how to create and call the grains of a kind.
type GrainKind struct {
	KindOptions
	// New creates an instance for g, and binds its fields. The result implements the grain's interface.
	New func(g *Grain) any
	// Impl is the struct type of the implementation. It is nil unless NewKind created the kind.
	Impl reflect.Type
	// Methods is indexed by method number. The entry of a retired number is nil.
	Methods []Handler
	// Of is the interface as this build knows it, or nil if the generated code does not supply it.
	Of *Interface
	// Delivery delivers the events of streams to the grains. It is nil if they subscribe to no stream.
	Delivery *Delivery
	// Lookup describes the kind whose states hold the keys of these grains. It is nil if there is no such kind. When the data of a
	// key is erased, those states are removed too.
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

// Method returns the method with that number, or nil if there is none. Besides the interface's own methods, it knows those that
// the framework adds: for reminders, for expiry, for the delivery of events, and for calls through embedded interfaces or
// IfActive.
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

// IsPipelined reports whether the method with that number has //grain:pipelined: see KindOptions.Pipelined.
func (k *GrainKind) IsPipelined(number uint32) bool { return slices.Contains(k.pipelined, number) }

// HasPipelined reports whether any method has //grain:pipelined.
func (k *GrainKind) HasPipelined() bool { return len(k.pipelined) > 0 }

// KeepsReplies reports whether the ledger keeps the replies of the method with that number, that is, whether NoReplies omits it.
func (k *GrainKind) KeepsReplies(number uint32) bool { return !slices.Contains(k.noReplies, number) }

// Reruns reports whether a retry runs a method again, even if a transaction that it began has committed.
func (k *GrainKind) Reruns(m Handler) bool {
	return len(k.reruns) > 0 && slices.Contains(k.reruns, m.Info().Number)
}

// IsBlockMethod reports whether BlockMethods names the method with that number.
//
// Deprecated: Silos ignore BlockMethods. Use IsPipelined.
func (k *GrainKind) IsBlockMethod(number uint32) bool {
	m := k.Method(number)
	return m != nil && slices.Contains(strings.Fields(k.BlockMethods), m.Info().Name)
}

// Spread returns k without the effect of //grain:place ledger, so that its grains are spread over the silos. graintest.Explore
// uses it.
func Spread(k Kind) Kind {
	if k.grain != nil && k.grain.WithLedger {
		spread := *k.grain
		spread.WithLedger, k.grain = false, &spread
	}
	return k
}

// KindOptions holds the settings from the directives of a grain's implementation.
type KindOptions struct {
	// IdleAfter is how long an activation is kept without calls. Zero selects the value in the silo's Config.
	IdleAfter time.Duration
	// Workers makes the grain a stateless worker: each silo runs the calls locally, on at most this many activations per key.
	// Zero means that the grain has a single activation in the cluster.
	Workers int
	// Label is the label that a silo must have in order to host the grains, as a name or as name=value. If it is empty, any silo
	// may host them.
	Label string
	// PreferLocal puts a grain on the silo that makes its first call, or receives it from a client.
	PreferLocal bool
	// LeastLoadedOf puts a grain on the silo with the fewest activations, out of this many silos that its first call picks at
	// random.
	LeastLoadedOf int
	// WithLedger keeps a grain on the silo that leads the ledger of its states.
	WithLedger bool
	// Pipelined names the methods with //grain:pipelined, separated by spaces. Such a method releases its turn while its
	// transaction commits, and returns without reacquiring it.
	Pipelined string
	// OneTransaction names the other methods that would be allowed to have that directive, separated by spaces. It is only a
	// hint, because they may have been edited since: each of them reacquires its turn before its transaction returns.
	OneTransaction string
	// NoReplies names the methods that do not simply return the result of their only writing transaction, separated by spaces.
	// The ledger does not keep their replies for txn.Retry.
	NoReplies string
	// MultiStep names the idempotent methods that use the cluster again after a transaction has committed, separated by spaces.
	// With location transparency, a retry runs them again. Without it, programs may rely on that transaction committing once.
	MultiStep string
	// BlockMethods names the methods in which an earlier grainc saw only one call of txn.Atomic.
	//
	// Deprecated: Silos ignore it, because those methods may have been edited since. Use //grain:pipelined.
	BlockMethods string
	// Group selects the part of a grain's key that alone determines its slot.
	Group Grouping
	// Sealed is for the framework's own grains. Clients can store durable calls there, but neither call a durable or reminder
	// method, nor list, set or clear reminders.
	Sealed bool
}

// ChoosesSlot reports whether the first call of a grain chooses its slot. Otherwise a hash of its name does.
func (o *KindOptions) ChoosesSlot() bool { return o.PreferLocal || o.LeastLoadedOf > 0 }

// PlaceState is the number of the state in which the ledger keeps the slot that was chosen for a grain.
const PlaceState = ReminderState + 3

// NewKind returns the kind of a grain. If the methods' Interface specifies a kind, that kind replaces name.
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

// Lattice is a variable's type as hosts see it. Operations, deltas, digests and states are bytes in the type's own encoding. Its
// methods may be called from any goroutine.
type Lattice interface {
	// New returns an empty state.
	New() Object
	// Effect returns the delta of a prepared operation when actor applies it, or nil if it has no effect. An actor is a replica,
	// the ledger or a device. writerState is the actor's private data about this variable (its dot counter, its row of a counter),
	// and nil at first. newWriterState replaces it, and must be durable before the delta becomes visible.
	Effect(actor crdt.Actor, writerState, op []byte) (delta, newWriterState []byte, err error)
}

// LateLattice is a Lattice that supports transactions. A transaction prepares an operation at one replica, and the ledger applies
// it at the commit. Other transactions may have changed the variable in the meantime, or that replica may have been lagging. The
// later transaction must win nevertheless, so its operation is treated as if it had observed those changes when it was prepared.
type LateLattice interface {
	Lattice
	// EffectAfter is like Effect, for an operation that also observes past. The error is ErrMissed if the type cannot tell what
	// the operation would have been had it been prepared later. It must then be prepared again.
	EffectAfter(actor crdt.Actor, writerState, op []byte, past Past) (delta, newWriterState []byte, err error)
	// With returns the variable as a transaction sees it after its own prepared operations. It does not modify state.
	With(state Object, ops [][]byte) (Object, error)
}

// Past describes what transactions did to a variable before an operation takes effect. Its methods return ErrMissed if the
// operation was prepared so long ago that this is no longer known.
type Past interface {
	// States returns states that together contain everything that the operation may have missed, and possibly more. They must not
	// be modified.
	States() ([]Object, error)
	// Changed reports whether another transaction has changed the variable since the operation was prepared.
	Changed() (bool, error)
	// Change returns the operation's id within its transaction; see ChangeNames. An operation may have observed the additions
	// of earlier operations under provisional dots, which are derived from these ids.
	Change() uint64
	// Before returns the actor's writer state as it was before an earlier operation of the same transaction. It shows which
	// real dots that operation received. found is false if the transaction has no operation with that id.
	Before(change uint64) (writerState []byte, found bool)
}

// ErrMissed is the error of an operation that has to be prepared again, at a replica that has the changes which it missed.
// Its text can become part of a ledger's results, so it must not change.
var ErrMissed = errors.New("another atomic block has changed the variable since the operation was prepared")

// Object is the state of one variable. It is not safe for concurrent use.
type Object interface {
	// Prepare adds to an operation what the operation observes: dots, or a timestamp not before now (nanoseconds since 1970). It
	// does not change the state.
	Prepare(now int64, op []byte) ([]byte, error)
	// Join merges a delta and returns the part of it that was new, or nil if nothing was. After an error the state is unchanged.
	Join(delta []byte) (novelty []byte, err error)
	// Hash is equal for equal states. It is 0 for the state of a new object, which is Empty.
	Hash() uint64
	// Digest summarizes the state. Since(d) returns the smallest delta that a replica whose Digest is d lacks, or nil if it lacks
	// nothing.
	Digest() []byte
	Since(digest []byte) (delta []byte, err error)
	// Pieces is like Since, but splits the result into deltas of at most limit bytes, except for parts that cannot be divided.
	// The deltas are produced on demand. The sequence can be read once, even after the state has changed. A nil digest stands for
	// an empty state.
	Pieces(digest []byte, limit int) (iter.Seq[[]byte], error)
	// State returns the whole state as a delta, in canonical encoding.
	State() []byte
	// Empty reports whether the state holds no value that a reader could see.
	Empty() bool
	String() string
}

// VariableKind tells a silo how to host a variable.
type VariableKind struct {
	Lattice Lattice
	// Replicas is the number of silos that store each variable. Zero means 3, and Everywhere means all silos.
	Replicas int
	// Global means that all linked regions share the variable: see variable.Global.
	Global bool
	// Family means that there is one variable per key.
	Family bool
	// Parts is the number of partitions into which a family is split as a source. With 0 or 1 it is not split.
	Parts int
	// Source is the variable as a source of graphs, and NewFeed creates the feed, which turns the variable's deltas into elements
	// of that source. Both are nil if the lattice has no elements.
	Source  *NodeKind
	NewFeed func() flow.Feed
	// Values is nil unless the variable is a map, a register or a list.
	Values *VariableValues
	// Problem is the error in the declaration, if any. A node refuses to register a kind that has one.
	Problem error
}

// Everywhere is the number of replicas that means all silos.
const Everywhere = -1

// NewVariable returns the kind of a variable or family.
func NewVariable(name string, v VariableKind) Kind { return Kind{name: name, variable: &v} }

// NodeKind is an operator of a graph.
type NodeKind struct {
	Bound flow.Bound
	// Materialize creates an empty copy of the operator's output, for readers.
	Materialize func() Materialized
	// Index is set if states of grains feed the node.
	Index *Index

	codec  any // the Codec of the operator's elements
	encode func(elements any, yield func([]byte) bool)
	typed  func(boxed []any) any
}

// Copy returns a deep copy of a slice that a Materialized of k has returned. The new elements share nothing mutable with the
// originals.
func (k *NodeKind) Copy(elements any) any {
	codec := k.Bound.Boxed()
	if codec.Clone == nil {
		return elements
	}

	var copies []any
	k.encode(elements, func(b []byte) bool {
		e, _ := codec.Decode(b) // cannot fail, because the element has been decoded before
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

// Materialized is a *flow.Materialized as hosts see it: a reader's copy of an operator's output.
type Materialized interface {
	// Apply joins a change. It returns the elements that were added and removed, each as a slice of the element type.
	Apply(batch []byte) (added, removed any, err error)
	// Replace replaces the contents of the copy with the batches.
	Replace(batches [][]byte) (added, removed any, err error)
	// All returns the whole copy as a slice of the element type.
	All() any
	// Typed returns the *flow.Materialized[any]. Its elements have the operator's element type.
	Typed() any
}

// NewNode returns the kind of the operator n, given the codec of its elements and the fingerprint of its functions.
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

// typedSlice converts boxed to a []E. A nil slice stays nil.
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

func (m *materialized) Apply(batch []byte) (added, removed any, err error) {
	boxedAdded, boxedRemoved, err := m.copy.Apply(batch)
	return m.typed(boxedAdded), m.typed(boxedRemoved), err
}

func (m *materialized) Replace(batches [][]byte) (added, removed any, err error) {
	boxedAdded, boxedRemoved, err := m.copy.Reset(batches)
	return m.typed(boxedAdded), m.typed(boxedRemoved), err
}

func (m *materialized) All() any {
	return m.typed(slices.AppendSeq(make([]any, 0, m.copy.Len()), m.copy.All()))
}

func (m *materialized) Typed() any { return m.copy }

// ProcessKind is a function that reads variables and views, writes variables, and runs again when what
// it read has changed.
type ProcessKind struct {
	// Of names a family, and the process then runs once per key of that family. It is "" for a process without keys.
	Of string
	// Round is the minimum interval between two runs that changes of views trigger. Changes of variables start a run immediately.
	Round time.Duration
	// Stays means that a run lasts until the process is no longer assigned to its silo. Such a run watches its dependencies by
	// itself.
	Stays bool
	// Acts means that runs have side effects outside of variables. Their reads that set no consistency level show the silo's own
	// copy of the variable, and changes do not shorten the backoff after a failure.
	Acts bool
	// Run executes one run for key, on the engine of the turn.
	Run func(ctx context.Context, turn Engine, key string) error
	// Watches is the variable that a trigger without keys watches. It is "" for other processes.
	Watches string
	// Progress is the name under which a move (dataflow.Move) records its progress; "" for other processes.
	Progress string
	// StartScheduler calls s.RunProcesses. NewProcess sets it. An edge node starts its scheduler only this way, so that a program
	// without processes does not link the scheduler.
	StartScheduler func(s ProcessScheduler)
}

// ProcessScheduler runs the processes of an edge node.
type ProcessScheduler interface{ RunProcesses() }

// NewProcess returns the kind of a process.
func NewProcess(name string, p ProcessKind) Kind {
	// The writes of all processes except invariants and triggers are marked, so that engines refuse them for global variables.
	if run := p.Run; run != nil && !p.HasAction() {
		p.Run = func(ctx context.Context, turn Engine, key string) error {
			return run(WithConsistency(ctx, func(c *Consistency) { c.Derived = true }), turn, key)
		}
	}

	p.StartScheduler = ProcessScheduler.RunProcesses
	return Kind{name: name, process: &p}
}

// HasAction reports whether the process is an invariant or a trigger. Acts may also be set for a move (dataflow.Move), which
// is recognized by its Progress.
func (p *ProcessKind) HasAction() bool { return p.Acts && p.Progress == "" }

// Generated code refers to GeneratedCodeAndModuleDisagree_RunGoGenerate_4 as a compile-time assertion: code from a grainc that is
// newer than this module fails to compile, with an error that shows this name. Code from an older grainc refers to an older name,
// which is kept for as long as such code works.
const (
	GeneratedCodeAndModuleDisagree_RunGoGenerate_2 = 2
	GeneratedCodeAndModuleDisagree_RunGoGenerate_3 = 3
	GeneratedCodeAndModuleDisagree_RunGoGenerate_4 = 4
)
