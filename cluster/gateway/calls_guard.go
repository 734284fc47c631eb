package gateway

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// guardedCall is the handler of calls. It refuses what is meant for silos, because the silo of the grain may run a release
// that does not. And it makes the names that the guest gives those of its principal.
func (c *client) guardedCall(ctx context.Context, r *protocol.Request) protocol.Reply {
	kind := c.silo.Kinds[r.To.Kind()]
	if k := kind.Grain(); k != nil {
		if err := k.Closed(r.Method.Number, r.Body); err != nil {
			return protocol.Reply{Error: &wire.CallError{To: r.To, Method: r.Method.Name, Cause: wire.ErrDenied, Detail: err.Error()}}
		}
		if len(r.Body) > lightBody && c.guest.visitor == nil { // The handler of a visitor has asked.
			if err := c.mayCall(ctx, r, true); err != nil {
				return protocol.Reply{Error: err}
			}
		}
		w := &weight{guest: c.guest, body: len(r.Body)}
		defer w.release()
		if err := w.weighCall(kind, r, c.silo.MaxMessage); err != nil {
			return protocol.Reply{Error: err}
		}
	}
	if s := c.guest.share; kind.Events() != nil && !c.traitsOf(r).Stream && s != nil { // It publishes.
		if err := s.refusal(s.account.Spend(quota.Written, int64(len(r.Body)), time.Now())); err != nil {
			return protocol.Reply{Error: err}
		}
	}
	if kind.Events() != nil || r.Values != nil {
		var fits bool
		if r.Values, fits = r.Values.Renamed(c.ownName); !fits {
			return protocol.Reply{Error: fmt.Errorf("the values leave no room for the key of the call. Send fewer: %w: %w", wire.ErrTooLarge, wire.ErrNotExecuted)}
		}
		r.Body = kind.Renamed(r.Method.Number, r.Body, c.ownName)
	}
	if r.Block != 0 && c.guest.Authorize != nil {
		return c.callInBlock(ctx, r)
	}
	return c.callInRoom(ctx, r)
}

// ownName returns what stands for a name that the guest has given. No other principal finds a name that leads to the same.
// All silos and all builds must compute it alike.
func (c *client) ownName(name string) string {
	sum := sha256.Sum256(append(appendSized(nil, c.guest.Principal), name...))
	return "_" + base64.RawURLEncoding.EncodeToString(sum[:16])
}
