package host

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// Clients of earlier releases compute replicas without zones. The first silo that they ask is a replica. If that is down, the
// others that they ask may be none. Those stand in for the replicas.

// standsIn says whether this silo serves clients of a variable without being a replica.
func (h *Host) standsIn(t target) bool {
	own, _ := memberOf(t.at.view, h.cfg.Self)
	return own.State == view.Active && t.at.view.Zoned() && !isReplica(t.at.view, t.kind, t.id, own.ID)
}

// standIn passes a client's request on to a replica. A write with an id is made here, as a former replica makes it: the client
// repeats it at this silo, so its receipt must be here.
func (h *Host) standIn(ctx context.Context, t target, r request) (reply, error) {
	if r.op != opMutate || r.once == "" {
		return h.remote.atReplica(ctx, r, h.cfg.Self, r.op != opMutate)
	}
	answer, err := h.answerUser(ctx, t, r)
	replicas := t.replicas()
	if i := slices.IndexFunc(replicas, func(m view.Member) bool { return m.Alive() }); err == nil && i >= 0 {
		// The client reads there next. If this fails, the write is handed over in the background.
		ctx, cancel := context.WithTimeout(ctx, consultTime)
		defer cancel()
		_ = h.equalise(ctx, replicas[i].ID, r.kind, []string{r.key})
	}
	return answer, err
}
