// Package grains provides the virtual actor programming model.
//
// A grain is a named object that always exists. It is activated by its first call, on the silo that holds the slot for
// its name, and runs one call (a turn) at a time. You define it as a Go interface that embeds [Keyed], and implement it
// with a struct that embeds [Implements]:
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
// error last. docs/rules.md states the model in twelve rules, and has a table of what a context carries.
//
// # Calls
//
// A call runs at most once. Mutable arguments and results are copied, even in local calls.
//
// With location transparency, a local call behaves like a remote one. The setting is the line "location transparent" in the lock
// file (grain_gen.lock) of the interface's package. grainc writes that line for new packages. With the setting, times arrive in
// UTC, values of context.WithValue are hidden from the grain, and the encoded arguments and result may each be as large as the
// caller's MaxMessage. Without the setting, a local call keeps time zones and context values, has no size limit, and returns the
// method's original error. In either case a [State] keeps the zone of a time only until it is loaded again, and context.Cause is
// not propagated between processes.
//
// With the setting, a trace reaches a local grain only through both interceptors of package grains/telemetry. A protobuf
// message with invalid UTF-8 is still refused only when it is encoded.
//
// An error that the method returns reaches the caller with its text. It still matches with errors.Is and errors.As if
// it is an exported error of the interface's package: a variable Err…, or a struct. Any other error arrives as a
// *[RemoteError]. With location transparency, more of an error arrives:
//
//   - errors.Is matches each sentinel error in the chain, such as sql.ErrNoRows, by its type and text. So two sentinels with the
//     same type and text match each other. This covers the innermost 128 errors, with texts of up to 1 KiB each and 16 KiB in
//     all. A custom Is method is not propagated. The errors that are listed under Errors never match by their text.
//   - errors.As finds the exported error structs of all packages that declare a grain interface or a saga, up to 16 types of
//     other packages per error. It also finds a *crdt.NoRights and an *[Invalid]. Other types, such as *fs.PathError, are lost.
//     Translate them in the method, or in an incoming interceptor.
//   - Neither of these applies to callers with a session, or to errors inside an argument, a result or a state.
//
// A result that is returned together with an error is dropped, and so is an element that an iterator yields with one.
// An error that the method did not return is a *[CallError]: see Errors.
//
// A call whose context has no deadline gets a timeout of 30 seconds when it leaves the node. On the same silo, such a
// call waits at most 30 seconds for its turn. A running method is never interrupted, but if the call came from another
// process, the method's context ends. That context may report context.Canceled where the caller's deadline has passed.
//
// A call on the same silo returns when its method does, even after the deadline. Other calls of the grain can delay that return
// further. A method gives up its turn between the attempts of its transaction, and a reentrant method also while it waits for a
// call that it has made. Some methods release the turn during their commit: see "Busy grains" in package txn. Another call may
// take the turn meanwhile, and the method cannot return until that turn has ended. If its context has ended, the method then gets
// the next turn, ahead of queued calls. Only a method with //grain:pipelined returns without waiting for the turn. The methods of
// a saga's run return when their context ends, on any silo. For a call inside a transaction that outlasts its own context, see
// package txn.
//
// A method with the directive //grain:idempotent or //grain:readonly may run more than once: if the outcome of a call is unknown,
// the call is retried until its context ends. It is not retried inside a transaction. A transaction that an idempotent method
// begins commits once if Go code makes the call from outside any grain. Such a call is not retried if its node has not reached
// the ledger yet, which assigns the ids of calls. If a grain makes the call, or a TypeScript client without an idempotency key,
// each execution of the method may commit a transaction, so the method's transactions must be idempotent too.
//
// They must also be idempotent if the method has location transparency and continues after a writing transaction, that is, if
// grainc sees another transaction, or a call of a function that takes a context and returns an error. A retry then runs the whole
// method again, so that its later steps are not lost. This behavior takes effect once all silos are upgraded.
//
// At most 256 calls can wait for each other in a chain. The next one fails with [ErrTooLarge]: use a loop, or a one-way
// or durable call. Local calls have this limit only with location transparency.
//
// # References
//
// References may be arguments, results, a grain's states and journals, and parts of them. Calls through a received or loaded
// reference are made as the receiver. Variables, the events of streams and the data of sagas cannot hold references. In those,
// store the text of the reference's GrainID, and pass it to the generated function Parse… of its kind.
//
// A reference keeps its kind when it is passed as a grain interface that its own interface embeds, even one from another package.
// So if Business embeds Account, calls through that Account reach the business:
//
//   - A type assertion back to Business works if the receiving node was given that kind, or if the package of the
//     receiving method declares Business or passes references to it. Otherwise use ParseBusiness.
//   - Calls fail with [ErrNoSuchMethod] if Business only has the same methods without embedding Account, or if its code was
//     generated by release 0.5 or earlier.
//   - A session that passes such a reference gets [ErrDenied]. JSON and gRPC carry only the key: an argument always has the
//     declared kind, and a result of another kind is an error after the method has run.
//   - A silo of release 0.5 refuses such an argument with [ErrIncompatible], and so does any silo for a durable call until
//     all are upgraded. A caller of that release cannot decode such a result, and gets [ErrUnknown].
//   - A state stores the name of the kind. So keep that name with //grain:kind if you rename Business, even if its own grains store
//     nothing. siloctl shows such a reference as {"kind": …, "key": …}, once the silos are upgraded from release 0.5.
//
// # One-way calls
//
// A method with //grain:oneway returns only an error, and its caller does not wait for it (fire and forget). The call
// returns nil once it is queued for sending, or an error that matches [ErrNotExecuted]. That error is [ErrOverloaded]
// if the node already has 10,000 one-way calls, or 64 MiB, in flight. The node retries until the context's deadline, or
// for 30 seconds if there is none. Cancelling the context does not stop it. Delivery is at most once, and unordered,
// both among one-way calls and relative to other calls. Errors of the method, and calls that found no grain, are
// counted (Stats of silos, OneWay of clients) and logged at debug level. Inside a transaction the call is rejected
// ([ErrOneWayInBlock]). A node that shuts down waits for the calls that are in flight.
//
// The caller's deadline limits only the delivery. Once the method has started, it has 30 seconds, or until that deadline
// if it is later.
//
// # Ordered calls
//
// A method with //grain:ordered is a one-way method whose calls keep their order. Its caller waits until the grain's silo has
// queued the call, which takes one round trip from another node, but does not wait for the method. The grain runs the calls of
// all its ordered methods from one queue, each to completion, even if a method waits in [Receive] or retries a transaction. Each
// has 30 seconds. A method's error or panic is counted like that of a one-way call, and the next call runs.
//
// A sender is any code that makes one call after its previous call has returned, on whichever node. A call that has returned nil
// runs at most once, and never after a later call of its sender. One that fails with [ErrUnknown], because a connection was lost
// or its context has ended, may or may not have been queued. It can still arrive after later calls if they take another route, as
// after a lost connection or a move. Making it again may run it twice.
//
// A later ordinary call waits for the queued calls, and so sees their effects. These do not wait: calls inside a
// transaction, timers, background work, and calls that the grain itself waits for. So an ordered method must not wait for
// an ordinary call from elsewhere.
//
// The queue holds up to silo.Config.Queue calls. All queues of a silo together are limited by Config.Calls and Config.CallBytes,
// and no queue grows beyond the capacity that is left for the others. When the queue is full, callers wait, and get
// [ErrOverloaded] shortly before their deadline. They get it at once if Config.Queue other callers are waiting, if the silo has
// no capacity for a grain's first call, or if the grain waits for this very call, as when it sends to itself. Two grains that
// wait for space in each other's queues get the error at the deadline, and the silo logs a warning. A grain keeps its turn while
// it waits, even in a reentrant method.
//
// The queue is in memory, and outlives a deactivation. Before a planned move or a graceful shutdown, the silo runs the
// calls that are already queued, for up to 30 seconds, and hands the rest to the grain's next silo. Queued calls are lost:
//
//   - if the silo crashes, is cut off until its grains move, or runs out of time for its shutdown;
//   - if there is no next silo, or if that silo fails, cannot be reached or has no capacity for them;
//   - if the grain's activation keeps failing for 30 seconds, or the grain is erased.
//
// Later calls still run, so a receiver may see a gap. A silo that survives counts lost calls as undelivered, and logs
// them unless they were erased. Use a durable call for what must not be lost.
//
// During an upgrade, a silo whose build lacks the directive answers when the method has returned, which keeps the order. Calls of
// sessions and HTTP clients are unordered one-way calls there. Until the last silo of release 0.5 is replaced, all silos answer only
// after the method has returned, and the caller gets the method's error. They queue only the calls that the grain itself waits
// for, which are lost if the grain moves to such a silo.
//
// # Iterators
//
// A method that returns only an iter.Seq2[T, error] is an iterator. Read it with range:
//
//	for item, err := range user.History(ctx, since) {
//		if err != nil {
//			return err
//		}
//		…
//	}
//
// Nothing is called before the loop begins, and each loop runs the method again. The method runs in turns of its grain.
// It continues until it has yielded a batch, of at most 100 elements or 64 KiB and fewer at first, and then waits until
// the loop has consumed them (backpressure). Other calls of the grain run meanwhile, so what the method has read before
// a yield may have changed after it. Leaving the loop ends the method: its yield returns false. The method's context
// lasts as long as the loop, and has no deadline.
//
// What the method has yielded is sent within 20 milliseconds, even if it takes hours to yield the next element. If it
// waits with [Receive], other calls of the grain run meanwhile. Any other wait holds them up until the next yield. Only
// an iterator that is read inside a transaction keeps its turn, and its elements, until a batch is complete.
//
// An error that the method yields arrives in its place, and the loop continues if the method does. An error of the call
// itself is the last element: [ErrStreamLost] if the grain has moved or ended, or if the loop took longer than a minute
// to consume a batch (silo.Config.ReaderPause). Lost replies are requested again: no element is duplicated or skipped.
// A method must not yield inside a transaction that it has begun ([ErrYieldInBlock]). A grain can have 64 open
// iterators, and a silo about 2,000 (silo.Config.CallBytes). One more fails with [ErrOverloaded].
//
// # Values and interceptors
//
// A [Value] is a string that is propagated with a call and with all calls that it causes, such as a tenant, a language
// or a request id. An [Interceptor] is middleware that wraps calls, on the caller's side and on the grain's side. It can
// read the call's [Arguments] and [Result]. Package grains/telemetry has interceptors for OpenTelemetry.
//
// # Overload
//
// The number of waiting calls is limited at each grain (silo.Config.Queue) and at each silo (Calls), and so is the size
// of their arguments at a silo (CallBytes). A call over a limit is rejected immediately with [ErrOverloaded]
// (backpressure), and is not retried automatically.
//
// # Errors
//
// An error of the call itself, which the method did not return, is a *[CallError], wherever the grain runs. It matches
// one of these with errors.Is:
//
//	error                 did the method run?    does a retry help?
//	ErrNotExecuted        no                     usually, after a while; it includes those marked *
//	ErrUnknown            perhaps                if the method is idempotent; else ask txn.Outcome
//	ErrOverloaded *       no                     later; an immediate retry makes it worse
//	ErrNoLease *          no                     at another silo, or later
//	ErrNoSuchMethod *     no                     when the silo has been upgraded
//	ErrOneWayInBlock *    no                     after the transaction
//	ErrNotActive *        no                     when the grain is active, or without IfActive
//	ErrTooLarge *         no: arguments, chain   never
//	ErrTooLarge alone     yes: its result        never
//	ErrCycle              no                     not in this chain of calls
//	ErrNoSuchKind         no                     when a silo hosts the kind
//	ErrDenied             no                     when Config.Authorize allows it
//	ErrIncompatible       no                     never, between these two builds
//	ErrPanic              yes, in part           if it does not panic again
//	ErrFenced             no: caller is fenced   no: return
//	ErrStreamLost         yes, in part           by ranging again
//	ErrAborted            without effect         yes
//	txn.ErrWrongRetry     no                     without the context of txn.Retry
//
// Errors without an asterisk do not match [ErrNotExecuted], so that a caller that retries on ErrNotExecuted does not
// loop forever. If an activation fails, its waiting calls did not run: their error is an ErrNotExecuted that also wraps
// the activation's error. After an ErrOneWayInBlock, an ErrNotActive, or arguments that are too large, retrying the
// same call does not help: check for those first.
//
// If a call ended because its context ended, errors.Is finds context.Canceled or context.DeadlineExceeded. It also
// finds ErrNotExecuted if the call was not sent or did not get its turn, and ErrUnknown if it was sent and not
// answered. The same applies to the 30-second timeout of a call without a deadline. An iterator whose context ends when
// its method may have begun is an [ErrStreamLost].
//
// If a method returns the error of a call that it has made, that is the method's own error. In it, errors.As finds the *CallError
// of that other call, whose PassedOn is true. That *CallError matches what the original error matched, except ErrNotExecuted and
// the errors with an asterisk above, because the method has run. It no longer matches txn.ErrAborted if the call has changed
// anything: see package txn. An error whose own methods panic, such as a nil pointer returned as an error, is an [ErrPanic] of
// the method.
//
// # Turns
//
// A silo runs turns only while it can reach a majority of the silos (a quorum). If it was paused or cut off for some
// seconds, its turns have no further effect: see [ErrFenced].
//
// The context of a turn ends with the turn. A context that outlives the turn, through context.WithoutCancel, keeps its request
// values, origin and [CallKey], and otherwise behaves like the context of a caller without a turn. It can make calls of all
// sorts, even to its own grain, and begin transactions. Using the grain's states or journals with it fails with [ErrTurnOver]. If
// a transaction, a durable call or a save is under way when the method returns, it completes before the next turn begins.
//
// Until the method has returned, its goroutines are part of its turn. So a call that they begin before then can fail with
// [ErrCycle], and they cannot begin a second transaction while one is open, except in [Parallel]. If such a goroutine reaches a
// wait at which other turns run, such as [Receive] or the retry of a transaction, those turns run concurrently with the method.
// So start such a goroutine only when the method no longer uses the grain's fields.
//
// Outside of transactions, a method keeps its turn while it makes a durable call or uses its grain's reminders. The exception
// is that a transaction has locked the grain's states, and calls the grain again or takes another second. Other turns
// may then run before the call returns. They may also run before a read-only method lists the reminders.
//
// Methods that change nothing can be marked //grain:readonly. Their turns run in parallel with each other, but never
// with any other turn. A call that changes something takes priority over read-only calls that arrive later. Inside a
// transaction, read-only methods run exclusively, because the turn acts as a lock there. A read-only method that begins
// a transaction holds the turn exclusively from then on. Other turns may have run before it gets that exclusive turn.
//
// A turn that waits for another grain keeps its own grain occupied, unless its method is marked //grain:reentrant. Then
// other turns may run while it waits for a call that it has made outside of any transaction, and its code continues
// when it has the turn again. Fields that it has read before may have changed. Other turns also run while any method
// waits with [Receive].
//
// Use [Parallel] to make several calls at a time. A silo cannot tell the goroutines of a method apart. So if a
// reentrant method makes calls on goroutines of its own, it loses the turn at the first call, while its own code is
// still running. It has the turn again when the last call has returned. grainc warns about such goroutines.
//
// A call that cycles back to a grain which is waiting for it, A → B → A, runs in three cases: the waiting turn belongs
// to a reentrant method; all waiting turns of A and the call itself are read-only; or everything is inside one
// transaction (package txn). Otherwise it fails immediately with [ErrCycle], which names the chain. Two calls that
// cross, A → B and B → A at the same time, are not a chain: they deadlock until a deadline ends one of them.
//
// # Upgrades
//
// Silos and clients of an old and a new build work side by side, so that a rolling upgrade can replace silos while
// calls continue. grainc accepts only compatible changes: new methods and fields, and renamed ones (//grain:was). Old
// code ignores a field that it does not know. State that it writes lacks the field, unless the struct embeds [Unknown]:
// embed it in everything that is kept in a [txn.State], or write new fields only when no old silo is left.
//
// A method that only the new build has fails with [ErrNoSuchMethod] while the grain is on an old silo. The call did not
// run, and it can run once that silo has been replaced. Builds whose lock files have no common history refuse each
// other with [ErrIncompatible]. Both errors name kind, versions and nodes.
//
// # Reminders
//
// A reminder calls a method of a grain on a schedule, whether or not the grain is in memory, and regardless of which
// silos are running. The method must be in the grain's interface, and have the directive //grain:reminder:
//
//	type Tenant interface {
//		grains.Keyed[string]
//		//grain:reminder
//		PayRent(ctx context.Context, t grains.Tick) error
//	}
//
// For each such method grainc writes a function that sets its [Schedule], and one that clears it:
//
//	err := SetTenantPayRent(ctx, tenant, grains.Cron("0 6 1 * *"))
//	err = ClearTenantPayRent(ctx, tenant)
//
// Inside a transaction, these functions are part of the transaction. The method is called at least once per tick, and
// may be called twice if a silo dies. Ticks that were due while no silo could deliver them are coalesced into one,
// whose Missed field counts the others.
//
// Ticks that were due before their transaction committed are coalesced too.
//
// # Durable calls
//
// A call of a method with //grain:durable is stored, and returns nil. Silos then retry it until the method returns nil.
// Inside a transaction, the call is made only if the transaction commits. The method may run more than once. [CallKey]
// is the same each time, so it can serve as an idempotency key.
//
// The silo validates a call before it stores it, even in a transaction:
//
//   - The call, with its values and its key, must fit silo.Config.MaxMessage. Otherwise the error is [ErrTooLarge].
//   - A grain stores up to 1,024 calls with 1 MiB of arguments, and together they must fit MaxMessage. Otherwise the error is
//     [ErrOverloaded]. Calls that have succeeded or were abandoned do not count. While the grain's calls are running, a new one
//     first waits for capacity, unless none has finished for five seconds.
//   - The silo's build must be able to decode the arguments. Otherwise the error names the field.
//
// # Background work
//
// Background work, and the grains that it calls, see the writes of the transaction that has caused it: see package txn.
//
// //grain:timeout limits one attempt of a durable, reminder or subscribed method. The default is 24 hours. The timeout
// starts when the method gets its turn, on whichever silo that is. A declared timeout is the deadline of the method's
// context, so the calls that the method makes may take as long. With the default, each of those calls keeps its limit
// of 30 seconds. If a method ignores its context, its attempt fails at most a minute later, and it keeps the grain's
// turn until it returns.
//
// An error, a panic and a timeout each count as a failed attempt. Waiting for the turn does not count as an attempt,
// and neither does a tick or a durable call that is interrupted by the death of a silo. An event whose acknowledgement
// is lost does use an attempt, and so does a durable call whose grain fails to activate. A tick whose grain fails to
// activate uses no attempt, and waits for up to three and a half days.
//
// Background work also uses no attempt if it returns or wraps the error of a call whose grain has lost its silo, or of
// a transaction that was aborted or is in doubt after the loss of any silo. The work is retried, and a tick keeps its due time.
// Starting five minutes after the first such failure, these failures count like any other. If the method's own grain moves
// meanwhile, the five minutes start again, and a recurring reminder continues with its last due tick.
//
// When its grain moves, a method has a grace period of 30 seconds to return, during which the other grains of its slot
// still serve calls. Otherwise it restarts on the next silo. A tick that returns an error during the move also restarts
// there, and uses no attempt. If a silo shuts down with a deadline, the grace period ends three seconds before that
// deadline. If no other silo takes over the grain, the method gets half of the time until the deadline.
//
// A slow method holds up the other calls of its grain, unless it is reentrant or waits in [Receive]. Other callers can
// still store durable calls at that grain, and list, set and clear its reminders. Such a request takes effect while the
// method runs. It waits for about 20 milliseconds behind durable calls and events, however many there are, and for
// about a second behind other methods. In two cases it waits longer, but after a second it overtakes the backlog:
//
//   - If an open transaction has changed the grain's reminders, the request waits for that transaction.
//   - The request waits for the turn if it is part of a transaction that declares its grains in advance (txn.Planned), that also
//     calls the grain's methods, or that used the grain before the method began.
//
// Package cluster/reminder documents the limits on memory and on calls in flight.
//
// # Expiry
//
// //grain:expire on a [State] or a txn.State sets a time to live (TTL): silos delete the value that long after its last
// write. The TTL is between one second and 100 years, written as 90s, 1h30m, or whole days as in 30d. All values of a
// field have the same TTL. Journals do not expire.
//
//   - For a txn.State, the TTL restarts with each Update whose transaction commits, at the cost of one more record in
//     that transaction. When it expires, the silo calls Delete in a transaction.
//   - For a State, the TTL restarts with each Save, even one that fails. That costs one ledger entry before the save,
//     with any provider. When it expires, the silo calls Clear, so unsaved changes are lost too.
//
// The grain is deactivated when the value expires, so no field keeps anything that OnActivate derived from the value.
// Indexes reflect the deletion.
//
// Each such value has a reminder named "expiry of FIELD". The expiry time is therefore included in backups, and
// graintest's Advance can reach it. [Reminders] and siloctl get show it as the time at which the reminder is due (Schedule.At).
// The tick activates the grain and takes a turn, and the value can be read until then. Interceptors see it as the method
// ExpireState. It is retried until it succeeds. Code on a silo can keep a value until its next write with [ClearReminder].
// Clients can neither call that method, nor set or clear its reminder.
//
// When you deploy a change:
//
//   - Only writes of a build with the directive set the expiry time. So finish the deployment that adds the directive within one
//     TTL. Otherwise a value could expire while a silo with the old build still writes it.
//   - A new TTL applies from each value's next write.
//   - A build without the directive deletes nothing, and drops the reminders when they are due.
//   - A value that "siloctl put" or "siloctl import" creates gets the full TTL. A put over an existing value, or a migration,
//     leaves the expiry time unchanged.
//
// After a restore, a provider and the ledger can reflect different points in time. So a State is also saved with its
// expiry time, which overrides the reminder. After the restore, the silos scan the kind once, and create the missing
// reminders. That requires a provider with List and Ping, such as local, NATS or PostgreSQL. If a provider reverts by
// less than 15 seconds, that may go unnoticed. A value that release 0.3 has saved lacks its expiry time, or has a stale
// one if its struct embeds [Unknown]. So a value without an expiry time, and every value of such a struct, lasts for at
// least its TTL after a restore.
//
// # Lifecycle
//
// If the implementation has a method OnActivate(context.Context) error, it is called before the first turn, and an
// error prevents the activation. OnDeactivate(context.Context) error is called after the last turn, unless the silo
// dies or is cut off. [DeactivationReasonOf] tells it why.
//
// These hooks and those of [HandsOver] run in turns of their own, outside of any caller's transaction. They can do what
// a method can, and their transactions commit by themselves. If a hook needs a lock that a waiting transaction holds,
// that transaction is retried. No other call of the grain runs during a hook, and a call that comes back to the grain
// fails with [ErrCycle]. While a silo shuts down, it refuses the calls that OnDeactivate and HandOver make to its own
// grains, so make a durable call instead.
//
// An activation loads the grain's states and journals, and calls OnActivate and TakeOver. Its context has the request
// values of the first caller, and ends when the activation is complete. The activation continues if that caller gives
// up, unless silo.Config.Calls activations of its silo already continue in that way. If it fails, panics or times out,
// all waiting calls fail with [ErrNotExecuted], and the next call tries again. The constructor runs earlier and has no
// time limit, so keep it quick.
//
// An idle grain is deactivated after silo.Config.IdleAfter, or after the time in its directive //grain:idle. If memory
// is short (Config.MemoryLimit), the grains that have been idle the longest are deactivated earlier. [Deactivate] ends
// an activation early, and [KeepAlive] extends it. A transaction that calls a grain again after that grain has called
// Deactivate in it is retried. From its third attempt on, the activation lasts until the transaction ends.
//
// A grain can move when silos join or leave. One that has only txn.State fields can also move to its ledger's leader, if its
// transactions run faster there (see silo.Config.FixedPlacement). Its in-memory state is lost in a move, unless the
// implementation has the methods of [HandsOver].
//
// A hook that panics fails only its own grain. A hook that hangs holds up neither the silo nor its shutdown:
//
//   - An activation has silo.Config.ActivationTimeout, five minutes by default. If the grain moves or its silo stops, it has
//     one more second, and the waiting calls go to the next silo.
//   - OnDeactivate has 30 seconds. A move of the grain's slot waits for it, with the other grains of that slot. At most
//     32 idle grains run it at a time.
//   - HandOver must return within 5 seconds after the move has begun. A grain whose turn takes longer moves without its
//     in-memory state.
//   - One second after these timeouts, the silo continues without the hook, whose calls and saves then fail with
//     [ErrFenced].
//
// siloctl grains lists the turns and the hooks that hang.
//
// # Stateless workers
//
// An implementation with //grain:worker 8 is a stateless worker. It has up to 8 activations per key and silo, and a
// call runs on the silo that makes it. Further calls wait. Two calls can reach different activations, and those that
// are not needed are deactivated like idle grains. A worker that calls its own key gets another activation, or
// [ErrCycle] if none is free. grainc refuses saved state, iterators, reminders and durable calls in a worker.
//
// Without a number, the limit is GOMAXPROCS at the time when the silo calls Grains, and at least 8.
//
// # Placement
//
// With //grain:place label=gpu, grains are placed only on silos that have the label gpu, with any value, in
// silo.Config.Labels. label=zone=eu asks for one value. The grains are distributed among those silos, and redistributed
// when one of them dies or joins, and the others send calls there. If no silo has had the label, calls fail with
// [ErrNoSuchKind], which names it. If the last such silo has gone, calls wait for another until their deadline. A silo
// reads its labels when it starts. During the upgrade that adds the directive, silos with the old build host such
// grains too.
//
// Two strategies let the first call of a grain choose its silo:
//
//   - With //grain:place local it is the silo that makes the call. If a client makes it, the hash of the grain's ID decides.
//   - With //grain:place least-loaded it is whichever of two random silos has fewer activations. least-loaded=3
//     compares three.
//
// The call chooses one of that silo's slots permanently. The grain moves with the slot, and does not choose again after
// it has been deactivated. The choice costs one entry of the ledger, and a small record that stays in every silo's
// memory. Silos call such a grain directly, and calls of clients usually take one more hop.
//
// A kind can change between these two strategies, but not between them and the default placement by hash. grainc refuses that if the
// package's lock file knows the interface or its state. Silos do not check it, and two such builds could each activate
// the same grain.
//
// Package txn describes //grain:place ledger.
package grains

// For maintainers. This package is mostly the documented public API of package grains/wire, which generated code and the engines
// share. Many types are aliases, for which go doc shows neither fields nor methods, so their comments list and link them. Package
// grains/host runs the grains.
//
// Terms:
//
//   - A node is a silo, a client or a device. An engine is the code behind a [Caller] on one of them.
//   - A kind is a named type of grain, variable, operator or process that a silo hosts.
//   - A hook is a function of the application that the silo calls: one that authorizes, such as Config.Authorize, or a method of
//     the lifecycle, such as OnActivate.
//   - A session is the connection of a device or a client through Silo.Edges or Silo.API. Other clients connect at the silos'
//     port, which the silos also use among themselves.
//   - A tick is one call of a timer or a reminder. An attempt is one delivery of a tick, a durable call or an event.
//   - A turn is fenced when its silo has lost the right to run it. It then has no more effects.
//   - An action is the function that an invariant or a trigger of package dataflow runs.
//   - An erasure permanently removes the stored data of a grain or a principal.
//   - Request values are the strings that travel with a call: see [Value].
//   - A worker is a grain with //grain:worker: see Stateless workers.
