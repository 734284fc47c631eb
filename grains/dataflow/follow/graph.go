// Package follow, which is internal, has the code that silos, clients and devices share to keep copies of views: the readers that
// watch a copy, the part of the graph that a view needs, and the error of an operator that has panicked. It builds for the
// browser. It is an engine, and not for applications: see docs/stability.md.
package follow

import (
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// KindOf returns the kind of a view. The error is a wire.ErrNoSuchKind.
func KindOf(kinds map[string]wire.Kind, node string) (*wire.NodeKind, error) {
	if kind := kinds[node].Node(); kind != nil {
		return kind, nil
	}
	return nil, fmt.Errorf("view %s: %w: add what its package's Grains() or Shared() returns to this node's Config.Grains", node, wire.ErrNoSuchKind)
}

// GraphOf returns the graph of a node (a source or an operator) and of all nodes that it is computed from. It returns nil if
// kinds lacks any of those nodes.
func GraphOf(kinds map[string]wire.Kind, node string) *flow.Graph {
	var nodes []flow.Bound
	seen := map[string]bool{}
	var visit func(name string)
	visit = func(name string) {
		kind := kinds[name].Node()
		if seen[name] || kind == nil || kind.Bound.Spec() == nil {
			return
		}

		seen[name] = true
		nodes = append(nodes, kind.Bound)

		for _, in := range kind.Bound.Spec().Inputs {
			if in != nil {
				visit(in.Name)
			}
		}
	}

	visit(node)
	graph, err := flow.Compile(nodes)
	if err != nil || len(nodes) == 0 {
		return nil
	}

	return graph
}

// Fingerprint returns the fingerprint of the view's [BuildOf].
func Fingerprint(kinds map[string]wire.Kind, node string) uint64 {
	return BuildOf(kinds, node).Fingerprint
}

// BuildOf identifies the code that computes a view. It is zero if kinds lacks a part of that code.
func BuildOf(kinds map[string]wire.Kind, node string) wire.Build {
	graph := GraphOf(kinds, node)
	if graph == nil {
		return wire.Build{}
	}

	info, _ := graph.Node(node)
	return wire.Build{Fingerprint: info.Fingerprint, Code: info.Code}
}

// OpaqueKind returns the kind for a view that another build of the application defines. Its elements are kept in encoded form.
func OpaqueKind(node string) *wire.NodeKind {
	return wire.BindNode(flow.Input[string](node), Opaque, 0)
}

// Opaque is the codec that leaves elements encoded. Equal elements have equal encodings.
var Opaque = crdt.Codec[string]{
	Append: func(b []byte, e string) []byte { return append(b, e...) },
	Decode: func(b []byte) (string, error) { return string(b), nil },
}

// Sum returns one batch (an encoded list of weighted elements) that has the same effect as applying the batches in order.
func Sum(batches [][]byte) ([]byte, error) {
	batches = slices.DeleteFunc(batches, func(b []byte) bool { return len(b) == 0 })
	if len(batches) <= 1 {
		return slices.Concat(batches...), nil
	}

	var items []flow.Weighted[string]
	for _, b := range batches {
		decoded, err := flow.DecodeBatch(b, Opaque)
		if err != nil {
			return nil, err
		}
		items = append(items, decoded...)
	}

	return flow.AppendBatch(nil, items, Opaque), nil
}

// Weigh appends the encodings of elements, a slice of the kind's element type, to items, each with that weight.
func Weigh(items []flow.Weighted[string], kind *wire.NodeKind, elements any, weight int64) []flow.Weighted[string] {
	for elem := range kind.Encode(elements) {
		items = append(items, flow.Weighted[string]{Elem: string(elem), Weight: weight})
	}
	return items
}

// Panicked returns the error that readers of node receive after a panic with the value p. If p is a *flow.Panicked, the error
// names the node in p instead.
func Panicked(node flow.NodeInfo, p any) *wire.OperatorError {
	e := &wire.OperatorError{Operator: node.Name, Place: node.Place}
	if f, ok := p.(*flow.Panicked); ok {
		e.Operator = f.Node
		e.Place = f.Place
		p = f.Value

		if f.Element != nil {
			e.Element = Short(f.Element)
		}
	}

	e.Panic = Short(p)
	return e
}

// maxTextLength is how many characters of an element or of a panic value are reported to readers.
const maxTextLength = 200

// Short formats a value for display. It truncates the text after maxTextLength characters, so that it fits into a message.
func Short(v any) string {
	text := []rune(strings.ToValidUTF8(fmt.Sprintf("%+v", v), "\uFFFD"))
	if len(text) > maxTextLength {
		text = append(text[:maxTextLength], '…')
	}
	return string(text)
}
