package peer

import (
	"context"
	"fmt"
	"syscall/js"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
)

const (
	connectTimeout = 15 * time.Second
	flushTimeout   = time.Second // how long close waits for data that was written just before
)

// rtc is one RTCPeerConnection with its data channel. Both kinds of connection use it: a call is set up through a silo, and a
// pairing by an invitation.
type rtc struct {
	connection js.Value
	channel    *channel
	candidates chan string // ICE candidates of this side; they must be sent after its description
}

// newRTC creates a connection. If tolerateFailure is set, the state "failed" is ignored until the channel has opened. That is for
// the invited side of a pairing, because the inviter may begin minutes later.
func (p *Peers) newRTC(tolerateFailure bool) (*rtc, error) {
	c := &rtc{candidates: make(chan string, maxSignals)}
	err := script.Try(func() {
		c.connection = js.Global().Get("RTCPeerConnection").New(p.options)
		// Both sides create the same channel. It is ordered and reliable by default.
		c.channel = newChannel(c.connection.Call("createDataChannel", "martinelli-peer/1", map[string]any{"negotiated": true, "id": 0}))
	})
	if err != nil {
		return nil, fmt.Errorf("%w (%w). Reload the page", ErrUnreachable, err)
	}

	c.channel.stops = append(c.channel.stops,
		script.Listen(c.connection, "icecandidate", func(event js.Value) {
			if candidate := event.Get("candidate"); candidate.Truthy() && candidate.Get("candidate").Truthy() {
				trySend(c.candidates, candidate.Get("candidate").String())
			}
		}),
		script.Listen(c.connection, "connectionstatechange", func(js.Value) {
			ignoreFailure := tolerateFailure && !isClosed(c.channel.opened)
			if state := c.connection.Get("connectionState").String(); state == "closed" || state == "failed" && !ignoreFailure {
				c.channel.fail()
			}
		}))

	return c, nil
}

// setRemoteDescription gives the browser the other side's session description. kind is "offer" or "answer".
func (c *rtc) setRemoteDescription(ctx context.Context, kind, description string) error {
	_, err := script.Await(ctx, c.connection, "setRemoteDescription", map[string]any{"type": kind, "sdp": description})
	return err
}

func (c *rtc) close() {
	if isClosed(c.channel.opened) {
		_ = c.channel.Close()
		select {
		case <-c.channel.ended:
		case <-time.After(flushTimeout):
		}
	}

	c.channel.release()
	c.connection.Call("close")
}
