package actor

import (
	"encoding/binary"
	"errors"
	"sync/atomic"
	"time"
)

// This is the sending side of the Bulk channel. A link (link.go) is the send queue and the connection to one address. Its goroutine
// drives a bulkWriter, and incoming.go reads what it writes.
//
// On the Bulk channel, each envelope is one transfer. A transfer starts with a begin frame, which contains the size of the
// payload (uvarint), the size of the envelope without its payload (uvarint), that part of the envelope, and the first bytes of
// the payload. Data frames with the remaining bytes follow, or an abort frame. A frame's number is the id of its transfer.
//
// A few transfers are interleaved round-robin, one chunk at a time, so that a small transfer does not wait for a large one. The
// others wait in a queue that is bounded in bytes. Only the chunks of the interleaved transfers are in flight: data that the
// receiver has not read blocks the writer and nothing else. The receiver either reserves memory for a whole transfer before it
// accepts the first byte, or refuses the transfer. It never stops reading.
const (
	// chunkBytes is how much one transfer sends at a time. Writing a chunk takes little time compared with an operating system's
	// time slice, and a long time compared with the overhead of a system call.
	chunkBytes = 64 << 10
	// maxActiveTransfers is how many transfers are interleaved on a connection.
	maxActiveTransfers = 4
	// maxHeader bounds the size of an envelope without its payload.
	maxHeader = envelopeOverhead + maxAddr
)

// transfer is an envelope that is being written.
type transfer struct {
	outgoing
	id   uint32
	head []byte // the unwritten part of the begin frame's header
	rest []byte // the unwritten part of the payload
	size int
}

// bulkWriter writes to one connection of the Bulk channel.
type bulkWriter struct {
	link   *link
	conn   *watchedConn
	peerID identity
	wrote  *atomic.Bool // an envelope may have been written
	active []*transfer  // the interleaved transfers, in round-robin order
	lastID uint32
	buf    []byte
}

func newBulkWriter(l *link, conn *watchedConn, peerID identity, wrote *atomic.Bool, hello outgoing) *bulkWriter {
	w := &bulkWriter{link: l, conn: conn, peerID: peerID, wrote: wrote}
	w.active = append(w.active, w.begin(hello))
	return w
}

var errAborted = errors.New("the transfer was aborted")

// write writes one frame of the next transfer in round-robin order.
func (w *bulkWriter) write() (more bool, err error) {
	w.admit()
	if len(w.active) == 0 {
		return false, nil
	}

	t := w.active[0]
	more, err = w.step(t)
	if err != nil {
		return false, err
	}

	copy(w.active, w.active[1:])
	last := len(w.active) - 1
	w.active[last] = t

	if !more {
		w.active[last] = nil
		w.active = w.active[:last]
		w.link.releaseBytes(t.size)
	}

	return true, nil
}

// pending returns how many of the link's queued bytes belong to the active transfers, which are lost with the connection.
func (w *bulkWriter) pending() (bytes int) {
	for _, t := range w.active {
		bytes += t.size
	}
	return bytes
}

// releaseBuffers frees the writer's buffer while the connection is idle.
func (w *bulkWriter) releaseBuffers() { w.buf = nil }

// admit moves envelopes from the link's queue to the active transfers, up to maxActiveTransfers. It refuses envelopes that are
// meant for a different node than the one reached, and drops envelopes whose caller has given up.
func (w *bulkWriter) admit() {
	l := w.link
	for len(w.active) < maxActiveTransfers {
		l.mu.Lock()
		if len(l.waiting) == 0 {
			l.mu.Unlock()
			return
		}
		o := l.waiting[0]
		l.waiting[0] = outgoing{}
		l.waiting = l.waiting[1:]
		l.mu.Unlock()

		size := o.queuedBytes()
		if mismatch := o.checkDestination(l.addr, &w.peerID); mismatch != nil {
			l.releaseBytes(size)
			l.tcp.node.refuse(o, mismatch)
			continue
		}

		if !o.begin() {
			l.releaseBytes(size)
			continue
		}

		w.wrote.Store(true)
		t := w.begin(o)
		t.size = size
		w.active = append(w.active, t)
	}
}

// begin creates a transfer for o, and encodes the part of its begin frame that precedes the payload.
func (w *bulkWriter) begin(o outgoing) *transfer {
	w.lastID++
	t := &transfer{outgoing: o, id: w.lastID, rest: o.env.Payload}
	var bare Envelope
	o.env.copyHeader(&bare)
	head := putEnvelope(nil, &bare)
	t.head = binary.AppendUvarint(nil, uint64(len(t.rest)))
	t.head = binary.AppendUvarint(t.head, uint64(len(head)))
	t.head = append(t.head, head...)

	return t
}

// step writes the next frame of t, after waiting for the node's rate limit. more reports whether t has further frames.
func (w *bulkWriter) step(t *transfer) (more bool, err error) {
	kind := frameData
	if t.head != nil {
		kind = frameBegin
	}

	if t.call != nil && t.call.finished.Load() { // the caller has given up, or already has its result
		if kind == frameBegin {
			return false, nil
		}
		return false, w.writeFrame(frameAbort, t.id, nil, nil)
	}

	n := min(len(t.rest), chunkBytes)

	// The receiver closes a silent connection, so a long wait is split into intervals of pingInterval, with pings between them.
	for wait := w.link.tcp.bulkLimiter.take(n, time.Now()); wait > 0; wait -= pingInterval {
		timer := time.NewTimer(min(wait, pingInterval))
		select {
		case <-timer.C:
		case <-w.conn.done:
			timer.Stop()
			return false, errAborted
		}

		if wait > pingInterval { // tell the receiver that this node is slow but alive
			if err := w.link.ping(w.conn); err != nil {
				return false, err
			}
		}
	}

	err = w.writeFrame(kind, t.id, t.head, t.rest[:n])
	t.head = nil
	t.rest = t.rest[n:]

	return len(t.rest) > 0, err
}

func (w *bulkWriter) writeFrame(kind byte, number uint32, head, data []byte) error {
	if w.buf == nil {
		w.buf = make([]byte, 0, frameHeader+chunkBytes+maxHeader)
	}

	b := appendHeader(w.buf[:0], kind, number, uint32(len(head)+len(data)))
	b = append(append(b, head...), data...)
	_, err := w.conn.Write(b)

	return err
}
