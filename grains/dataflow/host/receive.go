package host

// A receiver puts the notifications of one link in order. They may be lost, come twice, or come while a snapshot is being
// fetched. Each change leads from one sequence number to the next, and a heartbeat repeats the present number. The receiver
// lets a change through only if it starts at the number that the sink has. A later number is a gap, after which the link
// subscribes again.

// change is one change of an instance's output, put together from its messages. It leads from one sequence number to
// another.
type change struct {
	incarnation, from, to uint64
	batch                 []byte // nil in a heartbeat
	frontier              frontiers
	reset                 bool
}

// receiver decides which changes are applied, and when a snapshot is needed. It does no I/O: its link holds the lock and
// sends the requests. While it is not synced, it keeps a bounded number of changes, to apply them after the snapshot.
type receiver struct {
	incarnation, seq uint64 // what the sink has; 0, 0 before the first snapshot
	frontier         frontiers
	spoiled          bool     // a change could not be applied, so the sink's state does not match seq
	synced           bool     // changes are applied as they come; false while the link subscribes
	ahead            []change // those that came while it was not synced
	aheadBytes       int
	parts            parts
}

// These bound receiver.ahead. Beyond them the changes are dropped, and the link later finds the gap.
const (
	maxAhead      = 4096
	maxAheadBytes = 16 << 20
)

// take takes one message of the upstream and returns the change that is to be applied now, nil for none.
// gap says that a snapshot is needed from now on.
func (r *receiver) take(m *message) (apply *change, gap bool) {
	c, whole := r.parts.add(m)
	if !whole {
		return nil, false
	}

	if !r.synced {
		r.keep(c)
		return nil, false
	}

	return r.next(c)
}

func (r *receiver) keep(c change) {
	if len(r.ahead) >= maxAhead || r.aheadBytes+len(c.batch) > maxAheadBytes {
		r.ahead = nil
		r.aheadBytes = 0
	}

	r.ahead = append(r.ahead, c)
	r.aheadBytes += len(c.batch)
}

// next decides on c while synced.
func (r *receiver) next(c change) (apply *change, gap bool) {
	switch {
	case c.incarnation != r.incarnation:
		// It is from an instance that the link has left. A restarted instance would not know this subscriber.
		return nil, false
	case c.from == c.to && c.to == r.seq:
		// A heartbeat at the present number. It may move the frontier.
		if c.frontier.behind(r.frontier) {
			return nil, false // a newer heartbeat has come before this one
		}
		r.frontier = c.frontier
		return &c, false
	case c.to <= r.seq:
		// The sink has it already.
		return nil, false
	case c.from == r.seq:
		r.seq = c.to
		r.frontier = c.frontier
		return &c, false
	}

	// Something between r.seq and c.from is missing. A change is kept, because it may follow what the link will fetch.
	r.unsync()
	if c.from != c.to {
		r.keep(c)
	}

	return nil, true
}

// unsync says that a snapshot is asked for.
func (r *receiver) unsync() {
	r.synced = false
	r.ahead = nil
	r.aheadBytes = 0
}

// forget says that only a whole snapshot will do.
func (r *receiver) forget() { r.spoiled = true }

// snapshot notes that the sink now has the output of that incarnation at that sequence number.
func (r *receiver) snapshot(incarnation, seq uint64, f frontiers) {
	r.incarnation = incarnation
	r.seq = seq
	r.frontier = f
	r.synced = true
	r.spoiled = false
}

// kept returns the next of the changes that came before the snapshot and are to be applied after it. gap is as in take.
func (r *receiver) kept() (apply *change, gap bool) {
	for r.synced && len(r.ahead) > 0 {
		c := r.ahead[0]
		r.ahead = r.ahead[1:]
		r.aheadBytes -= len(c.batch)
		apply, gap = r.next(c)
		if apply != nil || gap {
			return apply, gap
		}
	}

	r.ahead = nil
	return nil, false
}

// parts puts the parts of one change together.
type parts struct {
	of   change
	next uint64 // part that is awaited, 0 when none is under way
}

// add returns the change that m completes.
func (p *parts) add(m *message) (c change, whole bool) {
	if m.Part == 0 {
		p.of = change{m.Incarnation, m.From, m.To, m.Batch, m.Frontier, m.Reset}
	} else {
		same := p.of.incarnation == m.Incarnation && p.of.from == m.From && p.of.to == m.To
		if p.next != m.Part || !same || len(p.of.batch)+len(m.Batch) > maxAheadBytes {
			*p = parts{} // the change after it shows the gap, or a heartbeat
			return change{}, false
		}

		p.of.batch = append(p.of.batch[:len(p.of.batch):len(p.of.batch)], m.Batch...)
	}

	if !m.Last {
		p.next = m.Part + 1
		return change{}, false
	}

	c = p.of
	*p = parts{}
	return c, true
}
