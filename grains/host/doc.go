// Package host, which is internal, runs grains: it makes their activations, admits calls to them one turn at a time,
// and keeps their transactional state on behalf of atomic blocks.
// It is an engine, and not for applications: see docs/stability.md.
//
// A silo makes one [Host] each time that it joins the cluster. Generated code reaches it through the interfaces of package
// wire. Package txn/host coordinates the blocks ([Coordinator]), and package link carries calls between nodes.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - "The turn" is also the right to run at an activation, which one call has at a time.
//   - A grant (view.Grant) is a slot with its fencing token. The standing (view.Standing) says which grants this silo
//     may serve now, and until when its lease lasts. To fence a turn or an activation is to take all further effects
//     from it.
//   - An attempt is one try of an atomic block. The node that runs the block's function is its coordinator. A branch
//     (link.Branch) is the attempt as a context carries it.
//   - An older block that needs what a younger one holds wounds it: the younger attempt is aborted, and tries again.
//     To doom an attempt is to make sure that it does not commit.
//   - The root of a call is the call from outside the grains that has led to it. A block takes its id from there, so
//     that a repeated call is the same block.
//   - A notice (link.Notice) is a coordinator's message that an attempt is submitted, committed or aborted.
//   - A hook's turn activates the grain, or runs HandOver or OnDeactivate. It serves no call (hooks.go).
//   - A plain call is one outside of blocks. The opener of a block is the turn in which the block begins.
//   - The turnstile (commit.Turnstile) is the state machine that grants the turn of one grain, and the lock of its
//     transactional state. The gate wraps it with a mutex and with waiting goroutines.
//   - A visit is what one attempt has read and written at one activation. Its record goes to the coordinator.
//   - A cell is one field of transactional state. A draft is an attempt's changed value of it. A version is named after
//     the attempt that wrote it, and is tentative until the outcome of that attempt is known.
//   - A plan lists the grains that a block will call. The line of a grain is its queue of planned attempts.
//   - Names with Pass in packages commit and link mean early lock release, and names with Cut mean snapshot reads.
//   - Background work is the ticks of reminders, durable calls and events. A try is one delivery of such work.
//   - A stream, in the names of this package, is an open iterator. A worker is a stateless worker.
//   - Package view, and Config.Views, are the membership. Views.Lull pauses periodic work during an idle period.
//   - To seal a slot is to let no new turn begin there, before the slot moves to another silo.
//   - The switches in faults turn safety checks off. Only tests set them.
//
// # Parts
//
// A [Host] has these parts. Each owns its state and its lock.
//
//	table            the activations, in 64 shards, and the pools of stateless workers
//	ownership        the newest fencing token of each slot; asks the standing what may be served
//	limits           the number and the bytes of the calls that wait or run
//	attemptTable     what each attempt has read and written here; an attemptMonitor asks about silent ones
//	lines            the order of planned blocks at each grain
//	durableStates    loads and saves; the records that were rewritten under active grains
//	handovers        the memory of grains that are moving here
//	orderedQueues    the ordered calls that wait, by grain
//	backgroundTries  the tries of background work that other silos wait for
//	timers, observerTable, endWaits
//	                 side tables for what few activations have, to save a field in each
//
// An activation has two parts:
//
//	gate       who has the turn and the lock of the state, who waits, and the phase of the activation's end
//	txnStates  the values, drafts and versions of the grain's transactional state
//
// A silo may hold a million idle activations, and every call passes here. So the parts of an activation are plain
// fields, and a gate borrows what it needs for turns from a pool.
//
// # State that several files use
//
// A request (activation.go) is a call that asks for a turn, and a turn (turn.go) is the call while it waits and runs. A
// turn is also the method's context. Their main fields are:
//
//	call          a number that names the turn to the turnstile
//	from, chain   the turns that wait for the call, in this process and in others
//	in            the attempt that the call is made in; nil for a plain call
//	opened        the attempt of the block that has begun in this turn, while it is open
//	by            the grant of the calling grain; its Kind is "" if no grain calls, or a stateless worker
//	root, retry   the id of the root, and whether the caller has sent that id before
//	internal      the host makes the call for itself
//	admitted      set for a one-way call from another node; calling it lets the reply leave
//	state         sharing (with other readers), nested (in a turn that waits for it), pinned (for a block, so not to be
//	              given up), givenUp, returning (it waits to come back), exited
//
// The lock of a gate guards these fields of the gate, the state of its turns, and the activation's cells:
//
//	impl       the grain's instance; nil until it is activated
//	turns      all turns that have begun and are not over, also those that are given up
//	inside     the calls that have the turn now; a nested call comes after its caller
//	waiting    a waiter for each call that waits; the activation's end refuses it unless waiter.returns is set
//	yielded    how many calls keep the activation from ending although they do not have the turn
//	phase      serving, or how far the end has come (phase.go)
//	moving     the activation ends only because the grain leaves this silo
//	dropped    the activation ends without OnDeactivate
//
// The turnstile never blocks. Its methods return signals: grant a call, refuse a call, or wound an attempt. gate.signal
// wakes the waiters, and returns the attempts to wound. The turnstile knows a call by its commit.Holder: the attempt, and
// the timestamp that gives its block an age. The zero Holder is a plain call. Held returns the attempt that has the lock of
// the state. Passed says that an attempt has released that lock early, and is not yet known to be submitted or over.
//
// A cell has an owner, the last attempt that has used it. It is dirty while it has a draft of that attempt. Its versions
// (commit.Versions) name the current version and the tentative ones. After Unknown, the next block loads the state from the
// ledger.
//
// The Mode of a branch has these bits, among others:
//
//	ModeReadOnly   the attempt may change nothing
//	ModeLight      a grain that the attempt has only read is unlocked when the call returns
//	ModePass       the attempt may release locks early
//	ModePlanned    the attempt stands in the lines of its grains
//	ModeCut        the attempt is a snapshot read
//
// Besides submitted, committed and aborted, a notice may say running (the answer to a question), unplanned (the attempt has
// left its lines), or lost. Lost ends an attempt here with an unknown outcome, so the states that it may have changed are
// loaded again.
//
// The membership (view.Table) has a Number that grows, and a row for each slot of each pool. A pool is the kinds that the
// same silos host. A row names the slot's Holder, the Target that is to hold it next, and the fencing Token. The token is
// the number of the membership in which the holder acquired the slot.
//
// # A call
//
// A call from this process comes to [Host.Call], and one from another node to [Host.Serve]. A silo that does not hold
// the grain's slot forwards the call once, or names the holder. Otherwise the call finds its activation in the table,
// or makes it. The gate admits the call: at an idle grain at once. The first call makes the grain's instance. If that
// has durable state or hooks, the call then waits for a turn that activates it (startup.go). A waiting call holds nothing
// but its goroutine.
//
// A turn is over when its method returns. A context that outlives it acts without a turn (lifetime.go).
//
// A call is refused before it waits if Config.Queue others wait at its grain, or the silo has too many calls or bytes.
// For calls that grains make the silo's limits are doubled, so that running turns can end. A call without a deadline
// waits for link.DefaultTimeout at most. Only a call that waits pays for that timer.
//
// # Turns that are shared or given up
//
// Calls that only read have the turn together, once the grain is activated. A block that begins in such a call first
// takes the turn alone. A reentrant method gives its turn up for each call that it makes outside of blocks. So does any
// method while it waits in grains.Receive, which ends when the activation does. The turn is back before the method's
// code goes on, and the activation does not end without it.
//
// Each call carries the chain of turns that wait for it. A call that comes back to the grain of such a turn is nested
// in that turn if both belong to one block, or both only read. The calls of a block that are nested in the same turn run
// one after the other. A call waits like any other if the turn that it comes back to is given up.
// Otherwise it fails with wire.ErrCycle. It counts as a part of the waiting turn, so it may run where no new turn
// starts any more. Chains that clients send are ignored.
//
// # Atomic blocks
//
// For a block, a grain's turn is a lock, and the grain's transactional state has one more. What a turn reads and writes
// of that state, and its operations on variables, become the activation's record for the attempt. The record goes back
// to the coordinator with the reply. The attempt keeps the lock of the state until the notice that it is submitted. Its
// drafts then become the current versions, named after the attempt. The next block reads those, and fails if the
// attempt does. If no notice comes, the host asks the coordinator.
//
// Four things make busy grains faster. None changes what the ledger validates.
//
//   - A method that is one block gives its turn up while it waits for serial execution or for its commit (oneblock.go).
//     Unless it is pipelined, it takes the turn back before the block returns (lend.go).
//     A block that changes variables keeps the turn until the commit. The next turn could read them outside a block,
//     and would miss the change.
//   - After 32 blocks in a row have called a grain once and have not failed, the grain releases its lock when a block's
//     call returns (earlyrelease.go). It stops at the next failure, and then requires a longer streak. If such an
//     attempt is aborted, the host tells the leader, which refuses its successors at once. After a failed version the
//     next few are read only when they are decided. Otherwise blocks would carry a failure from grain to grain for ever
//     (tentative.go).
//   - Blocks with a plan stand in line at their grains (plan.go). An attempt outside of the lines waits for the
//     outcomes of planned versions instead of reading them.
//   - A block that only reads locks a grain only until its call returns. If its validation fails, it reads a snapshot
//     without locks (snapshotread.go). A method gets several states of its grain only from one snapshot.
//
// A state of commit.PatchFrom bytes or more travels as a patch of the version that was read.
//
// # Iterators
//
// An iterator is made of ordinary calls. Each pull is a turn in which the method goes on for one batch, on a goroutine
// of its own. If the method is still at work when the pull is answered, it keeps the turn until it waits in its
// yield. Until then the next pulls need no turn. An iterator that nobody reads is ended in a turn that the host takes
// for that. All are ended after the activation's last turn, before OnDeactivate.
//
// # One-way calls
//
// A silo's one-way calls to one grain wait in a queue, and one goroutine makes them in order. If the running call waits on
// its context, or the others have waited for the tuning value TrayTime, each gets a goroutine and waits at the grain. Until
// then other calls overtake them, and they count only against the bound of the link.Outbox, not against Config.Queue
// and Config.Calls. Calls of readonly and reentrant methods, of iterators and of stateless workers each get a goroutine
// at once. [Host.Stop] gives one-way calls half of its time.
//
// While nobody else wants the turn, a queued call gets it straight from the call before (queued_turns.go). So do ordered calls.
//
// # Ordered calls
//
// Calls of //grain:ordered methods wait in another queue, at the silo that has the grain, and are answered when they are in
// it. It holds encoded calls, and one goroutine runs each to its end. Callers wait while it is full, and ordinary calls wait
// for the calls that are in it (ordered.go, ordered_queue.go). When the grain moves, the queue goes along (ordered_move.go).
//
// # Background work
//
// A grain's reminders and durable calls are one transactional state. If a method has had the turn for a second, or
// durable calls and events keep it, a secondary activation serves the calls that change this state (secondary.go). The
// timeout of a try begins with its turn. In the turn, before the method, the host checks that the work is still wanted:
// by the activation's copy of the state, or else by a read that the leader confirms. It remembers the last 4,096 durable
// calls that have succeeded, and does not run them again.
//
// Events of one key may come as a series in one call. Each gets a turn of its own, and none begins after the tuning
// value SeriesTime. The reply has the outcome of the last that ran, and says how many have succeeded before it.
//
// # Placement
//
// A grain's slot is the hash of its id, or of one field of its key with //grain:group. With //grain:place local or
// least-loaded, the first silo that sees a call records a slot in the ledger, and the first record wins (placement.go). A
// record that never changes is right on every replica, and the slot's lease and fencing token guard the grain. A new
// choice at each activation would need a lease for each grain.
//
// A stateless worker has no slot, grant or lock. Each silo has several activations for each of its keys (workers.go).
//
// # The end of an activation
//
// An activation ends when its slot moves, it has been idle, its grain asks for it, or the silo stops. Waiting calls are
// refused at once, and running turns go on. Another activation takes its place only when the last turn has left and
// OnDeactivate has returned. If the silo has lost the slot, the turns are fenced, and OnDeactivate is not called.
//
// A slot that is to move first winds down ([Host.WindDown]): its grains serve calls, but begin no background work, and the
// silo waits for the long work that is under way. Then the slot is sealed ([Host.Seal]), and the long work that has used up
// its grace period is cut off. No new turn begins there, with one exception: while turns are left, the call of a block is
// let in if its block is older than one that was opened there, so that both can end. A turn that takes longer than
// Config.FinishWithin is fenced. A slot that moves only because of load is paused first ([Host.Rest]).
//
// Idle grains leave in small steps: the host looks at 128 at a time, and runs 32 OnDeactivate at a time. If more than
// three quarters of the memory limit are in use, those that have been idle the longest go first.
//
// # Goroutines
//
// Any goroutine may call the methods of a Host. A grain's method runs on the goroutine that has brought the call. The
// host has three goroutines of its own, which Stop ends: one ends the activations whose slots are lost, one collects
// idle ones, and one runs the attemptMonitor. Seals, hooks, questions about attempts and ticks of timers have
// short-lived ones. [Host.Tell] runs on the goroutine that reads a connection, so it must not wait.
//
// # Locks
//
// The locks of a shard, of a gate and of the attemptTable are not held together, nor while anything waits or a method
// of a grain runs. A gate's lock comes after that of a planner. It comes before that of the lines, and before the gate
// of its secondary activation. Wounds are sent after the gate is unlocked.
//
// # Why it is safe
//
// Only one activation of a grain has effects. An activation begins under a grant. The host asks the newest standing
// about that grant when a call has the turn, after everything that the turn waits for through its activation, and
// before the reply leaves (ownership.go). A turn that is refused once is lost for good: its context is cancelled, its
// blocks are doomed, and its activation does nothing more for it. Its caller is told that the outcome is unknown or, in
// a block, that the attempt is aborted. The activation ends if the slot has another token, and stays if the lease has
// merely run out. Calls and saves carry the token, so other silos and providers refuse those of an activation that was
// replaced.
//
// Blocks do not depend on that. The ledger commits an attempt only if each version that it has read is still current.
// The host has to record every version that an attempt has seen, and to give no two values one name. So it dooms an
// attempt that sees two versions of a state, or that comes back to a lock which it has released early.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package host
