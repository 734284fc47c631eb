package peer

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"syscall/js"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// This file authenticates the other browser of a meeting, once the data channel is open. The texts of the invitation prove
// nothing, so each side sends a Greeting with proofs over both DTLS fingerprints: HMACs under its ticket for a sibling, and
// a signature for a friend. Then both send their verdicts. It all runs on the meeting's goroutine.

// bindingOf returns the bytes that one side signs. maker is the text of that side, and taker the text of the other. Browsers
// make a certificate for each connection. So a proof is void on any other connection, and void if somebody has replaced the
// texts on their way.
func bindingOf(maker, taker Invitation) []byte {
	return fmt.Appendf(nil, "martinelli-meeting/1 %t %x %x", maker.Reply, maker.Fingerprint, taker.Fingerprint)
}

// greet finds out who is at the other end, and has both sides admit the connection.
func (m *meeting) greet(ctx context.Context, other Invitation) (*link, error) {
	ctx, cancel := context.WithTimeout(ctx, connectWithin)
	defer cancel()

	who, err := m.identify(ctx, bindingOf(m.own, other), bindingOf(other, m.own))
	if err != nil {
		return nil, err
	}

	who.keepsOld = false // people make an invitation because an earlier connection does not work
	l, refusal := m.admit(who)
	verdict, err := m.swap(ctx, []byte{byte(slices.Index(verdicts, refusal))})
	switch {
	case refusal != nil:
		return nil, refusal
	case err != nil:
		err = fmt.Errorf("%w (the other has ended the connection)", ErrNoFriend)
	case len(verdict) != 1 || int(verdict[0]) >= len(verdicts):
		err = session.ErrProtocol
	case verdicts[verdict[0]] != nil:
		err = fmt.Errorf("the other device says: %w", verdicts[verdict[0]])
	default:
		return l, nil
	}

	m.release(l)
	return nil, err
}

// swap sends a frame, and returns that of the other side.
func (m *meeting) swap(ctx context.Context, frame []byte) ([]byte, error) {
	if err := m.channel.Write(ctx, frame); err != nil {
		return nil, err
	}
	return m.channel.Read(ctx)
}

// identify exchanges greetings, and returns who the other side is. This side proves the binding ours, and expects a proof of
// theirs. The other is a sibling if one of its HMACs matches, and otherwise must prove to be a friend.
func (m *meeting) identify(ctx context.Context, ours, theirs []byte) (_ identity, err error) {
	ticket, _ := m.validTicket()
	credentials := m.credentials()
	today := m.today()
	said := Greeting{Node: m.id[:]}
	said.Days, err = dayMACs(ctx, ticket, today, ours)
	if err != nil {
		return identity{}, err
	}

	if credentials != nil {
		said.Proof = credentials.Prove(ours)
	}

	frame, err := m.swap(ctx, said.Append(nil))
	if err != nil {
		return identity{}, fmt.Errorf("%w (%w). Make a new invitation", ErrUnreachable, err)
	}

	heard, err := DecodeGreeting(frame)
	if err != nil || len(heard.Node) != len(m.id) {
		return identity{}, session.ErrProtocol
	}

	node := peering.NodeID(heard.Node)
	expected, err := dayMACs(ctx, ticket, today, theirs)
	if err != nil {
		return identity{}, err
	}

	for back, mac := range expected { // back counts days before the last. A binding is tried once, so timing reveals nothing of use.
		if slices.ContainsFunc(heard.Days, func(day []byte) bool { return bytes.Equal(day, mac) }) {
			return m.sibling(node, ticket, ticket.Last()-peering.Day(back)), nil
		}
	}

	switch {
	case credentials == nil && len(heard.Proof) == 0:
		return identity{}, ErrStranger
	case credentials == nil || len(heard.Proof) == 0:
		return identity{}, ErrNoFriend
	}

	return m.checkFriend(credentials, node, heard.Proof, theirs)
}

// dayMACs returns the HMAC of a binding for each day of a ticket that is not past, the last first. The browser computes
// them: importing Go's cryptography would make every page larger.
func dayMACs(ctx context.Context, ticket *peering.Ticket, today peering.Day, binding []byte) (macs [][]byte, _ error) {
	if ticket == nil {
		return nil, nil
	}

	subtle := js.Global().Get("crypto").Get("subtle")
	if !subtle.Truthy() {
		return nil, &ConfigError{"WebRTC", "has invitations only in a secure context. Serve the page by HTTPS"}
	}

	for i, seed := range slices.Backward(ticket.Seeds[:]) {
		if ticket.First+peering.Day(i) < today {
			break
		}

		algorithm := map[string]any{"name": "HMAC", "hash": "SHA-256"}
		key, err := script.Await(ctx, subtle, "importKey", "raw", script.Array(seed[:]), algorithm, false, []any{"sign"})
		if err != nil {
			return nil, err
		}

		mac, err := script.Await(ctx, subtle, "sign", "HMAC", key, script.Array(binding))
		if err != nil {
			return nil, err
		}

		macs = append(macs, script.Bytes(mac))
	}

	return macs, nil
}
