package cluster

import "fmt"

// The public types of the dataflow graph in a Report. inspect_flow.go builds them from the silos' reports.

// Flow is the dataflow graph that runs in a cluster. It lacks the readers in clients, and what runs on silos that did not answer
// (SiloReport.Silent) or cannot report it (SiloReport.OlderBuild).
type Flow struct {
	// Declared is the largest number of operators in any silo's build. An operator starts only when it gets its first reader.
	Declared int        `json:"declared"`
	Nodes    []FlowNode `json:"nodes"` // sorted by layer
	Edges    []FlowEdge `json:"edges"` // both ends are in Nodes
}

// FlowID names a node of a Flow.
type FlowID struct {
	Name string `json:"name"` // as it was declared
	// Part is the number of this partition, from 1, if the work of the node is divided into Parts partitions.
	// Both fields are 0 for a node that is not partitioned.
	Part  int `json:"part,omitempty"`
	Parts int `json:"parts,omitempty"`
	// Local reports whether the silo computes the output from its own replicas, for readers that cannot reach the silo that
	// usually computes it.
	Local bool `json:"local,omitempty"`
	// Copy reports whether this is the copy of the output that the readers on the silo share.
	Copy bool   `json:"copy,omitempty"`
	Silo string `json:"silo"` // address; empty if no silo owns the node
	// Code distinguishes nodes with the same name while builds that compute them differently run side by side. It is empty
	// otherwise.
	Code string `json:"code,omitempty"`
}

// Label returns the name, with a suffix that distinguishes the node from others of that name.
func (id FlowID) Label() string {
	if id.Code != "" {
		id.Name += "@" + id.Code
	}

	switch {
	case id.Copy:
		return id.Name + " (copy)"
	case id.Local:
		return id.Name + " (local)"
	case id.Part > 0:
		return fmt.Sprintf("%s (%d/%d)", id.Name, id.Part, id.Parts)
	}

	return id.Name
}

// FlowNode is a source, an operator or a copy of an output, on one silo.
type FlowNode struct {
	FlowID
	// Kind is the operator (map, join, …), source, gather (it merges the partitions of a node), or readers for a copy.
	// It is empty if the state is FlowAbsent or FlowUnknown.
	Kind  string    `json:"kind"`
	State FlowState `json:"state"`
	// Layer counts from 0. Edges lead to higher layers, unless the builds of silos disagree about the graph.
	Layer int `json:"layer"`
	// Elements is the size of an operator's output. It is nil for sources and copies, and while there is no output.
	Elements *uint64 `json:"elements,omitempty"`
	// Failure says why the node has failed, and may quote an element. FailureHidden reports that the reason is withheld, because
	// the caller is not an administrator.
	Failure       string `json:"failure,omitempty"`
	FailureHidden bool   `json:"failure_hidden,omitempty"`
}

// FlowEdge carries the changes of one node to another. The receiver's silo measures it.
type FlowEdge struct {
	From  FlowID    `json:"from"`
	To    FlowID    `json:"to"`
	State FlowState `json:"state"`
	// Rate is how many elements per second were added or removed between the two samples that the inspection takes
	// (Inspection.Flow). Transfers of a whole output do not count. It is nil unless both samples have the edge.
	Rate *float64 `json:"elements_per_s,omitempty"`
	// Lag is how many seconds the last change took from its arrival at the receiver's silo until it was applied, and 0 on
	// an idle edge. On an edge that is behind, it is at least the time since the receiver was known to be up to date.
	Lag float64 `json:"lag_s"`
}

// FlowState is the state of a node or an edge.
type FlowState string

// The states of nodes and edges. A node is behind or cut off if an edge into it is.
const (
	FlowRunning  FlowState = "running"
	FlowStarting FlowState = "starting" // the node has no output yet
	FlowBehind   FlowState = "behind"   // it has not been known to be up to date for over a second
	FlowCutOff   FlowState = "cut off"  // an upstream node is unreachable; detected only if all sources are replicated on all silos
	FlowFailed   FlowState = "failed"   // the node has failed, and is being retried
	FlowClosed   FlowState = "closed"   // the edge leads to a node that has failed
	FlowAbsent   FlowState = "absent"   // the node is requested, but does not run on its silo
	FlowUnknown  FlowState = "unknown"  // the node's silo did not report it
)
