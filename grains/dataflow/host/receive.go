package host

// A receiver puts the notifications of one subscription in order. They may be lost, be duplicated, or arrive while a snapshot is
// being fetched. Each change leads from one sequence number to the next, and a heartbeat repeats the current number. The receiver
// accepts a change only if it starts at the sequence number that the subscription's consumer, its sink, has reached. A higher
// number indicates a gap, after which the subscription resubscribes.

// change is one change of an instance's output, reassembled from its messages. It leads from one sequence number to another.
type change struct {
	incarnation, from, to uint64
	batch                 []byte // nil in a heartbeat
	frontier              frontiers
	reset                 bool
}

// receiver decides which changes are applied, and when a snapshot is needed. It does no I/O: its subscription holds the lock and
// sends the requests. While it is not synced, it buffers a bounded number of changes, to apply them after the snapshot.
type receiver struct {
	incarnation, seq uint64 // the state that the sink has reached; both are 0 before the first snapshot
	frontier         frontiers
	invalid          bool     // a change could not be applied, so the sink's state does not match seq
	synced           bool     // changes are applied as they arrive; false while a request to subscribe is in progress
	buffered         []change // the changes that arrived while the receiver was not synced
	bufferedBytes    int
	parts            assembler
}

// These limit receiver.buffered. If a limit is exceeded, the changes are dropped, and the subscription later detects the gap.
const (
	maxBuffered      = 4096
	maxBufferedBytes = 16 << 20
)

// receive handles one message from the upstream instance, and returns the change to apply now, or nil. gap is true if a change is
// missing, so that the subscriber must resubscribe.
func (r *receiver) receive(m *message) (apply *change, gap bool) {
	c, complete := r.parts.add(m)
	if !complete {
		return nil, false
	}

	if !r.synced {
		r.buffer(c)
		return nil, false
	}

	return r.accept(c)
}

func (r *receiver) buffer(c change) {
	if len(r.buffered) >= maxBuffered || r.bufferedBytes+len(c.batch) > maxBufferedBytes {
		r.buffered = nil
		r.bufferedBytes = 0
	}

	r.buffered = append(r.buffered, c)
	r.bufferedBytes += len(c.batch)
}

// accept decides whether c is applied. The receiver must be synced.
func (r *receiver) accept(c change) (apply *change, gap bool) {
	switch {
	case c.incarnation != r.incarnation:
		// It is from an instance that the subscription has left. A restarted instance would not know this subscriber.
		return nil, false
	case c.from == c.to && c.to == r.seq:
		// A heartbeat at the current sequence number. It may advance the frontier.
		if c.frontier.behind(r.frontier) {
			return nil, false // a newer heartbeat has overtaken this one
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

	// Something between r.seq and c.from is missing. Buffer the change, because it may directly follow the data that the subscription
	// will fetch.
	r.unsync()
	if c.from != c.to {
		r.buffer(c)
	}

	return nil, true
}

// unsync marks the receiver as waiting for the answer to a subscription, and clears its buffer.
func (r *receiver) unsync() {
	r.synced = false
	r.buffered = nil
	r.bufferedBytes = 0
}

// invalidate records that only a full snapshot can repair the sink.
func (r *receiver) invalidate() { r.invalid = true }

// markSynced records that the sink now has the output of the given incarnation at the given sequence number.
func (r *receiver) markSynced(incarnation, seq uint64, f frontiers) {
	r.incarnation = incarnation
	r.seq = seq
	r.frontier = f
	r.synced = true
	r.invalid = false
}

// nextBuffered returns the next buffered change that must be applied after the snapshot. gap has the same meaning as in receive.
func (r *receiver) nextBuffered() (apply *change, gap bool) {
	for r.synced && len(r.buffered) > 0 {
		c := r.buffered[0]
		r.buffered = r.buffered[1:]
		r.bufferedBytes -= len(c.batch)
		apply, gap = r.accept(c)
		if apply != nil || gap {
			return apply, gap
		}
	}

	r.buffered = nil
	return nil, false
}

// assembler reassembles one change from its parts.
type assembler struct {
	partial change
	next    uint64 // the number of the next expected part; 0 if no change is being assembled
}

// add adds one part, and returns the change if m completes it.
func (p *assembler) add(m *message) (c change, complete bool) {
	if m.Part == 0 {
		p.partial = change{m.Incarnation, m.From, m.To, m.Batch, m.Frontier, m.Reset}
	} else {
		same := p.partial.incarnation == m.Incarnation && p.partial.from == m.From && p.partial.to == m.To
		if p.next != m.Part || !same || len(p.partial.batch)+len(m.Batch) > maxBufferedBytes {
			*p = assembler{} // the next change or heartbeat reveals the gap
			return change{}, false
		}

		p.partial.batch = append(p.partial.batch[:len(p.partial.batch):len(p.partial.batch)], m.Batch...)
	}

	if !m.Last {
		p.next = m.Part + 1
		return change{}, false
	}

	c = p.partial
	*p = assembler{}
	return c, true
}
