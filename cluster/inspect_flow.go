package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// The dataflow graph of a Report (its types are in flow.go). Each silo reports its own operator instances (link.ReportStation),
// and the edges into them. addFlow joins these reports into one graph. The rates come from two inspections, called samples, which
// are the duration Inspection.Flow apart. A node also has a hash of its code, which differs between builds that compute the
// node differently.

// sampleFlow takes the second sample, and reports the graph. If ctx ends before that, the graph has no rates.
func (in *inspection) sampleFlow(ctx context.Context) (*Report, error) {
	second := newInspection(in.node, in.options)
	if !backoff.Sleep(ctx, in.options.Flow) {
		r := in.report()
		addFlow(r, second, in) // compared with an empty sample
		r.Warnings = append(r.Warnings, "the edges have no rates: the time ran out before the second sample")
		return r, nil
	}

	second.cluster, second.unresponsive = in.cluster, in.unresponsive // unresponsive silos are not waited for twice
	if err := second.collect(ctx, slices.Sorted(maps.Keys(in.reports))); err != nil {
		return nil, err
	}

	r := second.report()
	addFlow(r, in, second)
	return r, nil
}

// addFlow combines the silos' reports into one graph, and adds its problems to r.
func addFlow(r *Report, before, now *inspection) {
	r.Flow = &Flow{Nodes: []FlowNode{}, Edges: []FlowEdge{}}
	nodes := flowNodes{}
	complete := map[string]bool{}
	hashes := flowHashes{}
	for _, s := range r.Silos {
		siloReport := now.reports[s.Addr]
		if s.Silent != "" || siloReport == nil || siloReport.Flow == nil { // Silent is the reason why a silo did not answer
			continue
		}

		r.Flow.Declared = max(r.Flow.Declared, siloReport.Flow.Declared)
		for _, instance := range siloReport.Flow.Stations {
			nodes.add(s.Addr, instance)
			hashes.add(instance.Site.Node, s.Addr, instance.Code)
		}

		r.Flow.Edges = append(r.Flow.Edges, edgesInto(s.Addr, before, now)...)
		complete[s.Addr] = siloReport.Flow.Omitted == 0
		if !complete[s.Addr] {
			r.Warnings = append(r.Warnings,
				fmt.Sprintf("silo %s left out %d nodes and edges: they do not fit in its Config.MaxMessage", s.Addr, siloReport.Flow.Omitted))
		}
	}

	for _, e := range r.Flow.Edges {
		nodes.connect(e, complete)
	}

	r.Flow.assignLayers(nodes)
	hashes.setCode(r.Flow)
	r.diagnoseFlow()
}

// flowHashes are the hashes of the nodes' code, by name and silo. A silo has one build, so it has one hash for a name.
type flowHashes map[string]map[string]uint64

func (all flowHashes) add(name, silo string, codeHash uint64) {
	if all[name] == nil {
		all[name] = map[string]uint64{}
	}
	if codeHash != 0 {
		all[name][silo] = codeHash
	}
}

// setCode sets FlowID.Code in the nodes and edges whose name has several hashes. A copy gets the hash of the output that it
// copies.
func (all flowHashes) setCode(f *Flow) {
	maps.DeleteFunc(all, func(_ string, bySilo map[string]uint64) bool {
		return len(slices.Compact(slices.Sorted(maps.Values(bySilo)))) < 2
	})

	for _, e := range f.Edges {
		if bySilo := all[e.From.Name]; e.To.Copy && bySilo[e.From.Silo] != 0 {
			bySilo[e.To.Silo] = bySilo[e.From.Silo]
		}
	}

	setCode := func(id *FlowID) {
		if codeHash := all[id.Name][id.Silo]; codeHash != 0 {
			id.Code = fmt.Sprintf("%06x", codeHash&0xffffff)
		}
	}

	for i := range f.Nodes {
		setCode(&f.Nodes[i].FlowID)
	}

	for i := range f.Edges {
		setCode(&f.Edges[i].From)
		setCode(&f.Edges[i].To)
	}
}

func flowID(silo string, s link.ReportSite) FlowID {
	return FlowID{Name: s.Node, Part: s.Part, Parts: s.Parts, Local: s.Local, Silo: silo}
}

// edgesInto returns the edges that end on a silo.
func edgesInto(silo string, before, now *inspection) (all []FlowEdge) {
	elementsBefore := map[uint64]uint64{}
	if r := before.reports[silo]; r != nil && r.Flow != nil {
		for _, l := range r.Flow.Links {
			elementsBefore[l.ID] = l.Elements
		}
	}

	seconds := now.answeredAt[silo].Sub(before.answeredAt[silo]).Seconds()
	for _, l := range now.reports[silo].Flow.Links {
		// Delay is the delay of the last change. Behind is how long the receiver has not been known to be up to date.
		e := FlowEdge{From: flowID(l.Silo, l.From), To: flowID(silo, l.To), State: FlowRunning, Lag: max(l.Delay, l.Behind).Seconds()}

		// An edge without a target leads to the copy of an output that the silo's readers share.
		if l.To == (link.ReportSite{}) {
			e.To = FlowID{Name: l.From.Node, Copy: true, Silo: silo}
		}

		// An edge has the same ID in both samples, and ID 0 if it is closed. Elements counts all elements that it has carried.
		if n, ok := elementsBefore[l.ID]; ok && l.ID != 0 && n <= l.Elements && seconds > 0 {
			e.Rate = new(float64(l.Elements-n) / seconds)
			if n == l.Elements && !l.Queued { // the edge is idle, so Delay refers to a change long ago
				e.Lag = l.Behind.Seconds()
			}
		}

		switch {
		case l.ID == 0:
			e.State = FlowClosed
		case l.Cut:
			e.State = FlowCutOff
		case l.Behind > 0:
			e.State = FlowBehind
		}

		all = append(all, e)
	}

	return all
}

type flowNodes map[FlowID]*FlowNode

func (all flowNodes) add(silo string, s link.ReportStation) {
	n := &FlowNode{FlowID: flowID(silo, s.Site), Kind: s.Kind, State: FlowRunning}
	switch {
	case s.Failed:
		n.State, n.Failure, n.FailureHidden = FlowFailed, s.Failure, s.Failure == ""
	case !s.Ready:
		n.State = FlowStarting
	case s.Counted: // the size of the output is known
		n.Elements = &s.Elements
	}

	all[n.FlowID] = n
}

// connect adds the ends of e that no silo has listed, and propagates e's state to its target. complete holds the silos that
// listed all their nodes.
func (all flowNodes) connect(e FlowEdge, complete map[string]bool) {
	for _, id := range []FlowID{e.From, e.To} {
		switch {
		case all[id] != nil:
		case id.Copy:
			all[id] = &FlowNode{FlowID: id, Kind: "readers", State: FlowRunning}
		case complete[id.Silo]:
			all[id] = &FlowNode{FlowID: id, State: FlowAbsent}
		default:
			all[id] = &FlowNode{FlowID: id, State: FlowUnknown}
		}
	}

	if target := all[e.To]; e.State == FlowCutOff || e.State == FlowBehind && target.State == FlowRunning {
		target.State = e.State
	}
}

// assignLayers puts each node one layer after the last of its inputs, and sorts nodes and edges.
func (f *Flow) assignLayers(nodes flowNodes) {
	inputs := map[FlowID][]FlowID{}
	seen := map[FlowID]bool{}

	for _, e := range f.Edges {
		inputs[e.To] = append(inputs[e.To], e.From)
	}

	var layer func(FlowID) int
	layer = func(id FlowID) int {
		n := nodes[id]
		if !seen[id] {
			seen[id] = true // mark it first, because different builds can form a cycle
			for _, input := range inputs[id] {
				n.Layer = max(n.Layer, min(layer(input)+1, len(nodes)))
			}
		}

		return n.Layer
	}

	order := func(a, b FlowID) int {
		return cmp.Or(cmp.Compare(layer(a), layer(b)), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Part, b.Part),
			cmp.Compare(a.Label(), b.Label()), cmp.Compare(a.Silo, b.Silo))
	}

	for _, id := range slices.SortedFunc(maps.Keys(nodes), order) {
		f.Nodes = append(f.Nodes, *nodes[id])
	}

	slices.SortFunc(f.Edges, func(a, b FlowEdge) int { return cmp.Or(order(a.To, b.To), order(a.From, b.From)) })
}

// diagnoseFlow adds a problem for each node that has failed, and for each silo with nodes that are cut off.
func (r *Report) diagnoseFlow() {
	cut := map[string]bool{}
	for _, n := range r.Flow.Nodes {
		switch {
		case n.State == FlowFailed:
			reason := cmp.Or(n.Failure, "the reason may quote an element, and is shown only to those in Config.Operators")
			r.Problems = append(r.Problems, fmt.Sprintf("%s has failed on silo %s: %s", n.Label(), n.Silo, reason))
		case n.State == FlowCutOff && !cut[n.Silo]:
			cut[n.Silo] = true
			r.Problems = append(r.Problems, fmt.Sprintf("%s on silo %s is cut off from its sources. See whether the silos reach each other", n.Label(), n.Silo))
		}
	}
}
