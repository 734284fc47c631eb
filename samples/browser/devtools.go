package browser

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync"
)

// devtools speaks the DevTools protocol: messages in JSON, each ended by a zero byte.
type devtools struct {
	in   io.ReadCloser
	out  io.WriteCloser
	gone chan struct{} // closed when nothing more is read

	mu        sync.Mutex
	last      int
	waiting   map[int]chan message
	listeners map[string]func(message) // by session; they must not block
}

// message is an answer, or an event.
type message struct {
	ID        int
	SessionID string
	Method    string
	Params    json.RawMessage
	Result    json.RawMessage
	Error     *ProtocolError
}

// ProtocolError is the browser's refusal of a command.
type ProtocolError struct {
	Code    int
	Message string
}

func (e *ProtocolError) Error() string { return e.Message }

func newDevtools(in io.ReadCloser, out io.WriteCloser) *devtools {
	d := &devtools{in: in, out: out, gone: make(chan struct{}), waiting: map[int]chan message{}, listeners: map[string]func(message){}}
	go d.read() // until close, or the end of the browser
	return d
}

func (d *devtools) read() {
	defer close(d.gone)

	for r := bufio.NewReader(d.in); ; {
		b, err := r.ReadBytes(0)
		var m message
		if err != nil || json.Unmarshal(b[:len(b)-1], &m) != nil {
			return
		}

		d.mu.Lock()
		answer := d.waiting[m.ID]
		listener := d.listeners[m.SessionID]
		d.mu.Unlock()

		if answer != nil {
			answer <- m
		} else if listener != nil {
			listener(m)
		}
	}
}

func (d *devtools) listen(session string, listener func(message)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.listeners[session] = listener
}

func (d *devtools) call(ctx context.Context, session, method string, params map[string]any, result any) error {
	answer := make(chan message, 1) // the reader never waits
	d.mu.Lock()
	d.last++
	id := d.last
	d.waiting[id] = answer
	d.mu.Unlock()

	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.waiting, id)
	}()

	command := map[string]any{"id": id, "method": method}
	if params != nil {
		command["params"] = params
	}
	if session != "" {
		command["sessionId"] = session
	}

	b, err := json.Marshal(command)
	if err != nil {
		return fmt.Errorf("%s: %w", method, err)
	}
	if _, err := d.out.Write(append(b, 0)); err != nil { // a file takes one Write at a time
		return fmt.Errorf("%s: %w", method, ErrGone)
	}

	select {
	case m := <-answer:
		if m.Error != nil {
			return fmt.Errorf("%s: %w", method, m.Error)
		}
		if result == nil {
			return nil
		}

		return json.Unmarshal(m.Result, result)
	case <-d.gone:
		return fmt.Errorf("%s: %w", method, ErrGone)
	case <-ctx.Done():
		return fmt.Errorf("%s: %w", method, ctx.Err())
	}
}

func (d *devtools) close() {
	_ = d.out.Close()
	_ = d.in.Close()
	<-d.gone
}
