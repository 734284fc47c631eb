package actor

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// The caller's side of requests and notifications. RequestPeer checks the limits, puts a call into Node.calls, sends it, and
// waits on the caller's goroutine. The reply, a lost connection and the caller's deadline race to end the call: the one that
// takes it out of the table wins. call.begun then decides between ErrNotExecuted and ErrUnknown.

// codec is the version of the rules that envelopes follow.
const codec = 1

// call is a request that waits for its end. Whoever takes it out of the table
// answers it, exactly once, and does not touch it again.
type call struct {
	env     Envelope // the request
	to      Peer
	service Service
	size    int
	answer  chan answer // capacity 1
	// begun decides between the transport, which sets it before the request
	// may leave this process, and a caller that gives up: only a request that
	// never begins is surely not executed.
	begun atomic.Bool
	// sent is set by the transport when it no longer reads the call. Only then may the call's memory be reused. A transport
	// need not set it.
	sent atomic.Bool
	// over is set when it is out of the table: nobody waits for it any more.
	over  atomic.Bool
	timer *time.Timer // of a request whose context has no deadline; nil until there was one
}

// newCall makes a call. It reuses the memory of an answered one if it can.
func (n *Node) newCall(to Peer, s Service, size int) *call {
	c, ok := n.idle.Get().(*call)
	if !ok {
		c = &call{answer: make(chan answer, 1)}
	}

	c.to = to
	c.service = s
	c.size = size

	return c
}

// answered returns the result of c. It keeps c for reuse if the peer has replied and the transport is done with c, because
// nothing else refers to c then.
func (n *Node) answered(c *call, a answer) ([]byte, error) {
	if a.replied && c.sent.Load() {
		if c.timer != nil {
			c.timer.Stop()
		}

		c.begun.Store(false)
		c.sent.Store(false)
		c.over.Store(false)
		c.env.Payload = nil
		c.to = Peer{}
		n.idle.Put(c)
	}

	return a.payload, a.err
}

type answer struct {
	payload []byte
	err     error
	replied bool // by the other end
}

func (c *call) error(fate error, reason string, cause error) error {
	return &CallError{To: c.to.Addr, Service: c.service, Fate: fate, Reason: reason, Cause: cause}
}

// Request sends payload to service s of the node at the address to and waits
// for the answer, which is the caller's to keep; payload must not be changed
// afterwards unless the request ended without an error. The deadline and
// cancellation of ctx reach the handler; a ctx without a deadline gets
// Config.Timeout. Errors: [ErrNotExecuted] (as [*TooLarge] for a payload over
// the limit, wrapping [*LimitReached] for what a bound refused and [*Foreign]
// for a node that is not of the cluster), [ErrUnknown], [*RemoteFailure], and
// [*TooLarge] for an answer over the limit.
func (n *Node) Request(ctx context.Context, to string, s Service, payload []byte) ([]byte, error) {
	return n.RequestPeer(ctx, Peer{Addr: to}, s, payload)
}

// RequestPeer is [Node.Request] to one incarnation: another that answers at
// the address refuses it as not executed. With to.Silo it is refused, as a
// [*Foreign], where the other end has not shown to be a silo, and with to.Store
// where it is that of another store.
func (n *Node) RequestPeer(ctx context.Context, to Peer, s Service, payload []byte) ([]byte, error) {
	c := n.newCall(to, s, len(payload))
	if err := ctx.Err(); err != nil {
		return nil, c.error(ErrNotExecuted, "the context had ended before the request was sent", err)
	}

	ch := s.Channel()
	if limit := n.cfg.limit(ch); len(payload) > limit {
		return nil, &TooLarge{Size: len(payload), Limit: limit}
	}

	known := n.peer(to.Addr)
	p := &known.on[ch]
	calls, bytes := p.calls.Add(1), p.bytes.Add(int64(c.size))
	defer p.calls.Add(-1)
	defer p.bytes.Add(int64(-c.size))

	switch {
	case calls > int64(n.cfg.PeerInFlight):
		return nil, c.error(ErrNotExecuted, "not sent", &LimitReached{"unanswered requests to this peer", n.cfg.PeerInFlight})
	case bytes > int64(n.cfg.queueBytes(ch)):
		return nil, c.error(ErrNotExecuted, "not sent", &LimitReached{"bytes of the unanswered requests to this peer", n.cfg.queueBytes(ch)})
	}

	// The peer has just refused requests at a limit, and would refuse this one too: see bound.go.
	if reached := p.bound.passed(calls); reached != nil {
		defer n.idle.Put(c) // nobody else has seen it
		return nil, c.error(ErrNotExecuted, "not sent", reached)
	}

	remaining := n.cfg.Timeout
	deadline, bounded := ctx.Deadline()
	if bounded {
		remaining = max(time.Until(deadline), 1)
	}

	id := n.ids.Add(1)
	env := &c.env
	env.Codec = codec
	env.Kind = Kind_KIND_REQUEST
	env.Id = id
	env.Service = uint32(s)
	env.Sender = n.addr
	env.SenderIncarnation = n.cfg.Incarnation
	env.TargetIncarnation = to.Incarnation
	env.Remaining = int64(remaining)
	env.Payload = payload

	// Add first, and look at left afterwards. Stop sets left and then fails all calls in the table, so no call is missed.
	n.calls.add(id, c)
	if n.left.Load() {
		n.calls.take(id)
		return nil, c.error(ErrNotExecuted, "this node has stopped", nil)
	}

	err := n.transport.send(outgoing{to: to.Addr, peer: known, call: c, silo: to.Silo || n.cfg.SilosOnly, store: to.Store, env: env})
	if err != nil {
		n.calls.take(id)
		return nil, c.error(ErrNotExecuted, "not sent", err)
	}

	var timeout <-chan time.Time
	if !bounded {
		if c.timer == nil {
			c.timer = time.NewTimer(remaining)
		} else {
			c.timer.Reset(remaining)
		}

		timeout = c.timer.C
	}

	select {
	case a := <-c.answer:
		return n.answered(c, a)
	case <-ctx.Done():
		err = ctx.Err()
	case <-timeout:
		err = context.DeadlineExceeded
	}

	if n.calls.take(id) == nil { // the answer is being given
		return n.answered(c, <-c.answer)
	}

	// The caller gives up. If it sets begun first, the transport drops the request.
	if !c.begun.Swap(true) {
		return nil, c.error(ErrNotExecuted, "gave up before it was sent", err)
	}

	_ = n.transport.send(outgoing{to: to.Addr, env: &Envelope{
		Codec: codec, Kind: Kind_KIND_CANCEL, Id: id, Service: uint32(s),
		Sender: n.addr, SenderIncarnation: n.cfg.Incarnation, TargetIncarnation: to.Incarnation,
	}}) // best effort: the handler has the deadline too

	return nil, c.error(ErrUnknown, "gave up waiting for the answer", err)
}

// Notify sends payload to service s of the node at the address to, at most
// once, and in order for each (destination, service) while the connection
// lives, on channels other than Bulk. It does not wait: an error, always
// [ErrNotExecuted], says that the notification was surely not sent; nil says
// nothing about its arrival.
// payload must not be changed afterwards.
func (n *Node) Notify(to string, s Service, payload []byte) error {
	return n.NotifyPeer(Peer{Addr: to}, s, payload)
}

// NotifyPeer is [Node.Notify] to one particular node: with to.Silo or to.Store the
// notification is lost where another node is at the address.
func (n *Node) NotifyPeer(peer Peer, s Service, payload []byte) error {
	return n.notify(peer, s, new(Envelope), payload)
}

// NotifyCopy is [Node.Notify] with a copy of payload. It costs one allocation in all if payload has at most 40 bytes.
func (n *Node) NotifyCopy(to string, s Service, payload []byte) error {
	both := new(struct {
		env  Envelope
		room [40]byte
	})
	return n.notify(Peer{Addr: to}, s, &both.env, append(both.room[:0], payload...))
}

func (n *Node) notify(peer Peer, s Service, env *Envelope, payload []byte) error {
	to := peer.Addr
	if limit := n.cfg.limit(s.Channel()); len(payload) > limit {
		return &TooLarge{Size: len(payload), Limit: limit}
	}
	if n.left.Load() {
		return &CallError{To: to, Service: s, Fate: ErrNotExecuted, Reason: "this node has stopped"}
	}

	env.Codec = codec
	env.Kind = Kind_KIND_NOTIFY
	env.Service = uint32(s)
	env.Sender = n.addr
	env.SenderIncarnation = n.cfg.Incarnation
	env.Payload = payload
	err := n.transport.send(outgoing{to: to, peer: n.known(to), silo: peer.Silo || n.cfg.SilosOnly, store: peer.Store, env: env})
	if err != nil {
		return &CallError{To: to, Service: s, Fate: ErrNotExecuted, Reason: "not sent", Cause: err}
	}

	return nil
}

// refuse ends a request that the transport took over and could not send after
// all.
func (n *Node) refuse(o outgoing, cause error) {
	if o.call == nil {
		return
	}

	if c := n.calls.take(o.env.Id); c != nil {
		c.answer <- answer{err: c.error(ErrNotExecuted, "not sent", cause)}
	}
}

// begin is called by the transport before o may leave this process. It reports
// false when its caller has given up meanwhile: o must then be dropped.
func (o outgoing) begin() bool { return o.call == nil || !o.call.begun.Swap(true) }

// sent is called by the transport, if at all, when it has looked at o for the
// last time.
func (o outgoing) sent() {
	if o.call != nil {
		o.call.sent.Store(true)
	}
}

// takeAnswered removes and returns the call that the reply env answers. It returns nil if no such call waits, or if the
// reply's sender cannot have got the request.
func (n *Node) takeAnswered(env *Envelope, from origin) *call {
	return n.calls.takeIf(env.Id, func(c *call) bool {
		// A reply is forged if its request has not been sent, or if a client answers
		// a request that went to a silo.
		return c.begun.Load() && c.service.Channel() == from.channel && (from.silo || !n.peer(c.to.Addr).silo.Load())
	})
}

// reply ends the request that env answers.
func (n *Node) reply(env *Envelope, from origin) {
	c := n.takeAnswered(env, from)
	if c == nil {
		return // it was given up
	}

	a := answer{replied: true}
	switch env.Status {
	case Status_STATUS_OK:
		a.payload = env.Payload
	case Status_STATUS_FAILED:
		a.err = &RemoteFailure{From: c.to.Addr, Payload: env.Payload, Text: env.Text}
	case Status_STATUS_NOT_EXECUTED:
		if env.Limit > 0 {
			reached := LimitReached{What: env.Text, Limit: int(min(env.Limit, 1<<62))}
			p := &n.peer(c.to.Addr).on[from.channel]
			p.bound.hear(reached, p.calls.Load())
			a.err = c.error(ErrNotExecuted, "refused there", &reached)
		} else {
			a.err = c.error(ErrNotExecuted, env.Text, nil)
		}
	case Status_STATUS_REQUEST_TOO_LARGE, Status_STATUS_REPLY_TOO_LARGE:
		a.err = &TooLarge{Size: int(env.Size), Limit: int(env.Limit), Reply: env.Status == Status_STATUS_REPLY_TOO_LARGE}
	case statusAbandoned:
		a.err = c.error(ErrUnknown, "the peer took this node for gone, and cancelled the request", nil)
	default:
		a.err = c.error(ErrUnknown, "the answer's status is not known here: do all nodes run the same version?", nil)
	}

	c.answer <- a
}

// callTable holds the requests in flight by id.
type callTable struct{ table[uint64, call] }

func (t *callTable) add(id uint64, c *call) {
	s := t.lock(id)
	s.put(id, id, c)
	s.Unlock()
}

// take removes a call and makes the caller the one to answer it; nil when
// another has it.
func (t *callTable) take(id uint64) *call {
	return t.takeIf(id, func(*call) bool { return true })
}

func (t *callTable) takeIf(id uint64, which func(*call) bool) *call {
	s := t.lock(id)
	defer s.Unlock()

	c := s.get(id, id)
	if c == nil || !which(c) {
		return nil
	}

	s.delete(id, id)
	c.over.Store(true)
	return c
}

// fail ends the calls to addr that have begun; those that still wait for a
// connection are the transport's to send or refuse. It costs a pass over all
// calls of the node.
func (t *callTable) fail(addr string, ch Channel, reason string, delivered bool) {
	fate := ErrUnknown
	if !delivered {
		fate = ErrNotExecuted
	}
	t.end(fate, reason, func(c *call) bool { return c.to.Addr == addr && c.service.Channel() == ch && c.begun.Load() })
}

// failUpTo ends, as unknown, those to addr that have begun, up to a number.
func (t *callTable) failUpTo(last uint64, addr string, ch Channel) {
	t.end(ErrUnknown, "the connection was lost", func(c *call) bool {
		return c.env.Id <= last && c.to.Addr == addr && c.service.Channel() == ch && c.begun.Load()
	})
}

// any says whether somebody waits for an answer from addr. It costs a pass over all calls of the node.
func (t *callTable) any(addr string, ch Channel) (found bool) {
	t.deleteIf(func(_ uint64, c *call) bool {
		found = found || c.to.Addr == addr && c.service.Channel() == ch
		return false
	})
	return found
}

func (t *callTable) failAll(reason string) {
	t.end(ErrUnknown, reason, func(*call) bool { return true })
}

var errGone = errors.New("no answer will come")

func (t *callTable) end(fate error, reason string, which func(*call) bool) {
	t.deleteIf(func(_ uint64, c *call) bool {
		if !which(c) {
			return false
		}

		c.over.Store(true)
		c.answer <- answer{err: c.error(fate, reason, errGone)} // has room: the table was its only owner
		return true
	})
}
