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
	done chan struct{} // closed when the read loop has ended

	mu        sync.Mutex
	lastID    int
	pending   map[int]chan message
	listeners map[string]func(message) // by session; they must not block
}

// message is a reply to a command, or an event.
type message struct {
	ID        int
	SessionID string
	Method    string
	Params    json.RawMessage
	Result    json.RawMessage
	Error     *ProtocolError
}

// ProtocolError is an error that the browser returns for a command.
type ProtocolError struct {
	Code    int
	Message string
}

func (e *ProtocolError) Error() string { return e.Message }

func newDevtools(in io.ReadCloser, out io.WriteCloser) *devtools {
	d := &devtools{in: in, out: out, done: make(chan struct{}), pending: map[int]chan message{}, listeners: map[string]func(message){}}
	go d.read() // runs until close is called or the browser exits
	return d
}

func (d *devtools) read() {
	defer close(d.done)

	for r := bufio.NewReader(d.in); ; {
		b, err := r.ReadBytes(0)
		var m message
		if err != nil || json.Unmarshal(b[:len(b)-1], &m) != nil {
			return
		}

		d.mu.Lock()
		reply := d.pending[m.ID]
		listener := d.listeners[m.SessionID]
		d.mu.Unlock()

		if reply != nil {
			reply <- m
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
	reply := make(chan message, 1) // buffered, so that the read loop never blocks
	d.mu.Lock()
	d.lastID++
	id := d.lastID
	d.pending[id] = reply
	d.mu.Unlock()

	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.pending, id)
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
	if _, err := d.out.Write(append(b, 0)); err != nil { // os.File serializes concurrent writes
		return fmt.Errorf("%s: %w", method, ErrGone)
	}

	select {
	case m := <-reply:
		if m.Error != nil {
			return fmt.Errorf("%s: %w", method, m.Error)
		}
		if result == nil {
			return nil
		}

		return json.Unmarshal(m.Result, result)
	case <-d.done:
		return fmt.Errorf("%s: %w", method, ErrGone)
	case <-ctx.Done():
		return fmt.Errorf("%s: %w", method, ctx.Err())
	}
}

func (d *devtools) close() {
	_ = d.out.Close()
	_ = d.in.Close()
	<-d.done
}
