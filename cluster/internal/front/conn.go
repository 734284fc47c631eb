package front

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements the server's side of the socket protocol in doc.go, without the socket itself. The transport passes each
// message to Receive, and gets the responses through ConnConfig.Send. Each request becomes a task. Writes to a variable, and
// watches of its value, go to that variable's queue (queue.go), and the writes of one connection run in order. Every other task
// gets its own goroutine.

// maxOpen limits the open requests and subscriptions of a connection.
const maxOpen = 1024

// requestBytes is the approximate memory that an open request uses, in addition to its message.
const requestBytes = 8 << 10

// ConnConfig configures a connection. Data and Send must be set.
type ConnConfig struct {
	Data *Data
	// Send sends a message. It is called by one goroutine at a time. It may block, and an error ends the connection.
	Send func(message []byte) error
	// Other serves all operations except those on variables and views, each on its own goroutine.
	Other func(context.Context, *Request, Emit) ([]byte, error)
	// Explain converts an error into a problem, the form in which a client receives it (RFC 9457). If it returns nil, the
	// package-level function Explain is used.
	Explain func(error) *Problem
	// Token receives the authentication token of each message whose op is "token". It must not block.
	Token func(token string)
	// Ended is called for each request that has ended, with its problem if it has failed.
	Ended func(*Request, *Problem)
	// Sessions serves the requests that have session tokens. If it is nil, their tokens are ignored.
	Sessions Sessions
}

// Sessions lets a client read its own writes of global variables (those replicated between regions) after it has moved to another
// region.
type Sessions interface {
	// Await waits until this region has the writes that the session tokens stand for.
	Await(ctx context.Context, tokens string) error
	// Token returns the session token for the answer to a request that has ended with err, or "".
	Token(ctx context.Context, r *Request, err error) string
}

// Conn serves the messages of one client, after its hello. Its methods may be called from any goroutine.
type Conn struct {
	config   ConnConfig
	lifetime context.Context
	cancel   context.CancelCauseFunc
	sending  chan struct{} // capacity 1: a lock that is held during Send

	mu            sync.Mutex
	open          map[int64]*task
	queues        map[wire.ID]*variableQueue
	lastWriteDone chan struct{} // closed when the last write has ended
}

// task is a request that has not ended.
type task struct {
	*Request
	ctx           context.Context
	stop          context.CancelFunc
	release       func()
	credit        int64         // how many more updates the task may send, if it has a window; guarded by Conn.mu
	creditAdded   chan struct{} // capacity 1: signals that credit has increased
	sessionResult chan error    // capacity 1: the result of Sessions.Await; nil without session tokens
}

// awaitSession waits for the writes of the task's session tokens. Call it once, before the task runs.
func (t *task) awaitSession() error {
	if t.sessionResult == nil {
		return nil
	}
	return <-t.sessionResult
}

// NewConn returns a connection that lasts until ctx ends, or until Close.
func NewConn(ctx context.Context, config ConnConfig) *Conn {
	c := &Conn{config: config, open: map[int64]*task{}, queues: map[wire.ID]*variableQueue{}, lastWriteDone: make(chan struct{})}
	c.lifetime, c.cancel = context.WithCancelCause(ctx)
	c.sending = make(chan struct{}, 1)
	close(c.lastWriteDone)
	return c
}

// Close ends all requests, and does not wait for them.
func (c *Conn) Close() { c.cancel(nil) }

// Context returns a context that ends with the connection. context.Cause returns the reason.
func (c *Conn) Context() context.Context { return c.lifetime }

// Receive handles a message, and retains the slice. It blocks only in Send.
func (c *Conn) Receive(message []byte) {
	defer c.recoverPanic()

	r, err := ParseRequest(message)
	if c.config.Ended != nil {
		r.Began = time.Now()
	}

	switch {
	case err != nil:
	case r.Op == "ping":
		_ = c.send(Object{}.Text("op", "pong")) // An error ends the connection.
	case r.Op == "token" && c.config.Token != nil:
		c.config.Token(r.Token)
	case r.Op == "stop" || r.Op == "more":
		c.stopOrCredit(r)
	default:
		err = c.begin(r, len(message))
	}

	if err != nil {
		c.Refuse(r, err)
	}
}

// Refuse answers a request that has not begun. If its id is missing or in use, the client could not match the answer, so
// Refuse ends the connection instead.
func (c *Conn) Refuse(r *Request, err error) {
	c.mu.Lock()
	idInUse := c.open[r.ID] != nil
	c.mu.Unlock()

	if r.ID <= 0 || idInUse {
		c.cancel(err)
		return
	}

	c.answer(r, nil, "", err)
}

// recoverPanic ends the connection after a panic, so that the process keeps running. It must be deferred.
func (c *Conn) recoverPanic() {
	if v := recover(); v != nil {
		c.cancel(fmt.Errorf("a request panicked: %v", v))
	}
}

// stopOrCredit serves the operations stop and more, which refer to an open request.
func (c *Conn) stopOrCredit(r *Request) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch t := c.open[r.ID]; {
	case t == nil: // the request has already ended
	case r.Op == "stop":
		t.stop()
	default:
		t.credit += r.Window
		signal(t.creditAdded)
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// begin registers a request as a task, charges its memory to the caller's quota, and starts or queues it. size is the size of its
// message.
func (c *Conn) begin(r *Request, size int) (err error) {
	data := c.config.Data
	var v *variable
	watchesValue := r.Op == "watch" && r.Method != deltasMethod && r.Method != QueryMethod
	if k := data.Table.Kind(r.Name); r.Op == "write" || watchesValue && k != nil && k.Is == wire.IsVariable {
		v, err = data.variable(r)
		if err != nil {
			return err
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case r.ID <= 0 || c.open[r.ID] != nil:
		return Wrong("id", "a request requires a positive id that is not in use")
	case len(c.open) >= maxOpen:
		return fmt.Errorf("the connection has %d open requests: %w", maxOpen, wire.ErrOverloaded)
	}

	t := &task{Request: r, credit: r.Window, creditAdded: make(chan struct{}, 1)}
	t.release, err = data.chargeMemory(requestBytes + size)
	if err != nil {
		return err
	}

	t.ctx, t.stop = context.WithCancel(c.lifetime)

	// Start waiting now. Otherwise each write in a queue would wait for the same missing writes, one after another.
	if r.Session != "" && c.config.Sessions != nil {
		t.sessionResult = make(chan error, 1)
		go func() {
			defer close(t.sessionResult)
			defer c.recoverPanic()
			t.sessionResult <- c.config.Sessions.Await(t.ctx, r.Session)
		}()
	}

	c.open[r.ID] = t
	switch {
	case v == nil:
		go c.serve(t)
	case r.Op == "watch":
		c.enqueue(v, func(q *variableQueue) { q.watch(t) })
	default:
		// Each write waits for the previous write, even if that one is in the queue of another variable.
		previousDone, done := c.lastWriteDone, make(chan struct{})
		c.lastWriteDone = done

		c.enqueue(v, func(q *variableQueue) {
			defer close(done)
			<-previousDone
			q.write(t)
		})
	}

	return nil
}

func (c *Conn) serve(t *task) {
	defer c.recoverPanic()

	var result []byte
	var err error
	defer func() { c.finish(t, result, err) }()

	err = t.awaitSession()
	if err != nil {
		return
	}

	err = wire.ErrPanic // reported if the operation panics before it returns
	emit := func(u Update) error {
		if err := c.awaitCredit(t); err != nil {
			return err
		}
		return c.send(t.update(u))
	}

	switch data := c.config.Data; {
	case t.Op == "read":
		result, err = data.Read(t.ctx, t.Request)
	case t.Op == "keys":
		result, err = data.Keys(t.ctx, t.Request)
	case t.Op == "watch":
		err = data.Watch(t.ctx, t.Request, emit)
	case c.config.Other != nil:
		result, err = c.config.Other(t.ctx, t.Request, emit)
	default:
		err = Wrong("op", "there is no operation %.40q here", t.Op)
	}
}

func (t *task) update(u Update) Object {
	const envelope = 64 // enough for the id and an ack
	return make(Object, 0, envelope+len(u.JSON)).Int("id", t.ID).Raw("update", u.JSON)
}

// awaitCredit delays an update until the client has granted credit for it. This flow control is needed because a browser's
// WebSocket accepts everything that arrives.
func (c *Conn) awaitCredit(t *task) error {
	for t.Window > 0 && t.ctx.Err() == nil {
		c.mu.Lock()
		credit := t.credit
		t.credit = max(credit-1, 0)
		c.mu.Unlock()

		if credit > 0 {
			break
		}

		select {
		case <-t.creditAdded:
		case <-t.ctx.Done():
		}
	}

	return t.ctx.Err()
}

func (c *Conn) finish(t *task, result []byte, err error) {
	subscribes := t.Op == "watch" || t.Op == "events" || t.Op == "observe"
	if subscribes && t.ctx.Err() != nil {
		err = nil // The client has stopped it.
	}

	var token string
	if t.sessionResult != nil && !subscribes {
		token = c.config.Sessions.Token(c.lifetime, t.Request, err)
	}

	t.stop()
	c.mu.Lock()
	delete(c.open, t.ID)
	c.mu.Unlock()
	defer t.release() // Releasing the memory only after sending limits the responses that wait to be sent.

	c.answer(t.Request, result, token, err)
}

func (c *Conn) answer(r *Request, result []byte, token string, err error) {
	var p *Problem
	if err != nil && c.config.Explain != nil {
		p = c.config.Explain(err)
	}
	if err != nil && p == nil {
		p = Explain(err)
	}
	if c.config.Ended != nil {
		c.config.Ended(r, p)
	}

	o := Object{}.Int("id", r.ID)
	if token != "" {
		o = o.Text("session", token)
	}

	switch {
	case p != nil:
		o = o.Raw("error", p.Append(nil))
	case result == nil:
		o = o.Raw("result", []byte(null))
	default:
		o = o.Raw("result", result)
	}

	_ = c.send(o) // An error ends the connection.
}

func (c *Conn) send(o Object) error {
	// The request has been charged requestBytes already.
	release, err := c.config.Data.chargeMemory(len(o) - requestBytes)
	if err == nil {
		defer release()

		c.sending <- struct{}{}
		defer func() { <-c.sending }()

		err = c.lifetime.Err()
		if err == nil {
			err = c.config.Send(o.End())
		}
	}

	if err != nil {
		c.cancel(err)
	}

	return err
}
