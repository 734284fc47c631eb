package gateway

import (
	"context"
	"hash/maphash"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
)

// A small request may have a large answer. So the handlers of calls and reads reserve room in the session before they fetch
// the answer, and wait while the client has not taken earlier ones: see session.Reserve. A read reserves for each request to
// a replica. A call reserves by the size of its method's recent results.

// refuseKey is the context key of a read's context.CancelCauseFunc. withReservation calls that when there is no memory for a
// replica's reply.
type refuseKey struct{}

// variableWithReservation is the handler of ServiceVariables. It marks the context of a read, so that withReservation counts
// the replies of replicas.
func (c *client) variableWithReservation(ctx context.Context, r *protocol.Request) protocol.Reply {
	if r.Op == protocol.Mutate {
		return c.variable(ctx, r)
	}

	reading, refuse := context.WithCancelCause(ctx)
	defer refuse(nil)

	reply := c.variable(context.WithValue(reading, refuseKey{}, refuse), r)
	if reading.Err() != nil && ctx.Err() == nil {
		return protocol.Reply{Error: context.Cause(reading)}
	}

	return reply
}

// withReservation makes a request to a replica. If a guest reads, the reply counts as a part of its answer.
func withReservation(ctx context.Context, payload []byte, most int, request func() ([]byte, error)) ([]byte, error) {
	refuse, _ := ctx.Value(refuseKey{}).(context.CancelCauseFunc)
	if refuse == nil {
		return request()
	}

	if !variables.Waits(payload) { // A thousand watchers must not wait for each other's room.
		if err := session.Reserve(ctx, most); err != nil {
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

// resultSizes remembers how large the results of methods have been lately. Nobody knows the size before a call has run, and
// to reserve the limit for each call would let only a few run at a time. The index is a hash of principal, kind and method;
// those that collide share an entry.
type resultSizes [4096]atomic.Int64

// smallResult is the size up to which the results of all requests of a session fit its room.
const smallResult = 16 << 10

var resultSeed = maphash.MakeSeed()

func (all *resultSizes) of(principal string, r *protocol.Request) *atomic.Int64 {
	hash := 31*maphash.String(resultSeed, principal) + maphash.String(resultSeed, r.To.Kind()) + uint64(r.Method.Number)
	return &all[hash%uint64(len(all))]
}

// callWithReservation is call, with room for a result like the last ones.
func (c *client) callWithReservation(ctx context.Context, r *protocol.Request) protocol.Reply {
	lately := c.resultSizes.of(c.guest.Principal, r)
	expected := lately.Load()
	if expected > smallResult {
		if err := session.Reserve(ctx, int(expected)); err != nil {
			return protocol.Reply{Error: err}
		}
	}

	reply := c.call(ctx, r)
	if size := int64(len(reply.Body)); reply.Error == nil && max(size, expected) > smallResult {
		// The estimate rises at once, and falls by a sixteenth with each smaller result.
		lately.Store(max(size, expected-expected/16))
	}

	return reply
}
