package grains

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

type (
	// ID identifies a grain by its kind ("wine.User") and the text of its key ("alice"). IDs can be compared with ==. Its methods
	// are:
	//   - [wire.ID.Kind] returns the qualified name of the kind.
	//   - [wire.ID.Key] returns the text of the key.
	//   - [wire.ID.IsZero] reports whether the ID identifies nothing.
	//   - [wire.ID.String] returns "wine.User/alice".
	ID = wire.ID
	// Kind is anything that a silo hosts: a grain, a variable, an operator or a process. The functions Grains and Shared, which
	// grainc generates, list the kinds of a package.
	//
	// [wire.Kind.Name] returns the qualified name, "package.Name". The other methods are for engines and generated code.
	Kind = wire.Kind
	// Caller is anything that grains can be called from: a silo, a client or a grain. It has no exported methods.
	Caller = wire.Caller
	// Call is the request that a silo's Config.Authorize decides on. Its fields are:
	//   - [wire.Access.Principal] is the common name in the caller's certificate, or "" without TLS.
	//   - [wire.Access.Grain] is the [ID] of the grain that is called.
	//   - [wire.Access.Method] is the name of the method that is called.
	//   - [wire.Access.Variable] is the [ID] of the variable that is written.
	//
	// [wire.Access.String] formats the request for logs.
	//
	// A request is either a call of Grain's Method or a write of Variable, and the fields of the other case are zero. If Grain is
	// set and Method is empty, a transaction that was begun outside the silos is about to change the grain's state. Authorize has
	// already checked the methods that made the change, when they were called.
	Call = wire.Access
	// Reading is the request that a silo's Config.AuthorizeRead decides on. Its fields are:
	//   - [wire.Reading.Principal] identifies the reader, as in [Call].
	//   - [wire.Reading.Variable] is the [ID] of the variable that is read.
	//   - [wire.Reading.Keys] is true if the keys of Variable's kind are listed. The key of Variable is then empty, or the prefix
	//     of an edge.Range.
	//   - [wire.Reading.View] names the view, or the whole family of variables, that the reader subscribes to.
	//
	// [wire.Reading.String] formats the request for logs.
	Reading = wire.Reading
	// Unknown preserves the fields of newer builds that this build does not know, and writes them back. Embed it in a struct that
	// is sent or stored, or make it a field. Then a silo of the old build that reads and writes a state during a rolling upgrade
	// loses none of its fields. Without Unknown, such fields are skipped. They take as much space as their encoding. Elements,
	// keys and values of variables can contain an Unknown too.
	//
	// [wire.Unknown.Len] returns the encoded size of the preserved fields, in bytes.
	Unknown = wire.Unknown
	// RemoteError is an error that a method returned, and of which only the text reached the caller: see Calls. Its only field,
	// [wire.RemoteError.Text], holds that text, and [wire.RemoteError.Error] returns it. Because the type is an alias, %T prints
	// *wire.RemoteError.
	RemoteError = wire.RemoteError
	// CallError is an error of the call itself, which its method did not return: see Errors. If a method returned the error of a
	// call that it had made, errors.As finds the CallError of that other call. Its fields are:
	//   - [wire.CallError.To] is the [ID] of the grain that was called.
	//   - [wire.CallError.Method] is the name of the method.
	//   - [wire.CallError.Cause] is one of this package's errors, or wraps one.
	//   - [wire.CallError.Call] is the id to pass to txn.Outcome, for a call from outside any grain whose outcome is unknown.
	//     Otherwise it is zero. Its type is the transaction id [wire.BlockID], which txn.IDOf also returns.
	//   - [wire.CallError.Detail] describes what happened, for people to read.
	//   - [wire.CallError.Ended] is context.Canceled or context.DeadlineExceeded, if the context ended the call.
	//   - [wire.CallError.PassedOn] is true if a method returned this error from a call that it had made.
	//
	// Its methods are:
	//   - [wire.CallError.Error] returns the message.
	//   - [wire.CallError.Unwrap] returns Cause.
	//   - [wire.CallError.Is] lets errors.Is match Ended.
	CallError = wire.CallError
)

// Keyed marks a grain interface. K is the type of its key: a string, an int64, a [16]byte, a type that is defined as one of them,
// or a struct of them.
type Keyed[K comparable] interface {
	// GrainID returns the ID of the grain that the reference refers to.
	GrainID() ID
}

type grain = wire.Grain

// Implements is embedded by the struct that implements the grain interface T. It makes the struct a Caller, and gives it GrainID
// and no other method. Only silos activate such structs: do not call the methods of an instance that you have created yourself.
//
// A constructor may create references from the struct, for later use. Everything else, such as its key, timers and variables, is
// available from OnActivate on.
type Implements[T any] struct{ grain }

// Implementation is the struct that implements a grain, that is, any struct that embeds [Implements]. Its only exported method,
// [wire.Implementation.GrainID], returns the grain's [ID].
type Implementation = wire.Implementation

// Deactivate ends the grain's activation when all of its running turns are over. OnDeactivate is called, and the next call
// activates the grain again. Calls that wait, or arrive meanwhile, go to the next activation. Deactivate returns at once, and may
// be called from any goroutine. Calling it once is enough.
//
// A transaction that calls the grain again after Deactivate is retried. From its third attempt on, the activation lasts until the
// transaction ends, so that the transaction can commit.
func Deactivate(g Implementation) { wire.Deactivate(g) }

// KeepAlive keeps the grain in memory for d from now on, even if nobody calls it and memory is short. It does not keep the grain
// from moving, or its silo from stopping. The most recent call takes precedence, and 0 cancels an earlier one. It briefly takes a
// lock, and may be called from any goroutine.
func KeepAlive(g Implementation, d time.Duration) { wire.KeepAlive(g, d) }

// HandsOver is implemented by grains that transfer their in-memory state when they move to another silo: a cache, or a count that
// may be lost. It makes a move cheaper, not safer. Keep what must not be lost in a [txn.State], a variable, or storage that the
// grain manages itself.
//
// HandOver is called on the old silo after the last turn, before OnDeactivate, if the grain moves because silos join or leave. It
// is not called if the activation ends for another reason, or if the silo has died or was cut off. It returns nil if there is
// nothing to transfer. ctx ends after 5 seconds, which all grains that move at the same time share.
//
// TakeOver is called on the new silo with the same bytes, after OnActivate and before the first turn. It is called at most once
// for what HandOver returned, and never if another activation has served the grain in between. It is not called at all if the
// bytes are larger than a message (Config.MaxMessage), if the new silo has no capacity for them, if they get lost, or if they
// expire because nobody called the grain for 30 seconds. If TakeOver fails or panics, the grain is created and activated again,
// and continues without the bytes. The silo logs this.
type HandsOver interface {
	HandOver(ctx context.Context) ([]byte, error)
	TakeOver(ctx context.Context, memory []byte) error
}

// Errors of calls, for errors.Is.
var (
	// ErrUnknown: the call was sent, and it is unknown whether it ran. [txn.Outcome] can find out, for a call that begins a
	// transaction.
	ErrUnknown = wire.ErrUnknown
	// ErrNotExecuted: the call did not run and will not; calling again is safe. Some final refusals do not match it:
	// see Errors.
	ErrNotExecuted = wire.ErrNotExecuted
	// ErrNoLease: the call did not run, because the silo that it was made at, or the silos that it reached, have no lease: they
	// cannot reach a majority of the silos, which serving grains requires. It matches ErrNotExecuted too. Call from another silo,
	// or retry when the silos can reach each other.
	ErrNoLease = wire.ErrNoLease
	// ErrFenced is the error of a turn whose silo has lost the right to run it: the process was paused for longer than its lease,
	// was cut off from the majority, or the grain has moved to another silo. It is the cause with which the turn's context is
	// cancelled. Nothing that the turn does through the framework takes effect any more, and its caller gets ErrUnknown. The
	// method should return.
	ErrFenced = wire.ErrFenced
	// ErrNoSuchKind: no silo that could be reached hosts the grain's kind. It is missing from the kinds that the
	// silos were started with.
	ErrNoSuchKind = wire.ErrNoSuchKind
	// ErrNoSuchMethod: the call did not run, because the build of the grain's silo lacks the method; the text
	// names both versions. It matches ErrNotExecuted too: see Upgrades.
	ErrNoSuchMethod = wire.ErrNoSuchMethod
	// ErrDenied: the silos' Config.Authorize refused the call. It did not run, and calling again does not help.
	ErrDenied = wire.ErrDenied
	// ErrOverloaded: the call did not run, because too many calls are already waiting at its grain, its silo or this node, or
	// their arguments are too large together. It matches ErrNotExecuted too; calling again at once makes it worse.
	ErrOverloaded = wire.ErrOverloaded
	// ErrIncompatible: the call did not run, because caller and silo were built from versions of the interface that are not
	// compatible. The text names both.
	ErrIncompatible = wire.ErrIncompatible
	// ErrStreamLost: an iterator ended early, because its grain has moved or ended, or its reader paused for too long. The
	// elements that were already read are valid. Range over the iterator again.
	ErrStreamLost = wire.ErrStreamLost
	// ErrYieldInBlock: an iterator has yielded inside a transaction that it began. The transaction would stay open for as long as
	// the reader takes. So the transaction had no effect, and the iterator has ended.
	ErrYieldInBlock = wire.ErrYieldInBlock
	// ErrOneWayInBlock: a one-way call was made inside a transaction. It would take effect even if the transaction aborts, so it
	// did not run. It matches ErrNotExecuted too. Make the call after the transaction.
	ErrOneWayInBlock = wire.ErrOneWayInBlock
	// ErrSaveInBlock: a [State] was saved inside a transaction. The save would persist even if the transaction aborts, so nothing
	// was saved.
	ErrSaveInBlock = wire.ErrSaveInBlock
	// ErrTurnOver: a grain's own state was used with the context of a method or hook that has returned, for example by a
	// goroutine with context.WithoutCancel. Nothing was changed. Such a context can still make calls, even to the grain itself.
	ErrTurnOver = wire.ErrTurnOver
	// ErrCycle: the call would wait for a grain that waits for it; its text names the chain.
	ErrCycle = wire.ErrCycle
	// ErrTooLarge: arguments or result exceed what one message may carry (Config.MaxMessage of silos and clients, in
	// bytes). If the arguments are too large, it matches ErrNotExecuted too. If the result is too large, the call has
	// run. Without location transparency, local calls have no limit, and remote ones may exceed it by up to 32 KiB.
	ErrTooLarge = wire.ErrTooLarge
	// ErrPanic: the method panicked; its silo's log has the stack.
	ErrPanic = wire.ErrPanic
)

// Receive waits for a value from a channel, as v, ok := <-from does, and lets other calls of the grain run meanwhile. Fields that
// the method has read before may have changed. ok is false if the channel is closed, if ctx has ended, or if the grain is about
// to leave its silo. The method should then return.
//
// ctx is the context of a method, or is derived from it. Inside a transaction, and in hooks such as OnActivate, no other call
// runs meanwhile. Outside of grains, Receive only waits.
func Receive[T any](ctx context.Context, from <-chan T) (v T, ok bool) {
	return wire.Receive(ctx, from)
}
