package crdt

import (
	"encoding/json"
	"fmt"
	"iter"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// graphItem is either an edge or a vertex. A vertex is stored in the field from.
type graphItem[V comparable] struct {
	from, to V
	edge     bool
}

func vertex[V comparable](v V) graphItem[V]        { return graphItem[V]{from: v} }
func edgeOf[V comparable](from, to V) graphItem[V] { return graphItem[V]{from, to, true} }

// Edge is a directed edge of a graph.
type Edge[V comparable] struct {
	From V `json:"from"`
	To   V `json:"to"`
}

// MissingVertex means that a vertex is not in the graph, although the mutator needs it there.
type MissingVertex[V comparable] struct{ Vertex V }

// Error names the vertex, and says what to do.
func (e *MissingVertex[V]) Error() string {
	return fmt.Sprintf("crdt: vertex %v is not in the graph: add it first", e.Vertex)
}

// Graph is an add-wins directed graph. A removal deletes only what it has seen, so a vertex or an edge that another replica adds
// at the same time stays.
//
// An edge is in the graph only while both its ends are. Removing a vertex also removes the edges that the remover has seen. An
// edge that was added at the same time is hidden while its end is missing. Adding the vertex again removes such an edge
// permanently, so a vertex comes back without its old edges.
//
// Vertices and edges are elements of one [Set] and cost the same. In a graph that was changed, each edge also takes two index
// entries, one per endpoint. The zero Graph is empty and ready for use, and nil reads as empty. A Graph is not safe for
// concurrent use while it is being changed.
//
// It follows the sets of "A comprehensive study of Convergent and Commutative Replicated Data Types" (Shapiro,
// Preguiça, Baquero, Zawirski, 2011), sections 3.3.5 and 3.4.
type Graph[V comparable] struct {
	set           Set[graphItem[V]]
	edgesByVertex map[V]map[graphItem[V]]struct{} // live edges by endpoint, including those hidden by a missing endpoint; nil until needed
}

// NewGraph returns an empty graph.
func NewGraph[V comparable]() *Graph[V] { return &Graph[V]{} }

func (g *Graph[V]) items() *Set[graphItem[V]] {
	if g == nil {
		return nil
	}
	return &g.set
}

// buildIndex builds g.edgesByVertex, at the first change that needs it. From then on, Join keeps it up to date with indexEdge and
// unindexEdge.
func (g *Graph[V]) buildIndex() {
	if g.edgesByVertex != nil {
		return
	}

	g.edgesByVertex = make(map[V]map[graphItem[V]]struct{})
	for _, e := range g.set.AllDots() {
		g.indexEdge(e)
	}
}

func (g *Graph[V]) indexEdge(e graphItem[V]) {
	if !e.edge || g.edgesByVertex == nil {
		return
	}

	for _, v := range []V{e.from, e.to} {
		if g.edgesByVertex[v] == nil {
			g.edgesByVertex[v] = make(map[graphItem[V]]struct{})
		}
		g.edgesByVertex[v][e] = struct{}{}
	}
}

// unindexEdge is called when a dot of e has been removed. The edge stays in g.edgesByVertex while it has another live dot.
func (g *Graph[V]) unindexEdge(e graphItem[V]) {
	if !e.edge || g.edgesByVertex == nil || g.set.Contains(e) {
		return
	}

	for _, v := range []V{e.from, e.to} {
		delete(g.edgesByVertex[v], e)
		if len(g.edgesByVertex[v]) == 0 {
			delete(g.edgesByVertex, v)
		}
	}
}

// appendEdges appends the live edges of v to dest, including those hidden by a missing endpoint, in unspecified order.
func (g *Graph[V]) appendEdges(dest []graphItem[V], v V) []graphItem[V] {
	g.buildIndex()
	for e := range g.edgesByVertex[v] {
		dest = append(dest, e)
	}
	return dest
}

// perform creates the delta of an operation and joins it.
func (g *Graph[V]) perform(m *Minter, op SetOp[graphItem[V]]) *Graph[V] {
	delta := g.set.Prepare(op).Effect(m)
	g.set.mustBeFresh(delta)
	out := graphOf(delta)
	g.Join(out)
	return out
}

// AddVertex adds vertices under fresh dots of m, and returns the delta, or nil without vertices. A vertex that is
// already in the graph also gets a new dot, so that it survives a concurrent remove.
//
// AddVertex panics with *DotReused if m mints a dot that the graph has seen. It also panics if a vertex does not equal itself,
// such as NaN.
func (g *Graph[V]) AddVertex(m *Minter, vs ...V) *Graph[V] {
	var op SetOp[graphItem[V]]
	for _, v := range vs {
		mustEqualItself(v)
		op.Add = append(op.Add, vertex(v))
		if !g.HasVertex(v) {
			op.Remove = g.appendEdges(op.Remove, v) // its hidden edges must not reappear with it
		}
	}

	return g.perform(m, op)
}

// RemoveVertex removes vertices and their edges, and returns the delta, or nil if there was nothing to remove. It
// removes only what this replica has seen.
func (g *Graph[V]) RemoveVertex(vs ...V) *Graph[V] {
	var op SetOp[graphItem[V]]
	for _, v := range vs {
		op.Remove = g.appendEdges(append(op.Remove, vertex(v)), v)
	}
	return g.perform(nil, op)
}

// AddEdge adds an edge under a fresh dot of m, and returns the delta. If one of its ends is not in the graph, it changes nothing
// and returns a *MissingVertex. Another replica can still remove an end at the same time. AddEdge panics with *DotReused if m
// mints a dot that the graph has seen.
func (g *Graph[V]) AddEdge(m *Minter, from, to V) (*Graph[V], error) {
	for _, v := range []V{from, to} {
		if !g.HasVertex(v) {
			return nil, &MissingVertex[V]{v}
		}
	}

	return g.perform(m, SetOp[graphItem[V]]{Add: []graphItem[V]{edgeOf(from, to)}}), nil
}

// RemoveEdge removes an edge, and returns the delta, or nil if it was not in the graph. It removes only what this replica
// has seen.
func (g *Graph[V]) RemoveEdge(from, to V) *Graph[V] {
	return g.perform(nil, SetOp[graphItem[V]]{Remove: []graphItem[V]{edgeOf(from, to)}})
}

// HasVertex reports whether v is in the graph.
func (g *Graph[V]) HasVertex(v V) bool { return g.items().Contains(vertex(v)) }

// HasEdge reports whether the edge is in the graph. This needs both its ends to be there too.
func (g *Graph[V]) HasEdge(from, to V) bool { return g.isVisible(edgeOf(from, to)) }

func (g *Graph[V]) isVisible(e graphItem[V]) bool {
	return e.edge && g.items().Contains(e) && g.HasVertex(e.from) && g.HasVertex(e.to)
}

// Vertices yields the vertices, in the order of each one's oldest live dot. It scans the edges too, which adds to its cost.
func (g *Graph[V]) Vertices() iter.Seq[V] {
	return func(yield func(V) bool) {
		for e := range g.items().All() {
			if !e.edge && !yield(e.from) {
				return
			}
		}
	}
}

// Edges yields the edges whose ends are both in the graph, in the order of each one's oldest live dot. It scans
// the vertices too, which adds to its cost.
func (g *Graph[V]) Edges() iter.Seq[Edge[V]] {
	return func(yield func(Edge[V]) bool) {
		for e := range g.items().All() {
			if g.isVisible(e) && !yield(Edge[V]{e.from, e.to}) {
				return
			}
		}
	}
}

// Neighbours yields the edges that begin or end at v, in the order of each one's oldest live dot. It costs O(d log d)
// for d edges. In a graph that no mutator has changed yet, it costs as much as Edges.
func (g *Graph[V]) Neighbours(v V) iter.Seq[Edge[V]] {
	return func(yield func(Edge[V]) bool) {
		if g == nil {
			return
		}

		type edgeWithDot struct {
			dot Dot
			e   graphItem[V]
		}

		if g.edgesByVertex == nil { // a reader must not build the index
			for e := range g.Edges() {
				if (e.From == v || e.To == v) && !yield(e) {
					return
				}
			}

			return
		}

		var found []edgeWithDot
		for e := range g.edgesByVertex[v] {
			if g.isVisible(e) {
				found = append(found, edgeWithDot{g.set.Dots(e)[0], e})
			}
		}

		order.By(found, func(a, b edgeWithDot) int { return a.dot.Compare(b.dot) })
		for _, f := range found {
			if !yield(Edge[V]{f.e.from, f.e.to}) {
				return
			}
		}
	}
}

// Context returns the dots that the state has seen, live and dead. Do not change it.
func (g *Graph[V]) Context() *Context { return g.items().Context() }

// Join implements Lattice. It costs as much as Set.Join.
func (g *Graph[V]) Join(delta *Graph[V]) *Graph[V] {
	if delta == nil || g == delta {
		return nil
	}

	return graphOf(g.set.JoinTrace(&delta.set,
		func(e graphItem[V], _ Dot) { g.indexEdge(e) },
		func(e graphItem[V], _ Dot) { g.unindexEdge(e) }))
}

func graphOf[V comparable](s *Set[graphItem[V]]) *Graph[V] {
	if s == nil {
		return nil
	}
	return &Graph[V]{set: *s}
}

// LessOrEqual implements Lattice.
func (g *Graph[V]) LessOrEqual(o *Graph[V]) bool { return g.items().LessOrEqual(o.items()) }

// Equal implements Lattice. O(n).
func (g *Graph[V]) Equal(o *Graph[V]) bool { return g.items().Equal(o.items()) }

// Clone implements Lattice.
func (g *Graph[V]) Clone() *Graph[V] { return graphOf(g.items().Clone()) }

// IsEmpty implements Lattice. It reports whether no dot has been seen.
func (g *Graph[V]) IsEmpty() bool { return g.items().IsEmpty() }

// Size returns the number of live dots of vertices and edges, including hidden edges.
func (g *Graph[V]) Size() int { return g.items().Size() }

// Hash implements Lattice.
func (g *Graph[V]) Hash() uint64 { return g.items().Hash() }

// Digest implements Lattice. See Set.Digest.
func (g *Graph[V]) Digest() []byte { return g.items().Digest() }

// Since implements Lattice. The returned delta is minimal in the same cases as for Set.Since, and the cost is the same.
func (g *Graph[V]) Since(digest []byte) (*Graph[V], error) {
	s, err := g.items().Since(digest)
	return graphOf(s), err
}

// Parts returns one graph for each seen dot. There may be very many: see Set.Parts.
func (g *Graph[V]) Parts() []*Graph[V] {
	var parts []*Graph[V]
	for _, s := range g.items().Parts() {
		parts = append(parts, graphOf(s))
	}
	return parts
}

// String prints up to 16 vertices, up to 16 edges, and the context.
func (g *Graph[V]) String() string {
	return fmt.Sprintf("Graph%v%v%v", formatItems(g.Vertices()), formatItems(formatEdges(g.Edges())), g.Context())
}

func formatEdges[V comparable](edges iter.Seq[Edge[V]]) iter.Seq[string] {
	return func(yield func(string) bool) {
		for e := range edges {
			if !yield(fmt.Sprintf("%v→%v", e.From, e.To)) {
				return
			}
		}
	}
}

// MarshalJSON writes an object with arrays of vertices and edges.
func (g *Graph[V]) MarshalJSON() ([]byte, error) { return marshalGraph(g.Vertices(), g.Edges()) }

func marshalGraph[V comparable](vs iter.Seq[V], es iter.Seq[Edge[V]]) ([]byte, error) {
	vertices, err := marshalItems(vs)
	if err != nil {
		return nil, err
	}

	edges, err := marshalItems(es)
	if err != nil {
		return nil, err
	}

	return json.Marshal(map[string]json.RawMessage{"vertices": vertices, "edges": edges})
}

// graphItemCodec encodes items, message GraphItem of crdt.proto.
func graphItemCodec[V comparable](vertices Codec[V]) Codec[graphItem[V]] {
	return Codec[graphItem[V]]{
		Append: func(b []byte, e graphItem[V]) []byte {
			b = appendNested(b, 1, func(b []byte) []byte { return vertices.Append(b, e.from) })
			if e.edge {
				b = appendNested(b, 2, func(b []byte) []byte { return vertices.Append(b, e.to) })
			}
			return b
		},
		Decode: func(b []byte) (e graphItem[V], err error) {
			r := reader{message: "GraphItem", b: b}
			if r.required(1, "the vertex") {
				e.from = decodeValue(&r, vertices)
			}

			if r.optional(2) {
				e.edge = true
				e.to = decodeValue(&r, vertices)
			}

			checkKey(&r, e)
			return finished(&r, e)
		},
	}
}

// Append appends the canonical encoding, message Graph of crdt.proto.
func (g *Graph[V]) Append(b []byte, vertices Codec[V]) []byte {
	return g.items().Append(b, graphItemCodec(vertices))
}

// EncodedSize returns the number of bytes of the encoding. It runs the encoder.
func (g *Graph[V]) EncodedSize(vertices Codec[V]) int { return len(g.Append(nil, vertices)) }

// DecodeGraph decodes a graph from all of b. Invalid input returns a *DecodeError.
func DecodeGraph[V comparable](b []byte, vertices Codec[V]) (*Graph[V], error) {
	s, err := DecodeSet(b, graphItemCodec(vertices))
	if err != nil {
		return nil, renameMessage(err, "Set", "Graph")
	}
	return graphOf(s), nil
}
