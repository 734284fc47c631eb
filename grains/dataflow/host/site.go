package host

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file says which instances a graph has. Most nodes have one. A split family has one for each part, and so do the map,
// flat-map and filter operators behind it. Readers of such a node get one more instance, which merges the parts. A node
// whose sources are on every silo may also have local instances. Silos and clients compute the plan from their own kinds.

// site names an instance. Most nodes have one, whose name is the node's.
type site struct {
	node        string
	part, parts int  // of a node that is split, from 1; 0: the whole output
	local       bool // the silo that is asked computes it, from its own replicas
}

// name is how messages name the site. Its hash decides the slot of the instance.
func (s site) name() string {
	switch {
	case s.local:
		return s.node + "\x00local"
	case s.part > 0:
		return fmt.Sprintf("%s\x00%d/%d", s.node, s.part, s.parts)
	}

	return s.node
}

// siteOf parses a name. If that is malformed, the name of the result differs from it.
func siteOf(name string) site {
	node, rest, _ := strings.Cut(name, "\x00")
	s := site{node: node, local: rest == "local"}
	if part, parts, ok := strings.Cut(rest, "/"); ok {
		s.part, _ = strconv.Atoi(part)
		s.parts, _ = strconv.Atoi(parts)
	}

	return s
}

// share is the variables that a part of a source follows.
func (s site) share() view.Share {
	return view.Share{Kind: s.node, By: s.node, Slots: view.SlotsWhere(func(slot int) bool { return slot%s.parts == s.part-1 })}
}

// plan is which instances a graph has. It is immutable.
type plan struct {
	keyed      map[string]bool // of the nodes that could be split
	parts      map[string]int  // of the nodes that are split: a family, and what is made of it element by element
	everywhere map[string]bool // every silo holds all sources of the node
	ordered    []string        // nodes with pages, which run without a subscriber
}

func planOf(g *flow.Graph, kinds map[string]wire.Kind) plan {
	p := plan{keyed: map[string]bool{}, parts: map[string]int{}, everywhere: map[string]bool{}}
	if g == nil {
		return p
	}

	for _, n := range g.Nodes() {
		// Each node comes after its inputs. An operator is everywhere if all its inputs are, and the source of a variable if
		// that is kept on all silos.
		p.everywhere[n.Name] = !slices.ContainsFunc(n.Inputs, func(in string) bool { return !p.everywhere[in] })
		switch v := kinds[n.Source].Variable(); {
		case v != nil:
			p.keyed[n.Name] = v.Family
			p.everywhere[n.Name] = v.Replicas == wire.Everywhere
			if v.Parts > 1 {
				p.parts[n.Name] = v.Parts
			}
		case n.Op == "map" || n.Op == "flat-map" || n.Op == "filter":
			p.keyed[n.Name] = p.keyed[n.Inputs[0]]
			p.parts[n.Name] = p.parts[n.Inputs[0]]
		case n.Op == flow.OpOrderBy:
			p.ordered = append(p.ordered, n.Name)
		}
	}

	return p
}

// maxSplit is the most parts that a build splits a family into.
const maxSplit = 64

// has says whether a name is that of a site of its node. With anySplit, the node may be split as another build does it.
func (p plan) has(name string, anySplit bool) bool {
	s := siteOf(name)
	split := s.parts == p.parts[s.node] || anySplit && p.keyed[s.node] && s.parts <= maxSplit
	return s.name() == name && (!s.local || p.everywhere[s.node]) && (s.part == 0 || split && s.part <= s.parts)
}

// mergesParts says whether the instance at s only merges the parts of its split node, for readers.
func (p plan) mergesParts(s site) bool { return !s.local && s.part == 0 && p.parts[s.node] > 0 }

// feeding returns the instances from which the instance at s gets an input. A part reads the same part of its input, and a
// local instance the local one. Any other instance reads all parts of an input that is split.
func (p plan) feeding(s site, input string) (all []site) {
	s.node = input
	if !p.mergesParts(s) {
		return []site{s}
	}

	for i := range p.parts[input] {
		all = append(all, site{node: input, part: i + 1, parts: p.parts[input]})
	}

	return all
}

// newPassThrough returns an operator whose output is its input, whatever the elements are.
func newPassThrough(node string) (*flow.Operator, error) {
	g, err := flow.Compile([]flow.Bound{flow.Bind(flow.Input[string](node), follow.Opaque, 0)})
	if err != nil {
		return nil, err
	}
	return g.New(node)
}
