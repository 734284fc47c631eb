package session

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Each class, which is a priority level, has a queue of messages. Request and Notify wait while their queue is full; answers never
// wait. The writer is a goroutine that runs only while something is queued. It fills each frame from the most urgent class down,
// so an urgent message overtakes the rest of a large one. A request that is abandoned before its first chunk is sent is withdrawn,
// and has definitely not run.

// queueBytes is how much may wait in one class before senders wait. A message of any size fits into an empty queue.
const queueBytes = 256 << 10

// message is a message that waits to be written. Session.mu guards it.
type message struct {
	header
	data      []byte // what has not been written
	cost      int    // the bytes that it counts for in its queue
	begun     bool   // the writer has taken its first chunk
	done      bool   // the writer has taken all of it
	withdrawn bool   // its caller has given up before it was begun
	refusal   bool   // it answers a request whose handler was not started
	next      *message
}

type queue struct {
	first, last *message
	bytes       int
	notFull     chan struct{} // closed when the queue is no longer full; nil if nobody waits
}

// request is a request of this side that waits for its answer.
type request struct {
	message  message
	answered chan struct{}
	answer   []byte
	err      error
}

func (r *request) finish(answer []byte, err error) {
	r.answer = answer
	r.err = err
	close(r.answered)
}

// Request sends b and waits for the answer, which the caller may keep. It returns the handler's error, or one that is
// wire.ErrNotExecuted if the handler definitely did not run, or one that is wire.ErrUnknown. It does not keep b.
func (s *Session) Request(ctx context.Context, service Service, class Class, b []byte) ([]byte, error) {
	r := &request{answered: make(chan struct{})}
	m := &r.message
	m.header, m.data = header{kind: kindRequest, class: class, service: service}, bytes.Clone(b)

	if err := s.lockWhenNotFull(ctx, class); err != nil {
		return nil, err
	}

	if deadline, ok := ctx.Deadline(); ok {
		m.timeout = uint64(max(time.Until(deadline), 0)/time.Millisecond) + 1
	}

	s.lastID++
	m.id = s.lastID
	s.waiting[m.id] = r
	s.push(m)
	s.mu.Unlock()

	select {
	case <-r.answered:
	case <-ctx.Done():
		s.abandon(r, ctx.Err())
	}

	return r.answer, r.err
}

// abandon finishes a request whose caller is no longer waiting.
func (s *Session) abandon(r *request, cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	m := &r.message
	if s.waiting[m.id] == nil { // It has just been finished.
		return
	}

	delete(s.waiting, m.id)
	if !m.begun {
		m.withdrawn = true
		m.data = nil
		r.finish(nil, fmt.Errorf("%w before the request was sent: %w", cause, wire.ErrNotExecuted))
		return
	}

	// A request that has begun must be sent whole. The cancel has the class Control, unless the request is still in its
	// queue.
	cancel := &message{header: header{kind: kindCancel, id: m.id}}
	if !m.done { // It must not overtake its request.
		cancel.class = m.class
	}

	s.push(cancel)
	r.finish(nil, fmt.Errorf("%w before the answer came: %w", cause, wire.ErrUnknown))
}

// Notify queues b, and waits while the queue of the class is full. Its errors are wire.ErrNotExecuted. It does not
// keep b. Nothing reports whether a notification arrived before the session ended.
func (s *Session) Notify(ctx context.Context, service Service, class Class, b []byte) error {
	if meter := s.config.Meter; meter != nil {
		s.await(ctx, meter.Sends(len(b)))
	}

	m := &message{header: header{kind: kindNotify, class: class, service: service}, data: bytes.Clone(b)}
	if err := s.lockWhenNotFull(ctx, class); err != nil {
		return err
	}
	defer s.mu.Unlock()

	s.push(m)
	return nil
}

// lockWhenNotFull waits until the queue of a class is not full. It holds mu if it returns nil.
func (s *Session) lockWhenNotFull(ctx context.Context, class Class) error {
	if class >= numClasses {
		return fmt.Errorf("there is no class %d: %w", class, wire.ErrNotExecuted)
	}

	for ctx.Err() == nil {
		s.mu.Lock()
		q := &s.queues[class]
		if s.ended {
			s.mu.Unlock()
			return notSentError(context.Cause(s.ctx))
		}

		if q.bytes < queueBytes {
			return nil
		}

		if q.notFull == nil {
			q.notFull = make(chan struct{})
		}

		notFull := q.notFull
		s.mu.Unlock()

		select {
		case <-notFull:
		case <-ctx.Done():
		case <-s.ctx.Done():
		}
	}

	return fmt.Errorf("%w before the message was sent: %w", ctx.Err(), wire.ErrNotExecuted)
}

// push queues a message, even if the queue is full. The caller holds mu.
func (s *Session) push(m *message) {
	if s.ended {
		return
	}

	const overhead = 100 // of a message in memory
	m.size, m.cost = uint64(len(m.data)), len(m.data)+overhead
	q := &s.queues[m.class]
	q.bytes += m.cost

	if q.first == nil {
		q.first = m
	} else {
		q.last.next = m
	}

	q.last = m
	s.wake()
}

// pop takes the first message out of a queue. The caller holds mu.
func (s *Session) pop(q *queue) {
	m := q.first
	q.first = m.next
	if q.first == nil {
		q.last = nil
	}

	m.next = nil
	m.data = nil
	m.done = true
	q.bytes -= m.cost
	if q.bytes < queueBytes && q.notFull != nil {
		close(q.notFull)
		q.notFull = nil
	}

	switch {
	case m.refusal:
		s.releaseRefusals(1)
	case m.kind == kindAnswer || m.kind == kindFailure:
		delete(s.serving, m.id)
		s.servingBytes -= int(m.size)
		s.releaseAnswers(int(m.size))
	}
}

// wake starts the writer unless it is running. The caller holds mu.
func (s *Session) wake() {
	if s.started && !s.writing {
		s.writing = true
		go s.write()
	}
}

var frameBuffers = sync.Pool{New: func() any { return new([MaxFrame]byte) }}

// write writes frames until the queues are empty.
func (s *Session) write() {
	buffer := frameBuffers.Get().(*[MaxFrame]byte)
	defer frameBuffers.Put(buffer)

	for {
		s.mu.Lock()
		frame := s.fill(buffer[:0])
		ended := s.ended
		s.writing = len(frame) > 0
		s.mu.Unlock()

		if len(frame) == 0 {
			if ended {
				s.closeConn()
			}
			return
		}

		if err := s.conn.Write(s.ioCtx, frame); err != nil {
			s.handleConnError(err)
			return
		}

		s.sent.Add(uint64(len(frame)))
	}
}

// handleConnError ends the session because its connection has failed.
func (s *Session) handleConnError(err error) {
	s.end(fmt.Errorf("the connection was lost: %v", err), nil)
	s.closeConn()
}

// fill builds the next frame, from the most urgent messages that wait. The caller holds mu.
func (s *Session) fill(frame []byte) []byte {
	if m := s.urgent; m != nil {
		frame = appendChunk(frame, m.header, m.data)
		s.urgent = nil
	}

	for class := range s.queues {
		for q := &s.queues[class]; q.first != nil; s.pop(q) {
			m := q.first
			available := MaxFrame - len(frame) - maxHeader
			if m.withdrawn {
				continue
			}
			if available <= 0 {
				return frame
			}

			h := m.header
			n := min(available, len(m.data))
			if m.begun {
				h.kind = kindMore
			}

			frame = appendChunk(frame, h, m.data[:n])
			m.data = m.data[n:]
			m.begun = true

			if len(m.data) > 0 {
				return frame
			}
		}
	}

	return frame
}
