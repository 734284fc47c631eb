package peer

import (
	"context"
	"fmt"
	"syscall/js"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

const (
	connectWithin = 15 * time.Second
	flushWithin   = time.Second // for what was written just before the end
)

// A call is one RTCPeerConnection, from its offer to its end.
type call struct {
	*link
	via     *signaller
	attempt uint32
	heard   chan peering.Signal

	connection js.Value
	channel    *channel
	found      chan string // candidates of this side; they must follow its description
}

func (c *call) run(offered string) {
	p := c.via.Peers
	var data js.Value
	err := script.Try(func() {
		c.connection = js.Global().Get("RTCPeerConnection").New(p.options)
		// Both sides make the same channel. It is ordered and reliable by default.
		data = c.connection.Call("createDataChannel", "martinelli-peer/1", map[string]any{"negotiated": true, "id": 0})
	})
	if err != nil {
		p.report("WebRTC", fmt.Errorf("%w (%w). Reload the page", ErrUnreachable, err))
		return
	}
	defer c.connection.Call("close")
	c.channel, c.found = newChannel(data), make(chan string, maxSignals)
	defer c.channel.release()
	defer script.Listen(c.connection, "icecandidate", func(event js.Value) {
		if found := event.Get("candidate"); found.Truthy() && found.Get("candidate").Truthy() {
			offer(c.found, found.Get("candidate").String())
		}
	})()
	defer script.Listen(c.connection, "connectionstatechange", func(js.Value) {
		if state := c.connection.Get("connectionState").String(); state == "failed" || state == "closed" {
			c.channel.fail()
		}
	})()

	if err := c.connect(offered); err != nil {
		if c.ctx.Err() == nil && c.via.ctx.Err() == nil {
			p.report("WebRTC", fmt.Errorf("%w (%w). Browsers in different networks need ICEServers", ErrUnreachable, err))
		}
		return
	}
	p.report("WebRTC", nil)
	p.workers.Go(func() { _ = c.exchange(c.ctx, nil) }) // later candidates may give a better path
	p.serve(c.link, c.channel)
	p.release(c.link)
	offer(p.lost, struct{}{})
	_ = c.channel.Close()
	select {
	case <-c.channel.ended:
	case <-time.After(flushWithin):
	}
}

// connect returns when the channel is open.
func (c *call) connect(offered string) error {
	ctx, cancel := context.WithTimeout(c.ctx, connectWithin)
	defer cancel()
	// Without the session the attempt is unlikely to succeed, and would keep the next session from making another.
	defer context.AfterFunc(c.via.ctx, cancel)()
	kind := peering.Offer
	if offered != "" {
		kind = peering.Answer
		if err := c.describe(ctx, "offer", offered); err != nil {
			return err
		}
	}
	if _, err := script.Await(ctx, c.connection, "setLocalDescription"); err != nil {
		return err
	}
	c.send(kind, c.connection.Get("localDescription").Get("sdp").String())
	return c.exchange(ctx, c.channel.opened)
}

// exchange passes signals both ways, until done is closed.
func (c *call) exchange(ctx context.Context, done <-chan struct{}) error {
	for {
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-c.channel.ended:
			return errChannel
		case candidate := <-c.found:
			c.send(peering.Candidate, candidate)
		case signal := <-c.heard:
			if signal.Kind == peering.Candidate { // one that this browser cannot use does no harm
				_, _ = script.Await(ctx, c.connection, "addIceCandidate", map[string]any{"candidate": signal.Body, "sdpMLineIndex": 0})
			} else if err := c.describe(ctx, "answer", signal.Body); err != nil {
				return err
			}
		}
	}
}

func (c *call) describe(ctx context.Context, kind, description string) error {
	_, err := script.Await(ctx, c.connection, "setRemoteDescription", map[string]any{"type": kind, "sdp": description})
	return err
}

func (c *call) send(kind peering.Kind, body string) {
	c.via.send(peering.Signal{Kind: kind, To: c.name, Attempt: c.attempt, Body: body})
}
