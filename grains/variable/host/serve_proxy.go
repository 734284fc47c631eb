package host

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Clients of earlier releases compute the replicas of a variable without regard to zones. The first silo that they ask is a
// replica. If that one is down, the next silos that they ask may not be replicas. Such a silo acts as a proxy for the
// replicas instead of refusing: Host.serve calls serveAsProxy, which usually forwards the request.

// isProxy reports whether this silo serves clients of a variable without being a replica.
func (c *Config) isProxy(t target) bool {
	own, _ := memberOf(t.placement.view, c.Self)
	return own.State == view.Active && t.placement.view.Zoned() && !isReplica(t.placement.view, t.kind, t.id, own.ID)
}

// serveAsProxy forwards a client's request to a replica. A write with an idempotency id is instead made here, as at a former
// replica, because the client retries it at this silo and the record of its id must therefore be here.
func (h *Host) serveAsProxy(ctx context.Context, t target, r request) (reply, error) {
	if r.op != opMutate || r.once == "" {
		// Do not prefer this silo's zone, because the client must find its writes at whichever silo it asks next.
		return h.remote.sendToReplica(ctx, r, "", r.op != opMutate)
	}
	if err := h.fetchForWrite(ctx, t, r); err != nil {
		return reply{}, err
	}

	answer, err := h.answerApplication(ctx, t, r)
	replicas := t.replicas()
	if i := slices.IndexFunc(replicas, func(m view.Member) bool { return m.Alive() }); err == nil && i >= 0 {
		// The client reads there next. If this fails, the write is handed over in the background.
		ctx, cancel := context.WithTimeout(ctx, pullTimeout)
		defer cancel()
		_ = h.exchange.syncTo(ctx, replicas[i].ID, r.kind, []string{r.key})
	}

	return answer, err
}

// fetchForWrite fetches the state on which a write must be based, from the first replica that serves it. It fetches nothing if
// the write was already made.
func (h *Host) fetchForWrite(ctx context.Context, t target, r request) error {
	if isDuplicate, err := h.writer.hasReceipt(r.once); isDuplicate && err == nil {
		return nil
	}

	var notCounted *NotCounted
	for _, m := range t.replicas() {
		if !m.Alive() {
			continue
		}

		ctx, cancel := context.WithTimeout(ctx, pullTimeout)

		// With a level above One, only a replica that has caught up answers. No quorum is asked.
		_, err := h.exchange.pullFrom(ctx, t, m.ID, wire.Majority, h.table.hash(t.id))
		cancel()
		if err == nil {
			return nil
		}

		errors.As(err, &notCounted)
	}

	cause := wire.ErrNotExecuted
	if r.again {
		cause = wire.ErrUnknown // an earlier attempt may still arrive
	} else if notCounted != nil {
		cause = notCounted // the client tries again
	}

	return fmt.Errorf("variable %v: silo %s is not a replica of it, and no replica serves: %w", t.id, h.cfg.Self, cause)
}
