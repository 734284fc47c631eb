package gateway

import (
	"context"
	"hash/maphash"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
)

// An answer has its room in the session before it is made; see session.Reserve.

// refuseKey yields the context.CancelCauseFunc of a read. It ends the read when there is no memory for what replicas send.
type refuseKey struct{}

// variableInRoom is variable, with room for what is read.
func (c *client) variableInRoom(ctx context.Context, r *protocol.Request) protocol.Reply {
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

// inRoom makes a request to a replica. If a guest reads, the reply counts as a part of its answer.
func inRoom(ctx context.Context, payload []byte, most int, request func() ([]byte, error)) ([]byte, error) {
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

// results remembers how large the results of methods have been lately. Nobody knows that before a call has run, and a
// reservation of the limit for each call would let only a few run at a time. Each principal has its own sizes, in places
// that are shared by a hash.
type results [4096]atomic.Int64

// smallResult is the size up to which the results of all requests of a session fit its room.
const smallResult = 16 << 10

var resultSeed = maphash.MakeSeed()

func (all *results) of(principal string, r *protocol.Request) *atomic.Int64 {
	hash := 31*maphash.String(resultSeed, principal) + maphash.String(resultSeed, r.To.Kind()) + uint64(r.Method.Number)
	return &all[hash%uint64(len(all))]
}

// callInRoom is call, with room for a result like the last ones.
func (c *client) callInRoom(ctx context.Context, r *protocol.Request) protocol.Reply {
	lately := c.results.of(c.guest.Principal, r)
	expected := lately.Load()
	if expected > smallResult {
		if err := session.Reserve(ctx, int(expected)); err != nil {
			return protocol.Reply{Error: err}
		}
	}
	reply := c.call(ctx, r)
	if size := int64(len(reply.Body)); reply.Error == nil && max(size, expected) > smallResult {
		lately.Store(max(size, expected-expected/16))
	}
	return reply
}
