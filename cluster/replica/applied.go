package replica

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// All nodes apply the deltas of one common log, so these usually need not be sent. The host reports them by Applied. They
// wait in a queue here, while the neighbours say in their acknowledgements how far they are in that log. At each Tick,
// tendApplied drops the deltas that all neighbours have. After half of Config.Retry it sends the others to the neighbours
// that lack them.

// Delta is what the log that all nodes apply does to a variable at a position.
type Delta struct {
	Pos   uint64
	Key   wire.ID
	Bytes []byte
}

// reach is how far a node is in the common log. The node has every delta up to pos, except that it may lack the deltas of an
// omitted kind up to that omission's position.
type reach struct {
	pos     uint64
	omitted []omission // one for each kind at most
}

//pb:options before=c.first
type omission struct {
	kind string `pb:"1,put=c.put,get=c.get,type=uint64"`
	pos  uint64 `pb:"3"`
}

func (r *reach) omit(in Omitted) {
	if i := slices.IndexFunc(r.omitted, func(o omission) bool { return o.kind == in.Kind }); i >= 0 {
		r.omitted[i].pos = max(r.omitted[i].pos, in.Pos)
		return
	}
	r.omitted = append(r.omitted, omission{in.Kind, in.Pos})
}

func (r *reach) has(d Delta) bool {
	return d.Pos <= r.pos && !slices.ContainsFunc(r.omitted, func(o omission) bool { return d.Pos <= o.pos && o.kind == d.Key.Kind() })
}

// hasAll says whether the node has all of some deltas, which are in the order of the log. It may be false although the node
// has them.
func (r *reach) hasAll(all []Delta) bool {
	return all[len(all)-1].Pos <= r.pos && !slices.ContainsFunc(r.omitted, func(o omission) bool { return all[0].Pos <= o.pos })
}

// appliedQueue is the deltas that wait for the neighbours to reach them, oldest first.
type appliedQueue struct {
	fifo[applied]
	bytes int
}

// applied is the deltas of one Applied input.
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

	m.reach.pos = max(m.reach.pos, deltas[len(deltas)-1].Pos)
	m.applied.push(a)

	// Deltas do not wait if the queue is full, or if tuning has switched waiting off.
	for m.applied.bytes += a.bytes; m.applied.bytes > m.cfg.Window || m.applied.len() > 0 && !tuning.Get().SendLate; {
		m.releaseApplied()
	}
}

// tendApplied tells the neighbours how far this node is, and sends them what they have not reached in time.
func (m *Machine) tendApplied() {
	for _, p := range m.order {
		// The acknowledgement carries the reach, and told is the position that the last one had.
		p.ackDue = p.ackDue || p.told != m.reach.pos
	}

	for m.applied.len() > 0 {
		if a := m.applied.first(); m.now-a.since < m.cfg.Retry/holdPart && !m.reachedByAll(a.deltas) {
			return
		}
		m.releaseApplied()
	}
}

func (m *Machine) reachedByAll(deltas []Delta) bool {
	return !slices.ContainsFunc(m.order, func(p *peer) bool { return !p.reach.hasAll(deltas) })
}

// releaseApplied ends the wait of the oldest deltas. It spreads them as spare novelties to the neighbours that lack them.
func (m *Machine) releaseApplied() {
	a := m.applied.pop()
	m.applied.bytes -= a.bytes
	if m.reachedByAll(a.deltas) {
		return
	}

	var have []machine.NodeID
	for _, d := range a.deltas {
		have = have[:0]
		for _, p := range m.order {
			if p.reach.has(d) {
				have = append(have, p.id)
			}
		}

		if len(have) == len(m.order) || len(d.Bytes) == 0 {
			continue
		}

		if e := m.entry(d.Key, m.cfg.Self); e != nil {
			// spread skips the neighbours in also. true marks the novelty as spare.
			m.spread(logging{entry: e, novelty: d.Bytes, from: m.cfg.Self, also: have}, true)
		}
	}
}
