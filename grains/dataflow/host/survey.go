package host

import (
	"cmp"
	"maps"
	"time"
)

// This file describes the instances and subscriptions of one silo, for the silo's reports of the running graph. The exported names
// call an operator instance a station, and a subscription a link.

// Survey describes the part of the graph that runs on one silo. Its lists are unordered.
type Survey struct {
	Declared int // number of operators in the silo's build, whether they run or not
	Stations []SurveyedStation
	Links    []SurveyedLink
}

// Site identifies an instance in a Survey.
type Site struct {
	Node        string
	Part, Parts int  // for a node that variable.Split divides; Part counts from 1, and 0 means the whole output
	Local       bool // the instance computes the output from this silo's own replicas (fallback.go)
}

// SurveyedStation describes an operator instance that is running, or that has failed and has not restarted.
type SurveyedStation struct {
	Site
	Kind     string // the operator's type, "source", or "gather" for the instance that merges the parts of a split node
	Code     uint64 // a hash of the node's code; silos can share instances whose Code is equal
	Ready    bool   // the instance has an output
	Counted  bool   // Elements is known
	Elements int64
	Failure  error // may quote an element
}

// SurveyedLink is an input of an instance, or of the silo's copy of an output.
type SurveyedLink struct {
	ID       uint64 // stable across surveys; 0 if the subscription is closed because its instance has failed
	From, To Site   // To is zero for a copy
	Silo     string // the address of From; "" if it has no owner
	Elements int64  // number of elements that changes have added or removed so far
	// Delay is how long the last change took from its arrival until it was applied. Queued is true if more messages are waiting.
	Delay  time.Duration
	Queued bool
	// Behind is how long ago the subscription was known to have the whole output; 0 while heartbeats arrive on time.
	Behind time.Duration
	Cut    bool // an instance upstream is unreachable
}

// Survey describes what runs on this silo. It takes no lock of an instance or a subscription, because those locks are held while an
// operator is busy.
func (h *Host) Survey() (survey Survey) {
	for _, n := range h.graph.Nodes() {
		if len(n.Inputs) > 0 {
			survey.Declared++
		}
	}

	h.instancesMu.Lock()
	instances := maps.Clone(h.instances)
	broken := maps.Clone(h.broken)
	h.instancesMu.Unlock()

	for _, s := range instances {
		if s.relay == nil { // a relay only forwards the output of another build
			survey.Stations = append(survey.Stations, s.describe())
		}
	}

	for name, b := range broken {
		if instances[name] == nil && h.shouldReport(name, b) {
			id := parseInstanceID(name)
			survey.Stations = append(survey.Stations, SurveyedStation{Site: id.describe(), Kind: h.kindAt(id), Code: h.codeAt(id), Failure: b.cause})
			survey.Links = append(survey.Links, h.closedSubscriptions(id)...)
		}
	}

	for _, sub := range h.openSubscriptions() {
		if sub.followsOtherBuild() {
			continue
		}

		described := sub.describe()
		if port, ok := sub.sink.(portSink); ok {
			if instances[port.instance.instanceID.name()] != port.instance {
				continue // the instance has just started or stopped
			}
			described.To = port.instance.instanceID.describe()
		}

		survey.Links = append(survey.Links, described)
	}

	return survey
}

func (s instanceID) describe() Site {
	return Site{Node: s.node, Part: s.part, Parts: s.parts, Local: s.local}
}

func (s *operatorInstance) describe() SurveyedStation {
	surveyed := SurveyedStation{Site: s.instanceID.describe(), Kind: s.host.kindAt(s.instanceID), Code: s.host.codeAt(s.instanceID)}
	if isClosed(s.ready) {
		surveyed.Ready, surveyed.Counted, surveyed.Elements = true, s.source == nil, s.counts.elements.Load()
	}
	return surveyed
}

func (sub *subscription) describe() SurveyedLink {
	upstream, _ := sub.upstream() // without an owner there is no address
	described := SurveyedLink{
		ID: sub.sender + sub.id, From: parseInstanceID(sub.node).describe(), Silo: upstream.Addr, Cut: sub.reachability.cutOff.Load(),
		Elements: sub.counts.elements.Load(), Delay: time.Duration(sub.counts.delay.Load()),
		Queued: sub.mailbox != nil && sub.mailbox.bytes.Load() > 0,
	}

	if age := sub.messenger.now().Sub(time.Unix(0, sub.upToDateAt.Load())); age > 2*sub.timing.heartbeat {
		described.Behind = age
	}

	return described
}

// closedSubscriptions returns the inputs that a failed operator had, so that it keeps its place in the graph.
func (h *Host) closedSubscriptions(id instanceID) (subscriptions []SurveyedLink) {
	info, _ := h.graph.Node(id.node)
	if h.plan.mergesParts(id) {
		info.Inputs = []string{id.node}
	}

	for _, input := range info.Inputs {
		for _, upstream := range h.plan.inputInstances(id, input) {
			addr := h.messenger.selfAddr()
			if !upstream.local {
				owner, _ := h.messenger.locate(h.target(upstream.name())) // without an owner there is no address
				addr = owner.Addr
			}

			subscriptions = append(subscriptions, SurveyedLink{From: upstream.describe(), To: id.describe(), Silo: addr})
		}
	}

	return subscriptions
}

func (h *Host) codeAt(id instanceID) uint64 {
	return cmp.Or(h.builds[id.node].Code, h.builds[id.node].Fingerprint)
}

func (h *Host) kindAt(id instanceID) string {
	switch info, _ := h.graph.Node(id.node); {
	case h.plan.mergesParts(id):
		return "gather"
	case len(info.Inputs) == 0:
		return "source"
	default:
		return info.Op
	}
}
