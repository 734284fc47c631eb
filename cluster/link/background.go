package link

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
)

// This file is how the Router sends an attempt of background work (a reminder, a durable call or an event) to another silo. An
// attempt may run for hours, so a short deadline cannot be used to detect a lost reply. routedCall.requestAndPoll periodically
// asks the silo whether it is still serving the attempt. backgroundLimiter keeps such calls from filling the connection.

// ServiceTries is polled with the 8 bytes of a CallRequest.Try. It answers with one byte while the silo is serving that request,
// and otherwise with an empty reply.
const ServiceTries = actor.OnControl | 52

const (
	// pollInterval is how often a silo is asked whether it is still serving an attempt. The request or its reply may have been
	// lost.
	pollInterval = 15 * time.Second
	// maxUnansweredPolls is the number of consecutive unanswered polls after which an attempt counts as lost. Two answers that
	// the silo is not serving the attempt have the same effect. One is not enough, because the attempt's reply may be in transit.
	maxUnansweredPolls = 240
	// maxBackgroundBytes limits the total size of the background requests in flight to one silo. It is half of
	// actor.Config.PeerQueueBytes.
	maxBackgroundBytes = 32 << 20
	// defaultPeerCalls is the default of actor.Config.PeerServing.
	defaultPeerCalls = 8192
)

var (
	errAttemptLost     = errors.New("the request or its reply was lost")
	errBackgroundLimit = errors.New("background work has reached its limit on this connection, and resumes when earlier calls return")
)

// backgroundLimiter counts the background work in flight to each silo. An attempt may occupy a part of the connection's capacity
// for hours, and ordinary calls need the rest.
type backgroundLimiter struct {
	mu   sync.Mutex
	used map[backgroundKey]backgroundUsage
}

// backgroundKey identifies the attempts of one method at a silo. With only the address set, it stands for the attempts of all
// methods.
type backgroundKey struct {
	addr, kind string
	method     uint32
}

type backgroundUsage struct{ calls, bytes int }

// acquire counts an attempt of size bytes, or returns false if a limit is reached. maxCalls is how many attempts one silo may
// have. A method that already uses as many calls or bytes as are still free gets no more, so that capacity is left for other
// methods.
func (t *backgroundLimiter) acquire(key backgroundKey, size, maxCalls int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	byMethod, bySilo := t.used[key], t.used[backgroundKey{addr: key.addr}]
	if byMethod.calls >= maxCalls-bySilo.calls || byMethod.bytes >= maxBackgroundBytes-bySilo.bytes {
		return false
	}

	t.add(key, 1, size)
	return true
}

func (t *backgroundLimiter) release(key backgroundKey, size int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.add(key, -1, -size)
}

// add updates the counts for a method and for its silo. t.mu must be held.
func (t *backgroundLimiter) add(methodKey backgroundKey, calls, bytes int) {
	if t.used == nil {
		t.used = map[backgroundKey]backgroundUsage{}
	}

	for _, key := range [...]backgroundKey{methodKey, {addr: methodKey.addr}} {
		if usage := t.used[key]; usage.calls+calls == 0 {
			delete(t.used, key)
		} else {
			t.used[key] = backgroundUsage{usage.calls + calls, usage.bytes + bytes}
		}
	}
}

// requestAndPoll sends an attempt of background work, and waits for as long as the silo is serving it.
func (rc *routedCall) requestAndPoll(ctx context.Context, addr string) ([]byte, error) {
	key := backgroundKey{addr, rc.to.Kind(), rc.inv.Method().Info().Number}
	if !rc.background.acquire(key, len(rc.payload), max(cmp.Or(rc.PeerCalls, defaultPeerCalls)/2, 1)) {
		return nil, errBackgroundLimit
	}
	defer rc.background.release(key, len(rc.payload))

	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)

	peer := actor.Peer{Addr: addr, Silo: true}

	// Polling begins after pollInterval, so a short attempt causes none. It ends with ctx.
	defer time.AfterFunc(pollInterval, func() {
		for unanswered := 0; ctx.Err() == nil; {
			pollCtx, cancel := context.WithTimeout(ctx, pollInterval)
			switch b, err := rc.Peers.Node.RequestPeer(pollCtx, peer, ServiceTries, binary.BigEndian.AppendUint64(nil, rc.call.backgroundID)); {
			case err != nil:
				unanswered++
			case len(b) == 0:
				unanswered += maxUnansweredPolls / 2
			default:
				unanswered = 0
			}

			if unanswered >= maxUnansweredPolls {
				abort(errAttemptLost)
			}

			<-pollCtx.Done()
			cancel()
		}
	}).Stop()

	b, err := rc.Peers.Node.RequestPeer(ctx, peer, rc.Peers.Service, rc.payload)
	if err != nil && context.Cause(ctx) == errAttemptLost {
		err = fmt.Errorf("%w: %w", errAttemptLost, actor.ErrUnknown)
	}

	return b, err
}
