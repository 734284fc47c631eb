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

// This file authenticates the other browser of a pairing (a connection that is set up by an invitation), once the data channel is
// open. The invitation and its reply prove nothing, so each side sends a Greeting with proofs over both DTLS fingerprints: HMACs
// under its ticket for a peer, and a signature for a friend. Then both report whether they have admitted the connection. All of
// this runs on the pairing's goroutine.
//
// A ticket is the credential from a silo with which the devices of one principal authenticate each other, and has one secret seed
// per day. A binding (channel binding) is a byte string that is unique to one side of one connection.

// bindingOf returns the bytes that one side signs. signer is the invitation or reply of that side, and verifier is that of the
// other side. Browsers create a certificate for each connection. So a proof is invalid on any other connection, and also if
// somebody has replaced the texts in transit.
func bindingOf(signer, verifier Invitation) []byte {
	return fmt.Appendf(nil, "martinelli-meeting/1 %t %x %x", signer.Reply, signer.Fingerprint, verifier.Fingerprint)
}

// authenticate determines the identity of the other end, and has both sides admit the connection.
func (m *pairing) authenticate(ctx context.Context, other Invitation) (*link, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	remote, err := m.identify(ctx, bindingOf(m.local, other), bindingOf(other, m.local))
	if err != nil {
		return nil, err
	}

	remote.keepExisting = false // users create an invitation when the existing connection does not work
	l, refusal := m.admit(remote)
	resultCode, err := m.exchangeFrame(ctx, []byte{byte(slices.Index(admitResults, refusal))})
	switch {
	case refusal != nil:
		return nil, refusal
	case err != nil:
		err = fmt.Errorf("%w (the other has ended the connection)", ErrNoFriend)
	case len(resultCode) != 1 || int(resultCode[0]) >= len(admitResults):
		err = session.ErrProtocol
	case admitResults[resultCode[0]] != nil:
		err = fmt.Errorf("the other device says: %w", admitResults[resultCode[0]])
	default:
		return l, nil
	}

	m.release(l)
	return nil, err
}

// exchangeFrame sends a frame, and returns the other side's frame.
func (m *pairing) exchangeFrame(ctx context.Context, frame []byte) ([]byte, error) {
	if err := m.channel.Write(ctx, frame); err != nil {
		return nil, err
	}
	return m.channel.Read(ctx)
}

// identify exchanges greetings, and returns the identity of the other side. This side proves ownBinding, and expects a proof of
// remoteBinding. The other side is a peer if one of its HMACs matches, and must otherwise prove that it is a friend.
func (m *pairing) identify(ctx context.Context, ownBinding, remoteBinding []byte) (_ identity, err error) {
	ticket, _ := m.validTicket()
	credentials := m.credentials()
	today := m.today()
	sent := Greeting{Node: m.id[:]}
	sent.Days, err = dayMACs(ctx, ticket, today, ownBinding)
	if err != nil {
		return identity{}, err
	}

	if credentials != nil {
		sent.Proof = credentials.Prove(ownBinding)
	}

	frame, err := m.exchangeFrame(ctx, sent.Append(nil))
	if err != nil {
		return identity{}, fmt.Errorf("%w (%w). Make a new invitation", ErrUnreachable, err)
	}

	received, err := DecodeGreeting(frame)
	if err != nil || len(received.Node) != len(m.id) {
		return identity{}, session.ErrProtocol
	}

	node := peering.NodeID(received.Node)
	expected, err := dayMACs(ctx, ticket, today, remoteBinding)
	if err != nil {
		return identity{}, err
	}

	for daysBeforeLast, mac := range expected { // Each binding is checked only once, so the timing of the comparison reveals nothing useful.
		if slices.ContainsFunc(received.Days, func(day []byte) bool { return bytes.Equal(day, mac) }) {
			return m.peerIdentity(node, ticket, ticket.Last()-peering.Day(daysBeforeLast)), nil
		}
	}

	switch {
	case credentials == nil && len(received.Proof) == 0:
		return identity{}, ErrStranger
	case credentials == nil || len(received.Proof) == 0:
		return identity{}, ErrNoFriend
	}

	return m.checkFriend(credentials, node, received.Proof, remoteBinding)
}

// dayMACs returns the HMAC of a binding for each day of a ticket from today on, latest day first. The browser computes them:
// importing Go's cryptography would make every page larger.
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
