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

// This file connects two browsers without a silo. One calls Invite, and gets a text with its WebRTC offer. The other passes
// that text to Accept, and gets a reply with its answer. The first passes the reply to Accept. On each side a meeting has a
// goroutine, run, which exchanges the descriptions, authenticates the other side (greeting_js.go), and serves the
// connection. Invite and Accept talk to that goroutine through the meeting's channels.

const (
	// invitationTime is how long people have to carry an invitation over, and its reply back.
	invitationTime = 10 * time.Minute
	// gatherWithin bounds the wait for ICEServers, which do not answer while the device is offline.
	gatherWithin = 2 * time.Second
	// maxWaiting bounds the meetings that have no connection yet. One more ends the oldest.
	maxWaiting = 16
)

// A meeting is one connection by an invitation, from the invitation to its end.
type meeting struct {
	*Peers
	*rtc
	number  uint64          // the ID of the invitation
	invited bool            // the other side has made the invitation
	other   chan Invitation // the other side's invitation or first reply; capacity 1
	taken   string          // the text of what was sent to other; under mu
	stop    func()          // ends run

	own       Invitation // this side's text; set before described is closed
	described chan struct{}
	friend    string // the other's principal, or "" for a sibling; set before decided is closed, like err
	err       error
	decided   chan struct{} // closed when the two are connected, or will not be
}

// Invite makes an invitation for one other browser.
func (p *Peers) Invite(ctx context.Context) (Meeting, error) {
	m, err := p.beginMeeting(rand.Uint64(), false)
	if err != nil {
		return Meeting{}, err
	}
	return m.awaitOwnText(ctx)
}

// Accept takes a text with the reply to an invitation of this node, or else with another node's invitation.
func (p *Peers) Accept(ctx context.Context, text string) (Meeting, error) {
	found, err := FindInvitations(text)
	if err != nil {
		return Meeting{}, err
	}

	// A text may quote the invitation beside its reply. So look first for a reply to an invitation of this node. The inviter
	// has nothing more to send, so its Meeting has no text.
	for _, i := range found {
		if m := p.meetingOf(i.ID); i.Reply && m != nil && !m.invited {
			return m.handle(""), m.receiveText(i)
		}
	}

	i := found[0]
	m := p.meetingOf(i.ID)
	switch {
	case m != nil && m.invited == i.Reply: // the invited side makes the reply, and the other side the invitation
		return Meeting{}, unusable("this device has made it. Give it to the other device")
	case i.Reply:
		return Meeting{}, unusable("it replies to an invitation that has ended, or is of another page. Make a new invitation")
	case m == nil:
		m, err = p.beginMeeting(i.ID, true)
		if err != nil {
			return Meeting{}, err
		}
	}

	if err := m.receiveText(i); err != nil {
		return Meeting{}, err
	}

	return m.awaitOwnText(ctx)
}

func (p *Peers) meetingOf(number uint64) *meeting {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, m := range p.meetings {
		if m.number == number {
			return m
		}
	}

	return nil
}

// beginMeeting starts the goroutine of a meeting, and lists the meeting in p.meetings.
func (p *Peers) beginMeeting(number uint64, invited bool) (_ *meeting, err error) {
	if !p.config.WebRTC {
		return nil, &ConfigError{"WebRTC", "is off, and invitations require it. Set it"}
	}
	if ticket, _ := p.validTicket(); ticket == nil && p.credentials() == nil {
		return nil, ErrNoTicket
	}

	m := &meeting{
		Peers: p, number: number, invited: invited,
		other: make(chan Invitation, 1), described: make(chan struct{}), decided: make(chan struct{}),
	}

	m.stop, err = p.spawn(m.run)
	if err != nil {
		return nil, err
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	waiting := slices.DeleteFunc(slices.Clone(p.meetings), func(m *meeting) bool { return isClosed(m.decided) })
	if len(waiting) >= maxWaiting {
		waiting[len(waiting)-maxWaiting].stop()
	}

	// run may have failed already, and would then not take the meeting off the list.
	if !isClosed(m.decided) {
		p.meetings = append(p.meetings, m)
	}

	return m, nil
}

// receiveText gives the meeting the other side's text. The same again does no harm: a camera reads a code many times.
func (m *meeting) receiveText(other Invitation) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	switch text := other.Text(); m.taken {
	case "":
		m.taken = text
		m.other <- other
	case text: // a repetition
	default:
		return unusable("another device has taken it. Make a new invitation for each")
	}

	return nil
}

// awaitOwnText waits for the text of this side.
func (m *meeting) awaitOwnText(ctx context.Context) (Meeting, error) {
	select {
	case <-m.described:
	case <-m.decided:
		if m.err != nil {
			return Meeting{}, m.err
		}
	case <-ctx.Done():
		if !isClosed(m.described) {
			m.stop()
		}
		return Meeting{}, ctx.Err()
	}

	return m.handle(m.own.Text()), nil
}

// handle returns the Meeting by which the caller waits for the connection, or ends it.
func (m *meeting) handle(text string) Meeting {
	return Meeting{Text: text, End: m.stop, Wait: func(ctx context.Context) (string, error) {
		select {
		case <-m.decided:
			return m.friend, m.err
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}}
}

func (m *meeting) run(ctx context.Context) {
	var l *link
	m.rtc, m.err = m.newRTC(m.invited)
	if m.err == nil {
		defer m.close()
		l, m.err = m.connect(ctx)
	}
	defer m.forget()

	if m.err != nil {
		if ctx.Err() != nil {
			m.err = unusable("it was withdrawn. Make a new invitation")
		}
		close(m.decided)
		return
	}
	defer m.release(l)
	defer context.AfterFunc(ctx, l.end)()

	if l.friend != nil {
		m.friend = l.friend.Principal
	}

	close(m.decided)
	m.serve(l, m.channel)
}

func (m *meeting) forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.meetings = slices.DeleteFunc(m.meetings, func(other *meeting) bool { return other == m })
}

// connect returns when both sides have admitted the connection.
func (m *meeting) connect(ctx context.Context) (*link, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, invitationTime, unusable("it has expired. Make a new invitation"))
	defer cancel()

	other, err := m.exchange(ctx)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}

	var late <-chan time.Time // only the inviter knows when the reply has arrived
	if !m.invited {
		late = time.After(connectWithin)
	}

	select {
	case <-m.channel.opened:
		return m.greet(ctx, other)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-m.channel.ended:
	case <-late:
	}

	return nil, fmt.Errorf("%w. Keep both pages open and in one network, or set ICEServers. Then make a new invitation", ErrUnreachable)
}

// exchange gives the browser both descriptions, the invitation first.
func (m *meeting) exchange(ctx context.Context) (other Invitation, err error) {
	kind := "offer"
	if !m.invited {
		kind = "answer"
		if err := m.describeSelf(ctx); err != nil {
			return other, err
		}
	}

	select {
	case other = <-m.other:
	case <-ctx.Done():
		return other, ctx.Err()
	}

	err = m.describe(ctx, kind, other.Description())
	if refused, ok := errors.AsType[*script.Error](err); ok {
		return other, unusable("the browser refuses it (" + refused.Message + "). Make a new invitation")
	}

	if err == nil && m.invited {
		err = m.describeSelf(ctx)
	}

	return other, err
}

// describeSelf makes the text of this side. It waits for the ICE candidates first, because none can be sent after the text.
func (m *meeting) describeSelf(ctx context.Context) error {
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

	// Wait connectWithin for the first candidate, and then gatherWithin for the others.
	enough := time.After(connectWithin)
	for more := true; more || len(m.found) > 0; {
		select {
		case candidate := <-m.found:
			candidates = append(candidates, candidate)
			if len(candidates) == 1 {
				enough = time.After(gatherWithin)
			}
		case <-gathered:
			more = false
		case <-enough:
			more = false
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	own, err := Condense(m.connection.Get("localDescription").Get("sdp").String(), candidates)
	if err != nil {
		return err
	}

	own.ID = m.number
	own.Reply = m.invited
	m.own = own
	close(m.described)

	return nil
}
