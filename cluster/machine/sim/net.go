package sim

import (
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// Link is one direction of a connection.
type Link struct{ From, To machine.NodeID }

// Quality overrides the Config's delay, loss and duplication for one link.
type Quality struct {
	MinDelay, MaxDelay time.Duration
	Loss, Duplicate    float64
}

// linkState holds how a link differs from the default. Cuts and the partition are tracked separately, because a new partition
// replaces the old one but leaves the cuts in place.
type linkState struct {
	cut         bool
	partitioned bool
	quality     *Quality
}

// SetLink sets the quality of one direction of a link.
func (s *Sim[M]) SetLink(from, to machine.NodeID, q Quality) { s.link(Link{from, to}).quality = &q }

// CutOneWay drops all messages from one node to another until Heal or Mend is called. The other direction is not affected.
func (s *Sim[M]) CutOneWay(from, to machine.NodeID) {
	s.link(Link{from, to}).cut = true
	s.trace.add(traceEntry[M]{at: s.now, action: "cut", from: from, to: to})
}

// Cut drops all messages between two nodes until Heal or Mend is called.
func (s *Sim[M]) Cut(a, b machine.NodeID) {
	s.CutOneWay(a, b)
	s.CutOneWay(b, a)
}

// Mend restores the link between two nodes, in both directions.
func (s *Sim[M]) Mend(a, b machine.NodeID) {
	for _, l := range []Link{{a, b}, {b, a}} {
		if st := s.links[l]; st != nil {
			st.cut = false
			st.partitioned = false
		}
	}

	s.trace.add(traceEntry[M]{at: s.now, action: "mend", from: a, to: b})
}

// Partition cuts every link between nodes of different groups; the nodes that are not listed form one more group. It replaces the
// previous partition.
func (s *Sim[M]) Partition(groups ...[]machine.NodeID) {
	group := map[machine.NodeID]int{}
	for i, g := range groups {
		for _, id := range g {
			group[id] = i + 1
		}
	}

	for _, st := range s.links {
		st.partitioned = false
	}

	for _, a := range s.order {
		for _, b := range s.order {
			if group[a] != group[b] {
				s.link(Link{a, b}).partitioned = true
			}
		}
	}

	s.Notef("partition %v", groups)
}

// Heal ends all cuts and the partition.
func (s *Sim[M]) Heal() {
	for _, st := range s.links {
		st.cut = false
		st.partitioned = false
	}
	s.Notef("heal")
}

func (s *Sim[M]) link(l Link) *linkState {
	st := s.links[l]
	if st == nil {
		st = &linkState{}
		s.links[l] = st
	}

	return st
}

func (s *Sim[M]) isCut(l Link) bool {
	st := s.links[l]
	return st != nil && (st.cut || st.partitioned)
}

// send schedules the arrival of a message, unless it is omitted, cut or lost. Sim.run checks for a cut again when it
// arrives. A duplicate may take up to three times the longest delay.
func (s *Sim[M]) send(from, to machine.NodeID, m M) {
	l := Link{from, to}
	n := s.node(to)
	typ := s.cfg.Type(m)
	s.counts.recordSend(l, typ, s.cfg.Size(m))

	// deliveryRand decides the message's loss, delay and duplication. In a recorded run it is seeded for this message alone.
	deliveryRand := s.rand
	index := None
	if s.history != nil {
		var omitted bool
		index, deliveryRand, omitted = s.history.send(s.seed, s.now, l, typ, m)
		if omitted {
			s.drop(l, m, "omitted")
			return
		}
	}

	q := Quality{s.cfg.MinDelay, s.cfg.MaxDelay, s.cfg.Loss, s.cfg.Duplicate}
	if st := s.links[l]; st != nil && st.quality != nil {
		q = *st.quality
	}

	if s.isCut(l) {
		s.drop(l, m, "cut")
		return
	}

	if q.Loss > 0 && deliveryRand.Float64() < q.Loss {
		s.drop(l, m, "lost")
		return
	}

	s.schedule(event[M]{
		at:           s.now + randomBetween(deliveryRand, q.MinDelay, q.MaxDelay),
		node:         n,
		isMessage:    true,
		from:         from,
		msg:          m,
		messageIndex: int32(index),
	})
	if q.Duplicate > 0 && deliveryRand.Float64() < q.Duplicate {
		s.counts.duplicated++
		s.schedule(event[M]{
			at:           s.now + randomBetween(deliveryRand, q.MinDelay, 3*q.MaxDelay),
			node:         n,
			isMessage:    true,
			from:         from,
			msg:          m,
			messageIndex: int32(index),
		})
	}
}

func (s *Sim[M]) drop(l Link, m M, reason string) {
	s.counts.lost++
	s.trace.add(traceEntry[M]{at: s.now, action: "drop", from: l.From, to: l.To, msg: m, isMessage: true, text: reason})
}
