package variable

import (
	"context"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// BoundedCounterHandle is a handle on a counter that never falls below zero. A replica can take only as much as it has rights to:
// the amounts that were added there, or transferred to it; see [crdt.BoundedCounter]. Replicas transfer rights to each other as
// Take requires them. Transactions have rights of their own, which they get when a transaction adds to the counter.
//
// Silos cannot borrow the rights of transactions, and a transaction cannot use the rights of silos. Only a variable that
// [BoundedCounter] declares borrows and reclaims rights. A crdt.BoundedCounter inside another type does neither.
//
// A silo that is down keeps its rights. They can be reclaimed once its data directory has left the cluster: after a restore,
// siloctl remove or the automatic removal after silo.Config.Forget. The first Take that needs them reclaims them. That requires a
// majority, and an answer from every remaining silo, because any of them may be the only one to know of the removed silo's latest
// calls of Take.
//
//   - The rights are reclaimed if the silo was drained or shut down gracefully, or belongs to the cluster from before a restore.
//   - They are withheld if the silo was killed, lost or partitioned, because it may still be taking amounts. The error of Take
//     and siloctl status name its store id, the id of its data directory. Make sure that the silo is not running, and run siloctl
//     return-rights ID.
//
// While the rights of one silo are withheld, the rights of other silos are not reclaimed either, because that silo may have
// borrowed them.
//
// A Take that reached no other replica is lost with its data directory, and the amount can be taken again. Take at the
// level [Majority] if that must not happen.
type BoundedCounterHandle struct{ Handle[*crdt.BoundedCounter] }

// BoundedCounter declares a bounded counter.
func BoundedCounter(name string, options ...Option) Var[*BoundedCounterHandle] {
	return declare(name, options, func(h Handle[*crdt.BoundedCounter]) *BoundedCounterHandle { return &BoundedCounterHandle{h} })
}

// BoundedCounterKind returns the kind of a bounded counter, for generated code.
func BoundedCounterKind(v Var[*BoundedCounterHandle]) wire.Kind { return kindOf(v, newBounded()) }

// BoundedCounterKindBy returns the kind of a family of bounded counters, for
// generated code.
func BoundedCounterKindBy[K comparable](f Family[K, *BoundedCounterHandle]) wire.Kind {
	return kindBy(f, newBounded())
}

func newBounded() wire.LendingLattice {
	l := newDraftLattice(crdt.CodecOf(crdt.DecodeBoundedCounter))
	l.hasContent = func(c *crdt.BoundedCounter) bool { return c.Value() > 0 }
	l.answers = singleAnswer(askCount, uint64Codec, (*crdt.BoundedCounter).Value)
	return boundedLattice{l}
}

// boundedLattice is the lattice of a bounded counter. It adds the methods of wire.LendingLattice, by which package host
// moves rights between replicas.
type boundedLattice struct {
	*draftLattice[*crdt.BoundedCounter]
}

// inner returns the wrapped lattice, whose type the methods of BoundedCounterHandle assert; see hostedLattice.
func (l boundedLattice) inner() wire.Lattice { return l.draftLattice }

// Spends implements wire.LendingLattice. It reports whether the operation subtracts from the counter.
func (l boundedLattice) Spends(op []byte) bool {
	draft, err := l.ops.Decode(op)
	return err == nil && draft.Spent() > 0
}

// Rights implements wire.LendingLattice.
func (boundedLattice) Rights(state wire.Object, actor crdt.Actor) (own, all uint64) {
	c := state.(interface{ state() *crdt.BoundedCounter }).state()
	return c.Rights(actor), c.Value()
}

// Gift implements wire.LendingLattice. It returns the operation that transfers n rights to the recipient.
func (boundedLattice) Gift(recipient crdt.Actor, n uint64) ([]byte, error) {
	draft, err := boundedDraft(crdt.BoundedCounterOp{Give: n, To: recipient})
	return draft.Append(nil), err
}

// boundedDraft returns op as a draft, a delta without a replica id. It applies op to a scratch counter that has just enough
// rights, so that it needs no state. The replica checks its actual rights when the draft takes effect.
func boundedDraft(op crdt.BoundedCounterOp) (*crdt.BoundedCounter, error) {
	c := crdt.NewBoundedCounter()
	c.Inc(1, op.Dec+op.Give) // any replica id will do: a draft may spend the whole value, whichever replica has the rights
	return op.Effect(crdt.NewDraft().Actor, c)
}

// Add adds n, and gives the nearest replica the rights to it. After an error that wraps grains.ErrUnknown the amount may have
// been added, so a retry may count twice. AddOnce avoids that.
func (h *BoundedCounterHandle) Add(ctx context.Context, n uint64) error {
	return h.change(ctx, crdt.BoundedCounterOp{Inc: n})
}

// AddOnce is like Add, but counts only once, however often it is called with the same [Once].
func (h *BoundedCounterHandle) AddOnce(ctx context.Context, once *Once, n uint64) error {
	return h.changeOnce(ctx, once, crdt.BoundedCounterOp{Inc: n})
}

// Take subtracts n, using the rights of the nearest replica. If that replica has too few, it asks the other silos for theirs. If
// the reachable silos together have too few, nothing is taken, and the error is a *crdt.NoRights, whose Actor is the id of the
// replica. The replica keeps asking for about three seconds at most, or somewhat longer if it reclaims the rights of a removed
// silo. The subtraction is logged before Take returns.
func (h *BoundedCounterHandle) Take(ctx context.Context, n uint64) error {
	return h.change(ctx, crdt.BoundedCounterOp{Dec: n})
}

// TakeOnce is like Take, but counts only once, however often it is called with the same [Once].
func (h *BoundedCounterHandle) TakeOnce(ctx context.Context, once *Once, n uint64) error {
	return h.changeOnce(ctx, once, crdt.BoundedCounterOp{Dec: n})
}

// Give transfers n rights from the nearest replica to another one, whose id Rights returns. If the nearest replica
// has too few, the error is a *crdt.NoRights.
func (h *BoundedCounterHandle) Give(ctx context.Context, to crdt.Actor, n uint64) error {
	return h.change(ctx, crdt.BoundedCounterOp{Give: n, To: to})
}

func (h *BoundedCounterHandle) change(ctx context.Context, op crdt.BoundedCounterOp) error {
	draft, err := boundedDraft(op)
	if err != nil {
		return err
	}
	return h.Join(ctx, draft)
}

func (h *BoundedCounterHandle) changeOnce(ctx context.Context, once *Once, op crdt.BoundedCounterOp) error {
	draft, err := boundedDraft(op)
	if err != nil || draft.IsEmpty() {
		return err
	}
	if _, err := latticeOf[*draftLattice[*crdt.BoundedCounter]](h.base); err != nil {
		return err
	}

	return h.mutateOnce(ctx, once, draft.Append(nil))
}

// Count returns the value of the counter at the nearest replica.
func (h *BoundedCounterHandle) Count(ctx context.Context) (n uint64, err error) {
	return askFor(ctx, h.base, askCount, uint64Codec, (*crdt.BoundedCounter).Value)
}

// Rights returns how much each replica may take, as far as the nearest replica knows.
func (h *BoundedCounterHandle) Rights(ctx context.Context) (rights map[crdt.Actor]uint64, err error) {
	rights = map[crdt.Actor]uint64{}
	err = h.Read(ctx, func(c *crdt.BoundedCounter) {
		for actor, n := range c.All() {
			rights[actor] = n
		}
	})

	return rights, err
}
