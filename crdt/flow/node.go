package flow

import (
	"fmt"
	"runtime"

	"github.com/martinelli-go/martinelli/crdt"
)

// This file has the code that all declarations share, and declares the sources. A function such as Map calls declare to create a
// Spec, records mistakes with addProblemIf, and ends with node, which attaches the builder. Nothing runs until Compile
// (graph.go). Of, Declared and Family are embedded by the types of variables, so that From and Each can infer the type of the
// elements.

// Node is the output of an operator: a collection of E that changes. It has no mutators. Declare nodes once, in
// package-level variables. A declaration only describes the node, and Compile reports what is wrong with it.
type Node[E any] struct{ spec *Spec }

// Spec describes n, for hosts and generated code. It is nil for the zero Node.
func (n Node[E]) Spec() *Spec { return n.spec }

// Spec describes one node, for hosts and generated code. Do not change it.
type Spec struct {
	Name   string  // unique in a graph
	Op     string  // from, each, input, or the function that declared it: map, flat-map, count-by …
	Inputs []*Spec // none for a source
	Source string  // the variable or family that From or Each reads, else empty
	Keyed  bool    // the source is a family
	Place  string  // file:line of the declaration

	param    string // parameters that the fingerprint must cover in addition to the functions
	problems []string
	// zeroCodec is the zero crdt.Codec of the node's elements. Compile compares its type with that of the bound codec.
	zeroCodec any
	build     builder

	keep   func(any) bool                   // of a Filter: its function
	stored func(input, output codec) Stored // of a StoreBy
	order  func(a, b any) int               // of an OrderBy or a StoreBy: compares two of its entries by their values

	yields        transform // of a Map, FlatMap, Filter or Union: produces the results for an element
	weightIsCount bool      // of a source: a weight is the number of times that a list or a text contains the element
	ports         []*Spec   // of an operator over All: the nodes that it reads in place of Inputs
	// all is set only in the Spec that All returns. It completes the declaration s of a fold over that Spec.
	all func(s *Spec, fold func() *groupFold)
	// buildWith replaces build in a fold over All, which needs the codecs of the nodes between its ports and itself.
	buildWith func(codecOf func(*Spec) codec) builder
}

// builder creates an empty instance of a node from the codecs of its inputs and of its output.
type builder func(inputs []codec, output codec) engine

// node completes a declaration.
func node[E any](s *Spec, build builder) Node[E] {
	s.zeroCodec = crdt.Codec[E]{}
	s.build = build
	return Node[E]{s}
}

// declare creates the Spec of a node. An exported function must call it directly: that function's caller becomes Spec.Place.
func declare(op, name string, inputs ...*Spec) *Spec {
	s := &Spec{Name: name, Op: op, Inputs: inputs, Place: "unknown place"}
	if _, file, line, ok := runtime.Caller(2); ok {
		s.Place = fmt.Sprintf("%s:%d", file, line)
	}

	s.addProblemIf(name == "", "it has no name; give it one that is unique in the graph")
	for i, in := range inputs {
		s.addProblemIf(in == nil, fmt.Sprintf("its input %d is the zero Node, which nobody declared", i))
	}

	return s
}

// addProblemIf records a problem for Compile to report, if invalid is true.
func (s *Spec) addProblemIf(invalid bool, problem string) {
	if invalid {
		s.problems = append(s.problems, problem)
	}
}

// Of is embedded by the handle of a variable whose elements have type E. A handle is the value through which code reads and
// writes a variable.
type Of[E any] struct{}

func (Of[E]) element() (e E) { return e }

// Collection is a handle whose element is E. Such a handle embeds Of[E].
type Collection[E any] interface{ element() E }

// Declared is embedded by declarations of variables whose handle is H.
type Declared[H any] struct {
	// Name is the name of the variable.
	Name string
}

func (d Declared[H]) declared() (name string, h H) { return d.Name, h }

// Family is embedded by declarations of families of variables. Their keys are K, and their handles are H.
type Family[K, H any] struct {
	// Name is the name of the family.
	Name string
}

func (f Family[K, H]) family() (name string, k K, h H) { return f.Name, k, h }

type source[H any] interface{ declared() (string, H) }

type keyed[K, H any] interface{ family() (string, K, H) }

// From returns the collection that the variable v holds. The node has the name of the variable. Several nodes from one variable
// are one source. If the variable's handle is not a Collection, the program does not compile. A Feed turns additions and removals
// of the variable's dots into changes of weight, following the causal stores of "Delta State Replicated Data Types" (Almeida,
// Shoker, Baquero, 2018), which define which dots a join makes live or dead.
func From[H Collection[E], E any](v source[H]) Node[E] {
	var name string
	var h H
	if v != nil {
		name, _ = v.declared()
	}

	s := declare("from", name)
	s.addProblemIf(v == nil, "it reads no variable, but nil")
	s.Source = name
	s.weightIsCount = isSequence(h)

	return node[E](s, buildSource)
}

// Each returns the collection of what the variables of the family f hold, each element under its variable's key. The node has the
// name of the family. Several nodes from one family are one source. Its feed works as in From.
func Each[K comparable, H Collection[E], E any](f keyed[K, H]) Node[Entry[K, E]] {
	var name string
	var h H
	if f != nil {
		name, _, _ = f.family()
	}

	s := declare("each", name)
	s.addProblemIf(f == nil, "it reads no family, but nil")
	s.Source = name
	s.Keyed = true
	s.weightIsCount = isSequence(h)

	return node[Entry[K, E]](s, buildSource)
}

// Input declares a source that is not a variable. A test, or a program without a cluster, gives it batches: its own,
// or those of a Feed for a type of package crdt (NewFeed).
func Input[E any](name string) Node[E] {
	s := declare("input", name)
	return node[E](s, buildSource)
}
