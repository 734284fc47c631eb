package overlay

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file watches the links of an overlay. Every reportHeartbeats heartbeats, each node sends its links to its monitors (report),
// and a node that is a monitor runs a scan. A scan builds a Snapshot of the latest reports, and analyses it (snapshot.go). It
// raises an Alert for each problem that has persisted, orders links that repair it, and keeps the snapshot if it is new.

const (
	reportHeartbeats = 3       // the interval between reports, and between the monitor's scans
	silentScans      = 4       // the scans without a report after which a node counts as silent
	alertScans       = 3       // the scans that a problem must persist, because reports are from different moments and links change
	forgetScans      = 200     // the scans after which a silent node is forgotten
	maxWatched       = 1 << 20 // the limit of nodes and links in the current reports, and separately in all snapshots
	maxRepairs       = 64      // per scan
)

type monitor struct {
	m         *Machine
	cfg       MonitorConfig
	nodes     map[machine.NodeID]*receivedReport
	size      int       // the nodes and links in all reports
	open      []finding // the problems of the last scan
	snapshots []Snapshot
}

// receivedReport is a node's last report, and when it arrived.
type receivedReport struct {
	Report
	at time.Duration
}

// finding is a problem, and the number of scans for which it has lasted.
type finding struct {
	Problem
	scans int
}

func newMonitor(m *Machine, cfg MonitorConfig) *monitor {
	cfg.Snapshots = cmp.Or(cfg.Snapshots, 64)
	return &monitor{m: m, cfg: cfg, nodes: map[machine.NodeID]*receivedReport{}}
}

// report tells the monitors which nodes this node hears from, including those on links that are not up yet.
func (m *Machine) report() {
	if len(m.monitors) == 0 && m.monitor == nil {
		return
	}

	msg := Message{Kind: KindReport, Client: m.cfg.Client}
	for _, l := range m.everybody.links {
		msg.Peers = append(msg.Peers, Peer{ID: l.ID})
	}

	for _, p := range m.monitors {
		m.send(p, msg)
	}

	if m.monitor != nil {
		m.monitor.onReport(m.self, &msg)
		m.monitor.scan()
	}
}

// onReport replaces a node's report. A report with Force means that the node leaves.
func (o *monitor) onReport(from Peer, msg *Message) {
	o.forget(from.ID)
	if msg.Force || o.size+1+len(msg.Peers) > maxWatched {
		return
	}

	links := make([]Peer, len(msg.Peers))
	for i, p := range msg.Peers {
		links[i].ID = p.ID
	}

	slices.SortFunc(links, byID)
	o.nodes[from.ID] = &receivedReport{Report{from, msg.Client, links}, o.m.now}
	o.size += 1 + len(links)
}

func (o *monitor) forget(id machine.NodeID) {
	if w := o.nodes[id]; w != nil {
		o.size -= 1 + len(w.Links)
		delete(o.nodes, id)
	}
}

func (o *monitor) scan() {
	m := o.m
	snapshot := Snapshot{At: m.now}
	var silent []Problem
	for _, id := range slices.Sorted(maps.Keys(o.nodes)) {
		switch w := o.nodes[id]; {
		case m.now-w.at > m.inHeartbeats(forgetScans*reportHeartbeats):
			o.forget(id)
		case m.now-w.at > m.inHeartbeats(silentScans*reportHeartbeats):
			silent = append(silent, Problem{Trouble: Silent, Node: w.Peer})
		default:
			snapshot.Nodes = append(snapshot.Nodes, w.Report)
		}
	}

	problems, components := snapshot.analyse()
	snapshot.Problems = o.alert(append(problems, silent...))
	if !o.cfg.AlertOnly {
		o.repair(snapshot.Problems, components)
	}

	o.keepSnapshot(snapshot)
}

// alert raises and ends alerts, and returns the problems that have persisted. A problem is the same from scan to scan even if its
// Size changes. The first loop removes the current problems from the map scans, so those that remain there have ended.
func (o *monitor) alert(problems []Problem) (persistent []Problem) {
	key := func(p Problem) Problem {
		p.Size = 0
		return p
	}

	scans := make(map[Problem]int, len(o.open))
	for _, f := range o.open {
		scans[key(f.Problem)] = f.scans
	}

	open := make([]finding, len(problems))
	for i, p := range problems {
		open[i] = finding{p, scans[key(p)]}
		delete(scans, key(p))

		// Only scans with fresh reports count, because the last report of a node that has died proves nothing about its links.
		if p.Trouble == Silent || o.fresh(p.Node) && o.fresh(p.Other) {
			open[i].scans++
			if open[i].scans == alertScans {
				o.m.emit(Alert{Problem: p})
			}
		}

		if open[i].scans >= alertScans {
			persistent = append(persistent, p)
		}
	}

	for _, f := range o.open {
		if scans[key(f.Problem)] >= alertScans {
			o.m.emit(Alert{f.Problem, true})
		}
	}

	o.open = open
	return persistent
}

// fresh reports whether a node has reported since about the last scan. It is also true of an unknown node, such as the zero Peer.
func (o *monitor) fresh(p Peer) bool {
	w := o.nodes[p.ID]
	return w == nil || o.m.now-w.at <= o.m.inHeartbeats(reportHeartbeats+1)
}

// repair orders a link from each component to the largest, and the missing half of each one-way link.
func (o *monitor) repair(problems []Problem, components [][]Report) {
	m := o.m
	for _, i := range m.rand.Perm(len(problems))[:min(len(problems), maxRepairs)] {
		switch p := problems[i]; p.Trouble {
		case OneWay:
			// Other does not hear Node, so Other lacks the link and has to ask.
			o.orderLink(p.Other, p.Node)
		case Isolated, Split:
			// The problem names the first node of its component, and components[0] is the largest.
			c := components[slices.IndexFunc(components, func(c []Report) bool { return c[0].ID == p.Node.ID })]
			a, b := o.choose(c), o.choose(components[0])
			if b.Client { // a client may have no address, so it has to ask
				a, b = b, a
			}
			if a.ID != b.ID && !b.Client {
				o.orderLink(a.Peer, b.Peer)
			}
		}
	}
}

// choose returns a random node of a component, preferring nodes that are not clients.
func (o *monitor) choose(component []Report) Report {
	start := o.m.rand.IntN(len(component))
	for i := range component {
		if r := component[(start+i)%len(component)]; !r.Client {
			return r
		}
	}

	return component[start]
}

func (o *monitor) orderLink(node, to Peer) {
	if node.ID == o.m.self.ID {
		o.m.everybody.request(to, true)
	} else {
		o.m.send(node, Message{Kind: KindRepair, Peer: to})
	}
}

// keepSnapshot stores a snapshot if it differs from the previous one.
func (o *monitor) keepSnapshot(s Snapshot) {
	if n := len(o.snapshots); n > 0 && slices.Equal(o.snapshots[n-1].Problems, s.Problems) &&
		slices.EqualFunc(o.snapshots[n-1].Nodes, s.Nodes, func(a, b Report) bool { return a.Peer == b.Peer && slices.Equal(a.Links, b.Links) }) {
		return
	}

	o.snapshots = append(o.snapshots, s)
	keepCount, size := 1, s.size()
	for ; keepCount < min(len(o.snapshots), o.cfg.Snapshots); keepCount++ {
		size += o.snapshots[len(o.snapshots)-1-keepCount].size()
		if size > maxWatched {
			break
		}
	}

	o.snapshots = slices.Delete(o.snapshots, 0, len(o.snapshots)-keepCount)
}

func (s Snapshot) size() int {
	n := len(s.Nodes) + len(s.Problems)
	for _, r := range s.Nodes {
		n += len(r.Links)
	}
	return n
}

// Snapshots is [Overlay.Snapshots]. Their contents are shared, and must not be changed.
func (m *Machine) Snapshots() []Snapshot {
	if m.monitor == nil {
		return nil
	}
	return slices.Clone(m.monitor.snapshots)
}
