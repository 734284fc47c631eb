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

// This file determines which operator instances a graph has. Most nodes have one. A split family (variable.Split) has one per part,
// and so do the map, flat-map and filter operators downstream of it. Readers of such a node use one more instance, which merges the
// parts. A node whose sources are on every silo may also have local instances, for use during a partition (fallback.go). Silos and
// clients compute the plan from their own kinds.

// instanceID identifies an instance. Most nodes have one instance, whose name is the node's name.
type instanceID struct {
	node        string
	part, parts int  // for a split node; part counts from 1, and 0 means the whole output
	local       bool // the silo that is asked computes the output from its own replicas
}

// name returns the instance's name in messages. Its hash determines the slot of the instance.
func (s instanceID) name() string {
	switch {
	case s.local:
		return s.node + "\x00local"
	case s.part > 0:
		return fmt.Sprintf("%s\x00%d/%d", s.node, s.part, s.parts)
	}

	return s.node
}

// parseInstanceID parses the name of an instance. If the name is malformed, the name of the resulting ID differs from it.
func parseInstanceID(name string) instanceID {
	node, rest, _ := strings.Cut(name, "\x00")
	s := instanceID{node: node, local: rest == "local"}
	if part, parts, ok := strings.Cut(rest, "/"); ok {
		s.part, _ = strconv.Atoi(part)
		s.parts, _ = strconv.Atoi(parts)
	}

	return s
}

// subset returns the subset of variables that a part of a source follows.
func (s instanceID) subset() view.Share {
	return view.Share{Kind: s.node, By: s.node, Slots: view.SlotsWhere(func(slot int) bool { return slot%s.parts == s.part-1 })}
}

// plan is the execution plan: it describes which instances a graph has. It is immutable.
type plan struct {
	keyed           map[string]bool // whether a node could be split
	parts           map[string]int  // the number of parts of each split node: a family, and the element-wise operators downstream of it
	fullyReplicated map[string]bool // every silo holds all sources of the node
	paginated       []string        // the flow.OrderBy nodes, which run without a subscriber
}

func planOf(g *flow.Graph, kinds map[string]wire.Kind) plan {
	p := plan{keyed: map[string]bool{}, parts: map[string]int{}, fullyReplicated: map[string]bool{}}
	if g == nil {
		return p
	}

	for _, n := range g.Nodes() {
		// Each node comes after its inputs. An operator is fully replicated if all its inputs are, and the source of a
		// variable is fully replicated if the variable is replicated to all silos.
		p.fullyReplicated[n.Name] = !slices.ContainsFunc(n.Inputs, func(in string) bool { return !p.fullyReplicated[in] })
		switch v := kinds[n.Source].Variable(); {
		case v != nil:
			p.keyed[n.Name] = v.Family
			p.fullyReplicated[n.Name] = v.Replicas == wire.Everywhere
			if v.Parts > 1 {
				p.parts[n.Name] = v.Parts
			}
		case n.Op == "map" || n.Op == "flat-map" || n.Op == "filter":
			p.keyed[n.Name] = p.keyed[n.Inputs[0]]
			p.parts[n.Name] = p.parts[n.Inputs[0]]
		case n.Op == flow.OpOrderBy:
			p.paginated = append(p.paginated, n.Name)
		}
	}

	return p
}

// maxSplit is the maximum number of parts into which a build splits a family.
const maxSplit = 64

// has reports whether name identifies a valid instance of its node. With anySplit, the node may be split differently, as in another build.
func (p plan) has(name string, anySplit bool) bool {
	s := parseInstanceID(name)
	split := s.parts == p.parts[s.node] || anySplit && p.keyed[s.node] && s.parts <= maxSplit
	return s.name() == name && (!s.local || p.fullyReplicated[s.node]) && (s.part == 0 || split && s.part <= s.parts)
}

// mergesParts reports whether the instance s only merges the parts of its split node, for readers.
func (p plan) mergesParts(s instanceID) bool { return !s.local && s.part == 0 && p.parts[s.node] > 0 }

// inputInstances returns the instances from which the instance s gets an input. A part reads the same part of its input, and a
// local instance reads the input's local instance. Any other instance reads all parts of a split input.
func (p plan) inputInstances(s instanceID, input string) (inputIDs []instanceID) {
	s.node = input
	if !p.mergesParts(s) {
		return []instanceID{s}
	}

	for i := range p.parts[input] {
		inputIDs = append(inputIDs, instanceID{node: input, part: i + 1, parts: p.parts[input]})
	}

	return inputIDs
}

// newPassThrough returns an operator whose output is its input, whatever the elements are.
func newPassThrough(node string) (*flow.Operator, error) {
	g, err := flow.Compile([]flow.Bound{flow.Bind(flow.Input[string](node), follow.Opaque, 0)})
	if err != nil {
		return nil, err
	}
	return g.New(node)
}
