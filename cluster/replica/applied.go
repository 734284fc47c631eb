package replica

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// All nodes apply the deltas of one replicated log, so these usually need not be sent. The host reports them by Applied. They wait in
// a queue here, while the neighbours report their positions in that log in their acknowledgements. At each Tick, tickApplied
// drops the deltas that all neighbours have. After half of Config.Retry it sends the others to the neighbours that lack them.

// Delta is the change that the replicated log, which all nodes apply, makes to a variable at a position.
type Delta struct {
	Pos   uint64
	Key   wire.ID
	Bytes []byte
}

// logProgress is how far a node is in the replicated log. The node has every delta up to pos, except that it may lack the deltas of a kind
// for which it has skipped a delta (see Omitted), up to the position of that omission.
type logProgress struct {
	pos     uint64
	omitted []omission // one for each kind at most
}

//pb:options before=c.first
type omission struct {
	kind string `pb:"1,put=c.put,get=c.get,type=uint64"`
	pos  uint64 `pb:"3"`
}

func (r *logProgress) omit(in Omitted) {
	if i := slices.IndexFunc(r.omitted, func(o omission) bool { return o.kind == in.Kind }); i >= 0 {
		r.omitted[i].pos = max(r.omitted[i].pos, in.Pos)
		return
	}
	r.omitted = append(r.omitted, omission{in.Kind, in.Pos})
}

func (r *logProgress) has(d Delta) bool {
	return d.Pos <= r.pos && !slices.ContainsFunc(r.omitted, func(o omission) bool { return d.Pos <= o.pos && o.kind == d.Key.Kind() })
}

// hasAll reports whether the node has all the given deltas, which are in the order of the log. It may return false although the
// node has them.
func (r *logProgress) hasAll(deltas []Delta) bool {
	return deltas[len(deltas)-1].Pos <= r.pos && !slices.ContainsFunc(r.omitted, func(o omission) bool { return deltas[0].Pos <= o.pos })
}

// appliedQueue holds the deltas that wait for the neighbours to reach them, oldest first.
type appliedQueue struct {
	fifo[applied]
	bytes int
}

// applied holds the deltas of one Applied input.
type applied struct {
	deltas []Delta
	bytes  int
	since  time.Duration
}

func (m *Machine) onApplied(deltas []Delta) {
	if len(deltas) == 0 {
		return
	}

	a := applied{deltas: deltas, since: m.now}
	for _, d := range deltas {
		a.bytes += frame{key: d.Key, delta: d.Bytes}.size()
	}

	m.logProgress.pos = max(m.logProgress.pos, deltas[len(deltas)-1].Pos)
	m.applied.push(a)

	// Deltas do not wait if the queue is full, or if the setting tuning.Values.SendLate is off.
	for m.applied.bytes += a.bytes; m.applied.bytes > m.cfg.Window || m.applied.len() > 0 && !tuning.Get().SendLate; {
		m.releaseApplied()
	}
}

// tickApplied reports this node's position to the neighbours, and sends them the deltas that they have not reached in time.
func (m *Machine) tickApplied() {
	for _, p := range m.sortedPeers {
		// Acknowledgements carry the position in the replicated log, and reportedPos is the position in the last one.
		p.ackDue = p.ackDue || p.reportedPos != m.logProgress.pos
	}

	for m.applied.len() > 0 {
		if a := m.applied.first(); m.now-a.since < m.cfg.Retry/announceDivisor && !m.reachedByAll(a.deltas) {
			return
		}
		m.releaseApplied()
	}
}

func (m *Machine) reachedByAll(deltas []Delta) bool {
	return !slices.ContainsFunc(m.sortedPeers, func(p *peer) bool { return !p.logProgress.hasAll(deltas) })
}

// releaseApplied ends the wait of the oldest deltas. It forwards them to the neighbours that lack them. They are marked as
// redundant, because those neighbours usually get them from the log too, so they may wait to be batched.
func (m *Machine) releaseApplied() {
	a := m.applied.pop()
	m.applied.bytes -= a.bytes
	if m.reachedByAll(a.deltas) {
		return
	}

	var holders []machine.NodeID
	for _, d := range a.deltas {
		holders = holders[:0]
		for _, p := range m.sortedPeers {
			if p.logProgress.has(d) {
				holders = append(holders, p.id)
			}
		}

		if len(holders) == len(m.sortedPeers) || len(d.Bytes) == 0 {
			continue
		}

		if e := m.entry(d.Key, m.cfg.Self); e != nil {
			// disseminate skips the neighbours in otherHolders. true marks the delta as redundant.
			m.disseminate(unloggedNovelty{entry: e, novelty: d.Bytes, from: m.cfg.Self, otherHolders: holders}, true)
		}
	}
}
