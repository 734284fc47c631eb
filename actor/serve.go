package actor

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"
	"unicode/utf8"
)

// What a node does with an envelope that has arrived. The transport calls Node.receive, over TCP on the goroutine that reads
// the connection. receive checks the envelope, and passes it on by its kind: a request to admit, a reply to the waiting call
// (request.go), a notification to the inboxes (notify.go).
//
// An admitted request counts against the limits of Node.admission, and is stored in the table Node.served as a servedRequest,
// which combines the request with its handler's context. A worker goroutine (worker_pool.go) runs it with Node.execute. A cancellation
// or a lost connection removes it from that table, and then no reply is sent. accepts and admit refuse a request before its handler
// has run, so the caller may safely retry.

// Waits is part of the error text that a node returns for a service that has no handler, or none yet.
const Waits = "it is still starting or waits for its cluster, or its build is older"

const (
	maxText = 4 << 10 // the maximum bytes of an error's text that are sent
	maxAddr = 512     // the maximum bytes of a sender's address
)

// incomingMessage holds the memory for one incoming message.
type incomingMessage struct {
	env    Envelope
	served servedRequest // used only for a request
}

// receive handles an envelope from the transport. It never blocks, and trusts nothing in the envelope. Unless retained is true, the
// transport may reuse a. It must never reuse the bytes of the payload.
func (n *Node) receive(a *incomingMessage, from origin) (retained bool) {
	env := &a.env
	if from.peer == nil {
		from.peer = n.peer(env.Sender)
	}

	if !n.recordArrival(env, from) {
		return false
	}

	switch env.Kind {
	case Kind_KIND_REQUEST:
		return n.admit(a, from)
	case Kind_KIND_REPLY:
		n.reply(env, from)
	case Kind_KIND_NOTIFY:
		return n.inboxes.put(env, from)
	case Kind_KIND_CANCEL:
		n.served.cancel(callKey{from.peer, env.SenderIncarnation, env.Id, from.channel})
	case Kind_KIND_HELLO: // detectRestart has already handled it
	default:
		n.countDropped("an envelope of unknown kind", env)
	}

	return false
}

// recordArrival validates env, counts it in the sender's traffic, and checks whether the sender has restarted. It reports whether
// env should be handled.
func (n *Node) recordArrival(env *Envelope, from origin) bool {
	if n.stopped.Load() || !n.accepts(env, from) {
		return false
	}

	if env.Kind != Kind_KIND_REPLY {
		env.Text = "" // no limit counts these bytes, so they are not kept
	}
	if from.silo {
		from.peer.received.count(env)
	}

	n.detectRestart(env, from)
	return true
}

// accepts reports whether env is well formed, is meant for this incarnation, and is not from a client that uses a silo's address.
// A request that is malformed or for another incarnation gets a refusal.
func (n *Node) accepts(env *Envelope, from origin) bool {
	if env.Codec != envelopeVersion || len(env.Sender) > maxAddr || env.Sender == "" ||
		env.Service > 1<<16-1 || Service(env.Service).Channel() != from.channel {
		n.countDropped("an envelope that breaks the rules", env)
		if env.Kind == Kind_KIND_REQUEST && env.Sender != "" && len(env.Sender) <= maxAddr {
			n.answer(env, &Envelope{Status: Status_STATUS_NOT_EXECUTED,
				Text: fmt.Sprintf("codec %d, service %d: this node speaks codec %d and services below 65536, each on its channel",
					env.Codec, env.Service, envelopeVersion)})
		}

		return false
	}

	if !from.silo && from.peer.silo.Load() {
		n.countDropped("an envelope of a client in a silo's name", env)
		return false
	}

	if env.TargetIncarnation != 0 && env.TargetIncarnation != n.cfg.Incarnation {
		if env.Kind == Kind_KIND_REQUEST {
			n.answer(env, &Envelope{Status: Status_STATUS_NOT_EXECUTED, Text: fmt.Sprintf(
				"it is for incarnation %d of this address, which is gone; %d answers now", env.TargetIncarnation, n.cfg.Incarnation)})
		}
		return false
	}

	return true
}

// detectRestart detects that a new incarnation is sending from a known address, which means that requests to the earlier
// incarnation will not be answered. Each channel detects this separately, because their connections end at different times.
func (n *Node) detectRestart(env *Envelope, from origin) {
	p := &from.peer.perChannel[from.channel]
	before := p.incarnation.Load()
	if before == env.SenderIncarnation {
		return
	}

	// 0 means that no incarnation was known, so nothing has restarted. After a restart, the outgoing connection leads to the old
	// process. callerLost fails the requests to that process, and cancels the requests from it.
	if p.incarnation.CompareAndSwap(before, env.SenderIncarnation) && before != 0 && env.Sender != n.addr {
		n.transport.reset(env.Sender, from.channel)
		n.callerLost(env.Sender, from.channel)
	}
}

// countDropped counts and logs a message that is dropped. env may be nil.
func (n *Node) countDropped(description string, env *Envelope) {
	n.dropped.Add(1)
	n.cfg.Logger.Debug("dropped "+description, slog.String("node", n.addr), slog.Uint64("codec", uint64(env.GetCodec())),
		slog.Int("kind", int(env.GetKind())), slog.Uint64("service", uint64(env.GetService())))
}

// admit queues a request for its handler, or refuses it. It reports whether it retains a, which the transport must then not
// reuse.
func (n *Node) admit(a *incomingMessage, from origin) (retained bool) {
	env := &a.env
	if !from.silo && from.channel == Calls {
		from.peer.clientRequests.Add(1)
	}

	if limit := n.cfg.limit(from.channel); len(env.Payload) > limit {
		n.answer(env, &Envelope{Status: Status_STATUS_REQUEST_TOO_LARGE, Size: uint64(len(env.Payload)), Limit: uint64(limit)})
		return false
	}

	h, ok := lookup(&n.handlers, Service(env.Service))
	if !ok {
		n.answer(env, &Envelope{
			Status: Status_STATUS_NOT_EXECUTED,
			Text:   fmt.Sprintf("no handler for service %v at %s: %s", Service(env.Service), n.addr, Waits),
		})
		return false
	}

	size := len(env.Payload)
	if rejected := n.admission.begin(&n.cfg, from.peer, from.channel, size); rejected != nil {
		if rejected.limit > 0 { // overload; without a limit, the node is stopping
			n.refused.Add(1)
		} else {
			n.refusedWhileStopping.Add(1)
		}

		n.answer(env, &Envelope{Status: Status_STATUS_NOT_EXECUTED, Text: rejected.text, Limit: uint64(rejected.limit)})
		return false
	}

	remaining := time.Duration(env.Remaining)
	if remaining <= 0 {
		remaining = n.cfg.Timeout
	}

	s := &a.served
	s.env, s.from, s.handler, s.size, s.deadline = env, from, h, size, time.Now().Add(remaining)
	if !n.served.add(s) { // a request delivered twice is served once
		n.admission.end(from.peer, from.channel, size)
		n.countDropped("a request that is being served already", env)
		return false
	}

	n.workerPool.run(n, s)
	return true
}

// execute serves a request that was admitted.
func (n *Node) execute(s *servedRequest) {
	defer n.admission.end(s.from.peer, s.from.channel, s.size)
	defer s.end()

	n.serve(s)
	if n.served.remove(s.key()) { // otherwise the request was cancelled, and nobody waits for a reply
		n.answerPeer(s.from.peer, s.env, s.env)
	}
}

// sender returns the Peer that sent env.
func (o origin) sender(env *Envelope) Peer {
	return Peer{Addr: env.Sender, Incarnation: env.SenderIncarnation, Silo: o.silo, Store: o.store, Principal: o.principal}
}

// serve runs the handler, and turns the request's envelope into the reply, in place.
func (n *Node) serve(s *servedRequest) {
	env := s.env
	defer func() {
		if r := recover(); r != nil {
			n.cfg.Logger.Error("a request's handler panicked", slog.String("node", n.addr),
				slog.Uint64("service", uint64(env.Service)), slog.Any("panic", r), slog.String("stack", string(debug.Stack())))
			env.Status, env.Text, env.Payload = Status_STATUS_FAILED, truncateText(fmt.Sprintf("the handler panicked: %v", r)), nil
		}
	}()

	payload, err := s.handler(s, s.from.sender(env), env.Payload)
	env.Status = Status_STATUS_OK
	env.Text = ""
	env.Size = 0
	env.Limit = 0
	env.Payload = payload
	if err != nil {
		var refused *refusal
		var wire WireError
		env.Status, env.Text, env.Payload = Status_STATUS_FAILED, truncateText(err.Error()), nil
		switch {
		case errors.As(err, &wire):
			env.Payload = wire.WireError()
		case errors.As(err, &refused):
			env.Status = Status_STATUS_NOT_EXECUTED
		}
	}

	if limit := n.cfg.limit(s.from.channel); len(env.Payload) > limit { // replace the oversized reply with an error
		env.Status = Status_STATUS_REPLY_TOO_LARGE
		env.Text = ""
		env.Size = uint64(len(env.Payload))
		env.Limit = uint64(limit)
		env.Payload = nil
	}
}

// answer sends reply as the reply to env. Both may be the same envelope. If the reply cannot be sent, the caller learns that from
// the loss of its connection.
func (n *Node) answer(env, reply *Envelope) { n.answerPeer(nil, env, reply) }

// answerPeer is like answer, for a caller that already has p, the peer that sent env.
func (n *Node) answerPeer(p *peer, env, reply *Envelope) {
	to := env.Sender
	reply.Codec = envelopeVersion
	reply.Kind = Kind_KIND_REPLY
	reply.Id = env.Id
	reply.Service = env.Service
	reply.Remaining = 0
	reply.Sender, reply.SenderIncarnation, reply.TargetIncarnation = n.addr, n.cfg.Incarnation, env.SenderIncarnation

	if err := n.transport.send(outgoing{to: to, peer: p, env: reply}); err != nil {
		n.cfg.Logger.Debug("a reply could not be sent", slog.String("node", n.addr), slog.String("to", to), slog.Any("error", err))
	}
}

// truncateText converts text to valid UTF-8 of at most maxText bytes.
func truncateText(text string) string {
	// The replacement character may be longer than the invalid bytes that it replaces.
	text = validText(text[:min(len(text), maxText)])
	if len(text) <= maxText {
		return text
	}

	end := maxText
	for !utf8.RuneStart(text[end]) {
		end--
	}

	return text[:end]
}
