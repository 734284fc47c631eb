package gateway

import (
	"context"
	"hash/maphash"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
)

// A small request may have a large answer. So the handlers of calls and reads reserve memory in the session before they fetch the
// answer, and wait while the client has not read earlier answers: see session.Reserve. A read reserves memory for each request
// that it sends to a replica. A call reserves as much as the size of its method's recent results.

// refuseKey is the context key of a read's context.CancelCauseFunc. withReservation calls the function when there is no memory
// for a replica's reply.
type refuseKey struct{}

// variableWithReservation is the handler of ServiceVariables. It marks the context of a read, so that withReservation counts
// the replies of replicas.
func (c *client) variableWithReservation(ctx context.Context, r *protocol.Request) protocol.Reply {
	if r.Op == protocol.Mutate {
		return c.serveVariable(ctx, r)
	}

	reading, refuse := context.WithCancelCause(ctx)
	defer refuse(nil)

	reply := c.serveVariable(context.WithValue(reading, refuseKey{}, refuse), r)
	if reading.Err() != nil && ctx.Err() == nil {
		return protocol.Reply{Error: context.Cause(reading)}
	}

	return reply
}

// withReservation sends a request to a replica. If the request serves a client's read, the reply counts as part of the client's answer.
func withReservation(ctx context.Context, payload []byte, maxBytes int, request func() ([]byte, error)) ([]byte, error) {
	refuse, _ := ctx.Value(refuseKey{}).(context.CancelCauseFunc)
	if refuse == nil {
		return request()
	}

	if !variablehost.Waits(payload) { // A thousand watchers must not wait for each other's reservations.
		if err := session.Reserve(ctx, maxBytes); err != nil {
			return nil, err
		}
	}

	reply, err := request()
	if full := session.Keep(ctx, len(reply)); full != nil {
		refuse(full)
		return nil, full
	}

	return reply, err
}

// resultSizes remembers the recent result sizes of methods. The size is not known before a call has run, and reserving the
// maximum for each call would let only a few calls run at a time. The index is a hash of principal, kind and method; keys that
// collide share an entry.
type resultSizes [4096]atomic.Int64

// smallResult is the size up to which the results of all requests of a session fit into its memory limit.
const smallResult = 16 << 10

var resultSeed = maphash.MakeSeed()

func (sizes *resultSizes) of(principal string, r *protocol.Request) *atomic.Int64 {
	hash := 31*maphash.String(resultSeed, principal) + maphash.String(resultSeed, r.To.Kind()) + uint64(r.Method.Number)
	return &sizes[hash%uint64(len(sizes))]
}

// callWithReservation is like call, but first reserves memory for a result as large as the method's recent results.
func (c *client) callWithReservation(ctx context.Context, r *protocol.Request) protocol.Reply {
	recent := c.resultSizes.of(c.node.Principal, r)
	expected := recent.Load()
	if expected > smallResult {
		if err := session.Reserve(ctx, int(expected)); err != nil {
			return protocol.Reply{Error: err}
		}
	}

	reply := c.call(ctx, r)
	if size := int64(len(reply.Body)); reply.Error == nil && max(size, expected) > smallResult {
		// The estimate rises at once, and falls by a sixteenth with each smaller result.
		recent.Store(max(size, expected-expected/16))
	}

	return reply
}
