package actor

import (
	"encoding/binary"
	"runtime"
	"sync/atomic"
)

// The writer of a link, which is the send queue and the connection to one address (link.go), on all channels but Bulk. Only the
// link's goroutine calls it. It takes the link's whole queue at once, encodes up to batchBytes of it into one buffer, and writes
// that with one call.

const (
	// batchBytes is how much is written at a time. It is large enough to amortize a system call, and small compared with the
	// kernel's buffer, so that pings are not delayed.
	batchBytes = 64 << 10
	// maxReusedBufferBytes is the largest buffer that a connection keeps for its next batch.
	maxReusedBufferBytes = 2 * batchBytes
	// maxReusedQueueLength is the largest queue capacity that a connection keeps, in envelopes.
	maxReusedQueueLength = 2048
)

// streamWriter writes to one connection of a channel other than Bulk. It writes all queued envelopes in order, with as few writes
// as possible. It never waits for a batch to grow: a batch consists of the envelopes that were queued during the previous write,
// plus any that currently runnable goroutines add.
type streamWriter struct {
	link          *link
	conn          *watchedConn
	peerID        identity
	wrote         *atomic.Bool // an envelope may have been written
	taken         []outgoing   // envelopes taken from the link's queue
	next          int          // the index of the next envelope in taken
	buf           []byte
	bufferedBytes int // bytes of the queue that are in buf
}

func newStreamWriter(l *link, conn *watchedConn, peerID identity, wrote *atomic.Bool, hello outgoing) *streamWriter {
	w := &streamWriter{link: l, conn: conn, peerID: peerID, wrote: wrote}
	w.append(hello.env)
	return w
}

// write writes one batch.
func (w *streamWriter) write() (more bool, err error) {
	if w.next == len(w.taken) && w.link.hasWaiting() {
		// Goroutines that can run now may add to the batch.
		runtime.Gosched()
		w.take()
	}

	w.fill()
	if len(w.buf) == 0 {
		return w.link.hasWaiting(), nil
	}

	w.wrote.Store(true)
	if _, err := w.conn.Write(w.buf); err != nil {
		return false, err
	}

	w.done()
	return true, nil
}

// fill encodes the next batch of the taken envelopes into buf.
func (w *streamWriter) fill() {
	for w.next < len(w.taken) && len(w.buf) < batchBytes {
		o := &w.taken[w.next]
		w.next++
		size := o.queuedBytes()
		mismatch := o.checkDestination(w.link.addr, &w.peerID)
		switch {
		case mismatch != nil:
			w.link.releaseBytes(size)
			w.link.tcp.node.refuse(*o, mismatch)
		case !o.begin(): // its caller has given up
			w.link.releaseBytes(size)
		default:
			w.bufferedBytes += size
			w.append(o.env)
			o.sent()
		}

		*o = outgoing{}
	}
}

// done is called after buf has been written.
func (w *streamWriter) done() {
	w.link.releaseBytes(w.bufferedBytes)
	w.bufferedBytes = 0
	w.buf = w.buf[:0]
	if cap(w.buf) > maxReusedBufferBytes {
		w.buf = nil
	}
}

// take takes all envelopes from the link's queue. The queue gets the slice of the last batch to reuse.
func (w *streamWriter) take() {
	reused := w.taken[:0]
	if cap(reused) > maxReusedQueueLength {
		reused = nil
	}

	w.link.mu.Lock()
	w.taken = w.link.waiting
	w.next = 0
	w.link.waiting = reused
	w.link.mu.Unlock()
}

// releaseBuffers frees the writer's buffers, and the link's queue too if that is empty.
func (w *streamWriter) releaseBuffers() {
	w.buf = nil
	w.taken = nil
	w.next = 0

	w.link.mu.Lock()
	if len(w.link.waiting) == 0 {
		w.link.waiting = nil
	}
	w.link.mu.Unlock()
}

func (w *streamWriter) append(env *Envelope) {
	start := len(w.buf)
	w.buf = putEnvelope(appendHeader(w.buf, frameWhole, 0, 0), env)
	binary.BigEndian.PutUint32(w.buf[start+5:], uint32(len(w.buf)-start-frameHeader))
}

// pending puts the envelopes that have not begun back into the queue, for the next connection. It returns how many of the link's
// queued bytes are in buf. link.mu is held.
func (w *streamWriter) pending() int {
	unsent := w.taken[w.next:]
	if len(unsent) > 0 {
		w.link.waiting = append(unsent[:len(unsent):len(unsent)], w.link.waiting...)
	}

	w.taken = nil
	w.next = 0
	return w.bufferedBytes
}
