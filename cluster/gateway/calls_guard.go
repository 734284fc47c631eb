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

// guardedCall is the handler of ServiceCalls, and serves the calls of API sessions too. Before it forwards a call, it does this:
//
//  1. It refuses methods that only silos may call, because the grain's silo may run a release that does not refuse them.
//  2. It checks the decoded size of the arguments. For large arguments it first asks the rules, because that check costs work. It
//     also decodes the arguments of an API session's one-way call, because the caller would never learn that the grain rejects them.
//  3. It counts a published event against Quota.Written.
//  4. It replaces the names by which retries are recognized (PublishOnce, grains.CallKey) with scopedName.
func (c *client) guardedCall(ctx context.Context, r *protocol.Request) protocol.Reply {
	kind := c.silo.Kinds[r.To.Kind()]
	if k := kind.Grain(); k != nil {
		if err := k.Closed(r.Method.Number, r.Body); err != nil { // Closed refuses the methods that only silos may call.
			return protocol.Reply{Error: &wire.CallError{To: r.To, Method: r.Method.Name, Cause: wire.ErrDenied, Detail: err.Error()}}
		}

		if len(r.Body) > maxSmallBody && c.node.apiSession == nil { // For an API session, package api has already asked.
			if err := c.mayCall(ctx, r, true); err != nil { // an early check, of the sender only
				return protocol.Reply{Error: err}
			}
		}

		w := &decodedMemory{node: c.node, body: len(r.Body)}
		defer w.release()

		if err := w.checkCallSize(kind, r, c.silo.MaxMessage); err != nil {
			return protocol.Reply{Error: err}
		}

		if c.node.apiSession != nil && r.Method.OneWay && !r.Method.Stream {
			if invalid := wire.RefusedArguments(kind, r.Method.Number, r.Body, w.scale(c.silo.MaxMessage)); invalid != nil {
				return protocol.Reply{Error: &wire.CallError{To: r.To, Method: r.Method.Name, Cause: wire.ErrIncompatible, Detail: invalid.Error()}}
			}
		}
	}

	if s := c.node.sessionQuota; kind.Events() != nil && !c.traitsOf(r).Stream && s != nil { // The call publishes an event.
		if err := s.refusal(s.account.Spend(quota.Written, int64(len(r.Body)), time.Now())); err != nil {
			return protocol.Reply{Error: err}
		}
	}

	if kind.Events() != nil || r.Values != nil {
		var fits bool
		r.Values, fits = r.Values.Renamed(c.scopedName)
		if !fits {
			return protocol.Reply{Error: fmt.Errorf("the values leave no space for the key of the call. Send fewer: %w: %w",
				wire.ErrTooLarge, wire.ErrNotExecuted)}
		}

		r.Body = kind.Renamed(r.Method.Number, r.Body, c.scopedName)
	}

	if r.Block != 0 && c.node.Authorize != nil {
		return c.callInTransaction(ctx, r)
	}

	return c.callWithReservation(ctx, r)
}

// scopedName hashes a name that the node has chosen together with its principal, so that no other principal can produce the same
// name. All silos and all builds must compute it in the same way.
func (c *client) scopedName(name string) string {
	sum := sha256.Sum256(append(appendSized(nil, c.node.Principal), name...))
	return "_" + base64.RawURLEncoding.EncodeToString(sum[:16])
}
