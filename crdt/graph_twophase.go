package crdt

import (
	"fmt"
	"iter"
)

// VertexInUse means that a vertex cannot be removed, because it has an edge.
type VertexInUse[V comparable] struct {
	Vertex V
	Edge   Edge[V]
}

// Error names the vertex and edge, and says what to do.
func (e *VertexInUse[V]) Error() string {
	return fmt.Sprintf("crdt: vertex %v has edge %v→%v: remove the edge first", e.Vertex, e.Edge.From, e.Edge.To)
}

// MissingEdge means that an edge cannot be removed, because it is not in the graph.
type MissingEdge[V comparable] struct{ Edge Edge[V] }

// Error names the edge.
func (e *MissingEdge[V]) Error() string {
	return fmt.Sprintf("crdt: edge %v→%v is not in the graph", e.Edge.From, e.Edge.To)
}

// RemovedForGood means that an item cannot be added, because it was removed, and removes are final in this type.
type RemovedForGood[T comparable] struct{ Item T }

// Error says what was removed, and what to do.
func (e *RemovedForGood[T]) Error() string {
	return fmt.Sprintf("crdt: %v was removed permanently: add it under another name", e.Item)
}

// TwoPhaseGraph is a directed graph in which each vertex and each edge can be added once and removed once. A remove
// is final, and wins over a concurrent add. An edge is in the graph while neither it nor one of its ends was
// removed, so removing a vertex hides an edge that was added at the same time.
//
// Create a TwoPhaseGraph with NewTwoPhaseGraph; nil reads as empty. It needs no dots, but keeps tombstones: memory is a map entry
// for each item that was ever added. A vertex that is not equal to itself, such as NaN, causes a panic. A TwoPhaseGraph is not
// safe for concurrent use while it is being changed.
//
// It is the 2P2P-graph, specification 16 of "A comprehensive study of Convergent and Commutative Replicated Data
// Types" (Shapiro, Preguiça, Baquero, Zawirski, 2011).
type TwoPhaseGraph[V comparable] struct{ items twoPhaseState[graphItem[V]] }

// NewTwoPhaseGraph returns an empty graph. Hash, Digest and the order of iteration use the codec.
func NewTwoPhaseGraph[V comparable](vertices Codec[V]) *TwoPhaseGraph[V] {
	return &TwoPhaseGraph[V]{twoPhaseState[graphItem[V]]{codec: graphItemCodec(vertices)}}
}

func (g *TwoPhaseGraph[V]) inner() *twoPhaseState[graphItem[V]] {
	if g == nil {
		return nil
	}
	return &g.items
}

// addOrRemove adds a vertex or an edge, or removes it, and returns the delta.
func (g *TwoPhaseGraph[V]) addOrRemove(e graphItem[V], removed bool) *TwoPhaseGraph[V] {
	return twoPhaseGraphOf(g.items.addOrRemove([]graphItem[V]{e}, removed))
}

// AddVertex adds v, and returns the delta, or nil if v is already in the graph. If v was removed, it returns a
// *RemovedForGood[V].
func (g *TwoPhaseGraph[V]) AddVertex(v V) (*TwoPhaseGraph[V], error) {
	mustEqualItself(v)
	if g.items.isRemoved(vertex(v)) {
		return nil, &RemovedForGood[V]{v}
	}
	return g.addOrRemove(vertex(v), false), nil
}

// RemoveVertex removes v permanently, and returns the delta. Errors: *MissingVertex if v is not in the graph, and *VertexInUse if
// it has an edge. O(n).
func (g *TwoPhaseGraph[V]) RemoveVertex(v V) (*TwoPhaseGraph[V], error) {
	if !g.HasVertex(v) {
		return nil, &MissingVertex[V]{v}
	}

	for item := range g.items.entries.all {
		if e := item.v; (e.from == v || e.to == v) && g.HasEdge(e.from, e.to) && e.edge {
			return nil, &VertexInUse[V]{v, Edge[V]{e.from, e.to}}
		}
	}

	return g.addOrRemove(vertex(v), true), nil
}

// AddEdge adds an edge, and returns the delta, or nil if the edge is already in the graph. Errors: *MissingVertex if
// an end is missing, and *RemovedForGood[Edge[V]] if the edge was removed.
func (g *TwoPhaseGraph[V]) AddEdge(from, to V) (*TwoPhaseGraph[V], error) {
	for _, v := range []V{from, to} {
		if !g.HasVertex(v) {
			return nil, &MissingVertex[V]{v}
		}
	}

	if g.items.isRemoved(edgeOf(from, to)) {
		return nil, &RemovedForGood[Edge[V]]{Edge[V]{from, to}}
	}

	return g.addOrRemove(edgeOf(from, to), false), nil
}

// RemoveEdge removes an edge permanently, and returns the delta. If the edge is not in the graph, it returns a *MissingEdge.
func (g *TwoPhaseGraph[V]) RemoveEdge(from, to V) (*TwoPhaseGraph[V], error) {
	if !g.HasEdge(from, to) {
		return nil, &MissingEdge[V]{Edge[V]{from, to}}
	}
	return g.addOrRemove(edgeOf(from, to), true), nil
}

// HasVertex reports whether v is in the graph.
func (g *TwoPhaseGraph[V]) HasVertex(v V) bool { return g.inner().contains(vertex(v)) }

// HasEdge reports whether the edge is in the graph, with both its ends.
func (g *TwoPhaseGraph[V]) HasEdge(from, to V) bool {
	return g.inner().contains(edgeOf(from, to)) && g.HasVertex(from) && g.HasVertex(to)
}

// Vertices yields the vertices, sorted by their bytes. O(n log n).
func (g *TwoPhaseGraph[V]) Vertices() iter.Seq[V] {
	return func(yield func(V) bool) {
		for e := range g.inner().all() {
			if !e.edge && !yield(e.from) {
				return
			}
		}
	}
}

// Edges yields the edges, sorted by their bytes. O(n log n).
func (g *TwoPhaseGraph[V]) Edges() iter.Seq[Edge[V]] {
	return func(yield func(Edge[V]) bool) {
		for e := range g.inner().all() {
			if e.edge && g.HasEdge(e.from, e.to) && !yield(Edge[V]{e.from, e.to}) {
				return
			}
		}
	}
}

// Join implements Lattice. O(items of delta).
func (g *TwoPhaseGraph[V]) Join(delta *TwoPhaseGraph[V]) *TwoPhaseGraph[V] {
	if delta == nil || g == delta {
		return nil
	}
	return twoPhaseGraphOf(g.items.join(&delta.items))
}

func twoPhaseGraphOf[V comparable](items *twoPhaseState[graphItem[V]]) *TwoPhaseGraph[V] {
	if items == nil {
		return nil
	}
	return &TwoPhaseGraph[V]{*items}
}

// LessOrEqual implements Lattice.
func (g *TwoPhaseGraph[V]) LessOrEqual(o *TwoPhaseGraph[V]) bool {
	return g.inner().lessOrEqual(o.inner())
}

// Equal implements Lattice.
func (g *TwoPhaseGraph[V]) Equal(o *TwoPhaseGraph[V]) bool { return g.inner().equal(o.inner()) }

// Clone implements Lattice.
func (g *TwoPhaseGraph[V]) Clone() *TwoPhaseGraph[V] { return twoPhaseGraphOf(g.inner().clone()) }

// IsEmpty implements Lattice. It reports whether nothing was ever added.
func (g *TwoPhaseGraph[V]) IsEmpty() bool { return g.Size() == 0 }

// Size returns the number of vertices and edges that were ever added, including removed ones.
func (g *TwoPhaseGraph[V]) Size() int { return g.inner().size() }

// Hash implements Lattice. It encodes all items.
func (g *TwoPhaseGraph[V]) Hash() uint64 { return g.inner().hash() }

// Digest implements Lattice. With up to 256 items, it has 8 bytes for each, and with more it has about half a byte for each.
func (g *TwoPhaseGraph[V]) Digest() []byte { return g.inner().digest(false) }

// Since implements Lattice. If the digest is of at most 256 items, the returned delta is minimal. Otherwise it is all items of
// the buckets that differ.
func (g *TwoPhaseGraph[V]) Since(digest []byte) (*TwoPhaseGraph[V], error) {
	items, err := g.inner().since(digest)
	return twoPhaseGraphOf(items), err
}

// Parts implements Lattice. It returns each item as a separate part.
func (g *TwoPhaseGraph[V]) Parts() []*TwoPhaseGraph[V] {
	return convert(g.inner().parts(), twoPhaseGraphOf[V])
}

// String prints up to 16 vertices and up to 16 edges.
func (g *TwoPhaseGraph[V]) String() string {
	return fmt.Sprintf("TwoPhaseGraph%v%v", formatItems(g.Vertices()), formatItems(formatEdges(g.Edges())))
}

// MarshalJSON writes an object with arrays of vertices and edges.
func (g *TwoPhaseGraph[V]) MarshalJSON() ([]byte, error) {
	return marshalGraph(g.Vertices(), g.Edges())
}

// Append appends the canonical encoding, message TwoPhaseGraph of crdt.proto.
func (g *TwoPhaseGraph[V]) Append(b []byte, vertices Codec[V]) []byte {
	return g.inner().append(b, graphItemCodec(vertices))
}

// EncodedSize returns the number of bytes of the encoding. It runs the encoder.
func (g *TwoPhaseGraph[V]) EncodedSize(vertices Codec[V]) int { return len(g.Append(nil, vertices)) }

// DecodeTwoPhaseGraph decodes a graph from all of b. Invalid input returns a *DecodeError.
func DecodeTwoPhaseGraph[V comparable](b []byte, vertices Codec[V]) (*TwoPhaseGraph[V], error) {
	items, err := decodeTwoPhaseState(b, "TwoPhaseGraph", graphItemCodec(vertices), true)
	return twoPhaseGraphOf(items), err
}
