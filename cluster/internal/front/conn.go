package front

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the server's side of the socket protocol of doc.go, without the socket. The transport gives each message to
// Receive, and gets the answers through ConnConfig.Send. Each request becomes a task. Writes of a variable, and watches of
// its value, go to that variable's queue (queue.go), and the writes of one connection run in order. Every other task gets a
// goroutine of its own.

// maxOpen bounds the requests and subscriptions of a connection.
const maxOpen = 1024

// requestBytes is about what an open request takes in memory, besides its message.
const requestBytes = 8 << 10

// ConnConfig is what a connection requires. Data and Send must be set.
type ConnConfig struct {
	Data *Data
	// Send sends a message. One goroutine at a time calls it. It may wait, and an error ends the connection.
	Send func(message []byte) error
	// Other serves all operations but those on variables and views, each on a goroutine of its own.
	Other func(context.Context, *Request, Emit) ([]byte, error)
	// Explain turns an error into a problem. If it returns nil, the package's function Explain does.
	Explain func(error) *Problem
	// Token gets the token of each message whose op is "token". It must not wait.
	Token func(token string)
	// Ended is told of each request that has ended, and of its problem if it has one.
	Ended func(*Request, *Problem)
	// Sessions serves the requests that have session tokens. If it is nil, their tokens are ignored.
	Sessions Sessions
}

// Sessions lets a client read its own writes of global variables after it has moved to another region.
type Sessions interface {
	// Await returns when this region has the writes that some tokens stand for.
	Await(ctx context.Context, tokens string) error
	// Token returns the token for the answer to a request that has ended with err, or "".
	Token(ctx context.Context, r *Request, err error) string
}

// Conn serves the messages of one client, after its hello. Its methods may be called from any goroutine.
type Conn struct {
	config  ConnConfig
	life    context.Context
	end     context.CancelCauseFunc
	sending chan struct{} // one: a lock that is held during Send

	mu      sync.Mutex
	open    map[int64]*task
	queues  map[wire.ID]*variableQueue
	written chan struct{} // closed when the last write has ended
}

// task is a request that has not ended.
type task struct {
	*Request
	ctx     context.Context
	stop    context.CancelFunc
	release func()
	credit  int64         // how many updates it may send, if it has a window; Conn.mu guards it
	granted chan struct{} // one: there is more credit
	awaited chan error    // one: the result of Sessions.Await; nil without session tokens
}

// awaitSession waits for the writes of the task's session tokens. Call it once, before the task runs.
func (t *task) awaitSession() error {
	if t.awaited == nil {
		return nil
	}
	return <-t.awaited
}

// NewConn returns a connection that lasts until ctx ends, or until Close.
func NewConn(ctx context.Context, config ConnConfig) *Conn {
	c := &Conn{config: config, open: map[int64]*task{}, queues: map[wire.ID]*variableQueue{}, written: make(chan struct{})}
	c.life, c.end = context.WithCancelCause(ctx)
	c.sending = make(chan struct{}, 1)
	close(c.written)
	return c
}

// Close ends all requests, and does not wait for them.
func (c *Conn) Close() { c.end(nil) }

// Context ends with the connection. context.Cause says why.
func (c *Conn) Context() context.Context { return c.life }

// Receive takes a message, and keeps it. It waits for nothing but Send.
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
	taken := c.open[r.ID] != nil
	c.mu.Unlock()

	if r.ID <= 0 || taken {
		c.end(err)
		return
	}

	c.answer(r, nil, "", err)
}

// recoverPanic ends the connection after a panic, so that the process goes on. Defer it.
func (c *Conn) recoverPanic() {
	if v := recover(); v != nil {
		c.end(fmt.Errorf("a request panicked: %v", v))
	}
}

// stopOrCredit serves the operations stop and more, which refer to an open request.
func (c *Conn) stopOrCredit(r *Request) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch t := c.open[r.ID]; {
	case t == nil: // it has ended meanwhile
	case r.Op == "stop":
		t.stop()
	default:
		t.credit += r.Window
		signal(t.granted)
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// begin enters a request as a task, charges its memory, and starts or queues it. size is that of its message.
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

	t := &task{Request: r, credit: r.Window, granted: make(chan struct{}, 1)}
	t.release, err = data.hold(requestBytes + size)
	if err != nil {
		return err
	}

	t.ctx, t.stop = context.WithCancel(c.life)

	// The wait begins now. Otherwise each write of a queue would wait for the same missing writes in turn.
	if r.Session != "" && c.config.Sessions != nil {
		t.awaited = make(chan error, 1)
		go func() {
			defer close(t.awaited)
			defer c.recoverPanic()
			t.awaited <- c.config.Sessions.Await(t.ctx, r.Session)
		}()
	}

	c.open[r.ID] = t
	switch {
	case v == nil:
		go c.serve(t)
	case r.Op == "watch":
		c.enqueue(v, func(q *variableQueue) { q.watch(t) })
	default:
		// Each write waits for the one before it, also if that is in the queue of another variable.
		before, done := c.written, make(chan struct{})
		c.written = done

		c.enqueue(v, func(q *variableQueue) {
			defer close(done)
			<-before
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

	err = wire.ErrPanic // unless the operation returns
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

// awaitCredit holds an update back until the client wants it. The sockets of browsers take all that comes.
func (c *Conn) awaitCredit(t *task) error {
	for t.Window > 0 && t.ctx.Err() == nil {
		c.mu.Lock()
		had := t.credit
		t.credit = max(had-1, 0)
		c.mu.Unlock()

		if had > 0 {
			break
		}

		select {
		case <-t.granted:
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
	if t.awaited != nil && !subscribes {
		token = c.config.Sessions.Token(c.life, t.Request, err)
	}

	t.stop()
	c.mu.Lock()
	delete(c.open, t.ID)
	c.mu.Unlock()
	defer t.release() // It bounds the answers that wait to leave.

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
	release, err := c.config.Data.hold(len(o) - requestBytes)
	if err == nil {
		defer release()

		c.sending <- struct{}{}
		defer func() { <-c.sending }()

		err = c.life.Err()
		if err == nil {
			err = c.config.Send(o.End())
		}
	}

	if err != nil {
		c.end(err)
	}

	return err
}
