package host

import (
	"cmp"
	"maps"
	"time"
)

// This file describes the instances and links of one silo, for the silo's reports of the running graph. The exported names
// call an operator instance a station.

// Survey is the part of the graph that runs on one silo, in no order.
type Survey struct {
	Declared int // operators in the silo's build, running or not
	Stations []SurveyedStation
	Links    []SurveyedLink
}

// Site names an instance in a Survey.
type Site struct {
	Node        string
	Part, Parts int // of a node that is split, from 1; 0: the whole output
	Local       bool
}

// SurveyedStation is an instance that runs, or that has failed and has not begun again.
type SurveyedStation struct {
	Site
	Kind     string // the operator, "source" or "gather"
	Code     uint64 // equal for the instances of a node that silos can share
	Ready    bool   // it has an output
	Counted  bool   // Elements is known
	Elements int64
	Failure  error // may quote an element
}

// SurveyedLink is an input of an instance, or of the silo's copy of an output.
type SurveyedLink struct {
	ID       uint64 // the same in each Survey; 0: closed, because its instance has failed
	From, To Site   // To is zero for a copy
	Silo     string // the address of From; "" if it has no owner
	Elements int64  // how many were added or removed by changes so far
	// Delay is how long the last change took from its arrival until it was applied. Queued says that more messages wait.
	Delay  time.Duration
	Queued bool
	// Behind is how long ago the link was known to have the whole output; 0 while heartbeats come in time.
	Behind time.Duration
	Cut    bool
}

// Survey describes what runs here. It takes no lock of an instance or a link: those are held while an operator works.
func (h *Host) Survey() (all Survey) {
	for _, n := range h.graph.Nodes() {
		if len(n.Inputs) > 0 {
			all.Declared++
		}
	}

	h.instancesMu.Lock()
	instances := maps.Clone(h.instances)
	broken := maps.Clone(h.broken)
	h.instancesMu.Unlock()

	for _, s := range instances {
		if s.relay == nil {
			all.Stations = append(all.Stations, s.surveyed())
		}
	}

	for name, b := range broken {
		if instances[name] == nil && h.concerns(name, b) {
			at := siteOf(name)
			all.Stations = append(all.Stations, SurveyedStation{Site: at.surveyed(), Kind: h.kindAt(at), Code: h.codeAt(at), Failure: b.why})
			all.Links = append(all.Links, h.closedLinks(at)...)
		}
	}

	for _, l := range h.linked() {
		if l.foreign() {
			continue
		}

		one := l.surveyed()
		if port, ok := l.sink.(portSink); ok {
			if instances[port.s.site.name()] != port.s {
				continue // the instance has just begun or ended
			}
			one.To = port.s.site.surveyed()
		}

		all.Links = append(all.Links, one)
	}

	return all
}

func (s site) surveyed() Site {
	return Site{Node: s.node, Part: s.part, Parts: s.parts, Local: s.local}
}

func (s *operatorInstance) surveyed() SurveyedStation {
	one := SurveyedStation{Site: s.site.surveyed(), Kind: s.host.kindAt(s.site), Code: s.host.codeAt(s.site)}
	if isClosed(s.ready) {
		one.Ready, one.Counted, one.Elements = true, s.source == nil, s.counts.elements.Load()
	}
	return one
}

func (l *link) surveyed() SurveyedLink {
	from, _ := l.upstream() // without an owner there is no address
	one := SurveyedLink{
		ID: l.sender + l.id, From: siteOf(l.node).surveyed(), Silo: from.Addr, Cut: l.reach.cutOff.Load(),
		Elements: l.counts.elements.Load(), Delay: time.Duration(l.counts.delay.Load()),
		Queued: l.mailbox != nil && l.mailbox.bytes.Load() > 0,
	}

	if age := l.peers.now().Sub(time.Unix(0, l.current.Load())); age > 2*l.timing.beat {
		one.Behind = age
	}

	return one
}

// closedLinks returns the inputs that a failed operator had, so that it keeps its place in the graph.
func (h *Host) closedLinks(at site) (all []SurveyedLink) {
	info, _ := h.graph.Node(at.node)
	if h.plan.mergesParts(at) {
		info.Inputs = []string{at.node}
	}

	for _, input := range info.Inputs {
		for _, from := range h.plan.feeding(at, input) {
			addr := h.peers.selfAddr()
			if !from.local {
				owner, _ := h.peers.locate(h.target(from.name())) // without an owner there is no address
				addr = owner.Addr
			}

			all = append(all, SurveyedLink{From: from.surveyed(), To: at.surveyed(), Silo: addr})
		}
	}

	return all
}

func (h *Host) codeAt(at site) uint64 {
	return cmp.Or(h.builds[at.node].Code, h.builds[at.node].Fingerprint)
}

func (h *Host) kindAt(at site) string {
	switch info, _ := h.graph.Node(at.node); {
	case h.plan.mergesParts(at):
		return "gather"
	case len(info.Inputs) == 0:
		return "source"
	default:
		return info.Op
	}
}
