package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall/js"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
)

// This file connects two browsers without a silo. The first browser calls Invite, and gets a text with its WebRTC offer. The
// second passes that text to Accept, and gets a reply with its answer. The first passes the reply to Accept. On each side a
// pairing has a goroutine, run, which exchanges the descriptions, authenticates the other side (greeting_js.go), and serves the
// connection. Invite and Accept talk to that goroutine through the pairing's channels.
//
// A ticket is the credential from a silo with which the devices of one principal authenticate each other.

const (
	// invitationTTL is how long the users have to transfer an invitation, and to bring back its reply.
	invitationTTL = 10 * time.Minute
	// gatherTimeout limits the wait for ICEServers, which do not answer while the device is offline.
	gatherTimeout = 2 * time.Second
	// maxWaiting limits the pairings that have no connection yet. A further pairing cancels the oldest.
	maxWaiting = 16
)

// A pairing is one connection that is set up by an invitation, from the invitation until the connection ends.
type pairing struct {
	*Peers
	*rtc
	invitationID uint64          // the ID of the invitation
	invited      bool            // the other side has created the invitation
	remote       chan Invitation // the other side's invitation or first reply; capacity 1
	remoteText   string          // the text of the Invitation that was sent to remote; guarded by mu
	stop         func()          // ends run

	local      Invitation // this side's invitation or reply; set before localReady is closed
	localReady chan struct{}
	friend     string // the other side's principal, or "" for a peer; like err, it is set before decided is closed
	err        error
	decided    chan struct{} // closed when the two sides are connected, or the attempt has failed
}

// Invite creates an invitation for one other browser.
func (p *Peers) Invite(ctx context.Context) (Meeting, error) {
	m, err := p.beginPairing(rand.Uint64(), false)
	if err != nil {
		return Meeting{}, err
	}
	return m.awaitOwnText(ctx)
}

// Accept accepts a text that contains the reply to an invitation of this node, or else another node's invitation.
func (p *Peers) Accept(ctx context.Context, text string) (Meeting, error) {
	found, err := FindInvitations(text)
	if err != nil {
		return Meeting{}, err
	}

	// A text may quote the invitation beside its reply. So look first for a reply to an invitation of this node. The inviter
	// has nothing more to send, so its Meeting has no text.
	for _, i := range found {
		if m := p.pairingOf(i.ID); i.Reply && m != nil && !m.invited {
			return m.handle(""), m.receiveText(i)
		}
	}

	i := found[0]
	m := p.pairingOf(i.ID)
	switch {
	case m != nil && m.invited == i.Reply: // the text is this node's own: the invited side creates the reply, and the other side the invitation
		return Meeting{}, invitationError("this device has made it. Give it to the other device")
	case i.Reply:
		return Meeting{}, invitationError("it replies to an invitation that has ended, or is of another page. Make a new invitation")
	case m == nil:
		m, err = p.beginPairing(i.ID, true)
		if err != nil {
			return Meeting{}, err
		}
	}

	if err := m.receiveText(i); err != nil {
		return Meeting{}, err
	}

	return m.awaitOwnText(ctx)
}

func (p *Peers) pairingOf(invitationID uint64) *pairing {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, m := range p.pairings {
		if m.invitationID == invitationID {
			return m
		}
	}

	return nil
}

// beginPairing starts the goroutine of a pairing, and lists the pairing in p.pairings.
func (p *Peers) beginPairing(invitationID uint64, invited bool) (_ *pairing, err error) {
	if !p.config.WebRTC {
		return nil, &ConfigError{"WebRTC", "is off, and invitations require it. Set it"}
	}
	if ticket, _ := p.validTicket(); ticket == nil && p.credentials() == nil {
		return nil, ErrNoTicket
	}

	m := &pairing{
		Peers: p, invitationID: invitationID, invited: invited,
		remote: make(chan Invitation, 1), localReady: make(chan struct{}), decided: make(chan struct{}),
	}

	m.stop, err = p.spawn(m.run)
	if err != nil {
		return nil, err
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	waiting := slices.DeleteFunc(slices.Clone(p.pairings), func(m *pairing) bool { return isClosed(m.decided) })
	if len(waiting) >= maxWaiting {
		waiting[len(waiting)-maxWaiting].stop()
	}

	// run may have failed already, and would then not remove the pairing from the list.
	if !isClosed(m.decided) {
		p.pairings = append(p.pairings, m)
	}

	return m, nil
}

// receiveText gives the pairing the other side's text. Receiving the same text again is harmless, because a camera reads a code
// many times.
func (m *pairing) receiveText(other Invitation) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	switch text := other.Text(); m.remoteText {
	case "":
		m.remoteText = text
		m.remote <- other
	case text: // a duplicate
	default:
		return invitationError("another device has taken it. Make a new invitation for each")
	}

	return nil
}

// awaitOwnText waits until this side's invitation or reply has been created, and returns a Meeting with its text.
func (m *pairing) awaitOwnText(ctx context.Context) (Meeting, error) {
	select {
	case <-m.localReady:
	case <-m.decided:
		if m.err != nil {
			return Meeting{}, m.err
		}
	case <-ctx.Done():
		if !isClosed(m.localReady) {
			m.stop()
		}
		return Meeting{}, ctx.Err()
	}

	return m.handle(m.local.Text()), nil
}

// handle returns the Meeting by which the caller waits for the connection, or ends it.
func (m *pairing) handle(text string) Meeting {
	return Meeting{Text: text, End: m.stop, Wait: func(ctx context.Context) (string, error) {
		select {
		case <-m.decided:
			return m.friend, m.err
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}}
}

func (m *pairing) run(ctx context.Context) {
	var l *link
	m.rtc, m.err = m.newRTC(m.invited)
	if m.err == nil {
		defer m.close()
		l, m.err = m.connect(ctx)
	}
	defer m.forget()

	if m.err != nil {
		if ctx.Err() != nil {
			m.err = invitationError("it was withdrawn. Make a new invitation")
		}
		close(m.decided)
		return
	}
	defer m.release(l)
	defer context.AfterFunc(ctx, l.cancel)()

	if l.friend != nil {
		m.friend = l.friend.Principal
	}

	close(m.decided)
	m.serve(l, m.channel)
}

// forget removes the pairing from Peers.pairings.
func (m *pairing) forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pairings = slices.DeleteFunc(m.pairings, func(other *pairing) bool { return other == m })
}

// connect returns when both sides have admitted the connection.
func (m *pairing) connect(ctx context.Context) (*link, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, invitationTTL, invitationError("it has expired. Make a new invitation"))
	defer cancel()

	other, err := m.exchangeDescriptions(ctx)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}

	var timeout <-chan time.Time // only the inviter knows when the reply has arrived
	if !m.invited {
		timeout = time.After(connectTimeout)
	}

	select {
	case <-m.channel.opened:
		return m.authenticate(ctx, other)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-m.channel.ended:
	case <-timeout:
	}

	return nil, fmt.Errorf("%w. Keep both pages open and in one network, or set ICEServers. Then make a new invitation", ErrUnreachable)
}

// exchangeDescriptions gives the browser both session descriptions, starting with that of the invitation.
func (m *pairing) exchangeDescriptions(ctx context.Context) (other Invitation, err error) {
	kind := "offer"
	if !m.invited {
		kind = "answer"
		if err := m.createOwnText(ctx); err != nil {
			return other, err
		}
	}

	select {
	case other = <-m.remote:
	case <-ctx.Done():
		return other, ctx.Err()
	}

	err = m.setRemoteDescription(ctx, kind, other.Description())
	if refused, ok := errors.AsType[*script.Error](err); ok {
		return other, invitationError("the browser refuses it (" + refused.Message + "). Make a new invitation")
	}

	if err == nil && m.invited {
		err = m.createOwnText(ctx)
	}

	return other, err
}

// createOwnText creates this side's invitation or reply. It waits for the ICE candidates first, because none can be sent once the
// user has passed it on.
func (m *pairing) createOwnText(ctx context.Context) error {
	gathered := make(chan struct{})
	complete := sync.OnceFunc(func() { close(gathered) })
	defer script.Listen(m.connection, "icecandidate", func(event js.Value) {
		if !event.Get("candidate").Truthy() {
			complete()
		}
	})()

	if _, err := script.Await(ctx, m.connection, "setLocalDescription"); err != nil {
		return err
	}

	var candidates []string

	// Wait up to connectTimeout for the first candidate, and then up to gatherTimeout for the others.
	timeout := time.After(connectTimeout)
	for gathering := true; gathering || len(m.candidates) > 0; {
		select {
		case candidate := <-m.candidates:
			candidates = append(candidates, candidate)
			if len(candidates) == 1 {
				timeout = time.After(gatherTimeout)
			}
		case <-gathered:
			gathering = false
		case <-timeout:
			gathering = false
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	own, err := Condense(m.connection.Get("localDescription").Get("sdp").String(), candidates)
	if err != nil {
		return err
	}

	own.ID = m.invitationID
	own.Reply = m.invited
	m.local = own
	close(m.localReady)

	return nil
}
