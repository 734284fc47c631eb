package listappend

import (
	"cmp"
	"slices"
)

// This file builds the graph that cycles.go searches. It adds the edges of process order and of real time to those from
// versions.go, and finds the strongly connected components.

// kind is why one transaction comes before another; kinds is a set of them.
type (
	kind  uint8
	kinds uint8
)

const (
	ww kind = iota
	wr
	rw
	process
	realtime
)

func (k kinds) has(one kind) bool { return k&(1<<one) != 0 }

func of(all ...kind) (k kinds) {
	for _, one := range all {
		k |= 1 << one
	}
	return k
}

const every = kinds(1<<ww | 1<<wr | 1<<rw | 1<<process | 1<<realtime)

// edge says that from comes before to, because of an element if it follows from a list.
type edge struct {
	from, to, why int32
	kind          kind
}

// graph has the transactions as its first nodes. The others are moments, at which transactions have returned:
// each comes before the next, and before what began between the two. So the order of real time takes as many edges
// as there are transactions.
type graph struct {
	checker *checker
	first   []int32 // edges by node; one more at the end
	edges   []edge
	// after is the next transaction of the same process that began when this one had returned, of those that have
	// committed.
	after []int32
}

// link makes the graph of all dependencies.
func (c *checker) link() *graph {
	g := &graph{checker: c, after: make([]int32, len(c.txns))}
	byInvoke := make([]int32, 0, len(c.txns))
	for i := range c.txns {
		g.after[i] = none
		if c.happened[i] {
			byInvoke = append(byInvoke, int32(i))
		}
	}

	slices.SortFunc(byInvoke, func(a, b int32) int { return cmp.Compare(c.txns[a].Invoke, c.txns[b].Invoke) })
	edges := c.edges
	last := map[int]int32{} // by process
	for _, t := range byInvoke {
		p := c.txns[t].Process
		before, ok := last[p]
		if ok && c.txns[before].Return <= c.txns[t].Invoke {
			edges = append(edges, edge{from: before, to: t, why: none, kind: process})
			if c.txns[t].Outcome == Committed {
				g.after[before] = t
			}
		}

		if c.txns[t].Outcome == Committed {
			last[p] = t
		}
	}

	byReturn := slices.DeleteFunc(slices.Clone(byInvoke), func(t int32) bool { return c.txns[t].Outcome != Committed })
	slices.SortFunc(byReturn, func(a, b int32) int { return cmp.Compare(c.txns[a].Return, c.txns[b].Return) })
	moment := func(i int) int32 { return int32(len(c.txns) + i) }
	for i, t := range byReturn {
		edges = append(edges, edge{from: t, to: moment(i), why: none, kind: realtime})
		if i > 0 {
			edges = append(edges, edge{from: moment(i - 1), to: moment(i), why: none, kind: realtime})
		}
	}

	returned := 0
	for _, t := range byInvoke {
		for returned < len(byReturn) && c.txns[byReturn[returned]].Return < c.txns[t].Invoke {
			returned++
		}

		if returned > 0 {
			edges = append(edges, edge{from: moment(returned - 1), to: t, why: none, kind: realtime})
		}
	}

	g.sort(edges, len(c.txns)+len(byReturn))
	return g
}

// sort puts the edges in the order of the nodes that they leave, and of their kinds.
func (g *graph) sort(edges []edge, nodes int) {
	g.first = make([]int32, nodes+1)
	for _, e := range edges {
		g.first[e.from+1]++
	}

	for i := range nodes {
		g.first[i+1] += g.first[i]
	}

	g.edges = make([]edge, len(edges))
	at := slices.Clone(g.first)
	for k := ww; k <= realtime; k++ {
		for _, e := range edges {
			if e.kind == k {
				g.edges[at[e.from]] = e
				at[e.from]++
			}
		}
	}
}

func (g *graph) from(node int32) []edge { return g.edges[g.first[node]:g.first[node+1]] }

// components returns the sets of more than one transaction, among some nodes, that reach each other over edges of
// some kinds (Tarjan, Depth-first search and linear graph algorithms, 1972). Nodes are those for which in is true;
// nil: all.
func (g *graph) components(k kinds, in []bool) (all [][]int32) {
	nodes := len(g.first) - 1
	const unvisited = 0
	number, low := make([]int32, nodes), make([]int32, nodes) // from 1
	onStack := make([]bool, nodes)
	var stack []int32
	type frame struct{ node, edge int32 }
	var path []frame
	next := int32(1)
	enter := func(n int32) {
		number[n], low[n] = next, next
		next++
		onStack[n] = true
		stack = append(stack, n)
		path = append(path, frame{n, g.first[n]})
	}

	for root := range int32(nodes) {
		if number[root] != unvisited || in != nil && !in[root] {
			continue
		}

		enter(root)
		for len(path) > 0 {
			f := &path[len(path)-1]
			if f.edge < g.first[f.node+1] {
				e := g.edges[f.edge]
				f.edge++

				switch {
				case !k.has(e.kind) || in != nil && !in[e.to]:
				case number[e.to] == unvisited:
					enter(e.to)
				case onStack[e.to]:
					low[f.node] = min(low[f.node], number[e.to])
				}

				continue
			}

			n := f.node
			path = path[:len(path)-1]
			if len(path) > 0 {
				above := path[len(path)-1].node
				low[above] = min(low[above], low[n])
			}

			if low[n] != number[n] {
				continue
			}

			i := len(stack) - 1
			for stack[i] != n {
				i--
			}

			if len(stack)-i > 1 {
				all = append(all, slices.Clone(stack[i:]))
			}

			for _, m := range stack[i:] {
				onStack[m] = false
			}

			stack = stack[:i]
		}
	}

	return all
}
