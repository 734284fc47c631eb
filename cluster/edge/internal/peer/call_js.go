package peer

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// A call connects two browsers of one principal by WebRTC. signaller.begin starts it on a goroutine of its own, with a link
// that is admitted already. The call trades offer, answer and ICE candidates through a silo, and then serves the data
// channel. It needs no proof of identity, because silos pass signals only between sessions of one principal.

// A call is one connection that a silo introduces, from its offer to its end.
type call struct {
	*link
	*rtc
	via     *signaller          // carries the signals
	attempt uint32              // numbers the offer, so that signals of an earlier attempt are ignored
	heard   chan peering.Signal // the peer's answer and candidates
}

// run makes the connection, and serves it until it ends. offered is the peer's offer, or "" if this side makes the offer.
func (c *call) run(offered string) {
	p := c.via.Peers
	var err error
	c.rtc, err = p.newRTC(false)
	if err != nil {
		p.report("WebRTC", err)
		return
	}
	defer c.close()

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
	trySend(p.lost, struct{}{})
}

// connect sends this side's offer or answer, and returns when the data channel is open.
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

func (c *call) send(kind peering.Kind, body string) {
	c.via.send(peering.Signal{Kind: kind, To: c.name, Attempt: c.attempt, Body: body})
}
