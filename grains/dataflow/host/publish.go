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

// A publisher is the sending end of the subscriptions to one operator instance; subscription.go implements the other end. The
// instance calls emit with each change of its output. The publisher numbers the change, splits it into messages, and sends them to
// all subscribers without waiting. A subscriber that is new or has missed something calls subscribe, and gets recent changes or a
// snapshot.

// publisher represents an instance's output as a sequence of changes, and tracks its subscribers. It has no per-subscriber
// buffers: recent changes and snapshots are shared by all subscribers. Its only side effect is calling send, and the instance's
// lock guards it.
type publisher struct {
	node        string
	incarnation uint64
	limit       int // maximum size of one message in bytes
	timing      timing
	send        func(addr string, payload []byte)

	seq          uint64 // the sequence number of the last change
	frontier     frontiers
	failure      *wire.OperatorError // the failure of an operator upstream
	cutOff       bool                // an instance upstream is unreachable
	recent       []change            // the latest changes up to seq, limited by maxRecentBytes
	recentBytes  int
	heartbeatDue bool                     // the frontier or cutOff has changed since the last message
	lastSent     time.Time                // when something was last sent
	subscribers  map[subscriber]time.Time // when each subscriber was last heard from
	snapshots    map[uint64]*snapshot     // by the sequence number at which they were taken
}

// subscriber identifies one subscription of one Follower.
type subscriber struct {
	addr       string
	sender, id uint64
}

// snapshot is an output at one sequence number, split into pages.
type snapshot struct {
	pages    [][]byte
	frontier frontiers
	lastUsed time.Time
}

const (
	// maxParts is the maximum number of messages into which one change is split. A larger change is not sent: it is cheaper to
	// let each subscriber fetch at its own speed than to push it to all at once.
	maxParts = 32
	// maxSnapshots is how many snapshots are kept at a time. A subscriber that is still fetching an older one starts over.
	maxSnapshots = 4
	// maxRecentBytes limits the size of the recent changes. They are kept so that a lost message does not require a snapshot of
	// the whole output.
	maxRecentBytes = 1 << 20
)

// emit publishes batch as the next change. An empty batch only advances the frontier (the progress through the sources), which the
// next heartbeat reports.
func (p *publisher) emit(batch []byte, f frontiers, reset bool, now time.Time) {
	p.frontier = f
	if len(batch) == 0 {
		p.heartbeatDue = true
		return
	}

	m := message{Type: notifyChange, Node: p.node, Incarnation: p.incarnation, From: p.seq, To: p.seq + 1, Frontier: f, Reset: reset, Failure: p.failure}
	p.seq++
	p.remember(change{p.incarnation, m.From, m.To, batch, nil, reset})

	if len(p.subscribers) == 0 {
		return
	}

	chunks := slices.Collect(flow.SplitBatch(batch, maxBatchBytes(p.limit, p.node, f)))
	if len(chunks) > maxParts {
		p.sendHeartbeat(now) // subscribers detect the gap immediately
		return
	}

	for i, part := range chunks {
		m.Batch = part
		m.Part = uint64(i)
		m.Last = i == len(chunks)-1
		p.broadcast(&m)
	}

	p.heartbeatDue = false
	p.lastSent = now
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

// changesSince returns the changes after seq, combined into one. It returns nil if they are no longer kept, or do not fit in a
// message.
func (p *publisher) changesSince(seq uint64) *message {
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
	if err != nil || len(m.Batch) > maxBatchBytes(p.limit, p.node, p.frontier) {
		return nil
	}

	return m
}

// sendHeartbeat sends the current sequence number and frontier to all subscribers.
func (p *publisher) sendHeartbeat(now time.Time) {
	p.broadcast(&message{
		Type:        notifyChange,
		Node:        p.node,
		Incarnation: p.incarnation,
		From:        p.seq,
		To:          p.seq,
		Frontier:    p.frontier,
		Last:        true,
		Failure:     p.failure,
	})
	p.heartbeatDue = false
	p.lastSent = now
}

// broadcast sends m to all subscribers. It encodes m once, and appends each subscriber's id as field 3, message.Subscription.
func (p *publisher) broadcast(m *message) {
	m.Cut = p.cutOff
	body := m.append(nil)
	for s := range p.subscribers {
		p.send(s.addr, wire.AppendUint(slices.Clip(body), 3, s.id))
	}
}

// announceEnd informs the subscribers that there is no longer an output. They then resubscribe, and receive the reason.
func (p *publisher) announceEnd() {
	p.broadcast(&message{Type: notifyUnknown, Node: p.node, Incarnation: p.incarnation})
}

// tick sends heartbeats, and drops silent subscribers and unused snapshots.
func (p *publisher) tick(now time.Time) {
	maps.DeleteFunc(p.subscribers, func(_ subscriber, lastContact time.Time) bool { return now.Sub(lastContact) > p.timing.expire })
	maps.DeleteFunc(p.snapshots, func(_ uint64, s *snapshot) bool { return now.Sub(s.lastUsed) > p.timing.expire })
	if len(p.subscribers) > 0 && (p.heartbeatDue || now.Sub(p.lastSent) >= p.timing.heartbeat) {
		p.sendHeartbeat(now)
	}
}

// maxSubscribers is the maximum number of subscribers of one instance.
const maxSubscribers = 1 << 16

// subscribe adds s, which has the output of the given incarnation up to seq, and returns the answer for it. takeSnapshot creates
// a snapshot, in batches of at most limit bytes.
func (p *publisher) subscribe(s subscriber, incarnation, seq uint64, takeSnapshot func(limit int) iter.Seq[[]byte], now time.Time) *message {
	if _, known := p.subscribers[s]; !known && len(p.subscribers) >= maxSubscribers {
		return refusal("the operator has too many subscribers")
	}

	p.subscribers[s] = now
	m := p.catchUpAnswer(s, incarnation, seq, takeSnapshot, now)
	m.Failure = p.failure

	return m
}

// catchUpAnswer returns the cheapest answer that brings a subscriber up to date: a confirmation that it lacks nothing, the
// changes since seq, or the first page of a snapshot.
func (p *publisher) catchUpAnswer(s subscriber, incarnation, seq uint64, takeSnapshot func(limit int) iter.Seq[[]byte], now time.Time) *message {
	if incarnation == p.incarnation && seq == p.seq {
		return &message{Type: answerCurrent, Incarnation: incarnation, To: seq, Frontier: p.frontier}
	}

	if incarnation == p.incarnation {
		if m := p.changesSince(seq); m != nil {
			return m
		}
	}

	if p.snapshots[p.seq] == nil {
		for len(p.snapshots) >= maxSnapshots {
			delete(p.snapshots, slices.Min(slices.Collect(maps.Keys(p.snapshots))))
		}
		limit := maxBatchBytes(p.limit, p.node, p.frontier)
		p.snapshots[p.seq] = &snapshot{slices.Collect(takeSnapshot(limit)), p.frontier, now}
	}

	return p.page(p.incarnation, p.seq, 0, now)
}

// page returns page n of the snapshot at seq.
func (p *publisher) page(incarnation, seq, n uint64, now time.Time) *message {
	s := p.snapshots[seq]
	if incarnation != p.incarnation || s == nil || n > 0 && n >= uint64(len(s.pages)) {
		return &message{Type: answerRefused, Text: "the snapshot is no longer kept: start over"}
	}

	s.lastUsed = now
	m := &message{Type: answerPage, Incarnation: incarnation, To: seq, Frontier: s.frontier, Part: n, Last: n+1 >= uint64(len(s.pages))}
	if len(s.pages) > 0 {
		m.Batch = s.pages[n]
	}

	return m
}
