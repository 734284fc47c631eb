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

// envelopeVersion is the version of the protocol that envelopes follow. It is sent in Envelope.Codec.
const envelopeVersion = 1

// call is a request that waits for its result. The goroutine that removes it from the table answers it, exactly once, and does
// not touch it again.
type call struct {
	env     Envelope // the request
	to      Peer
	service Service
	size    int
	answer  chan answer // capacity 1
	// begun resolves the race between the transport, which sets it before the request may leave this process, and a caller that
	// gives up. Only a request that never begins is certain not to be executed.
	begun atomic.Bool
	// sent is set by the transport when it no longer reads the call. Only then may the call's memory be reused. A transport
	// need not set it.
	sent atomic.Bool
	// finished is set when the call has been removed from the table, so that nobody waits for it any more.
	finished atomic.Bool
	timer    *time.Timer // for a request whose context has no deadline; nil until first needed
}

// newCall returns a call. It reuses the memory of an answered call if it can.
func (n *Node) newCall(to Peer, s Service, size int) *call {
	c, ok := n.callPool.Get().(*call)
	if !ok {
		c = &call{answer: make(chan answer, 1)}
	}

	c.to = to
	c.service = s
	c.size = size

	return c
}

// finishCall returns a, the result of c. It keeps c for reuse if the peer has replied and the transport is done with c, because
// nothing else refers to c then.
func (n *Node) finishCall(c *call, a answer) ([]byte, error) {
	if a.replied && c.sent.Load() {
		if c.timer != nil {
			c.timer.Stop()
		}

		c.begun.Store(false)
		c.sent.Store(false)
		c.finished.Store(false)
		c.env.Payload = nil
		c.to = Peer{}
		n.callPool.Put(c)
	}

	return a.payload, a.err
}

type answer struct {
	payload []byte
	err     error
	replied bool // the result came from the peer
}

func (c *call) error(outcome error, reason string, cause error) error {
	return &CallError{To: c.to.Addr, Service: c.service, Fate: outcome, Reason: reason, Cause: cause}
}

// Request sends payload to service s of the node at the address to, and waits for the reply, which the caller may keep. payload
// must not be changed afterwards, unless the request ended without an error. The deadline and cancellation of ctx reach the
// handler; a ctx without a deadline gets Config.Timeout.
//
// The possible errors are [ErrNotExecuted], [ErrUnknown], [*RemoteFailure], and [*TooLarge] for a reply over the limit. An
// ErrNotExecuted is a [*TooLarge] for a payload over the limit, wraps a [*LimitReached] if a limit refused the request, and wraps
// a [*Foreign] if the node does not belong to the cluster.
func (n *Node) Request(ctx context.Context, to string, s Service, payload []byte) ([]byte, error) {
	return n.RequestPeer(ctx, Peer{Addr: to}, s, payload)
}

// RequestPeer is [Node.Request] to one specific incarnation: any other incarnation at the address refuses the request as not
// executed. The request is refused with a [*Foreign] if to.Silo is set and the other end has not proved to be a silo, or if
// to.Store is set and the other end has a different store.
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
	p := &known.perChannel[ch]
	calls, bytes := p.calls.Add(1), p.bytes.Add(int64(c.size))
	defer p.calls.Add(-1)
	defer p.bytes.Add(int64(-c.size))

	switch {
	case calls > int64(n.cfg.PeerInFlight):
		return nil, c.error(ErrNotExecuted, "not sent", &LimitReached{"unanswered requests to this peer", n.cfg.PeerInFlight})
	case bytes > int64(n.cfg.queueBytes(ch)):
		return nil, c.error(ErrNotExecuted, "not sent", &LimitReached{"bytes of the unanswered requests to this peer", n.cfg.queueBytes(ch)})
	}

	// The peer has just refused requests at a limit, and would refuse this one too: see peer_limit.go.
	if reached := p.remoteLimit.exceeded(calls); reached != nil {
		defer n.callPool.Put(c) // no other goroutine has seen c
		return nil, c.error(ErrNotExecuted, "not sent", reached)
	}

	remaining := n.cfg.Timeout
	deadline, hasDeadline := ctx.Deadline()
	if hasDeadline {
		remaining = max(time.Until(deadline), 1)
	}

	id := n.lastRequestID.Add(1)
	env := &c.env
	env.Codec = envelopeVersion
	env.Kind = Kind_KIND_REQUEST
	env.Id = id
	env.Service = uint32(s)
	env.Sender = n.addr
	env.SenderIncarnation = n.cfg.Incarnation
	env.TargetIncarnation = to.Incarnation
	env.Remaining = int64(remaining)
	env.Payload = payload

	// Add the call first, and check stopped afterwards. Stop sets stopped and then fails all calls in the table, so no call is
	// missed.
	n.calls.add(id, c)
	if n.stopped.Load() {
		n.calls.take(id)
		return nil, c.error(ErrNotExecuted, "this node has stopped", nil)
	}

	err := n.transport.send(outgoing{to: to.Addr, peer: known, call: c, silo: to.Silo || n.cfg.SilosOnly, store: to.Store, env: env})
	if err != nil {
		n.calls.take(id)
		return nil, c.error(ErrNotExecuted, "not sent", err)
	}

	var timeout <-chan time.Time
	if !hasDeadline {
		if c.timer == nil {
			c.timer = time.NewTimer(remaining)
		} else {
			c.timer.Reset(remaining)
		}

		timeout = c.timer.C
	}

	select {
	case a := <-c.answer:
		return n.finishCall(c, a)
	case <-ctx.Done():
		err = ctx.Err()
	case <-timeout:
		err = context.DeadlineExceeded
	}

	if n.calls.take(id) == nil { // another goroutine has taken the call, and is delivering its result
		return n.finishCall(c, <-c.answer)
	}

	// The caller gives up. If it sets begun first, the transport drops the request.
	if !c.begun.Swap(true) {
		return nil, c.error(ErrNotExecuted, "gave up before it was sent", err)
	}

	_ = n.transport.send(outgoing{to: to.Addr, env: &Envelope{
		Codec: envelopeVersion, Kind: Kind_KIND_CANCEL, Id: id, Service: uint32(s),
		Sender: n.addr, SenderIncarnation: n.cfg.Incarnation, TargetIncarnation: to.Incarnation,
	}}) // best effort: the handler has the deadline too

	return nil, c.error(ErrUnknown, "gave up waiting for the answer", err)
}

// Notify sends payload to service s of the node at the address to, at most once, and in order for each (destination, service)
// while the connection lasts, on channels other than Bulk. It does not wait: an error, always [ErrNotExecuted], means that the
// notification was definitely not sent; nil says nothing about its arrival. payload must not be changed afterwards.
func (n *Node) Notify(to string, s Service, payload []byte) error {
	return n.NotifyPeer(Peer{Addr: to}, s, payload)
}

// NotifyPeer is [Node.Notify] to one particular node: with to.Silo or to.Store the notification is lost if another node is at the
// address.
func (n *Node) NotifyPeer(peer Peer, s Service, payload []byte) error {
	return n.notify(peer, s, new(Envelope), payload)
}

// NotifyCopy is [Node.Notify] with a copy of payload. It costs one allocation in total if payload has at most 40 bytes.
func (n *Node) NotifyCopy(to string, s Service, payload []byte) error {
	message := new(struct {
		env Envelope
		buf [40]byte
	})
	return n.notify(Peer{Addr: to}, s, &message.env, append(message.buf[:0], payload...))
}

func (n *Node) notify(peer Peer, s Service, env *Envelope, payload []byte) error {
	to := peer.Addr
	if limit := n.cfg.limit(s.Channel()); len(payload) > limit {
		return &TooLarge{Size: len(payload), Limit: limit}
	}
	if n.stopped.Load() {
		return &CallError{To: to, Service: s, Fate: ErrNotExecuted, Reason: "this node has stopped"}
	}

	env.Codec = envelopeVersion
	env.Kind = Kind_KIND_NOTIFY
	env.Service = uint32(s)
	env.Sender = n.addr
	env.SenderIncarnation = n.cfg.Incarnation
	env.Payload = payload
	err := n.transport.send(outgoing{to: to, peer: n.knownPeer(to), silo: peer.Silo || n.cfg.SilosOnly, store: peer.Store, env: env})
	if err != nil {
		return &CallError{To: to, Service: s, Fate: ErrNotExecuted, Reason: "not sent", Cause: err}
	}

	return nil
}

// refuse fails a request that the transport accepted but then could not send.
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

// sent may be called by the transport after its last access to o.
func (o outgoing) sent() {
	if o.call != nil {
		o.call.sent.Store(true)
	}
}

// takeAnswered removes and returns the call that the reply env answers. It returns nil if no such call waits, or if the reply's
// sender cannot have received the request.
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
		return // the caller has given up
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
			p := &n.peer(c.to.Addr).perChannel[from.channel]
			p.remoteLimit.record(reached, p.calls.Load())
			a.err = c.error(ErrNotExecuted, "refused there", &reached)
		} else {
			a.err = c.error(ErrNotExecuted, env.Text, nil)
		}
	case Status_STATUS_REQUEST_TOO_LARGE, Status_STATUS_REPLY_TOO_LARGE:
		a.err = &TooLarge{Size: int(env.Size), Limit: int(env.Limit), Reply: env.Status == Status_STATUS_REPLY_TOO_LARGE}
	case statusAbandoned:
		a.err = c.error(ErrUnknown, "the peer considered this node gone, and cancelled the request", nil)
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

// take removes and returns a call, which the caller must then answer. It returns nil if another goroutine has taken the call.
func (t *callTable) take(id uint64) *call {
	return t.takeIf(id, func(*call) bool { return true })
}

func (t *callTable) takeIf(id uint64, match func(*call) bool) *call {
	s := t.lock(id)
	defer s.Unlock()

	c := s.get(id, id)
	if c == nil || !match(c) {
		return nil
	}

	s.delete(id, id)
	c.finished.Store(true)
	return c
}

// fail ends the calls to addr that have begun. Calls that still wait for a connection are left for the transport to send or
// refuse. It scans all calls of the node.
func (t *callTable) fail(addr string, ch Channel, reason string, delivered bool) {
	outcome := ErrUnknown
	if !delivered {
		outcome = ErrNotExecuted
	}
	t.end(outcome, reason, func(c *call) bool { return c.to.Addr == addr && c.service.Channel() == ch && c.begun.Load() })
}

// failUpTo fails, with ErrUnknown, the calls to addr that have begun and whose id is at most last.
func (t *callTable) failUpTo(last uint64, addr string, ch Channel) {
	t.end(ErrUnknown, "the connection was lost", func(c *call) bool {
		return c.env.Id <= last && c.to.Addr == addr && c.service.Channel() == ch && c.begun.Load()
	})
}

// hasCallTo reports whether a call is waiting for a reply from addr. It scans all calls of the node.
func (t *callTable) hasCallTo(addr string, ch Channel) (found bool) {
	t.deleteIf(func(_ uint64, c *call) bool {
		found = found || c.to.Addr == addr && c.service.Channel() == ch
		return false
	})
	return found
}

func (t *callTable) failAll(reason string) {
	t.end(ErrUnknown, reason, func(*call) bool { return true })
}

var errNoReply = errors.New("no answer will come")

func (t *callTable) end(outcome error, reason string, match func(*call) bool) {
	t.deleteIf(func(_ uint64, c *call) bool {
		if !match(c) {
			return false
		}

		c.finished.Store(true)
		c.answer <- answer{err: c.error(outcome, reason, errNoReply)} // never blocks: the table was the call's only owner
		return true
	})
}
