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

// guardedCall is the handler of ServiceCalls, and serves the calls of visitors too. Before it passes a call on, it does
// this:
//
//  1. It refuses methods that only silos may call, because the grain's silo may run a release that does not.
//  2. It weighs the arguments. For large ones it first asks the rules, because weighing costs work. It also decodes those of a
//     visitor's one-way call, because nobody would hear that the grain refuses them.
//  3. It counts a published event against Quota.Written.
//  4. It replaces the names by which repetitions are recognized (PublishOnce, grains.CallKey) with ownName.
func (c *client) guardedCall(ctx context.Context, r *protocol.Request) protocol.Reply {
	kind := c.silo.Kinds[r.To.Kind()]
	if k := kind.Grain(); k != nil {
		if err := k.Closed(r.Method.Number, r.Body); err != nil {
			return protocol.Reply{Error: &wire.CallError{To: r.To, Method: r.Method.Name, Cause: wire.ErrDenied, Detail: err.Error()}}
		}

		if len(r.Body) > lightBody && c.guest.visitor == nil { // For a visitor, package api has asked.
			if err := c.mayCall(ctx, r, true); err != nil { // early: about the sender alone
				return protocol.Reply{Error: err}
			}
		}

		w := &weight{guest: c.guest, body: len(r.Body)}
		defer w.release()

		if err := w.weighCall(kind, r, c.silo.MaxMessage); err != nil {
			return protocol.Reply{Error: err}
		}

		if c.guest.visitor != nil && r.Method.OneWay && !r.Method.Stream {
			if bad := wire.RefusedArguments(kind, r.Method.Number, r.Body, w.scale(c.silo.MaxMessage)); bad != nil {
				return protocol.Reply{Error: &wire.CallError{To: r.To, Method: r.Method.Name, Cause: wire.ErrIncompatible, Detail: bad.Error()}}
			}
		}
	}

	if s := c.guest.sessionQuota; kind.Events() != nil && !c.traitsOf(r).Stream && s != nil { // It publishes.
		if err := s.refusal(s.account.Spend(quota.Written, int64(len(r.Body)), time.Now())); err != nil {
			return protocol.Reply{Error: err}
		}
	}

	if kind.Events() != nil || r.Values != nil {
		var fits bool
		r.Values, fits = r.Values.Renamed(c.ownName)
		if !fits {
			return protocol.Reply{Error: fmt.Errorf("the values leave no room for the key of the call. Send fewer: %w: %w",
				wire.ErrTooLarge, wire.ErrNotExecuted)}
		}

		r.Body = kind.Renamed(r.Method.Number, r.Body, c.ownName)
	}

	if r.Block != 0 && c.guest.Authorize != nil {
		return c.callInBlock(ctx, r)
	}

	return c.callWithReservation(ctx, r)
}

// ownName hashes a name that the guest has chosen together with its principal, so that no other principal can produce the
// same name. All silos and all builds must compute it alike.
func (c *client) ownName(name string) string {
	sum := sha256.Sum256(append(appendSized(nil, c.guest.Principal), name...))
	return "_" + base64.RawURLEncoding.EncodeToString(sum[:16])
}
