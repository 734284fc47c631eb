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

// A replica may take from a bounded counter only as much as it has rights to. If a write lacks some, the lender asks the
// other silos in rounds (opBorrow), on the writer's goroutine. Each silo gives half of its own rights, or what is lacking if
// that is more. A gift is an ordinary write: it is logged before anybody hears of it, and it arrives even if its reply is
// lost. Request and reply both carry the state. So if a round changes nothing, nobody within reach has rights or is about to
// get any. The last resort is the rights of stores that are gone: see reclaim.go.

const (
	// maxBorrowTime bounds how long one write asks. Other writes may use or borrow what it was given.
	maxBorrowTime = 3 * time.Second
	// borrowPause is the longest pause between rounds. Pauses are random, so that one of two rivals wins.
	borrowPause = 200 * time.Millisecond
	// borrowTime bounds a round.
	borrowTime = time.Second
	// refreshTime bounds the question whether more was added elsewhere. Each refusal may wait for that long.
	refreshTime = 250 * time.Millisecond
)

// lender makes the writes that may need rights: it borrows what they lack, and lends to other silos. Rights are part of the state
// of a counter, so the lender keeps nothing itself.
type lender struct {
	cfg      *Config
	table    *table
	queue    *queue
	remote   *Client
	exchange *exchange
	writer   *writer
}

// mutate is writer.mutate, and borrows rights if the write lacks some.
func (ln *lender) mutate(ctx context.Context, t target, op []byte, once string) ([]byte, error) {
	l, lends := t.kind.Lattice.(wire.LendingLattice)
	if !lends {
		return ln.writer.mutate(ctx, t, op, once)
	}
	var asked uint64 // the hash before the last round
	var reclaimed bool
	var reclaimErr error // why rights of stores that are gone have not returned
	for began, pause := time.Now(), time.Duration(0); ; pause = max(backoff.Next(pause, borrowPause), time.Millisecond) {
		delta, err := ln.writer.mutate(ctx, t, op, once)
		// lack.Want is what the write needs. lack.Have is this store's rights after all queued writes.
		lack, lacks := errors.AsType[*crdt.NoRights](err)
		if !lacks || !l.Spends(op) {
			return delta, err
		}
		own, all := ln.rights(l, t.id) // own differs while writes wait for the disk
		// The whole counter seems to hold too little. On the first try, see whether other replicas know of more.
		if all < lack.Want && pause == 0 {
			ln.refresh(ctx, t)
			own, all = ln.rights(l, t.id)
		}
		// Borrowing is stuck if the last round has changed nothing and no write waits for the disk, or if the time is up.
		stuck := own == lack.Have && ln.table.has(t.id, asked) || time.Since(began) > maxBorrowTime
		// The counter holds enough, but nobody lends. Stores that are gone may have the rights.
		if stuck && all >= lack.Want && !reclaimed {
			if reclaimed, reclaimErr = ln.reclaim(ctx, t); reclaimed {
				began, asked = time.Now(), 0
				continue
			}
		}
		if stuck || all < lack.Want {
			return nil, &shortage{lack, all, reclaimErr}
		}
		if backoff.Sleep(ctx, rand.N(pause+1)) {
			asked = ln.table.hash(t.id)
			ln.borrow(ctx, t, l, lack)
		}
	}
}

// shortage is the refusal of a write that has tried to borrow.
type shortage struct {
	lack       *crdt.NoRights
	count      uint64 // the value of the counter
	reclaimErr error  // why rights of stores that are gone were not reclaimed
}

func (e *shortage) Error() string {
	if e.count < e.lack.Want {
		return fmt.Sprintf("cannot take %d: the counter holds %d", e.lack.Want, e.count)
	}
	if e.reclaimErr != nil {
		return fmt.Sprintf("cannot take %d: the counter holds %d, but some rights are with a store that is gone: %v", e.lack.Want, e.count, e.reclaimErr)
	}
	return fmt.Sprintf("cannot take %d: the counter holds %d, but this silo got rights to only %d; the rest belongs to atomic blocks, or to silos that are busy or out of reach",
		e.lack.Want, e.count, e.lack.Have)
}

func (e *shortage) Unwrap() error { return e.lack }

// refresh fetches the counter from the replicas within reach, in case more was added there.
func (ln *lender) refresh(ctx context.Context, t target) {
	ctx, cancel := context.WithTimeout(ctx, refreshTime)
	defer cancel()
	var all sync.WaitGroup
	for _, m := range t.replicas() {
		if m.ID != ln.cfg.Self && m.Alive() {
			all.Go(func() { _, _ = ln.exchange.consult(ctx, t, m.ID, wire.One, ln.table.hash(t.id)) }) // a silent one would not lend either
		}
	}
	all.Wait()
}

// rights returns this store's rights to a counter, and those of all actors together.
func (ln *lender) rights(l wire.LendingLattice, id wire.ID) (own, all uint64) {
	if v := ln.table.get(id); v != nil {
		v.use(func(o wire.Object) { own, all = l.Rights(o, ln.cfg.Actor) })
	}
	return own, all
}

// borrow asks the replicas, and if that changes nothing, the other silos, which may have been replicas.
func (ln *lender) borrow(ctx context.Context, t target, l wire.LendingLattice, lack *crdt.NoRights) {
	before := ln.table.hash(t.id)
	if ln.borrowFrom(ctx, t, l, lack, t.replicas()); ln.table.has(t.id, before) {
		replica := func(m view.Member) bool { return isReplica(t.at.view, t.kind, t.id, m.ID) }
		ln.borrowFrom(ctx, t, l, lack, slices.DeleteFunc(slices.Clone(t.at.view.Members), replica))
	}
}

// borrowFrom asks some silos at once, until the rights here suffice.
func (ln *lender) borrowFrom(ctx context.Context, t target, l wire.LendingLattice, lack *crdt.NoRights, silos []view.Member) {
	ctx, enough := context.WithTimeout(ctx, borrowTime)
	defer enough()
	r := request{op: opBorrow, kind: t.id.Kind(), key: t.id.Key(), actor: ln.cfg.Actor, amount: lack.Want - lack.Have}
	if v := ln.table.get(t.id); v != nil {
		r.body = v.State()
	}
	var all sync.WaitGroup
	for _, m := range silos {
		if m.ID == ln.cfg.Self || !m.Alive() {
			continue
		}
		all.Go(func() {
			answer, err := ln.remote.ask(ctx, m.ID, r.append(nil))
			if err == nil {
				err = ln.exchange.take(ctx, m.ID, t.kind, t.id, answer.body)
			}
			if err != nil {
				ln.cfg.Logger.Debug("variable: borrowing rights", "variable", t.id.String(), "from", m.Addr, "error", err)
			} else if own, _ := ln.rights(l, t.id); own >= lack.Want {
				enough()
			}
		})
	}
	all.Wait()
}

// lend answers opBorrow with the state after the gift.
func (ln *lender) lend(ctx context.Context, from view.SiloID, t target, r request) (reply, error) {
	l, ok := t.kind.Lattice.(wire.LendingLattice)
	if !ok || r.actor == 0 {
		return reply{}, fmt.Errorf("variable %v: lending rights: %w", t.id, wire.ErrUnsupported)
	}
	if err := ln.receive(ctx, from, t, l, r); err != nil {
		return reply{}, err
	}
	for own, _ := ln.rights(l, t.id); own > 0; {
		op, err := l.Gift(r.actor, min(own, max(r.amount, own/2)))
		if err == nil {
			_, err = ln.writer.mutate(ctx, t, op, "")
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
	if err := ln.queue.durable(ctx); err != nil { // earlier gifts may wait for the disk
		return reply{}, err
	}
	if v := ln.table.get(t.id); v != nil {
		return bounded(t.id, v.State(), ln.cfg.Limit)
	}
	return reply{}, nil
}

// receive logs a borrower's state, if the rights here are too few and that state may have a gift which has not arrived.
func (ln *lender) receive(ctx context.Context, from view.SiloID, t target, l wire.LendingLattice, r request) error {
	own, _ := ln.rights(l, t.id)
	if own >= r.amount || len(r.body) == 0 {
		return nil
	}
	theirs := l.New()
	if _, err := theirs.Join(r.body); err != nil {
		return fmt.Errorf("variable %v: the state of a borrower: %w", t.id, err)
	}
	if granted, _ := l.Rights(theirs, ln.cfg.Actor); granted <= own {
		return nil
	}
	return ln.exchange.take(ctx, from, t.kind, t.id, r.body)
}
