package replica

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Delta is what the log that all nodes apply does to a variable at a position.
type Delta struct {
	Pos   uint64
	Key   wire.ID
	Bytes []byte
}

// reach is how far a node is in that log. It has taken every delta up to pos, except for those of a kind up to its omission.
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

// hasAll is has of some deltas in their order. It may be false although the node has them.
func (r *reach) hasAll(all []Delta) bool {
	return all[len(all)-1].Pos <= r.pos && !slices.ContainsFunc(r.omitted, func(o omission) bool { return all[0].Pos <= o.pos })
}

// appliedLately is the deltas that wait for the neighbours to reach them, oldest first.
type appliedLately struct {
	fifo[applied]
	bytes int
}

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
	for m.applied.bytes += a.bytes; m.applied.bytes > m.cfg.Window || m.applied.len() > 0 && !tuning.Get().SendLate; {
		m.releaseApplied()
	}
}

// tendApplied tells the neighbours how far this node is, and sends them what they have not reached in time.
func (m *Machine) tendApplied() {
	for _, p := range m.order {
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

// releaseApplied ends the wait of the oldest deltas. They are spare novelties for those who lack them.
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
			m.spread(logging{entry: e, novelty: d.Bytes, from: m.cfg.Self, also: have}, true)
		}
	}
}
