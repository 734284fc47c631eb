package peer

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// A call connects two browsers of one principal by WebRTC. signaller.begin starts it on a goroutine of its own, with a link (the
// entry of a connection in Peers.links) that has already been admitted. The call exchanges the offer, the answer and the ICE
// candidates through a silo, and then serves the data channel. It needs no proof of identity, because silos relay signals only
// between sessions of one principal.

// A call is one connection whose signalling goes through a silo, from its offer to its end.
type call struct {
	*link
	*rtc
	via     *signaller          // carries the signals
	attempt uint32              // numbers the offer, so that signals of an earlier attempt are ignored
	signals chan peering.Signal // the peer's answer and candidates
}

// run establishes the connection, and serves it until it ends. offer is the peer's offer, or "" if this side makes the offer.
func (c *call) run(offer string) {
	p := c.via.Peers
	var err error
	c.rtc, err = p.newRTC(false)
	if err != nil {
		p.report("WebRTC", err)
		return
	}
	defer c.close()

	if err := c.connect(offer); err != nil {
		if c.ctx.Err() == nil && c.via.ctx.Err() == nil {
			p.report("WebRTC", fmt.Errorf("%w (%w). Browsers in different networks need ICEServers", ErrUnreachable, err))
		}
		return
	}

	p.report("WebRTC", nil)
	p.workers.Go(func() { _ = c.exchangeSignals(c.ctx, nil) }) // later candidates may give a better path
	p.serve(c.link, c.channel)
	p.release(c.link)
	trySend(p.callEnded, struct{}{})
}

// connect sends this side's offer or answer, and returns when the data channel is open.
func (c *call) connect(offer string) error {
	ctx, cancel := context.WithTimeout(c.ctx, connectTimeout)
	defer cancel()

	// Give up when the session with the silo ends. The attempt is then unlikely to succeed, and would prevent the next session
	// from starting another attempt.
	defer context.AfterFunc(c.via.ctx, cancel)()

	kind := peering.Offer
	if offer != "" {
		kind = peering.Answer
		if err := c.setRemoteDescription(ctx, "offer", offer); err != nil {
			return err
		}
	}

	if _, err := script.Await(ctx, c.connection, "setLocalDescription"); err != nil {
		return err
	}

	c.send(kind, c.connection.Get("localDescription").Get("sdp").String())
	return c.exchangeSignals(ctx, c.channel.opened)
}

// exchangeSignals sends and receives signals, until done is closed.
func (c *call) exchangeSignals(ctx context.Context, done <-chan struct{}) error {
	for {
		select {
		case <-done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-c.channel.ended:
			return errChannel
		case candidate := <-c.candidates:
			c.send(peering.Candidate, candidate)
		case signal := <-c.signals:
			if signal.Kind == peering.Candidate { // a candidate that this browser cannot use is harmless
				_, _ = script.Await(ctx, c.connection, "addIceCandidate", map[string]any{"candidate": signal.Body, "sdpMLineIndex": 0})
			} else if err := c.setRemoteDescription(ctx, "answer", signal.Body); err != nil {
				return err
			}
		}
	}
}

func (c *call) send(kind peering.Kind, body string) {
	c.via.send(peering.Signal{Kind: kind, To: c.name, Attempt: c.attempt, Body: body})
}
