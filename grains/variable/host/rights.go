package host

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A replica may subtract from a bounded counter only as much as it has rights to. If a write lacks rights, the rightsManager asks
// the other silos in rounds (opBorrow), on the writer's goroutine. Each silo gives half of its own rights, or the missing amount
// if that is more. Such a transfer of rights is an ordinary write. It is logged before any other silo learns of it, and it
// arrives even if its reply is lost. Both the request and the reply carry the state. If a round changes nothing, therefore, no
// reachable silo has rights or is about to receive any. The last resort is the rights of stores that have left the cluster: see
// rights_reclaim.go.

const (
	// maxBorrowTime limits how long one write keeps borrowing. Other writes may use or borrow the rights that it was given.
	maxBorrowTime = 3 * time.Second
	// maxBorrowDelay is the longest delay between rounds. Delays are random, so that one of two competing writes wins.
	maxBorrowDelay = 200 * time.Millisecond
	// borrowRoundTimeout bounds a round.
	borrowRoundTimeout = time.Second
	// refreshTimeout limits the check whether the counter was increased at other replicas. Each refusal may be delayed by that
	// long.
	refreshTimeout = 250 * time.Millisecond
)

// rightsManager performs the writes that may need rights. It borrows the rights that they lack, and lends rights to other silos.
// Rights are part of a counter's state, so the rightsManager has no state of its own.
type rightsManager struct {
	cfg      *Config
	table    *table
	queue    *queue
	remote   *Client
	exchange *exchange
	writer   *writer
}

// mutate calls writer.mutate, and borrows rights if the write lacks some.
func (rm *rightsManager) mutate(ctx context.Context, t target, op []byte, idempotencyID string) ([]byte, error) {
	l, isBounded := t.kind.Lattice.(wire.LendingLattice)
	if !isBounded {
		return rm.writer.mutate(ctx, t, op, idempotencyID)
	}

	var lastHash uint64 // the hash before the last round
	var reclaimed bool
	var reclaimErr error // why the rights of departed stores were not reclaimed
	for start, delay := time.Now(), time.Duration(0); ; delay = max(backoff.Next(delay, maxBorrowDelay), time.Millisecond) {
		delta, err := rm.writer.mutate(ctx, t, op, idempotencyID)

		// shortage.Want is what the write needs. shortage.Have is this store's rights after all queued writes.
		shortage, isShortage := errors.AsType[*crdt.NoRights](err)
		if !isShortage || !l.Spends(op) {
			return delta, err
		}

		own, total := rm.rights(l, t.id) // own differs from shortage.Have while writes are waiting for the disk
		// The whole counter seems to hold too little. On the first attempt, check whether other replicas know of more.
		if total < shortage.Want && delay == 0 {
			rm.refresh(ctx, t)
			own, total = rm.rights(l, t.id)
		}

		// Borrowing is stuck if the last round has changed nothing and no write waits for the disk, or if the time is up.
		stuck := own == shortage.Have && rm.table.hasHash(t.id, lastHash) || time.Since(start) > maxBorrowTime
		// The counter holds enough, but no silo lends any rights. Departed stores may have them.
		if stuck && total >= shortage.Want && !reclaimed {
			reclaimed, reclaimErr = rm.reclaim(ctx, t)
			if reclaimed {
				start = time.Now()
				lastHash = 0
				continue
			}
		}

		if stuck || total < shortage.Want {
			return nil, &shortageError{shortage, total, reclaimErr}
		}

		if backoff.Sleep(ctx, rand.N(delay+1)) {
			lastHash = rm.table.hash(t.id)
			rm.borrow(ctx, t, l, shortage)
		}
	}
}

// shortageError is the error of a write that still lacks rights after trying to borrow them.
type shortageError struct {
	shortage   *crdt.NoRights
	count      uint64 // the value of the counter
	reclaimErr error  // why the rights of departed stores were not reclaimed
}

func (e *shortageError) Error() string {
	if e.count < e.shortage.Want {
		return fmt.Sprintf("cannot take %d: the counter holds %d", e.shortage.Want, e.count)
	}
	if e.reclaimErr != nil {
		return fmt.Sprintf("cannot take %d: the counter holds %d, but some rights are with a store that is gone: %v", e.shortage.Want, e.count, e.reclaimErr)
	}

	return fmt.Sprintf("cannot take %d: the counter holds %d, but this silo got rights to only %d; the rest belongs to transactions, "+
		"or to silos that are busy or out of reach",
		e.shortage.Want, e.count, e.shortage.Have)
}

func (e *shortageError) Unwrap() error { return e.shortage }

// refresh fetches the counter from the reachable replicas, in case it was increased there.
func (rm *rightsManager) refresh(ctx context.Context, t target) {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()

	var wg sync.WaitGroup
	for _, m := range t.replicas() {
		if m.ID != rm.cfg.Self && m.Alive() {
			wg.Go(func() { _, _ = rm.exchange.pullFrom(ctx, t, m.ID, wire.One, rm.table.hash(t.id)) }) // a replica that does not answer would not lend either
		}
	}

	wg.Wait()
}

// rights returns this store's rights to a counter, and those of all actors together.
func (rm *rightsManager) rights(l wire.LendingLattice, id wire.ID) (own, total uint64) {
	if v := rm.table.get(id); v != nil {
		v.use(func(o wire.Object) { own, total = l.Rights(o, rm.cfg.Actor) })
	}
	return own, total
}

// borrow asks the replicas, and if that changes nothing, the other silos, which may have been replicas.
func (rm *rightsManager) borrow(ctx context.Context, t target, l wire.LendingLattice, shortage *crdt.NoRights) {
	before := rm.table.hash(t.id)
	rm.borrowFrom(ctx, t, l, shortage, t.replicas())
	if rm.table.hasHash(t.id, before) {
		isCurrentReplica := func(m view.Member) bool { return isReplica(t.placement.view, t.kind, t.id, m.ID) }
		rm.borrowFrom(ctx, t, l, shortage, slices.DeleteFunc(slices.Clone(t.placement.view.Members), isCurrentReplica))
	}
}

// borrowFrom asks the given silos concurrently, until the local rights suffice.
func (rm *rightsManager) borrowFrom(ctx context.Context, t target, l wire.LendingLattice, shortage *crdt.NoRights, silos []view.Member) {
	ctx, cancel := context.WithTimeout(ctx, borrowRoundTimeout)
	defer cancel()

	r := request{op: opBorrow, kind: t.id.Kind(), key: t.id.Key(), actor: rm.cfg.Actor, amount: shortage.Want - shortage.Have}
	if v := rm.table.get(t.id); v != nil {
		r.body = v.State()
	}

	var wg sync.WaitGroup
	for _, m := range silos {
		if m.ID == rm.cfg.Self || !m.Alive() {
			continue
		}

		wg.Go(func() {
			answer, err := rm.remote.ask(ctx, m.ID, r.append(nil))
			if err == nil {
				err = rm.exchange.logDelta(ctx, m.ID, t.kind, t.id, answer.body)
			}

			if err != nil {
				rm.cfg.Logger.Debug("variable: borrowing rights", "variable", t.id.String(), "from", m.Addr, "error", err)
			} else if own, _ := rm.rights(l, t.id); own >= shortage.Want {
				cancel()
			}
		})
	}

	wg.Wait()
}

// lend answers opBorrow with the state after the transfer of rights.
func (rm *rightsManager) lend(ctx context.Context, from view.SiloID, t target, r request) (reply, error) {
	l, ok := t.kind.Lattice.(wire.LendingLattice)
	if !ok || r.actor == 0 {
		return reply{}, fmt.Errorf("variable %v: lending rights: %w", t.id, wire.ErrUnsupported)
	}
	if err := rm.receive(ctx, from, t, l, r); err != nil {
		return reply{}, err
	}

	for own, _ := rm.rights(l, t.id); own > 0; {
		// Gift returns the operation that transfers rights to the borrower.
		op, err := l.Gift(r.actor, min(own, max(r.amount, own/2)))
		if err == nil {
			_, err = rm.writer.mutate(ctx, t, op, "")
		}

		if shortage, ok := errors.AsType[*crdt.NoRights](err); ok { // writes that are waiting for the disk have used some of the rights
			own = shortage.Have
			continue
		}

		if err != nil {
			return reply{}, err
		}

		break
	}

	if err := rm.queue.awaitDurable(ctx); err != nil { // earlier transfers may still be waiting for the disk
		return reply{}, err
	}
	if v := rm.table.get(t.id); v != nil {
		return boundedReply(t.id, v.State(), rm.cfg.Limit)
	}

	return reply{}, nil
}

// receive logs a borrower's state if the local rights are insufficient, and that state may contain a transfer of rights that has
// not arrived here.
func (rm *rightsManager) receive(ctx context.Context, from view.SiloID, t target, l wire.LendingLattice, r request) error {
	own, _ := rm.rights(l, t.id)
	if own >= r.amount || len(r.body) == 0 {
		return nil
	}

	borrowerState := l.New()
	if _, err := borrowerState.Join(r.body); err != nil {
		return fmt.Errorf("variable %v: the state of a borrower: %w", t.id, err)
	}
	if granted, _ := l.Rights(borrowerState, rm.cfg.Actor); granted <= own {
		return nil
	}

	return rm.exchange.logDelta(ctx, from, t.kind, t.id, r.body)
}
