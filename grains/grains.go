// Package grains is the programming model of virtual actors.
//
// A grain is an object with a name that always exists. It is activated at its first call, on the silo that
// holds the slot of its name, and runs one call (a turn) at a time. It is defined as a Go interface that
// embeds [Keyed], and implemented by a struct that embeds [Implements]:
//
//	// Counter counts; its key is what is counted.
//	type Counter interface {
//		grains.Keyed[string]
//		Add(ctx context.Context, n int64) (int64, error)
//	}
//
//	type counter struct {
//		grains.Implements[Counter]
//		n int64
//	}
//
//	func (c *counter) Add(ctx context.Context, n int64) (int64, error) {
//		c.n += n
//		return c.n, nil
//	}
//
// The generator grainc writes GetCounter, which returns a typed reference without making a call; Grains,
// which lists what a silo hosts; and the method Key. Every method takes a context first and returns an
// error last.
//
// # Calls
//
// A call runs at most once. Arguments and results that can change are copied, on local calls too.
//
// An error that the method returns arrives with its text. It is the same error for errors.Is and errors.As if it is
// an exported error of the interface's package: a variable Err…, or a struct. Any other is a *[RemoteError]. A result
// that is returned together with an error is dropped, and so is an element that a stream yields with one. An error
// that the method did not return is a *[CallError]: see Errors.
//
// A call whose context has no deadline gets one of 30 seconds when it leaves the node. On the same silo, such a
// call waits at most 30 seconds for its turn. A method that runs there is not cut off.
//
// A method with the directive //grain:idempotent or //grain:readonly may run more than once: if nobody can say
// whether the call ran, it is repeated until its context ends. Inside an atomic block it is not repeated. A block
// that an idempotent method begins commits once if the call comes from outside the grains. If a grain makes the
// call, each run of the method may commit a block, so the method must be idempotent including its blocks.
//
// References may be arguments, results, and parts of them. Calls through a received reference are made as the
// receiver.
//
// # One-way calls
//
// A method with //grain:oneway returns only an error, and its caller does not wait for it. The call returns nil
// when it is on its way, or an error that is [ErrNotExecuted]: [ErrOverloaded] if 10,000 one-way calls of the node,
// or 64 MiB, are already on their way. The node goes on trying until the deadline of the context, or for 30 seconds
// without one. Cancelling the context does not stop it. The call arrives once or not at all. Order is not kept,
// neither among one-way calls nor with others. Errors of the method, and calls that found no grain, are counted
// (Stats of silos, OneWay of clients) and logged at debug level. Inside an atomic block the call is refused
// ([ErrOneWayInBlock]). A node that stops waits for the calls that are on their way.
//
// # Streams
//
// A method that returns only an iter.Seq2[T, error] is a stream. Read it with range:
//
//	for item, err := range user.History(ctx, since) {
//		if err != nil {
//			return err
//		}
//		…
//	}
//
// Nothing is called before the loop begins, and each loop starts a new stream. The method runs in turns of its grain.
// It continues until it has yielded a batch, of at most 100 elements or 64 KiB and fewer at first, and then waits
// until the loop has used them. Other calls of the grain run meanwhile, so what the method has read before a yield
// may have changed after it. Leaving the loop ends the method: its yield returns false. The method's context lasts as
// long as the stream, and has no deadline.
//
// What the method has yielded is sent within 20 milliseconds, even if it takes hours to yield the next element. If it
// waits with [Receive], other calls of the grain run meanwhile. Any other wait keeps them waiting until the next yield.
// Only a stream that is read inside an atomic block keeps its turn, and its elements, until a batch is whole.
//
// An error that the method yields arrives in its place, and the loop goes on if the method does. An error of the
// stream itself is the last element: [ErrStreamLost] if the grain has moved or ended, or if the loop took longer than
// a minute over a batch (silo.Config.ReaderPause). Lost replies are requested again: no element comes twice, and none
// is left out. A method must not yield inside an atomic block that it has begun ([ErrYieldInBlock]). A grain can have
// 64 open streams, and a silo about 2,000 (silo.Config.CallBytes). One more fails with [ErrOverloaded].
//
// # Values and interceptors
//
// A [Value] is a string that travels with a call and with all calls that follow from it: a tenant, a language, a
// request id. An [Interceptor] is code around calls, where they are made and where they run. Package grains/telemetry
// has interceptors for OpenTelemetry.
//
// # Overload
//
// The number of waiting calls is limited at each grain (silo.Config.Queue) and at each silo (Calls), and so is the
// size of their arguments at a silo (CallBytes). A call over a limit is refused at once with [ErrOverloaded], and is
// not repeated automatically.
//
// # Errors
//
// An error of the call itself, which its method did not return, is a *[CallError], the same wherever the grain is.
// errors.Is finds one of these in it:
//
//	error                 did the method run?    does calling again help?
//	ErrNotExecuted        no                     usually, after a while; it includes those marked *
//	ErrUnknown            perhaps                if running twice does no harm; else ask txn.Outcome
//	ErrOverloaded *       no                     later; at once makes it worse
//	ErrNoLease *          no                     at another silo, or later
//	ErrNoSuchMethod *     no                     when the silo has been upgraded
//	ErrOneWayInBlock *    no                     after the block
//	ErrTooLarge *         no: its arguments      never
//	ErrTooLarge alone     yes: its result        never
//	ErrCycle              no                     not in this chain of calls
//	ErrNoSuchKind         no                     when a silo hosts the kind
//	ErrDenied             no                     when Config.Authorize allows it
//	ErrIncompatible       no                     never, between these two builds
//	ErrPanic              yes, in part           if it does not panic again
//	ErrFenced             no: its caller is over no: return
//	ErrStreamLost         yes, in part           by ranging over a new stream
//	ErrAborted            without effect         yes
//
// Errors without a mark do not match [ErrNotExecuted], so that a caller that repeats calls after an ErrNotExecuted
// does not loop for ever. If OnActivate of a grain fails or panics, the call did not run: the error is an
// ErrNotExecuted that also wraps OnActivate's error, and the next call tries to activate the grain again. After an
// ErrOneWayInBlock, or arguments that are too large, repeating the same call does not help: check for those first.
//
// If a call ended because its context ended, errors.Is finds context.Canceled or context.DeadlineExceeded. It also
// finds ErrNotExecuted if the call was not sent or did not get its turn, and ErrUnknown if it was sent and not
// answered. The same holds for the 30 seconds of a call without a deadline. A stream whose context ends when its
// method may have begun is an [ErrStreamLost].
//
// If a method returns the error of a call that it has made, that is the method's own error. In it, errors.As finds
// the *CallError of that other call, whose PassedOn is true. It matches what the original error matched, except
// ErrNotExecuted and the errors marked above, because the method has run. An error whose own methods panic, such as a
// nil pointer returned as an error, is an [ErrPanic] of the method.
//
// # Turns
//
// A silo runs turns only while it reaches a majority of the silos. If it was paused or cut off for some seconds,
// its turns have no further effect: see [ErrFenced]. The context of a turn ends with the turn.
//
// Methods that change nothing can be marked //grain:readonly. Their turns run in parallel with each other, and never
// beside another turn. A call that changes something goes before read-only calls that arrive later. Inside an atomic
// block read-only methods run alone, because there the turn is a lock. A read-only method that begins a block has the
// turn alone from then on. Other turns may have run before it gets the turn.
//
// A turn that waits for another grain keeps its own grain occupied, unless its method is marked //grain:reentrant. One
// that waits with [Receive] does not.
// Then other turns may run while it waits for a call that it has made outside of any block, and its code continues
// when it has the turn again. Fields that it has read before may have changed. If it makes several calls at a time,
// on goroutines of its own, it continues when the last has returned. Such goroutines must not use the fields.
//
// A call that comes back to a grain which waits for it, A → B → A, runs in three cases: the waiting turn is of a
// reentrant method; all waiting turns of A and the call itself are read-only; or everything is inside one atomic
// block (package txn). Otherwise it fails at once with [ErrCycle], which names the chain. Two calls that cross, A → B
// and B → A at the same time, are not a chain: they wait until a deadline ends one of them.
//
// # Upgrades
//
// Silos and clients of an old and a new build work side by side, so that silos can be replaced one by one while
// calls go on. grainc accepts only changes that can be mixed: new methods and fields, and renamed ones
// (//grain:was). Old code ignores a field that it does not know. State that it writes lacks the field, unless the
// struct embeds [Unknown]: embed it in everything that is kept in a [txn.State], or write new fields only when no
// old silo is left.
//
// A method that only the new build has fails with [ErrNoSuchMethod] while the grain is on an old silo. The call did
// not run, and it runs when that silo has been replaced. Builds whose lock files have no common history refuse each
// other with [ErrIncompatible]. Both errors name kind, versions and nodes.
//
// # Reminders
//
// A reminder calls a method of a grain by a schedule, whether the grain is in memory or not, and whichever silos there
// are. The method is one of the grain's interface, with the directive //grain:reminder:
//
//	type Tenant interface {
//		grains.Keyed[string]
//		//grain:reminder
//		PayRent(ctx context.Context, t grains.Tick) error
//	}
//
// For each such method grainc writes a function that sets its [Schedule], and one that ends it:
//
//	err := SetTenantPayRent(ctx, tenant, grains.Cron("0 6 1 * *"))
//	err = ClearTenantPayRent(ctx, tenant)
//
// Inside an atomic block they are a part of the block. The method is called at least once for each tick: twice if a silo
// dies at the wrong moment. Ticks that were due while no silo could deliver them come as one, whose Missed says how many
// others there were.
//
// # Durable calls
//
// A call of a method with //grain:durable is stored, and returns nil. Silos make it until the method returns nil. Inside
// an atomic block it is made if the block commits. The method may run more than once: [CallKey] is the same each time.
//
// # Lifecycle
//
// If the implementation has a method OnActivate(context.Context) error, it is called before the first turn, and an
// error prevents the activation. OnDeactivate(context.Context) error is called after the last turn, unless the silo
// dies or is cut off.
//
// A grain that nobody calls leaves memory after silo.Config.IdleAfter, or after the time in its directive
// //grain:idle. If memory is short (Config.MemoryLimit), the grains that were idle the longest leave earlier.
// [Deactivate] ends an activation early, and [KeepAlive] keeps it.
//
// An implementation with //grain:worker 8 is a stateless worker. It has up to 8 activations of each key on each silo, and
// a call runs on the silo that makes it. It saves nothing.
//
// Grains of an implementation with //grain:place label=gpu are only on silos that have the label gpu in
// silo.Config.Labels.
//
// A grain moves when silos come and go. What its activation holds in memory is then gone, unless the implementation
// has the methods of [HandsOver].
package grains

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

type (
	// ID names a grain: its kind ("wine.User") and the text of its key ("alice"). IDs compare with ==. Methods:
	//
	//	Kind() string    // the qualified name of the kind
	//	Key() string     // the text of the key
	//	IsZero() bool    // it names nothing
	//	String() string  // "wine.User/alice"
	ID = wire.ID
	// Kind is anything that a silo hosts: a grain, a variable, an operator, a process. The functions
	// Grains and Shared that grainc writes list a package's.
	Kind = wire.Kind
	// Caller is anything that grains can be called from: a silo, a client, a grain.
	Caller = wire.Caller
	// Call is what a silo's Config.Authorize is asked about, with the fields
	//
	//	Principal string
	//	Grain     ID
	//	Method    string
	//	Variable  ID
	//
	// and a method String for logs. It is either a call of Grain's Method or a write of Variable; the fields of the
	// other are zero. Principal is the common name in the caller's certificate, or "" without TLS. If Grain is set
	// and Method is empty, an atomic block that was begun outside the silos is about to change the grain's state.
	// Authorize was already asked about the methods that did so, when they were called.
	Call = wire.Access
	// Reading is what a silo's Config.AuthorizeRead is asked about, with the fields
	//
	//	Principal string
	//	Variable  ID     // the variable that is read
	//	Keys      bool   // the keys of Variable's kind are listed; its key is empty, or the prefix of an edge.Range
	//	View      string // the view that is followed, or the family of variables that is followed as a whole
	//
	// and a method String for logs. Principal is as in Call.
	Reading = wire.Reading
	// Unknown keeps the fields of newer builds that this build does not know, and writes them back. Embed it in a
	// struct that travels or is stored, or make it a field. Then a silo of the old build that reads and writes a
	// state during a rolling upgrade loses nothing of it. Without Unknown, such fields are skipped. They take as much
	// space as their encoding. Elements, keys and values of variables can contain an Unknown too.
	Unknown = wire.Unknown
	// RemoteError is an error that a method returned and of which only the text arrived: see Calls. It has one field,
	// Text string, which its method Error returns. It is an alias: %T prints *wire.RemoteError.
	RemoteError = wire.RemoteError
	// CallError is an error of the call itself, which its method did not return. If a method returned the error of a
	// call that it had made, errors.As finds the CallError of that other call. Its fields:
	//
	//	To       ID      // the grain that was called
	//	Method   string
	//	Cause    error   // wraps one of this package's errors; so does what Unwrap returns
	//	Call     BlockID // the id, for txn.Outcome, of a call from outside whose fate is unknown; else zero
	//	Detail   string  // what happened, for people
	//	Ended    error   // context.Canceled or DeadlineExceeded, if the context ended the call; errors.Is finds it
	//	PassedOn bool    // a method returned it: it is the error of a call that the method had made
	//
	// BlockID is a struct of two uint64, Client and Seq; txn.IDOf returns it. See Errors.
	CallError = wire.CallError
)

// Keyed marks a grain interface; K is the type of its key: a string, an int64, a [16]byte, a type made
// of one of them, or a struct of them.
type Keyed[K comparable] interface {
	// GrainID names the grain that the reference stands for.
	GrainID() ID
}

type grain = wire.Grain

// Implements is embedded by the struct that implements the grain interface T. It makes the struct a
// Caller, and gives it GrainID and no other method. Only silos make such structs: do not call methods of
// one that you have made yourself.
type Implements[T any] struct{ grain }

// Implementation is the struct that implements a grain: whatever embeds [Implements].
type Implementation = wire.Implementation

// Deactivate ends the grain's activation when all of its running turns are over. OnDeactivate is called, and the
// next call activates the grain again. Calls that wait, or arrive meanwhile, go to the next activation. Deactivate
// returns at once, and may be called from any goroutine; once is enough.
func Deactivate(g Implementation) { wire.Deactivate(g) }

// KeepAlive keeps the grain in memory for d from now on, even if nobody calls it and memory is short. It does not
// keep the grain from moving, or its silo from stopping. The last call counts, and 0 cancels an earlier one. It costs
// a lock, and may be called from any goroutine.
func KeepAlive(g Implementation, d time.Duration) { wire.KeepAlive(g, d) }

// HandsOver is implemented by grains that take along what they have in memory when they move to another
// silo: a cache, or a count that may be lost. It makes a move cheaper, not safer. Keep what must not be
// lost in a [txn.State], a variable, or a store of the grain's own.
//
// HandOver is called on the old silo after the last turn, before OnDeactivate, if the grain moves because silos join
// or leave. It is not called if the activation ends for another reason, or if the silo has died or was cut off. It
// returns nil if there is nothing to take along. ctx ends after 5 seconds, which all grains that move at the same
// time share.
//
// TakeOver is called on the new silo with the same bytes, after OnActivate and before the first turn. It is called at
// most once for what HandOver returned, and never if another activation has served the grain in between. It is not
// called at all if the bytes are larger than a message (Config.MaxMessage), if the new silo has no room for them, if
// they get lost, or if they expire because nobody called the grain for 30 seconds. If TakeOver fails or panics, the
// grain is created and activated again, and continues without the bytes. The silo logs this.
type HandsOver interface {
	HandOver(ctx context.Context) ([]byte, error)
	TakeOver(ctx context.Context, memory []byte) error
}

// Errors of calls, for errors.Is.
var (
	// ErrUnknown: the call was sent and nobody can say whether it ran. [txn.Outcome] can, for a call
	// that begins an atomic block.
	ErrUnknown = wire.ErrUnknown
	// ErrNotExecuted: the call did not run and will not; calling again is safe. Some final refusals do not match it:
	// see Errors.
	ErrNotExecuted = wire.ErrNotExecuted
	// ErrNoLease: the call did not run, because the silo that it was made at, or the silos that it reached,
	// have no lease: they do not reach a majority of the silos, which serving grains requires. It matches
	// ErrNotExecuted too. Call from another silo, or again when the silos reach each other.
	ErrNoLease = wire.ErrNoLease
	// ErrFenced is the error of a turn whose silo has lost the right to run it: the process was paused for
	// longer than its lease, was cut off from the majority, or the grain has moved to another silo. It is the
	// cause with which the turn's context is cancelled. Nothing that the turn does through the framework takes
	// effect any more, and its caller gets ErrUnknown: return.
	ErrFenced = wire.ErrFenced
	// ErrNoSuchKind: no silo that could be reached hosts the grain's kind. It is missing from the kinds that the
	// silos were started with.
	ErrNoSuchKind = wire.ErrNoSuchKind
	// ErrNoSuchMethod: the call did not run, because the build of the grain's silo lacks the method; the text
	// names both versions. It matches ErrNotExecuted too: see Upgrades.
	ErrNoSuchMethod = wire.ErrNoSuchMethod
	// ErrDenied: the silos' Config.Authorize refused it. It did not run, and calling again does not help.
	ErrDenied = wire.ErrDenied
	// ErrOverloaded: the call did not run, because too many calls wait already at its grain, its silo or this node,
	// or their arguments are too large together. It matches ErrNotExecuted too; calling again at once makes it worse.
	ErrOverloaded = wire.ErrOverloaded
	// ErrIncompatible: the call did not run, because caller and silo were built from versions of the
	// interface that cannot talk. The text names both.
	ErrIncompatible = wire.ErrIncompatible
	// ErrStreamLost: a stream ended before its end, because its grain has moved or ended, or its reader
	// paused for too long. What was read is good; range over a new one.
	ErrStreamLost = wire.ErrStreamLost
	// ErrYieldInBlock: a stream's method has yielded inside an atomic block that it began. The block would stay open
	// for as long as the reader takes. It had no effect, and the stream is over.
	ErrYieldInBlock = wire.ErrYieldInBlock
	// ErrOneWayInBlock: a one-way call was made inside an atomic block. It would take effect even if the block
	// is undone, so it did not run. It matches ErrNotExecuted too. Make it after the block.
	ErrOneWayInBlock = wire.ErrOneWayInBlock
	// ErrSaveInBlock: a [State] was saved inside an atomic block. It would stay if the block is undone, so nothing was
	// saved.
	ErrSaveInBlock = wire.ErrSaveInBlock
	// ErrCycle: the call would wait for a grain that waits for it; its text names the chain.
	ErrCycle = wire.ErrCycle
	// ErrTooLarge: arguments or result exceed what one message may carry (Config.MaxMessage of silos and clients, in
	// bytes). If the arguments are too large, it matches ErrNotExecuted too. If the result is too large, the call has
	// run.
	ErrTooLarge = wire.ErrTooLarge
	// ErrPanic: the method panicked; its silo's log has the stack.
	ErrPanic = wire.ErrPanic
)

// Receive waits for a value from a channel, as v, ok := <-from does, and lets other calls of the grain run meanwhile.
// Fields that the method has read before may have changed. Ok is false if the channel is closed, if ctx has ended, or
// if the grain is about to leave its silo: return then.
//
// Ctx is the context of a method, or derived from it. Inside an atomic block, and in OnActivate and OnDeactivate, no
// other call runs meanwhile. Outside of grains Receive only waits.
func Receive[T any](ctx context.Context, from <-chan T) (v T, ok bool) {
	return wire.Receive(ctx, from)
}
