package actor

import (
	"encoding/binary"
	"runtime"
	"sync/atomic"
)

// The writer of a link (link.go) on all channels but Bulk. Only the link's goroutine calls it. It takes the link's whole
// queue at once, encodes up to batchBytes of it into one buffer, and writes that with one call.

const (
	// batchBytes is how much is written at a time: long beside a system call,
	// short beside what a kernel buffers, so that pings are not late.
	batchBytes = 64 << 10
	// keptBytes is the largest buffer that a connection keeps for its next batch.
	keptBytes = 2 * batchBytes
	// keptQueue is the same for a queue, in envelopes.
	keptQueue = 2048
)

// streamWriter writes to one connection of a channel other than Bulk: all that
// waits, in order, as few times as it can. Nobody waits for a batch to become
// larger: it is what came while the one before was being written, and what the
// goroutines that can run now add to it.
type streamWriter struct {
	link  *link
	conn  *watched
	who   identity
	wrote *atomic.Bool // an envelope may have been written
	taken []outgoing   // from the queue
	next  int          // of taken
	buf   []byte
	held  int // bytes of the queue that are in buf
}

func newStreamWriter(l *link, conn *watched, who identity, wrote *atomic.Bool, hello outgoing) *streamWriter {
	w := &streamWriter{link: l, conn: conn, who: who, wrote: wrote}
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

// fill encodes a batch of what was taken.
func (w *streamWriter) fill() {
	for w.next < len(w.taken) && len(w.buf) < batchBytes {
		o := &w.taken[w.next]
		w.next++
		size := o.queued()
		wrong := o.wrong(w.link.addr, &w.who)
		switch {
		case wrong != nil:
			w.link.written(size)
			w.link.tcp.node.refuse(*o, wrong)
		case !o.begin(): // its caller has given up
			w.link.written(size)
		default:
			w.held += size
			w.append(o.env)
			o.sent()
		}

		*o = outgoing{}
	}
}

// done says that buf has been written.
func (w *streamWriter) done() {
	w.link.written(w.held)
	w.held = 0
	w.buf = w.buf[:0]
	if cap(w.buf) > keptBytes {
		w.buf = nil
	}
}

// take takes all envelopes from the link's queue. The queue gets the slice of the last batch to reuse.
func (w *streamWriter) take() {
	spare := w.taken[:0]
	if cap(spare) > keptQueue {
		spare = nil
	}

	w.link.mu.Lock()
	w.taken = w.link.waiting
	w.next = 0
	w.link.waiting = spare
	w.link.mu.Unlock()
}

// rest frees the writer's buffers, and the link's queue too if that is empty.
func (w *streamWriter) rest() {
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
	at := len(w.buf)
	w.buf = putEnvelope(appendHead(w.buf, frameWhole, 0, 0), env)
	binary.BigEndian.PutUint32(w.buf[at+5:], uint32(len(w.buf)-at-frameHead))
}

// pending gives the envelopes that were not begun back to the queue, for the next connection. It returns the queue's bytes
// that are in buf. link.mu is held.
func (w *streamWriter) pending() int {
	left := w.taken[w.next:]
	if len(left) > 0 {
		w.link.waiting = append(left[:len(left):len(left)], w.link.waiting...)
	}

	w.taken = nil
	w.next = 0
	return w.held
}
