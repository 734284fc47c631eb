package host

import (
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// This file has the last step of draining a slot (winddown.go). A slot is sealed just before it moves, and then serves no calls
// until all its turns have ended. So transactions that have begun in sealed slots, and need each other's slots, would wait until
// they are fenced. That is likely when all slots of a busy kind move at once. Grains that have only transactional state therefore
// finish their own transactions before the seal, while they still serve the calls of other transactions.

// closingSlots has the slots whose grains are finishing their own transactions before the seal, with their fencing tokens. The
// zero value has none.
type closingSlots struct {
	count atomic.Int32 // the length of tokens, so that calls need no lock while nothing moves

	mu     sync.Mutex
	tokens map[view.Place]uint64
}

func (c *closingSlots) add(rows []view.Row) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.tokens == nil {
		c.tokens = map[view.Place]uint64{}
	}
	for _, row := range rows {
		c.tokens[row.Place] = row.Token
	}

	c.count.Store(int32(len(c.tokens)))
}

func (c *closingSlots) remove(rows []view.Row) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, row := range rows {
		delete(c.tokens, row.Place)
	}

	c.count.Store(int32(len(c.tokens)))
}

func (c *closingSlots) has(row view.Row) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	token, ok := c.tokens[row.Place]

	return ok && token == row.Token
}

// refusal returns an error if a call that has the turn must not run. Ordered calls have been accepted already, so they run.
func (c *closingSlots) refusal(a *activation, r *request) error {
	if c.count.Load() == 0 || r.branch != nil || r.internal || r.queue != nil || !movesWithOnlyTxnState(a) {
		return nil
	}

	leaseState := a.host.Standing()
	row, ok := leaseState.Table().OfSlot(a.id().Kind(), int(a.slot))
	if !ok || !c.has(row) {
		return nil
	}

	return leaseState.BeginBackground(a.grant()) // a *view.Refusal while the slot is draining or sealed
}

// FinishTransactions makes the grains in the given slots refuse calls outside of transactions, if they have only transactional
// state. The slots must be draining (see [Host.WindDown]), and have no long-running work left. The returned function lists the
// slots in which such a call is still in progress. It is not safe for concurrent use.
func (h *Host) FinishTransactions(rows []view.Row) (busy func() map[view.Place]bool) {
	h.closing.add(rows)
	index := h.Standing().Table().IndexRows(rows)

	working := map[*activation]view.Place{}
	for _, a := range h.table.all() {
		i, ok := index.Find(a.id().Kind(), int(a.slot))
		if ok && movesWithOnlyTxnState(a) {
			working[a] = rows[i].Place
		}
	}

	return func() map[view.Place]bool {
		busySlots := map[view.Place]bool{}
		for a, place := range working {
			if len(a.scheduler.turnsWhere(mayOwnTransaction)) == 0 {
				delete(working, a)
				continue
			}

			busySlots[place] = true
		}

		return busySlots
	}
}

// mayOwnTransaction reports whether a turn is a call that may have begun a transaction.
func mayOwnTransaction(t *turn) bool {
	return t.branch == nil && !t.isIterator() && !t.flags.has(awaitedByWindDown)
}

// movesWithOnlyTxnState reports whether the grain has only transactional state, and leaves with its slot.
func movesWithOnlyTxnState(a *activation) bool {
	return !a.isWorker() && a.kind.Impl != nil && typeHasOnlyTxnState(reflect.PointerTo(a.kind.Impl))
}
