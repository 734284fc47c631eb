package overlay

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// Snapshot is the graph of nodes and links as a monitor saw it at one time. It can be written and read with encoding/json.
type Snapshot struct {
	// At is the time of the monitor's host: on TCP, the time since 1970.
	At       time.Duration `json:"at"`
	Nodes    []Report      `json:"nodes"` // sorted by id
	Problems []Problem     `json:"problems,omitempty"`
}

// Report is a node's report of its links.
type Report struct {
	Peer
	Client bool `json:"client,omitempty"`
	// Links lists the nodes that it hears from, sorted by id and without addresses.
	Links []Peer `json:"links"`
}

// Trouble is a kind of problem.
type Trouble string

// The kinds of problems that a monitor finds.
const (
	Isolated Trouble = "isolated" // Node has no link that works both ways
	OneWay   Trouble = "one-way"  // Node hears Other, and Other does not hear Node
	Split    Trouble = "split"    // Node has the lowest id of Size nodes that have no path to the largest component
	Silent   Trouble = "silent"   // Node has stopped reporting without leaving: it is dead, or cut off from the monitor
)

// Problem is a fault in the links of an overlay, as found by a monitor. Trouble determines the meaning of the other fields.
type Problem struct {
	Trouble Trouble `json:"trouble"`
	Node    Peer    `json:"node"`
	Other   Peer    `json:"other,omitzero"`
	Size    int     `json:"size,omitempty"`
}

func (p Problem) String() string {
	switch p.Trouble {
	case Isolated:
		return fmt.Sprintf("%v has no neighbour", p.Node)
	case OneWay:
		return fmt.Sprintf("%v hears %v, but is not heard by it", p.Node, p.Other)
	case Split:
		return fmt.Sprintf("%v is one of %d nodes that are cut off from the others", p.Node, p.Size)
	default:
		return fmt.Sprintf("%v has stopped reporting", p.Node)
	}
}

// Analyse finds the isolated nodes, one-way links and separate components of a snapshot. A node that does not report is assumed
// to have the links that other nodes report.
func (s Snapshot) Analyse() []Problem {
	problems, _ := s.analyse()
	return problems
}

// analyse is like Analyse, but also returns the components, the largest first.
func (s Snapshot) analyse() (problems []Problem, components [][]Report) {
	reports := make(map[machine.NodeID]*Report, len(s.Nodes))
	for i := range s.Nodes {
		reports[s.Nodes[i].ID] = &s.Nodes[i]
	}

	parts := unionFind{}
	linked := map[machine.NodeID]bool{}
	for _, r := range s.Nodes {
		for _, l := range r.Links {
			if other := reports[l.ID]; other != nil {
				if _, hears := slices.BinarySearchFunc(other.Links, r.Peer, byID); !hears {
					problems = append(problems, Problem{Trouble: OneWay, Node: r.Peer, Other: other.Peer})
					continue
				}
			}

			linked[r.ID] = true
			parts.join(r.ID, l.ID)
		}
	}

	indexOf := map[machine.NodeID]int{}
	for _, r := range s.Nodes {
		root := parts.root(r.ID)
		if _, ok := indexOf[root]; !ok {
			indexOf[root], components = len(components), append(components, nil)
		}
		components[indexOf[root]] = append(components[indexOf[root]], r)
	}

	slices.SortStableFunc(components, func(a, b []Report) int { return cmp.Compare(len(b), len(a)) })
	for i, c := range components {
		if len(components) > 1 && !linked[c[0].ID] {
			problems = append(problems, Problem{Trouble: Isolated, Node: c[0].Peer})
		} else if i > 0 {
			problems = append(problems, Problem{Trouble: Split, Node: c[0].Peer, Size: len(c)})
		}
	}

	return problems, components
}

// unionFind is a union-find structure. A node without an entry is its own root.
type unionFind map[machine.NodeID]machine.NodeID

func (u unionFind) root(id machine.NodeID) machine.NodeID {
	for {
		parent, ok := u[id]
		if !ok {
			return id
		}

		if grandparent, ok := u[parent]; ok {
			u[id] = grandparent
		}

		id = parent
	}
}

func (u unionFind) join(a, b machine.NodeID) {
	a = u.root(a)
	b = u.root(b)
	if a != b {
		u[max(a, b)] = min(a, b)
	}
}
