package gateway

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/variable/copies"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// All API sessions (Visitor) of a silo read variables through one copies.Set, a cache of decoded states. The silo keeps that cache
// up to date without asking rules or authorization hooks. This file implements front.Guard, by which package front checks the
// permissions and quotas of each API session.

// SharedCopies implements front.Guard.
func (v *Visitor) SharedCopies() (_ *copies.Set, payer string) { return v.copies, v.node.Principal }

// BeginRead implements front.Guard.
func (v *Visitor) BeginRead(ctx context.Context, id wire.ID, read func(context.Context) (fetched int, err error)) error {
	ctx, cancel := calling.Bounded(ctx)
	defer cancel()

	return v.serveWithQuota(ctx, session.ServiceVariables, &protocol.Request{Op: protocol.Read, To: id},
		func(ctx context.Context, _ *protocol.Request) protocol.Reply {
			if err := v.node.MayRead(ctx, wire.Reading{Variable: id}); err != nil {
				return protocol.Reply{Error: err}
			}

			fetched, err := read(withConsistency(ctx, wire.Consistency{})) // As in Read, the consistency in the handler's context is ignored.
			if fetched > chunkWork {
				v.node.sessionQuota.account.Answered(int64(fetched), 0, time.Now()) // charges the fetched bytes, for throttling
			}

			return protocol.Reply{Error: err}
		}).Error
}

// MayRead implements front.Guard.
func (v *Visitor) MayRead(ctx context.Context, id wire.ID) (err error) {
	if v.Context().Err() != nil {
		return errUnavailable
	}
	if v.node.AuthorizeRead == nil {
		return nil
	}
	defer v.recoverPanic(session.ServiceVariables, &err)

	ctx, cancel := calling.Bounded(ctx)
	defer cancel()

	return v.node.MayRead(ctx, wire.Reading{Variable: id})
}

// WasRechecked implements front.Guard. It reports whether Silo.Recheck may recently have been called for the variable.
func (v *Visitor) WasRechecked(id wire.ID) bool { return v.node.wasRechecked(id) }

// BeginWatch implements front.Guard.
func (v *Visitor) BeginWatch() (end func(), err error) {
	if err := v.node.sessionQuota.acquire(quota.Readers); err != nil {
		return nil, err
	}
	return func() { v.node.sessionQuota.release(quota.Readers) }, nil
}
