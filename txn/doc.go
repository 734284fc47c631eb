// Package txn provides transactions. A transaction changes the transactional state of several grains, and variables,
// atomically: either all of its changes take effect, or none do. Transactions are strictly serializable with respect to
// each other.
//
//	type account struct {
//		grains.Implements[Account]
//		balance txn.State[int64]
//	}
//
//	func (a *account) Transfer(ctx context.Context, to AccountID, amount int64) error {
//		return txn.Atomic(ctx, a, func(ctx context.Context) error {
//			err := a.balance.Update(ctx, func(b *int64) error {
//				if amount <= 0 || amount > *b {
//					return ErrAmount
//				}
//				*b -= amount
//				return nil
//			})
//			if err != nil {
//				return err
//			}
//			return GetAccount(a, to).Deposit(ctx, amount)
//		})
//	}
//
// # Atomic blocks
//
// The function that you pass to [Atomic] is the transaction's atomic block. Names in the API and in metrics use "block"
// for the transaction. Everything that the function does with its context (reads and updates of [State], calls of
// grains that do so, and operations on variables) takes effect together if it returns nil, and not at all if it returns
// an error. The function may be called several times, because a transaction that conflicts with an older one is rolled
// back and retried. It must therefore have no other side effects.
//
// An error from a method inside a transaction does not roll anything back by itself. Return the error from the atomic
// block to roll back the whole transaction.
//
// An attempt that is about to be retried may see inconsistent states of different grains.
//
// The context of a transaction is valid until its atomic block returns. Any later operation with that context has no effect, and
// fails with [ErrAborted]. In a method that is called inside the transaction, the context becomes invalid when the method
// returns. Only a local call without location transparency (see package grains) can use it until the atomic block returns.
//
// If the atomic block or such a method returns while one of its calls is running on another goroutine, the transaction is rolled
// back with [ErrUnfinishedCall], unless it is read-only. So wait for all calls, as grains.Parallel does. A goroutine that has not
// begun its call by then cannot be detected: that call fails, and the rest of the transaction commits.
//
// If a call is cancelled or its own timeout passes before it is answered, it fails with grains.ErrUnknown, and the attempt cannot
// commit, even in a read-only transaction. After three such attempts in a row, the transaction ends with the error of its atomic
// block, or with ErrUnfinishedCall if the atomic block returned nil. An error that has nothing to do with the call ends the
// transaction immediately. Without location transparency there are two exceptions: a local call returns its method's result
// instead, and timeouts are retried until the transaction's deadline.
//
// A transaction that begins in a //grain:readonly method is a [ReadAtomic]. If a read-only method is called inside a writing
// transaction, or calls grains outside of any transaction, only its own grain's states are protected.
//
// # Locks
//
// Each grain's transactional state is locked by the transaction that touches it, until the transaction is submitted. Transactions
// do not deadlock, even when they wait for turns of grains: an older transaction that needs a lock that a younger one holds makes
// the younger one release it and start again (wound-wait; Rosenkrantz, Stearns, Lewis 1978). A transaction that was begun in a
// grain's turn gives up that turn between two attempts: other turns may run there meanwhile.
//
// Clients take the time from the silos, so a wrong clock does no harm. The locks of a transaction that does not finish
// normally are released as follows:
//
//   - If a client's process ends inside a transaction, within 2 seconds.
//   - If the client is paused, or its machine does not answer, within 5 seconds.
//   - If a transaction is rolled back while one of its calls is unanswered, when the silos have been notified. With more than 32
//     silos, the grains that this call has called stay locked for up to 2 seconds.
//   - If the function of a transaction that a device or a WebSocket client has begun does not return, after
//     silo.EdgeConfig.BlockTime. Any other function keeps its locks until it returns.
//
// # Commit
//
// The decision is one entry of a replicated log, the ledger. It contains what the transaction wrote, and for each state
// that the transaction read, which attempt wrote that state. It takes effect only if everything that was read is still
// current. Locks are released when the entry is submitted, before it is decided: a transaction that reads the writes of
// an undecided one fails if that one fails.
//
// A read-only transaction usually writes no entry, and asks the ledger's leader instead. If a state has changed
// meanwhile, the next attempt of an [Atomic] takes locks and writes an entry, so that it cannot starve. [ReadAtomic]
// describes its own behaviour and that of read-only methods.
//
// In a cluster with several ledgers, a transaction that spans them uses two-phase commit, and keeps its locks until it
// is decided, but for one second at most.
//
// Package txn/host coordinates the attempts of a transaction, and package txn/commit is the ledger's state machine.
//
// # Busy grains
//
// Conflicting transactions run serially instead of aborting each other, if all their grains are on the same silo. A transaction
// lets the next one begin when it is submitted, when it waits for another silo or a commit, or after 2 ms. A silo turns serial
// execution on only while transactions often abort each other. So martinelli_block_lane_total may stay 0 while
// martinelli_block_retries_total is small.
//
// An [Atomic] keeps its grain's turn until it has committed, so a grain's transactions commit one by one. But the grain takes its
// next call while a transaction waits for serial execution or for its commit, if grainc has verified both of these conditions:
//
//   - The grain has only [State] fields.
//   - The method uses its context only in "return txn.Atomic(ctx, …)" or AtomicValue, and has no defer or go. Checks of
//     arguments may come first. Wrap errors inside the atomic block.
//
// Such a method temporarily releases its turn, and reacquires it before Atomic returns. To reacquire it, the method waits for the
// turn that is running, even if its context has ended, but not for queued calls.
//
// The method keeps its turn if the silo has an incoming interceptor, or the call is one-way, ordered or background work. It
// keeps it during the commit if the transaction changes more than States: a variable, reminder, event or durable call. It
// also keeps it if a method or hook of any grain waits for the call, because the next turn might call that grain, and
// then both would wait.
//
// With //grain:pipelined above the implementation of such a method, it returns without reacquiring the turn. So its commits also
// overlap when grains call it, and no later call delays its reply. grainc refuses the directive above any other method. The
// directive has no effect on a silo that has an incoming interceptor, or while the silo erases data.
//
// Run grainc after you add code to such a method. Until then, other calls may run in the middle of it. A silo that sees the
// method make a call or a second transaction logs an error, and lets the method keep its turn from then on. In a pipelined
// method, code that follows the transaction would run concurrently with other calls, so remove the directive first.
//
// A grain at which many transactions wait adapts by releasing its lock early, when the call that changed it returns. The next
// transaction builds on that uncommitted change, and is retried if the first transaction fails. A transaction that is slow after
// such a call, or that needs the lock again, is retried too. The grain begins to release its lock early when many consecutive
// transactions have each called it only once. An abort normally disables early release until there is another such streak.
//
// Transactions that use contended grains on several silos should declare them in advance: see [Planned].
//
// # Grains with their ledger
//
// Kinds that have only State fields move to their ledger's leader while their transactions are cheaper there, unless a silo has
// Config.FixedPlacement. docs/transactions.md lists the kinds that stay spread over the silos.
//
// With //grain:place ledger, the grains of a kind are on the silo that leads their ledger. A transaction over such
// grains sends no messages but those of the log. The grains move when the leader changes, and never for load balancing.
// The directive applies while all silos that host the kind have it. A silo can have 128 such kinds. Kinds that are
// co-located by //grain:group must all have it, or none.
//
// With one ledger, martinelli_activations of these kinds is above 0 only on the silo whose
// martinelli_log_leads{log="ledger"} is 1.
//
// # Variables
//
// A transaction's operations on variables take effect in the order in which transactions commit: a later transaction wins over
// all that committed before it. That happens soon after the transaction has returned. The changes are visible on the committing
// node from then on, and a device shows the writes of its own atomic block. A read at another node may not show them yet. A read
// inside a transaction returns the nearest replica's value, plus the transaction's own operations. Likewise, a transaction
// removes from a set only what that replica has seen. An element that has not arrived there counts as added concurrently, and
// stays.
//
// For five seconds after a commit, the committing node's reads and writes of the changed variables require that commit. The node
// remembers this for 4,096 variables at a time. The operations wait half a second for the nearest replica, and then up to a
// second for any other. If no replica has the commit, they use the older state, so that variables stay available during a
// partition.
//
// Work that a transaction causes sees all its writes to variables. That holds for durable calls, reminders, subscribers in
// grains, the actions of triggers and invariants, and saga steps. The causes of a step are the run's start, its signals, its
// earlier steps, its parent and its collected children. The guarantee extends to the grains that the work calls with its
// context, on any silo, also by one-way calls. It covers reads, the keys of a family, and writes that depend on the state,
// such as removals. It does not cover views, clients that read events, or other linked regions. Nor does it cover an event
// that an external NATS server has kept, after a restore has dropped its transaction.
//
// Once no silo runs release 0.5, such work never gets an older value. It waits for a replica that has the commit, and may need
// an answer from the leader of ledger 0. After 30 seconds, or shortly before its deadline, the operation fails with
// grains.ErrNotExecuted. A reminder, a durable call or a subscriber that returns this error is retried for up to five minutes
// without using an attempt. If no replica answers at all, the operation fails as it does for any caller.
//
// # Outcomes
//
// [Atomic] returns nil (committed), an error of the function or one that wraps [ErrAborted] (no effect), or an
// *[InDoubt] that carries the transaction's id: ask [Outcome]. If the function fails because no silo could serve a call
// at the moment, its error wraps ErrAborted too: retry the transaction.
//
// A call from outside the grains has an id, which identifies its first transaction that commits changes. After a
// [grains.ErrUnknown], [IDOf] returns this id, Outcome reports whether the call has committed changes, and [Retry] retries the
// call so that it commits at most once.
//
// A method may return the ErrAborted of a transaction after it has changed something else: by a commit, a Save, a write
// to a variable, an event, or a one-way or durable call, even in the grains that it has called. Its caller's error then
// does not match ErrAborted, unless the method is idempotent or read-only. Changes to plain fields, to other systems and on
// silos of release 0.5 are not tracked.
//
// An InDoubt does not wrap the context's error. An ErrAborted is also a grains.ErrDenied if the principal may not
// change one of the transaction's grains or variables, or if its session may not begin transactions
// (silo.EdgeConfig.NoBlocks).
//
// # Mistakes
//
// These errors indicate a bug in the program. Return them, and fix the code:
//
//	ErrNoBlock              State or Validate was used outside a transaction: wrap the code in Atomic
//	ErrOutsideBlock         the context is not the transaction's: pass on the one that the function received
//	ErrNestedUpdate         a call inside Update has updated the same state: call before or after Update
//	ErrReadOnly             a readonly method or ReadAtomic has changed something: remove the directive, or use Atomic
//	ErrUnfinishedCall       the atomic block or a method has returned before its call: wait, or use grains.Parallel
//	ErrWrongRetry           the context of Retry was used for something else than its call: use it for that call only
//	ErrUnsupported          a silo or the client runs a release that cannot validate or delete: finish the upgrade
//	grains.ErrSaveInBlock   a grains.State was saved: save before or after the transaction
//	grains.ErrOneWayInBlock a one-way call cannot be undone: call after the transaction, or mark the method durable
//	grains.ErrYieldInBlock  a yield cannot be undone: end the transaction first
//
// # Sagas
//
// Work that calls other systems or takes days does not belong in a transaction. Declare a [Saga] for it.
//
// # How sagas run
//
// A run is a grain of the kind saga:NAME. Its one [State] holds the run's position, data and signals (saga_record.go). Each
// transaction that changes the time of the run's next action also sets the run's reminder. The reminder's method executes steps
// until the run has to wait (saga_drive.go). The reminder stays until that method has returned nil, so after a crash the next
// silo that serves the slot calls it again.
//
// A Step runs in the transaction that advances the position. A Call runs outside of the turn, and its compensation is recorded
// before its first attempt. So a call that was begun is always compensated, even after a final error: a silo may crash after an
// attempt but before recording it, so no attempt is known to be the first. Each transaction first checks that the run is still
// where the turn saw it. Start expects a new id, so the first attempt of its transaction loads nothing. If the run exists, the
// ledger refuses that attempt.
//
// A run keeps no history. A loop resets its steps and counts their rounds. A parent keeps only the numbers of the children
// that are running. A run that waits for a child, for a rate or concurrency limit, or for a repair does not poll, but is woken by
// a call.
//
// The ledgers keep sorted indexes of runs (saga_list_ledger.go). Finished runs are indexed by their end time, with their status.
// Unfinished ones are indexed by their start time, in one index for each class. A class consists of the properties that decide
// whether a run is stuck: its version, its Call in flight, its compensations, and whether five attempts have failed. List merges
// the classes of a selection, from all ledgers.
package txn

// For maintainers
//
// The transaction functions of this package are thin wrappers: txn.go, read.go and plan.go wrap the atomic block in a
// wire.Closure and pass it to the caller's wire.Engine, which runs it, takes its locks and commits it. Sagas are implemented
// here, on top of transactions and reminders:
//
//	saga.go          the declaration: Saga, Step, Call, Await and their options
//	saga_options.go  the declaration of fallbacks, pauses, loops, children and limits
//	saga_program.go  checks a declaration, and compiles it into a sagaProgram that works on encoded data
//	saga_run.go      the caller's side: Run and its methods, which call the run's grain
//	saga_grain.go    the run's grain, and the methods that callers invoke
//	saga_drive.go    the grain's reminder method, which executes the steps
//	saga_record.go   the stored state of a run, and its transitions
//	saga_wait.go     sleeps and timeouts in that state
//	saga_pause.go    the transitions of Later, Else and PauseOnFailure
//	saga_loop.go     the transitions of loops, and the rounds of signals
//	saga_children.go how a parent starts and collects children; the files with the same prefix handle reports and failures
//	saga_limits.go   how a Call gets a permit
//	saga_limiter.go  the grain that grants permits; internal/limiter has the rules
//	saga_batch.go    how a grain serves many calls with one transaction
//	saga_internal_calls.go  the calls between the grains of runs and limiters
//	saga_dependencies.go  how the values of Dependency reach the steps
//	saga_list.go     List, and the summary of a run
//	saga_list_ledger.go   how silos index runs in the ledger, and answer List
//	saga_backfill.go   how migrations convert the data and signals of stored runs
//
// Terms
//
//   - run: one execution of a saga. Its data is the application's value, which the steps read and change.
//   - signal: a named value that is sent to a run, and that an [Await] step waits for.
//   - record: the stored state of one run, a sagaRecord.
//   - position: the step that a run executes or compensates next, and whether the run has begun that step. A position of ledger 0
//     is something else: an index in that ledger's log.
//   - label: the type and the name of a step, such as "call pay". Records refer to steps by their labels.
//   - definition: the steps of one version of a saga, a sagaDefinition.
//   - current version: the version that this build declares with Version.
//   - migrate: to convert a run from an earlier version to the current one, as declared with Moves. The alternative is Finishes,
//     which lets the run finish with the steps of its own version.
//   - options of a step: If is the condition under which it runs, After and At set a sleep before it, and Else is the fallback
//     that handles its failure. BackTo makes it the end of a loop, and holds the condition for repeating the loop.
//   - Later: the result with which a step asks to be called again at a given time, without having failed.
//   - attempt: one execution of a step or compensation, called Try in the API and in the record. The transaction of one such
//     attempt may itself be retried, so it has attempts of its own.
//   - pivot: a step after which a run is never compensated.
//   - turn: one execution of a grain's method. Other turns run while it waits in grains.Receive.
//   - driver: the turn of the reminder that executes the steps, a sagaDriver.
//   - build: the program that a silo runs. Silos of different builds may serve one run, one after the other.
//   - stuck: five consecutive attempts have failed, or this build cannot continue the run (sagaProgram.definitionFor).
//   - summary: a record without its data, in the form that callers receive and indexes store.
//   - round: one iteration of a loop (see [StepOf.BackTo]), counted from 1 for each step.
//   - child: a run that a [Children] step of another run, its parent, has started. A finished child reports to its parent. The
//     parent then collects it: it takes the child's result, and passes it to the callback ended.
//   - nonce: a value that distinguishes a run from other runs with the same id, and prefixes its idempotency keys.
//   - limiter: the grain that enforces the RateLimit and ConcurrencyLimit of one step and LimitBy key.
//   - permit: a limiter's permission for one attempt, with a start time. While a permit counts towards a concurrency limit, the
//     limiter keeps a lease for it, which is unrelated to a silo's lease. A reservation is capacity that the limiter sets aside
//     for a queued run while it wakes that run.
//   - repair: replacing the data or a signal of a paused run, with [Run.Repair] or [SignalOf.Repair].
//   - wasmc: the tool that builds an application's program for browsers.
//
// The record
//
// Phase is 0 if there is no run. A run is Running, and then Completed, or else Compensating and then Compensated. Abandon takes
// it from Running or Compensating to Abandoned. These fields describe its progress:
//
//	Step, Begun    the label of the step, and whether the sleep before it is over
//	Done, Undo     the labels of the steps that were passed, and of the steps to compensate (in reverse order)
//	Firm, Past     Firm: a pivot may have taken effect, so Cancel is refused. Past: a pivot has succeeded, so the run cannot fail
//	Version, Plan  the version whose steps the run follows, and the hash of their labels
//	Tries, Spent   the number of failed attempts at this position, and how many of them count towards the limit of Retry
//	Due, Again     Due: the end of the sleep, or of a finished run's retention. Again: the end of the delay after a failed attempt
//	Until          the end of the wait for a signal; Deadline is the end of the saga's Timeout
//	Nonce, Change  a unique id of the run (see nonceOf), and a counter of its positions and attempts: isAt compares both
//
// Two invariants ensure that each step is executed. First, the transaction that makes a run wait also sets its reminder, so a
// crash never leaves pending work without a reminder. Second, the driver changes the record only in a transaction that finds it
// at the position where the driver last saw it (isAt), so a stale driver changes nothing.
