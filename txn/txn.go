package txn

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type (
	// ID identifies a transaction, for as long as its outcome is kept. Its fields Client and Seq are numbers without a meaning
	// for applications.
	ID = wire.BlockID
	// InDoubt is the error of a transaction that was submitted and whose outcome did not arrive in time. Pass its field ID to
	// [Outcome].
	InDoubt = wire.InDoubt
	// Result is the outcome of a transaction.
	Result = wire.Outcome
)

// The results.
const (
	// Committed: the transaction has taken effect, once.
	Committed = wire.Committed
	// Aborted: the transaction had no effect and never will.
	Aborted = wire.Aborted
	// Forgotten: the transaction ended so long ago that its outcome is no longer kept.
	Forgotten = wire.Forgotten
)

// Errors, for errors.Is.
var (
	// ErrNoBlock: State was used outside any transaction.
	ErrNoBlock = wire.ErrNoBlock
	// ErrOutsideBlock: a transaction is open in this turn, and the context that was passed is not the transaction's.
	ErrOutsideBlock = wire.ErrOutsideBlock
	// ErrNestedUpdate: the function that was passed to Update has caused another Update of the same state in the same
	// transaction, as a call that comes back to the grain does. The inner Update is kept; the outer one changes nothing. Make
	// such calls before Update or after it.
	ErrNestedUpdate = wire.ErrNestedUpdate
	// ErrReadOnly: a method with the directive //grain:readonly has called Update or Delete, or a read-only transaction has changed something.
	ErrReadOnly = wire.ErrReadOnly
	// ErrAborted: the transaction had no effect, and retrying it is safe.
	ErrAborted = wire.ErrAborted
	// ErrReplyLost: a call that was retried has committed, but its reply was not kept. See [Retry].
	ErrReplyLost = wire.ErrReplyLost
	// ErrUnfinishedCall: the atomic block, or a method that it called, returned while one of its calls was still running on another
	// goroutine, or after cancelling one. The transaction was rolled back, so the error matches ErrAborted too.
	ErrUnfinishedCall = wire.ErrUnfinishedCall
	// ErrWrongRetry: the context of [Retry] was passed to a transaction, or to a call that its id does not name. Nothing has run.
	ErrWrongRetry = wire.ErrWrongRetry
)

// stateField lets State embed its implementation under an unexported name.
//
//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
type stateField[T any] = wire.Slot[T]

// State is a field of a grain that transactions read and update. Its zero value, in a struct that a silo created, is the zero T
// until the first update: see [NewState]. T must be a type that grainc can encode. The state is kept by a ledger, by default on
// every silo, and outlives activations. Each update encodes all of it. From 512 bytes on, only the difference is sent.
//
// Read, Update and Delete work only inside a transaction. So a method that only reads begins a transaction too, or is called
// inside its caller's.
//
//	func (u *user) Balance(ctx context.Context) (Wallet, error) { return txn.AtomicValue(ctx, u, u.wallet.Read) }
type State[T any] struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	stateField[T]
}

// NewState returns a State that reads as initial while nothing is stored: before the first Update, and after Delete or expiry.
// Use it in the grain's constructor, and nowhere else:
//
//	func newAccount() *account { return &account{balance: txn.NewState[int64](1000)} }
//
// A stored zero stays zero. A map that is not nil in initial is never nil in Read and Update, as for [grains.NewState].
//
// The initial value is not stored. Indexes, siloctl and SQL do not show it, and a build with another initial value changes it for
// all grains that have stored nothing. During that upgrade, such a grain's value depends on the build of its silo. So do not
// add or change the initial value of a deployed state that holds money.
func NewState[T any](initial T) State[T] { return State[T]{stateField: wire.NewSlot(initial)} }

// Read returns a copy of the state as the transaction of ctx sees it. Errors: ErrNoBlock, ErrOutsideBlock, and an error that
// reports that the transaction was aborted meanwhile. The atomic block should return that error.
func (s *State[T]) Read(ctx context.Context) (T, error) { return wire.ReadSlot(ctx, s) }

// Update calls f with a copy of the state, and keeps the changes that f makes to it. If f returns an error, Update returns it and
// changes nothing. Later reads of the same transaction see the update; others see it when the transaction has released the lock.
// Errors: those of Read, ErrNestedUpdate and ErrReadOnly.
//
// f may read and update other states. If f reads this one, it sees the state before this Update. If f causes another Update of
// this one, the outer Update fails: return its error from the atomic block to undo both.
func (s *State[T]) Update(ctx context.Context, f func(*T) error) error {
	return wire.UpdateSlot(ctx, s, f)
}

// Delete resets the state to what it was before its first update: it reads as its initial value, the ledger has no record of it,
// and an index has no row. Like an update, that takes effect if the transaction commits. Errors: those of Read, ErrReadOnly, and
// ErrUnsupported while a silo, or the client that began the transaction, runs a release that cannot delete states.
//
// Do not delete a contended state each time it becomes zero. The next transaction on that state must wait for a deletion to
// commit, but need not wait for an update to commit.
func (s *State[T]) Delete(ctx context.Context) error { return wire.DeleteSlot(ctx, s) }

// Atomic runs f as the atomic block of a transaction at c; inside a grain, c is the grain itself. Inside another transaction it
// joins that transaction, which it can neither commit nor roll back by itself. If f returns an error, Atomic returns it. The
// error is an ErrAborted too if f failed because no silo could serve a call. Otherwise Atomic returns nil, an *InDoubt, or an
// error that wraps ErrAborted.
//
// f must use the context that it is given, and only while it runs: later uses fail with ErrAborted. If f returns nil while one of
// its calls is still running, the transaction is rolled back with ErrUnfinishedCall. A transaction that changes something costs
// one entry of the ledger. Ending ctx aborts a transaction that is not submitted yet; after that it only ends the wait, with an
// *InDoubt.
func Atomic(ctx context.Context, c grains.Caller, f func(context.Context) error) error {
	return runTransaction(ctx, c, newClosure(f))
}

// runTransaction runs a transaction that may change something. It refuses the context of Retry, under which it would commit again.
func runTransaction(ctx context.Context, c grains.Caller, closure wire.Closure) error {
	if id, retry := wire.RetryOf(ctx); retry && !id.IsZero() {
		return fmt.Errorf("a transaction cannot be retried under the id %v. Ask txn.Outcome, and run it again if it was aborted: %w", id, ErrWrongRetry)
	}
	return wire.Of(c).Atomic(ctx, closure)
}

// newClosure wraps an atomic block that returns no value.
func newClosure(f func(context.Context) error) wire.Closure {
	return wire.Closure{Run: f, Encode: encodeNothing, Restore: restoreNothing}
}

// AtomicValue is Atomic for a function that returns a value. It returns the value of the attempt that committed.
func AtomicValue[T any](ctx context.Context, c grains.Caller, f func(context.Context) (T, error)) (T, error) {
	var value T
	if err := runTransaction(ctx, c, newValueClosure(&value, f)); err != nil {
		var zero T
		return zero, err
	}

	return value, nil
}

// newValueClosure wraps the atomic block f, and stores its result in value. Encode and Restore let the ledger keep that value as
// the reply of the enclosing call, for a [Retry]. They get the codec of the method's result, and work only if that is of type T.
func newValueClosure[T any](value *T, f func(context.Context) (T, error)) wire.Closure {
	return wire.Closure{
		Run: func(ctx context.Context) (err error) {
			*value, err = f(ctx)
			return err
		},
		Encode: func(codec any) ([]byte, bool) {
			c, ok := codec.(wire.Codec[T])
			if !ok {
				return nil, false
			}
			return c.Append(nil, *value), true
		},
		Restore: func(codec any, b []byte) (err error) {
			c, ok := codec.(wire.Codec[T])
			if !ok {
				return ErrReplyLost
			}

			*value, err = c.Decode(b)
			return err
		},
	}
}

// encodeNothing is the Encode function of a transaction without a value. Its reply can be kept only if the method has no result
// either.
func encodeNothing(codec any) ([]byte, bool) {
	_, ok := codec.(wire.Codec[struct{}])
	return nil, ok
}

func restoreNothing(any, []byte) error { return nil }

// Outcome returns the outcome of a transaction, or of a call from outside the grains. If there is no record of it, Outcome first
// records that it is aborted: after the answer Aborted it cannot commit any more. Transactions that other grains began in the
// course of a call are parts of it: the call is committed if one of them is. Outcome costs an entry of the ledger. An error, for
// example because ctx ended before a leader answered, says nothing about the transaction: ask again. If the id is another
// principal's, the error is a grains.ErrDenied.
//
// Any process of the same principal can ask, even after a restart of the silos. A client can ask about a silo's transaction only
// after that transaction has returned, or its silo has stopped answering. So a client's question never aborts such a transaction.
//
// An outcome is forgotten once its caller has the answer. If the answer was lost, the outcome is kept for at least 30 seconds,
// however many calls the client makes. Among the clients that have begun no transaction for 30 seconds, the ledger keeps the
// outcomes of the last 1,500, up to 8 MiB, and forgets the oldest. A principal also has a quota.
func Outcome(ctx context.Context, c grains.Caller, id ID) (Result, error) {
	return wire.Of(c).Outcome(ctx, id)
}

// IDOf returns the id in err by which Outcome finds the transaction: that of an *InDoubt, or of a call from outside the grains
// whose outcome is unknown. It returns false if err has neither.
//
// If a method returns the InDoubt of one of several transactions, Outcome reports on that transaction alone. [Retry] considers the
// whole call, on the node that has made it.
func IDOf(err error) (ID, bool) { return wire.IDOf(err) }

// Retry returns a context that repeats one call whose outcome is unknown, so that its transactions take effect at most once. id is
// what [IDOf] has returned for that call. Make the call from outside the grains, to the same grain and method with the same
// arguments.
//
// If the first call has committed no changes, it no longer can, and the method runs again. Otherwise nothing runs, and the result is
// the reply that the ledger has kept, or [ErrReplyLost]. Once [Outcome] has answered Aborted, a retry is refused with an ErrAborted:
// make a new call. Changes outside of transactions, such as a Save, are not tracked, and may be made twice.
//
// The ledger keeps a reply only for a method that returns the result of its only writing transaction. grainc finds the methods that
// do not. A silo also compares each kept reply with what the method returns. After a difference it logs a warning, and keeps no
// more replies of that method. Replies are dropped if the client has more than 16 MiB of newer ones, and after an erasure.
//
// If the method calls grains that begin transactions of their own, the call is not repeated once one of those has committed. The error
// is then ErrReplyLost. The method must make those calls with its own context. Its Caller may be its grain, a silo or a client, and
// the calls have no ids of their own. A transaction that the method begins at a client counts as committed from just before it is
// submitted. Calls through a session (a device, or a client by WebSocket) or to another cluster are not tracked: a retry makes them again.
//
// A method with //grain:idempotent runs again, and so finishes what the first call has left undone. There is one exception: a
// transaction that the method has begun itself commits once, and ends the call, if it is the method's last step. Without location
// transparency, that holds for the method's first writing transaction, whatever follows it. See "Calls" in package grains.
//
// The context applies to that one call. A transaction, a grain's own call, and a call of another grain or method fail with
// [ErrWrongRetry]. Read-only methods, iterators and one-way calls run as usual. A client or silo remembers the calls of at least its
// last 16,384 ids. Any other id, such as one of another process, belongs to the first call that is retried with it.
//
// If the repeated call cannot be made, the outcome is still unknown, and the error has the same id. It is never a
// grains.ErrNotExecuted, even at a stopped silo or a closed client. A permanent refusal, such as grains.ErrDenied, is returned as it
// is, and says nothing about the first call: ask [Outcome].
func Retry(ctx context.Context, id ID) context.Context { return wire.WithRetry(ctx, id) }
