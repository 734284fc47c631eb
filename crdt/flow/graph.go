package flow

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file turns declared nodes into a Graph. Generated code binds each node to its codec (Bind). Compile then visits the nodes
// depth first, collects every problem, puts each node after its inputs, and computes the fingerprints, which are hashes of the
// nodes' code. A runtime (a host) creates running operators from the result with Graph.New.

// Bound is a node with its codec and its fingerprint, which only generated code knows.
type Bound struct {
	spec        *Spec
	typed       any // crdt.Codec[E]
	boxed       *codec
	usable      bool
	fingerprint uint64
	code        uint64
}

// Bind gives the node n the codec of its elements, and the fingerprint of its functions and of everything that they
// call. For a source, this is the fingerprint of its element type. Bind is meant for generated code.
func Bind[E any](n Node[E], c crdt.Codec[E], fingerprint uint64) Bound {
	return Bound{n.spec, c, new(boxedCodec(c)), c.Append != nil && c.Decode != nil, fingerprint, 0}
}

// WithCode returns b with a second fingerprint, which does not depend on the identifiers in the source code. It is meant for
// generated code.
//
// The first fingerprint hashes the source code as it is written. It is kept for silos and devices whose generated code lacks the
// second fingerprint.
func (b Bound) WithCode(code uint64) Bound {
	b.code = code
	return b
}

// Boxed returns the node's codec for elements that are held as interface values. It is meant for hosts, which are not generic.
func (b Bound) Boxed() crdt.Codec[any] { return *b.boxed }

// Spec describes the bound node.
func (b Bound) Spec() *Spec { return b.spec }

// Fingerprint returns the fingerprint that the node was bound with. It does not cover the nodes before it.
func (b Bound) Fingerprint() uint64 { return b.fingerprint }

// NodeInfo describes a node of a compiled graph.
type NodeInfo struct {
	Name   string
	Op     string
	Inputs []string // names, by port; none for a source. An operator over All reads nodes that come before its input
	Source string   // the variable or family of a From or Each, else empty
	Keyed  bool     // the source is a family
	Place  string   // file:line of the declaration
	// Fingerprint covers the operator, functions and parameters of the node and of all nodes before it. If the
	// fingerprints of two views differ, different code made them, and they must not be mixed.
	Fingerprint uint64
	// Code is a fingerprint that survives renaming. If two views both have a Code, it is compared instead of Fingerprint. It is 0
	// unless the node and all nodes before it were bound with Bound.WithCode.
	Code uint64
}

// Problem is one thing that is wrong with a graph.
type Problem struct {
	Node  string // the node's name, empty when it has none
	Place string // file:line of its declaration
	What  string
}

// GraphError lists everything that is wrong with a graph.
type GraphError struct{ Problems []Problem }

func (e *GraphError) Error() string {
	lines := make([]string, len(e.Problems))
	for i, p := range e.Problems {
		lines[i] = fmt.Sprintf("flow: node %q at %s: %s", p.Node, p.Place, p.What)
	}
	return strings.Join(lines, "\n")
}

// Graph is a checked set of nodes that includes the inputs of each of its nodes. It is immutable and safe for concurrent use.
type Graph struct {
	order []*vertex
	named map[string]*vertex
}

// vertex is a checked node, with the codecs of its ports.
type vertex struct {
	info   NodeInfo
	spec   *Spec
	inputs []codec
	bound  Bound
	build  builder
}

// Compile checks the nodes and builds a graph from them. Every node needs a unique name, its functions and its codec, and its
// inputs must be among nodes. Sources of the same variable or family become one node. Binding a node twice in the same way is
// harmless. Cycles cannot be declared. Errors: *GraphError, which lists everything that is wrong.
func Compile(nodes []Bound) (*Graph, error) {
	c := compiler{
		bound:   make(map[*Spec]Bound),
		named:   make(map[string]*Spec),
		visited: make(map[*Spec]*vertex),
		graph:   &Graph{named: make(map[string]*vertex)},
	}

	for i, b := range nodes {
		if b.spec == nil {
			c.report(&Spec{Place: "unknown place"}, fmt.Sprintf("bound node %d is the zero Node, which nobody declared", i))
			continue
		}
		c.bind(b)
	}

	// Sort by name, so that the order of the graph does not depend on the order of the argument nodes.
	roots := make([]*Spec, 0, len(c.bound))
	for s := range c.bound {
		roots = append(roots, s)
	}

	order.By(roots, func(a, b *Spec) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Place, b.Place)) })
	for _, s := range roots {
		c.visit(s)
	}

	if len(c.problems) > 0 {
		return nil, &GraphError{c.problems}
	}

	return c.graph, nil
}

type compiler struct {
	bound    map[*Spec]Bound
	named    map[string]*Spec // the canonical node for each name
	visited  map[*Spec]*vertex
	graph    *Graph
	problems []Problem
}

func (c *compiler) report(s *Spec, problem string) {
	p := Problem{s.Name, s.Place, problem}
	if !slices.Contains(c.problems, p) {
		c.problems = append(c.problems, p)
	}
}

// canonical returns the node that represents s: the first source of the same variable if s is a source, and otherwise s itself.
func (c *compiler) canonical(s *Spec) *Spec {
	if s.Name == "" {
		return s
	}

	first, ok := c.named[s.Name]
	if !ok {
		c.named[s.Name] = s
		return s
	}

	// Only sources of the same variable or family may share a name.
	if first != s && (s.Source == "" || first.Op != s.Op) {
		c.report(s, fmt.Sprintf("its name is taken by the %s at %s; give one of them another", first.Op, first.Place))
		return s
	}

	return first
}

func (c *compiler) bind(b Bound) {
	s := c.canonical(b.spec)
	if !b.usable {
		c.report(s, "it is bound with the zero Codec; run the generator again")
		return
	}

	old, ok := c.bound[s]
	if !ok {
		c.bound[s] = b
		return
	}

	if err := s.checkCodec(b.typed); err != nil {
		c.report(b.spec, fmt.Sprintf("it and the node at %s read one source as different types of element: %v", s.Place, err))
		return
	}

	if old.fingerprint != b.fingerprint {
		c.report(s,
			fmt.Sprintf("it is bound twice with different fingerprints (%#x, %#x); run the generator again in every package", old.fingerprint, b.fingerprint))
	}
}

// visit checks s, and adds it to the graph after its inputs. It returns nil if it has reported a problem with s or an input.
func (c *compiler) visit(s *Spec) *vertex {
	s = c.canonical(s)
	if v, ok := c.visited[s]; ok {
		return v
	}

	c.visited[s] = nil // stays nil if s has a problem, so that s is checked only once
	valid := len(s.problems) == 0

	for _, problem := range s.problems {
		c.report(s, problem)
	}

	b, ok := c.bound[s]
	if !ok {
		problem := "it has no codec: Bind it, or, where generated code shall do that, assign it to a package-level variable and run the generator"
		if s.Source != "" {
			problem = "the variable that it reads is not a source here: either its type is not a collection that graphs read (sets, counters, " +
				"registers, maps, texts and lists are), or this node was not given the kinds of its package"
		}

		c.report(s, problem)
		valid = false
	}

	v := &vertex{spec: s, bound: b, build: s.build, info: NodeInfo{
		Name: s.Name, Op: s.Op, Source: s.Source, Keyed: s.Keyed, Place: s.Place,
	}}

	// h becomes NodeInfo.Fingerprint, and code becomes NodeInfo.Code. Each hashes the node, followed by the corresponding hash of
	// each input.
	h := fnv.New64a()
	code := fnv.New64a()
	hasCode := b.code != 0
	fmt.Fprintf(io.MultiWriter(h, code), "%q %q %q %q", s.Op, s.Name, s.Source, s.param)
	writeUint64(h, b.fingerprint)
	writeUint64(code, b.code)

	var codecErr error
	for i, in := range s.Inputs {
		if in == nil {
			continue // already reported as one of s.problems
		}

		// A fold that accepts All has already replaced the marked input with the plain one, when it was declared (all.go).
		if in.all != nil {
			c.report(s, "only CountBy, SumBy and AverageBy take All; remove it here")
			valid = false
			continue
		}

		input := c.visit(in)
		if input == nil {
			valid = false
			continue
		}

		if err := in.checkCodec(input.bound.typed); err != nil && codecErr == nil {
			codecErr = fmt.Errorf("input %d: %w", i, err)
		}

		v.inputs = append(v.inputs, input.bound.Boxed())
		v.info.Inputs = append(v.info.Inputs, input.info.Name)
		writeUint64(h, input.info.Fingerprint)
		writeUint64(code, input.info.Code)
		hasCode = hasCode && input.info.Code != 0
	}

	if !valid {
		return nil
	}

	if s.ports != nil { // a fold over All reads these nodes. They precede its input, so the input's fingerprint covers them
		v.inputs = nil
		v.info.Inputs = nil
		for _, from := range s.ports {
			input := c.visit(from)
			v.inputs, v.info.Inputs = append(v.inputs, input.bound.Boxed()), append(v.info.Inputs, input.info.Name)
		}

		v.build = s.buildWith(func(between *Spec) codec { return c.visit(between).bound.Boxed() })
	}

	v.info.Fingerprint = h.Sum64()
	if hasCode {
		v.info.Code = code.Sum64()
	}
	if err := s.checkCodec(b.typed); err != nil {
		codecErr = fmt.Errorf("output: %w", err)
	}

	if codecErr != nil {
		c.report(s, codecErr.Error())
		return nil
	}

	c.visited[s] = v
	c.graph.order = append(c.graph.order, v)
	c.graph.named[s.Name] = v

	return v
}

func writeUint64(w interface{ Write([]byte) (int, error) }, v uint64) {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], v)
	_, _ = w.Write(b[:]) // a hash does not fail
}

// Nodes returns the nodes, each after its inputs. The order depends only on the graph.
func (g *Graph) Nodes() []NodeInfo {
	infos := make([]NodeInfo, len(g.order))
	for i, v := range g.order {
		infos[i] = v.info
		infos[i].Inputs = slices.Clone(v.info.Inputs)
	}

	return infos
}

// Node describes the node with that name.
func (g *Graph) Node(name string) (NodeInfo, bool) {
	v, ok := g.named[name]
	if !ok {
		return NodeInfo{}, false
	}

	info := v.info
	info.Inputs = slices.Clone(v.info.Inputs)
	return info, true
}

// New returns a new operator for the node with that name. Its inputs are empty.
func (g *Graph) New(name string) (*Operator, error) {
	info, ok := g.Node(name)
	if !ok {
		return nil, fmt.Errorf("flow: the graph has no node %q; it has %s", name, g.names())
	}

	v := g.named[name]
	return &Operator{info, v.build(v.inputs, v.bound.Boxed())}, nil
}

// CodecOf returns the codec with which the node n is bound in g. Hosts create the node's Materialized with it.
func CodecOf[E any](g *Graph, n Node[E]) (crdt.Codec[E], error) {
	var none crdt.Codec[E]
	if n.spec == nil {
		return none, errors.New("flow: the zero Node, which nobody declared, has no codec")
	}

	v, ok := g.named[n.spec.Name]
	// The graph's node of that name must be n itself, or another source of the same variable.
	if !ok || v.spec != n.spec && (n.spec.Source == "" || v.spec.Op != n.spec.Op) {
		return none, fmt.Errorf("flow: node %q at %s is not in the graph; it has %s", n.spec.Name, n.spec.Place, g.names())
	}
	if err := n.spec.checkCodec(v.bound.typed); err != nil {
		return none, fmt.Errorf("flow: node %q at %s: %w", n.spec.Name, n.spec.Place, err)
	}

	return v.bound.typed.(crdt.Codec[E]), nil
}

func (g *Graph) names() string {
	if len(g.order) == 0 {
		return "none"
	}

	names := make([]string, len(g.order))
	for i, v := range g.order {
		names[i] = v.info.Name
	}

	slices.Sort(names)
	return strings.Join(names, ", ")
}
