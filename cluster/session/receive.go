package session

import (
	"context"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The reader is one goroutine, which Start launches. It reassembles messages and acts on each in order. It runs the handler of a
// notification itself, wakes the caller that waits for an answer, and starts a goroutine for a request. A request beyond the
// limits gets a refusal at once. Its handler never runs, so the other side may send it again.

// maxRefusals limits the refusals that are queued for a side that sends requests and reads nothing.
const maxRefusals = 1 << 14

// maxTimeout is the longest timeout that is accepted from the other side, in milliseconds. A longer one counts as none.
const maxTimeout = 1 << 40

// read reads frames until the connection ends.
func (s *Session) read() {
	a := assembler{limit: uint64(s.config.MaxMessage), budget: s.config.Budget}
	defer func() {
		for class := range a.open {
			a.drop(&a.open[class])
		}
	}()

	for {
		frame, err := s.conn.Read(s.ioCtx)
		if err != nil {
			s.handleConnError(err)
			return
		}

		s.received.Add(uint64(len(frame)))
		s.readerBusy.Store(true)
		err = a.readFrame(frame, s.deliver)
		s.readerBusy.Store(false)

		if err != nil {
			s.Close(err)
			return
		}
	}
}

// deliver acts on one message. An error ends the session.
func (s *Session) deliver(h header, data []byte) error {
	switch {
	case s.ctx.Err() != nil:
		return nil
	case h.kind == kindNotify:
		return s.notify(h, data)
	case h.kind == kindClose:
		s.end(closedBy(Reason(h.service), truncateDetail(string(data))), nil)
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	switch h.kind {
	case kindRequest:
		return s.admit(h, data)
	case kindAnswer, kindFailure:
		s.handleAnswer(h, data)
	case kindCancel:
		if cancel := s.serving[h.id]; cancel != nil {
			cancel()
		}
	case kindPing:
		s.sendUrgent(kindPong)
	}

	return nil
}

// closedBy returns the cause of a session that the other side has closed.
func closedBy(reason Reason, text string) error {
	switch {
	case reason != 0:
		return &Refused{reason, text}
	case text == "":
		return fmt.Errorf("%w by the other side", ErrClosed)
	}

	return fmt.Errorf("%w by the other side: %s", ErrClosed, text)
}

// checkSize returns an error if a message exceeded MaxMessage, and so arrived without its bytes.
func (s *Session) checkSize(h header) error {
	if h.size <= uint64(s.config.MaxMessage) {
		return nil
	}
	return fmt.Errorf("%d bytes, of %d at most: %w", h.size, s.config.MaxMessage, wire.ErrTooLarge)
}

func (s *Session) notify(h header, data []byte) (err error) {
	if err := s.checkSize(h); err != nil {
		return fmt.Errorf("a notification of %w", err)
	}
	if h.budgetErr != nil {
		return h.budgetErr
	}

	s.mu.Lock()
	handle := s.notifyHandlers[h.service]
	s.mu.Unlock()

	if handle == nil {
		return nil
	}

	defer func() {
		if v := recover(); v != nil {
			err = s.reportPanic(h.service, v)
		}
	}()

	return handle(data)
}

func (s *Session) reportPanic(service Service, v any) error {
	if s.config.Panicked != nil {
		s.config.Panicked(service, v, debug.Stack())
	}
	return fmt.Errorf("the handler of service %d panicked: %w", service, wire.ErrUnknown)
}

// handleAnswer finishes a request of this side. The caller holds mu.
func (s *Session) handleAnswer(h header, data []byte) {
	r := s.waiting[h.id]
	if r == nil { // Its caller has given up.
		return
	}

	delete(s.waiting, h.id)
	switch err := s.checkSize(h); {
	case err != nil:
		r.finish(nil, fmt.Errorf("an answer of %w: %w", err, wire.ErrUnknown))
	case h.budgetErr != nil:
		// WithoutFate removes the "not executed" from the text, because this request may have run.
		r.finish(nil, fmt.Errorf("there was no memory for the answer (%s): %w", wire.WithoutFate(h.budgetErr.Error()), wire.ErrUnknown))
	case h.kind == kindFailure:
		r.finish(nil, wire.DecodeError(data, nil))
	default:
		r.finish(data, nil)
	}
}

var errBusy = fmt.Errorf("the session has too many requests: %w", wire.ErrOverloaded)

// admit starts the handler of a request, or refuses it. The caller holds mu.
func (s *Session) admit(h header, data []byte) error {
	handle, refusal := s.handlers[h.service], s.checkSize(h)
	switch {
	case s.ended:
		return nil
	case s.serving[h.id] != nil:
		return fmt.Errorf("%w: two requests have the number %d", ErrProtocol, h.id)
	case refusal != nil:
		refusal = fmt.Errorf("a request of %w: %w", refusal, wire.ErrNotExecuted)
	case handle == nil:
		refusal = fmt.Errorf("the other side lacks service %d. Upgrade it: %w: %w", h.service, wire.ErrUnsupported, wire.ErrNotExecuted)
	case len(s.serving) >= s.config.MaxRequests || s.servingBytes+len(data) > 2*s.config.MaxMessage:
		refusal = errBusy
	case h.budgetErr != nil:
		refusal = h.budgetErr
	default:
		refusal = s.takeBudget(len(data) + smallAnswer)
	}

	if refusal != nil {
		if err := s.addRefusal(); err != nil {
			return err
		}
		s.push(&message{header: header{kind: kindFailure, class: h.class, id: h.id}, data: wire.AppendError(nil, refusal, nil), refusal: true})
		return nil
	}

	ctx, cancel := s.contextOf(h)
	s.serving[h.id] = cancel
	s.servingBytes += len(data)
	go s.serve(&requestContext{Context: ctx, session: s}, cancel, handle, h, data)

	return nil
}

func (s *Session) contextOf(h header) (context.Context, context.CancelFunc) {
	if h.timeout == 0 || h.timeout > maxTimeout {
		return context.WithCancel(s.ctx)
	}
	return context.WithTimeout(s.ctx, time.Duration(h.timeout)*time.Millisecond)
}

// serve runs a handler and queues its answer.
func (s *Session) serve(ctx *requestContext, cancel func(), handle func(context.Context, []byte) ([]byte, error), h header, data []byte) {
	answer := &message{header: header{kind: kindFailure, class: h.class, id: h.id}}
	returned := false
	defer func() {
		if !returned {
			answer.data = wire.AppendError(nil, s.reportPanic(h.service, recover()), nil)
		}

		cancel()
		s.mu.Lock()
		defer s.mu.Unlock()

		s.queueAnswer(ctx, int(h.size), answer)
	}()

	if b, err := handle(ctx, data); err != nil {
		answer.data = wire.AppendError(nil, err, nil)
		if s.config.Shown != nil {
			answer.data = s.config.Shown(answer.data) // redacts the error
		}
	} else {
		answer.kind, answer.data = kindAnswer, b
	}

	returned = true
}
