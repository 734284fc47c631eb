package host

import (
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A publisher is the sending end of the subscriptions to one instance; link.go has the other end. The instance calls emit
// with each change of its output. The publisher numbers the change, splits it into messages, and sends those to all
// subscribers without waiting. A subscriber that is new or has missed something calls subscribe, and gets recent changes or
// a snapshot.

// publisher is an instance's output as a sequence of changes, with its subscribers. It buffers nothing for a single
// subscriber. It keeps recent changes and snapshots for all of them. Its only side effect is send, and the instance's lock
// guards it.
type publisher struct {
	node        string
	incarnation uint64
	limit       int // most bytes of one message
	timing      timing
	send        func(addr string, payload []byte)

	seq         uint64 // the number of the last change
	frontier    frontiers
	failure     *wire.OperatorError // of an operator upstream
	cutOff      bool                // an instance upstream is out of reach
	recent      []change            // the last ones up to seq, within maxRecentBytes
	recentBytes int
	untold      bool                     // the frontier has advanced since anything was sent
	told        time.Time                // when something was last sent
	subscribers map[subscriber]time.Time // when it was heard last
	snapshots   map[uint64]*snapshot     // by the number they were taken at
}

// subscriber names one link of one Follower.
type subscriber struct {
	addr       string
	sender, id uint64
}

// snapshot is an output at one number of the sequence, in pages.
type snapshot struct {
	pages    [][]byte
	frontier frontiers
	used     time.Time
}

const (
	// maxParts bounds the messages of one change. A larger change is not sent: it is cheaper to let each subscriber fetch at
	// its own speed than to push it to all at once.
	maxParts = 32
	// maxSnapshots are kept at a time; a subscriber that still fetches an older one begins again.
	maxSnapshots = 4
	// maxRecentBytes of changes are kept, so that a lost message does not cost a snapshot of the whole output.
	maxRecentBytes = 1 << 20
)

// emit publishes batch as the next change. An empty batch only moves the frontier, which the next heartbeat tells.
func (p *publisher) emit(batch []byte, f frontiers, reset bool, now time.Time) {
	p.frontier = f
	if len(batch) == 0 {
		p.untold = true
		return
	}

	m := message{Type: tellChange, Node: p.node, Incarnation: p.incarnation, From: p.seq, To: p.seq + 1, Frontier: f, Reset: reset, Failure: p.failure}
	p.seq++
	p.remember(change{p.incarnation, m.From, m.To, batch, nil, reset})

	if len(p.subscribers) == 0 {
		return
	}

	pieces := slices.Collect(flow.SplitBatch(batch, room(p.limit, p.node, f)))
	if len(pieces) > maxParts {
		p.beat(now) // shows the gap at once
		return
	}

	for i, part := range pieces {
		m.Batch = part
		m.Part = uint64(i)
		m.Last = i == len(pieces)-1
		p.tell(&m)
	}

	p.untold = false
	p.told = now
}

func (p *publisher) remember(c change) {
	p.recent = append(p.recent, c)
	p.recentBytes += len(c.batch)
	for p.recentBytes > maxRecentBytes {
		p.recentBytes -= len(p.recent[0].batch)
		p.recent[0] = change{}
		p.recent = p.recent[1:]
	}
}

// since returns what came after seq as one change, nil when that is not kept or does not fit in a message.
func (p *publisher) since(seq uint64) *message {
	if len(p.recent) == 0 || seq < p.recent[0].from || seq >= p.seq {
		return nil
	}

	m := &message{Type: answerChange, Incarnation: p.incarnation, From: seq, To: p.seq, Frontier: p.frontier}
	var batches [][]byte
	for _, c := range p.recent[seq-p.recent[0].from:] {
		batches = append(batches, c.batch)
		m.Reset = m.Reset || c.reset
	}

	var err error
	m.Batch, err = follow.Sum(batches)
	if err != nil || len(m.Batch) > room(p.limit, p.node, p.frontier) {
		return nil
	}

	return m
}

// beat tells subscribers where the output is.
func (p *publisher) beat(now time.Time) {
	p.tell(&message{Type: tellChange, Node: p.node, Incarnation: p.incarnation, From: p.seq, To: p.seq, Frontier: p.frontier, Last: true, Failure: p.failure})
	p.untold = false
	p.told = now
}

// tell sends m to all subscribers. It encodes m once, and appends each subscriber's id as field 3, message.Subscription.
func (p *publisher) tell(m *message) {
	m.Cut = p.cutOff
	body := m.append(nil)
	for s := range p.subscribers {
		p.send(s.addr, wire.AppendUint(slices.Clip(body), 3, s.id))
	}
}

// forget lets the subscribers know that there is no output any more: they ask again, and are told why.
func (p *publisher) forget() {
	p.tell(&message{Type: tellUnknown, Node: p.node, Incarnation: p.incarnation})
}

// tick sends heartbeats, and forgets subscribers that are silent and snapshots that nobody fetches.
func (p *publisher) tick(now time.Time) {
	maps.DeleteFunc(p.subscribers, func(_ subscriber, heard time.Time) bool { return now.Sub(heard) > p.timing.expire })
	maps.DeleteFunc(p.snapshots, func(_ uint64, s *snapshot) bool { return now.Sub(s.used) > p.timing.expire })
	if len(p.subscribers) > 0 && (p.untold || now.Sub(p.told) >= p.timing.beat) {
		p.beat(now)
	}
}

// maxSubscribers is how many an instance may have.
const maxSubscribers = 1 << 16

// subscribe adds s, which has the output of that incarnation up to seq, and answers it. take makes a snapshot, in batches of
// at most limit bytes.
func (p *publisher) subscribe(s subscriber, incarnation, seq uint64, take func(limit int) iter.Seq[[]byte], now time.Time) *message {
	if _, known := p.subscribers[s]; !known && len(p.subscribers) >= maxSubscribers {
		return refusal("the operator has too many subscribers")
	}

	p.subscribers[s] = now
	m := p.current(s, incarnation, seq, take, now)
	m.Failure = p.failure

	return m
}

// current returns the cheapest answer that brings a subscriber up to date: that it lacks nothing, the changes since seq, or
// the first page of a snapshot.
func (p *publisher) current(s subscriber, incarnation, seq uint64, take func(limit int) iter.Seq[[]byte], now time.Time) *message {
	if incarnation == p.incarnation && seq == p.seq {
		return &message{Type: answerCurrent, Incarnation: incarnation, To: seq, Frontier: p.frontier}
	}

	if incarnation == p.incarnation {
		if m := p.since(seq); m != nil {
			return m
		}
	}

	if p.snapshots[p.seq] == nil {
		for len(p.snapshots) >= maxSnapshots {
			delete(p.snapshots, slices.Min(slices.Collect(maps.Keys(p.snapshots))))
		}
		limit := room(p.limit, p.node, p.frontier)
		p.snapshots[p.seq] = &snapshot{slices.Collect(take(limit)), p.frontier, now}
	}

	return p.page(p.incarnation, p.seq, 0, now)
}

// page is a page of the snapshot at seq.
func (p *publisher) page(incarnation, seq, n uint64, now time.Time) *message {
	s := p.snapshots[seq]
	if incarnation != p.incarnation || s == nil || n > 0 && n >= uint64(len(s.pages)) {
		return &message{Type: answerRefused, Text: "the snapshot is no longer kept: begin again"}
	}

	s.used = now
	m := &message{Type: answerPage, Incarnation: incarnation, To: seq, Frontier: s.frontier, Part: n, Last: n+1 >= uint64(len(s.pages))}
	if len(s.pages) > 0 {
		m.Batch = s.pages[n]
	}

	return m
}
