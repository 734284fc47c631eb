// Package host, which is internal, runs grains: it creates their activations, admits calls to them one turn at a time, and keeps
// their transactional state on behalf of transactions.
// It is an engine, and not for applications: see docs/stability.md.
//
// A silo creates one [Host] each time that it joins the cluster. Generated code reaches it through the interfaces of package
// wire. Package txn/host coordinates the transactions ([Coordinator]), and package link carries calls between nodes.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - "The turn" is also the right to run at an activation, which one call has at a time.
//   - A grant (view.Grant) is a slot with its fencing token. The lease state (view.Standing) is an immutable snapshot of which
//     grants this silo may serve now, and of when its lease expires. To fence a turn or an activation is to prevent it from
//     having any further effect.
//   - An attempt is one execution of a transaction. The node that runs the transaction's function is its coordinator. A branch
//     (link.Branch) represents the attempt in a context.
//   - Deadlocks are prevented by wound-wait. An older transaction that needs something that a younger one holds wounds it: the
//     younger attempt is aborted and retried. To doom an attempt is to make sure that it does not commit.
//   - An external call is a call that no grain has made. The root of a call is the external call that led to it. A transaction
//     takes its id from the root, so that a retried call runs the same transaction.
//   - A notice (link.Notice) is a coordinator's message that an attempt is submitted, committed or aborted.
//   - A hook's turn activates the grain, or runs HandOver or OnDeactivate. It serves no call (hooks.go).
//   - The initiator of a transaction ([Opener]) is the turn in which the transaction begins.
//   - The turnstile (commit.Turnstile) is the state machine that grants the turn of one grain, and the lock of its transactional
//     state. An activation's turn scheduler (scheduler.go) wraps it with a mutex and with waiting goroutines.
//   - A record (commit.Record) has the read set and the write set of one attempt at one activation. It is sent to the
//     coordinator.
//   - A cell is one field of transactional state. A draft is an attempt's uncommitted new value of a cell. A version is
//     identified by the attempt that wrote it, and is tentative until the outcome of that attempt is known.
//   - A plan lists the grains that a transaction will call. The plan queue of a grain orders its planned attempts.
//   - In exported names of other packages, Block means a transaction, Pass means early lock release, Cut means a snapshot read,
//     Line means a plan queue, and Tray means the queue of one-way calls to a grain. A view.Place is a slot of a pool.
//   - Background work consists of reminder ticks, durable calls and events. A delivery (Try in exported names) is one attempt to
//     run such work. A series (wire.Series) is a batch of events that one call delivers.
//   - A stream, in the names of this package, is an open iterator. A worker is a stateless worker.
//   - Package view and Config.Views provide the membership. Views.Lull is a clock that pauses periodic work during an idle
//     period. Its method During reports whether such a period is in progress, Skipped returns their total length, and Nudge
//     briefly interrupts the current one.
//   - To seal a slot is to stop new turns from beginning there, before the slot moves to another silo. Before it is sealed, a
//     slot drains its long-running work (WindDown in exported names): it still serves calls, but begins no background work.
//     Comments call that a draining slot. In identifiers the word has other meanings: a sealed slot is drained when it has no
//     activation left, a scheduler is drained when it has no turn left, and Host.draining means that the host is stopping.
//   - A handover sends a grain's in-memory state to its next silo (handover.go).
//   - The primary activation is a grain's ordinary one. A secondary activation is an additional one, which serves only the calls
//     that list or change the grain's reminders and durable calls while the primary is busy (secondary.go).
//   - A single-transaction method is a method that consists of one transaction. It may yield its turn early, that is, while
//     that transaction waits (turn_single_transaction.go). Unless it is pipelined, it must reacquire the turn before the
//     transaction returns (turn_reclaim.go).
//   - An attempt waits for serial execution if its coordinator queues it behind the transactions that it would conflict with.
//   - A startup is the work of activating a grain: loading its durable state and running its hooks (startup.go).
//   - A kind with location transparency is one whose local calls behave like calls from another silo.
//   - wire.KindOptions.Sealed is set for the framework's internal kinds of grains. It has nothing to do with sealed slots.
//   - "The leader" is the Raft leader of a ledger.
//   - The switches in faults turn safety checks off. Only tests set them.
//
// # Parts
//
// A [Host] has these parts. Each owns its state and its lock.
//
//	table                 the activations, in 64 shards, and the pools of stateless workers
//	ownership             the newest fencing token of each slot; checks the lease state for what may be served
//	limits                the number and the size of the calls that are waiting or running
//	attemptTable          what each attempt has read and written here; an attemptMonitor queries silent attempts
//	planQueues            the order of planned transactions at each grain
//	durableStates         loads and saves; the records that were rewritten while their grains were active
//	handovers             the in-memory state of grains that are moving here
//	orderedQueues         the waiting ordered calls, by grain
//	backgroundDeliveries  the deliveries of background work that other silos are waiting for
//	timers, observerTable, endWaits
//	                      side tables for data that few activations have, which saves a field in each activation
//
// An activation has two parts:
//
//	scheduler  which calls hold or await the turn and the state lock, and the phase of deactivation
//	txnStates  the values, drafts and versions of the grain's transactional state
//
// A silo may hold a million idle activations, and every call passes through one. So the parts of an activation are embedded by
// value, and a scheduler borrows the memory that it needs for turns from a pool.
//
// # State that several files use
//
// A request (activation.go) is a call that asks for a turn, and a turn (turn.go) represents the call while it waits and runs. A
// turn is also the method's context. Their main fields are:
//
//	call               a number that identifies the turn to the turnstile
//	callerTurn, chain  the turns that wait for the call, in this process and in other processes
//	branch             the attempt in which the call is made; nil outside of transactions
//	openBranch         the attempt of the transaction that began in this turn, while it is open
//	callerGrant        the grant of the calling grain; its Kind is "" if the caller is not a grain, or is a stateless worker
//	root, retry        the id of the root, and whether the caller has sent that id before
//	internal           the host makes the call for its own purposes
//	onAdmitted         set for a one-way call from another node; calling it sends the reply
//	state              sharing (with other readers), nested (in a turn that waits for it), pinned (for a transaction, so
//	                   it must not be yielded), yieldedForCall, returning (waiting to reacquire the turn), exited
//
// The lock of a scheduler guards these fields of the scheduler, the state of its turns, and the activation's cells:
//
//	impl         the grain's instance; nil until it is activated
//	turns        all turns that have begun and not ended, including those that are yielded
//	turnHolders  the calls that have the turn now; a nested call comes after its caller
//	waiting      a waiter for each waiting call; deactivation refuses it unless waiter.survivesEnd is set
//	yielded      the number of calls that keep the activation from ending although they do not have the turn
//	phase        serving, or how far deactivation has progressed (scheduler_phase.go)
//	moving       the activation is ending only because the grain is leaving this silo
//	killed       the activation ends without OnDeactivate
//
// The turnstile never blocks. Its methods return signals: grant a call, refuse a call, or wound an attempt. scheduler.signal wakes
// the waiters, and returns the attempts to wound. The turnstile identifies a call's transaction by a commit.Holder: the attempt,
// and the timestamp that determines the transaction's age. The zero Holder stands for a non-transactional call. Held returns the
// attempt that has the lock of the state. Passed reports whether an attempt has released that lock early, and is not yet known to
// be submitted or finished.
//
// A cell has an owner, which is the last attempt that used it. The cell is dirty while it has a draft of that attempt. Its
// versions (commit.Versions) identify the current version and the tentative ones. After a call of Unknown, the next transaction
// loads the state from the ledger.
//
// The Mode of a branch has these bits, among others:
//
//	ModeReadOnly   the attempt may change nothing
//	ModeLight      a grain that the attempt has only read is unlocked when the call returns
//	ModePass       the attempt may release locks early
//	ModePlanned    the attempt is in the plan queues of its grains
//	ModeCut        the attempt is a snapshot read
//
// Besides submitted, committed and aborted, a notice may report an attempt as running (the answer to a query), unplanned (the
// attempt has left its plan queues), or lost. A lost attempt ends here with an unknown outcome, so the states that it may have
// changed are loaded again.
//
// The membership (view.Table) has an increasing Number, and a row for each slot of each pool. A pool is a set of kinds that the
// same silos host. A row names the slot's Holder, the Target that is to hold it next, and the fencing Token. The token is the
// number of the membership in which the holder acquired the slot.
//
// # A call
//
// A call from this process enters through [Host.Call], and a call from another node through [Host.Serve]. A silo that does not
// hold the grain's slot forwards the call once, or replies with the holder's address. Otherwise the call finds its activation in
// the table, or creates it. The scheduler admits the call, immediately if the grain is idle. The first call creates the grain's
// instance. If the instance has durable state or hooks, the call then waits for a turn that activates it (startup.go). A waiting
// call holds no resources except its goroutine.
//
// A turn is over when its method returns. A context that outlives it acts without a turn (turn_lifetime.go).
//
// A call is refused before it waits if Config.Queue other calls are waiting at its grain, or if the silo has too many calls or
// bytes. For calls that grains make, the silo's limits are doubled, so that running turns can finish. A call without a deadline
// waits for link.DefaultTimeout at most. The timer for that is only created if the call has to wait.
//
// # Turns that are shared or yielded
//
// Read-only calls share the turn, once the grain is activated. A transaction that begins in such a call first acquires the turn
// exclusively. A reentrant method yields its turn for each call that it makes outside of transactions. So does any method while
// it waits in grains.Receive, which returns when the activation ends. The method reacquires the turn before its code continues,
// and the activation does not end before that.
//
// Each call carries the chain of turns that wait for it. A call that reenters the grain of such a turn is nested in that turn if
// both belong to the same transaction, or both are read-only. The calls of a transaction that are nested in the same turn run one
// after the other. If the waiting turn is yielded, the call waits like any other. In all other cases it fails with
// wire.ErrCycle. A reentering call counts as a part of the waiting turn, so it may run even where no new turn may start. Chains
// that clients send are ignored.
//
// # Transactions
//
// For a transaction, a grain's turn is a lock, and the grain's transactional state has a second lock. The reads and writes of
// that state in a turn, and the turn's operations on variables, become the activation's record for the attempt. The record goes
// back to the coordinator with the reply. The attempt keeps the lock of the state until a notice reports that it is submitted.
// Its drafts then become the current versions, identified by the attempt. The next transaction reads those versions, and fails if
// the attempt fails. If no notice arrives, the host queries the coordinator.
//
// Four optimizations make busy grains faster. None of them changes what the ledger validates.
//
//   - A method that consists of a single transaction yields its turn while it waits for serial execution or for its commit
//     (turn_single_transaction.go). Unless it is pipelined, it takes the turn back before the transaction returns
//     (turn_reclaim.go). A transaction that changes variables keeps the turn until the commit. Otherwise the next turn could read
//     those variables outside a transaction, and would miss the change.
//   - After 32 consecutive transactions have called a grain once and have not failed, the grain releases its lock as soon as a
//     transaction's call returns (earlyrelease.go). It stops doing so at the next failure, and then requires a longer streak. If
//     such an attempt is aborted, the host notifies the leader, which immediately refuses the attempts that built on it. After a
//     failed version, the next few versions are read only once they are decided. Otherwise transactions would carry a failure
//     from grain to grain forever (state_tentative.go).
//   - Transactions with a plan queue at their grains (plan.go). An attempt that is not in those queues waits for the outcomes of
//     planned versions instead of reading them.
//   - A read-only transaction locks a grain only until its call returns. If its validation fails, it reads a snapshot without
//     locks (state_snapshot.go). A method that reads several states of its grain always gets them from the same snapshot.
//
// A state of commit.PatchFrom bytes or more is sent as a patch against the version that was read.
//
// # Iterators
//
// An iterator is built from ordinary calls. Each pull is a turn in which the method produces one batch, on a goroutine of its
// own. If the method is still running when the pull is answered, it keeps the turn until it blocks in yield. Until then, further
// pulls need no turn. An iterator that is no longer read is ended in a turn that the host takes for that purpose. All iterators
// are ended after the activation's last turn, before OnDeactivate.
//
// # One-way calls
//
// A silo's one-way calls to one grain wait in a queue, and one goroutine makes them in order. If the running call waits on its
// context, or the queued calls have waited for tuning.Values.TrayTime, each queued call gets a goroutine and waits at the grain.
// Until then other calls overtake them, and they count only against the limit of the link.Outbox, not against Config.Queue and
// Config.Calls. Calls of readonly and reentrant methods, of iterators and of stateless workers each get a goroutine immediately.
// [Host.Stop] waits for one-way calls for up to half of its time.
//
// While no other call wants the turn, a queued call gets it directly from the previous call (queued_turns.go). So do ordered
// calls.
//
// # Ordered calls
//
// Calls of //grain:ordered methods wait in a separate queue, at the silo that hosts the grain, and are acknowledged once they are
// queued. The queue holds encoded calls, and one goroutine runs each call to completion. Callers wait while the queue is full,
// and ordinary calls wait for the calls that are in it (ordered.go, ordered_queue.go). When the grain moves, the queue moves with
// it (ordered_move.go).
//
// # Background work
//
// A grain's reminders and durable calls are stored in one transactional state. If a method has had the turn for a second, or
// durable calls and events keep the turn busy, a secondary activation serves the calls that change this state (secondary.go). The
// timeout of a delivery begins with its turn. In the turn, before the method runs, the host checks that the work is still wanted.
// It uses the activation's copy of the state, or else a read that the leader confirms. The host remembers the last 4,096 durable
// calls that have succeeded, and does not run them again.
//
// Events of one key may arrive as a series in one call. Each event gets a turn of its own, and none begins after
// tuning.Values.SeriesTime. The reply has the outcome of the last event that ran, and the number of events that succeeded before
// it.
//
// # Placement
//
// A grain's slot is the hash of its id, or of one field of its key with //grain:group. With //grain:place local or least-loaded,
// the first silo that sees a call records a slot in the ledger, and the first record wins (placement.go). A record that never
// changes is correct on every replica, and the slot's lease and fencing token guard the grain. A new choice at each activation
// would need a lease for each grain.
//
// A stateless worker has no slot, grant or lock. Each silo has several activations for each of its keys (workers.go).
//
// # Deactivation
//
// An activation ends when its slot moves, it has been idle, its grain asks for it, or the silo stops. Waiting calls are refused
// immediately, and running turns continue. Another activation replaces it only when the last turn has ended and OnDeactivate has
// returned. If the silo has lost the slot, the turns are fenced, and OnDeactivate is not called.
//
// A slot that is about to move first drains its long-running work ([Host.WindDown]): its grains serve calls, but begin no
// background work, and the silo waits for the long-running work that is in progress. Then the slot is sealed ([Host.Seal]), and
// long-running work that has used up its grace period is cancelled. No new turn begins there, with one exception: while turns are
// left, the call of a transaction is admitted if that transaction is older than one that was opened there, so that both can
// finish. A turn that takes longer than Config.FinishWithin is fenced. A slot that moves only to balance load is paused first
// ([Host.Rest]).
//
// Idle grains are deactivated in small steps: the host examines 128 at a time, and runs up to 32 OnDeactivate hooks at a time. If
// more than three quarters of the memory limit are in use, the grains that have been idle the longest are deactivated first.
//
// # Goroutines
//
// Any goroutine may call the methods of a Host. A grain's method runs on the goroutine that delivered the call. The host has
// three goroutines of its own, which Stop ends: one ends the activations whose slots are lost, one collects idle activations, and
// one runs the attemptMonitor. Seals, hooks, queries about attempts and timer ticks have short-lived goroutines. [Host.Tell] runs
// on the goroutine that reads a connection, so it must not block.
//
// # Locks
//
// The locks of a shard, of a scheduler and of the attemptTable are never held together, nor while anything waits or a method of a
// grain runs. A scheduler's lock is taken after the lock of a planner. It is taken before the lock of the planQueues, and before the
// scheduler of its secondary activation. Wounds are sent after the scheduler is unlocked.
//
// # Why it is safe
//
// Only one activation of a grain has effects. An activation begins under a grant. The host checks that grant against the newest
// lease state when a call gets the turn, after each wait that the turn makes through its activation, and before the reply is sent
// (ownership.go). A turn that fails a check once is fenced permanently: its context is cancelled, its transactions are doomed,
// and its activation does nothing more for it. Its caller is told that the outcome is unknown or, in a transaction, that the
// attempt is aborted. The activation ends if the slot has another token, and stays if the lease has merely expired. Calls and
// saves carry the token, so other silos and providers refuse them if they come from an activation that was replaced.
//
// Transactions do not depend on those checks. The ledger commits an attempt only if each version that it has read is still
// current. The host has to record every version that an attempt has seen, and must never give two values the same version. So it
// dooms an attempt that sees two versions of a state, or that asks again for a lock which it has released early.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package host
