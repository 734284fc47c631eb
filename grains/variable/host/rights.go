package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A replica that lacks rights to a bounded counter asks the other silos. Each gives half of its own, or what is lacking if
// that is more. A gift is an ordinary write: it is logged before anybody hears of it, and it arrives even if its reply is lost.

const (
	// borrowRounds bounds how often one write asks. Other writes may use what it was given.
	borrowRounds = 8
	// borrowTime bounds a round.
	borrowTime = time.Second
)

// borrowing is mutateHere, which borrows rights if it lacks some.
func (h *Host) borrowing(ctx context.Context, t target, op []byte, once string) ([]byte, error) {
	for round := 0; ; round++ {
		delta, err := h.mutateHere(ctx, t, op, once)
		lack, lacks := errors.AsType[*crdt.NoRights](err)
		l, lends := t.kind.Lattice.(wire.LendingLattice)
		if !lacks || !lends || round >= borrowRounds || !l.Spends(op) {
			return delta, err
		}
		if _, all := h.rights(l, t.id); all < lack.Want {
			return nil, err
		}
		if !h.borrow(ctx, t, l, lack) {
			round = borrowRounds // one more try: another write here may have borrowed them
		}
	}
}

func (h *Host) rights(l wire.LendingLattice, id wire.ID) (own, all uint64) {
	if v := h.table.get(id); v != nil {
		v.use(func(o wire.Object) { own, all = l.Rights(o, h.cfg.Actor) })
	}
	return own, all
}

// borrow asks the replicas, and if that changes nothing, the other silos, which may have been replicas. It says whether
// anything has changed.
func (h *Host) borrow(ctx context.Context, t target, l wire.LendingLattice, lack *crdt.NoRights) bool {
	before := h.table.hash(t.id)
	if h.borrowFrom(ctx, t, l, lack, t.replicas()); h.has(t.id, before) {
		replica := func(m view.Member) bool { return isReplica(t.at.view, t.kind, t.id, m.ID) }
		h.borrowFrom(ctx, t, l, lack, slices.DeleteFunc(slices.Clone(t.at.view.Members), replica))
	}
	return !h.has(t.id, before)
}

// borrowFrom asks some silos at once, until the rights here suffice.
func (h *Host) borrowFrom(ctx context.Context, t target, l wire.LendingLattice, lack *crdt.NoRights, silos []view.Member) {
	ctx, enough := context.WithTimeout(ctx, borrowTime)
	defer enough()
	r := request{op: opBorrow, kind: t.id.Kind(), key: t.id.Key(), actor: h.cfg.Actor, amount: lack.Want - lack.Have}
	var all sync.WaitGroup
	for _, m := range silos {
		if m.ID == h.cfg.Self || !m.Alive() {
			continue
		}
		all.Go(func() {
			answer, err := h.remote.ask(ctx, m.ID, r.append(nil))
			if err == nil {
				err = h.take(ctx, m.ID, t.kind, t.id, answer.body)
			}
			if err != nil {
				h.logger.Debug("variable: borrowing rights", "variable", t.id.String(), "from", m.Addr, "error", err)
			} else if own, _ := h.rights(l, t.id); own >= lack.Want {
				enough()
			}
		})
	}
	all.Wait()
}

// lend answers opBorrow with the state after the gift.
func (h *Host) lend(ctx context.Context, t target, r request) (reply, error) {
	l, ok := t.kind.Lattice.(wire.LendingLattice)
	if !ok || r.actor == 0 {
		return reply{}, fmt.Errorf("variable %v: lending rights: %w", t.id, wire.ErrUnsupported)
	}
	for own, _ := h.rights(l, t.id); own > 0; {
		op, err := l.Gift(r.actor, min(own, max(r.amount, own/2)))
		if err == nil {
			_, err = h.mutateHere(ctx, t, op, "")
		}
		if lack, ok := errors.AsType[*crdt.NoRights](err); ok { // writes that wait for the disk have used some
			own = lack.Have
			continue
		}
		if err != nil {
			return reply{}, err
		}
		break
	}
	if err := h.Durable(ctx); err != nil { // earlier gifts may wait for the disk
		return reply{}, err
	}
	if v := h.table.get(t.id); v != nil {
		return bounded(t.id, v.State(), h.cfg.Limit)
	}
	return reply{}, nil
}
