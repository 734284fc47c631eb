package spanning

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file builds a reliable, ordered channel from frames that may be lost, duplicated or reordered. Each Link has one channel.
// Write queues a record (one message of the package's user), and send emits frames for a window of 64 segments. receive reads a
// frame: it drops the segments that the peer acknowledges, and returns the records that are complete. At each tick, markDue marks
// lost segments for retransmission.

const (
	// MaxRecord is the maximum size of a record, such as a batch of changes or a digest of a state, in bytes.
	MaxRecord = 64 << 20
	// MaxFrame is the maximum size of a frame, in bytes.
	MaxFrame = maxSegment + 7*binary.MaxVarintLen64

	maxSegment = 32 << 10
	window     = 64 // segments in flight: one for each bit of frame.outOfOrder
	// resendTicks is the number of ticks after which a segment counts as lost. The peer acknowledges at its own tick, up to a
	// period later.
	resendTicks = 2
	stuckTicks  = 16
	maxBacklog  = 3 * MaxRecord // enough for a digest, the first batch of changes, and the records that are queued behind them
)

// epoch identifies one end of a channel until its next reset. Each new epoch of a node is greater than its previous one. The zero
// epoch means "not known".
type epoch struct {
	incarnation machine.Incarnation
	number      uint64
}

func (e epoch) compare(o epoch) int {
	return cmp.Or(cmp.Compare(e.incarnation, o.incarnation), cmp.Compare(e.number, o.number))
}

// frame is what crosses a link: varints in this order, then the segment. A frame without a segment ends after outOfOrder.
type frame struct {
	from, to   epoch
	received   uint64 // segments that have arrived without a gap
	outOfOrder uint64 // bit i: the segment received+i has arrived too
	number     uint64 // of the segment, from 0
	segment    []byte
}

func (f frame) encode() []byte {
	b := make([]byte, 0, len(f.segment)+16)
	for _, n := range [...]uint64{uint64(f.from.incarnation), f.from.number, uint64(f.to.incarnation), f.to.number, f.received, f.outOfOrder} {
		b = binary.AppendUvarint(b, n)
	}

	if len(f.segment) == 0 {
		return b
	}

	return append(binary.AppendUvarint(b, f.number), f.segment...)
}

func decodeFrame(b []byte) (f frame, err error) {
	r := reader{b: b}
	f.from = epoch{machine.Incarnation(r.uint()), r.uint()}
	f.to = epoch{machine.Incarnation(r.uint()), r.uint()}
	f.received = r.uint()
	f.outOfOrder = r.uint()

	if len(r.b) > 0 {
		f.number = r.uint()
		f.segment = r.b
	}

	if r.bad || f.from.number == 0 || len(f.segment) > maxSegment {
		return frame{}, fmt.Errorf("%w: %d bytes are not a frame", ErrMalformed, len(b))
	}

	return f, nil
}

// reader reads varints. After an error it returns zeros.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) uint() uint64 {
	n, size := binary.Uvarint(r.b)
	if size <= 0 {
		r.b = nil
		r.bad = true
		return 0
	}

	r.b = r.b[size:]
	return n
}

// segment is a piece of the stream that the peer has not acknowledged.
type segment struct {
	bytes   []byte
	entries int
	sealed  bool   // it has been sent, so it cannot grow
	sent    bool   // false again when it counts as lost
	arrived bool   // the peer has it, but lacks an earlier segment
	sentAt  uint64 // the tick at which it was last sent
}

// channel carries records in order and exactly once, by selective repeat. A record is its length, its kind and its body. The
// stream of records is cut into segments. A channel lasts for one pair of epochs. Nothing is written to it before the epoch of
// the peer is known.
type channel struct {
	localEpoch, peerEpoch epoch

	queue      []segment
	first      uint64 // the number of queue[0]
	backlog    int    // bytes in queue
	progressAt uint64 // the last tick at which the queue was empty or became shorter

	received   uint64
	outOfOrder map[uint64][]byte
	partial    []byte // the start of a record
	ackPending bool   // an acknowledgement has yet to be sent to the peer
	ackUrgent  bool   // that acknowledgement must not wait for the next tick
}

// WriteLarge is like Write, but returns ErrTooLarge if the body exceeds MaxRecord.
func (c *channel) WriteLarge(kind byte, body []byte, entries int) error {
	if len(body) > MaxRecord {
		return ErrTooLarge
	}
	c.Write(kind, body, entries)
	return nil
}

// Write queues a record. entries is the number of data items in the record, as the caller counts them, and is used only for
// statistics.
func (c *channel) Write(kind byte, body []byte, entries int) {
	var head [binary.MaxVarintLen64 + 1]byte
	c.put(append(binary.AppendUvarint(head[:0], uint64(len(body)+1)), kind))
	c.put(body)
	c.queue[len(c.queue)-1].entries += entries
}

func (c *channel) put(b []byte) {
	c.backlog += len(b)
	for len(b) > 0 {
		if n := len(c.queue); n == 0 || c.queue[n-1].sealed || len(c.queue[n-1].bytes) == maxSegment {
			c.queue = append(c.queue, segment{})
		}

		last := &c.queue[len(c.queue)-1]
		n := min(len(b), maxSegment-len(last.bytes))
		last.bytes = append(last.bytes, b[:n]...)
		b = b[n:]
	}
}

// markDue marks what is to be sent at a tick: lost segments, and the acknowledgement.
//
// A large backlog may just be slow, and retransmitting it would clog the link. So with a large backlog, a segment counts as lost
// only when a later segment has arrived. If the peer acknowledges nothing, the last segment of the window is retransmitted as a
// probe.
func (c *channel) markDue(now uint64) {
	c.ackUrgent = c.ackPending
	small := c.backlog <= maxSegment
	silent := now-c.progressAt >= resendTicks
	overtaken := false
	last := min(window, len(c.queue)) - 1
	for i := last; i >= 0; i-- {
		s := &c.queue[i]
		probe := silent && i == last
		if now-s.sentAt >= resendTicks && (small || overtaken || probe) {
			s.sent = false
		}

		overtaken = overtaken || s.arrived
	}
}

// isStuck reports whether the peer acknowledges too little. It is called at each tick.
func (c *channel) isStuck(now uint64) bool {
	if len(c.queue) == 0 {
		c.progressAt = now
	}
	return now-c.progressAt > stuckTicks || c.backlog > maxBacklog
}

// send emits a frame for each segment that may be sent now, or one for an urgent acknowledgement.
func (c *channel) send(now uint64, emit func(frame []byte, entries int)) {
	f := frame{from: c.localEpoch, to: c.peerEpoch, received: c.received}
	for number := range c.outOfOrder {
		f.outOfOrder |= 1 << (number - c.received)
	}

	for i := range c.queue[:min(window, len(c.queue))] {
		if s := &c.queue[i]; !s.sent && !s.arrived {
			s.sealed = true
			s.sent = true
			s.sentAt = now
			f.number = c.first + uint64(i)
			f.segment = s.bytes
			emit(f.encode(), s.entries)
			c.ackPending = false
			c.ackUrgent = false
		}
	}

	if c.ackUrgent {
		emit(f.encode(), 0)
		c.ackPending = false
		c.ackUrgent = false
	}
}

// receive reads a frame of the peer's current epoch, and returns the records that it completes. No record is empty. Segments
// before c.received are duplicates, and later segments wait in c.outOfOrder. Each segment is acknowledged, even a duplicate, because
// the last acknowledgement may have been lost.
func (c *channel) receive(f frame, now uint64) (records [][]byte, err error) {
	if f.to != c.localEpoch { // the next frame tells the peer of this epoch
		c.ackPending = true
		return nil, nil
	}

	if err := c.acknowledge(f, now); err != nil || len(f.segment) == 0 {
		return nil, err
	}

	c.ackPending = true
	c.ackUrgent = c.ackUrgent || len(f.segment) == maxSegment // more segments may be waiting for space in the window
	if f.number < c.received || f.number-c.received >= window {
		return nil, nil
	}

	if f.number > c.received {
		if c.outOfOrder == nil {
			c.outOfOrder = map[uint64][]byte{}
		}
		c.outOfOrder[f.number] = f.segment
		return nil, nil
	}

	for next := f.segment; next != nil; next = c.outOfOrder[c.received] {
		delete(c.outOfOrder, c.received)
		c.partial = append(c.partial, next...)
		c.received++
	}

	return c.extractRecords()
}

func (c *channel) acknowledge(f frame, now uint64) error {
	if f.received < c.first {
		return nil
	}

	n := f.received - c.first
	if n > uint64(len(c.queue)) || n > 0 && !c.queue[n-1].sealed {
		return fmt.Errorf("%w: it acknowledges what was not sent", ErrMalformed)
	}

	for _, s := range c.queue[:n] {
		c.backlog -= len(s.bytes)
		c.progressAt = now
	}

	c.queue = slices.Delete(c.queue, 0, int(n))
	c.first = f.received

	for i := range c.queue[:min(window, len(c.queue))] {
		if s := &c.queue[i]; s.sealed && f.outOfOrder>>i&1 == 1 {
			s.arrived = true
		}
	}

	return nil
}

// extractRecords removes the complete records from the start of the stream.
func (c *channel) extractRecords() (records [][]byte, err error) {
	for len(c.partial) > 0 {
		size, head := binary.Uvarint(c.partial)
		if head < 0 || head > 0 && (size == 0 || size > MaxRecord+1) {
			return nil, fmt.Errorf("%w: a record of %d bytes", ErrMalformed, size)
		}

		end := head + int(size)
		if head == 0 || len(c.partial) < end {
			return records, nil
		}

		records = append(records, c.partial[head:end:end])
		c.partial = c.partial[end:]
	}

	c.partial = nil
	return records, nil
}
