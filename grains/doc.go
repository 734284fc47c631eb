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
// that is returned together with an error is dropped, and so is an element that an iterator yields with one. An error
// that the method did not return is a *[CallError]: see Errors.
//
// A call whose context has no deadline gets one of 30 seconds when it leaves the node. On the same silo, such a
// call waits at most 30 seconds for its turn. A method that runs is never stopped, but if the call came from another
// process, the method's context ends. That context may report context.Canceled where the caller's deadline has passed.
// A call on the same silo returns when its method does. If the context ends while the method has given up its turn, the
// method gets the next turn, ahead of the calls that wait.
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
// Nothing is called before the loop begins, and each loop runs the method anew. The method runs in turns of its grain.
// It continues until it has yielded a batch, of at most 100 elements or 64 KiB and fewer at first, and then waits
// until the loop has used them. Other calls of the grain run meanwhile, so what the method has read before a yield
// may have changed after it. Leaving the loop ends the method: its yield returns false. The method's context lasts as
// long as the loop, and has no deadline.
//
// What the method has yielded is sent within 20 milliseconds, even if it takes hours to yield the next element. If it
// waits with [Receive], other calls of the grain run meanwhile. Any other wait keeps them waiting until the next yield.
// Only an iterator that is read inside an atomic block keeps its turn, and its elements, until a batch is whole.
//
// An error that the method yields arrives in its place, and the loop goes on if the method does. An error of the
// call itself is the last element: [ErrStreamLost] if the grain has moved or ended, or if the loop took longer than
// a minute over a batch (silo.Config.ReaderPause). Lost replies are requested again: no element comes twice, and none
// is left out. A method must not yield inside an atomic block that it has begun ([ErrYieldInBlock]). A grain can have
// 64 open iterators, and a silo about 2,000 (silo.Config.CallBytes). One more fails with [ErrOverloaded].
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
//	ErrStreamLost         yes, in part           by ranging again
//	ErrAborted            without effect         yes
//
// Errors without a mark do not match [ErrNotExecuted], so that a caller that repeats calls after an ErrNotExecuted
// does not loop for ever. If OnActivate of a grain fails or panics, the call did not run: the error is an
// ErrNotExecuted that also wraps OnActivate's error, and the next call tries to activate the grain again. After an
// ErrOneWayInBlock, or arguments that are too large, repeating the same call does not help: check for those first.
//
// If a call ended because its context ended, errors.Is finds context.Canceled or context.DeadlineExceeded. It also
// finds ErrNotExecuted if the call was not sent or did not get its turn, and ErrUnknown if it was sent and not
// answered. The same holds for the 30 seconds of a call without a deadline. An iterator whose context ends when its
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
// A turn that waits for another grain keeps its own grain occupied, unless its method is marked //grain:reentrant.
// Then other turns may run while it waits for a call that it has made outside of any block, and its code continues
// when it has the turn again. Fields that it has read before may have changed. If it makes several calls at a time,
// on goroutines of its own, it continues when the last has returned. Such goroutines must not use the fields.
// Other turns also run while any method waits with [Receive].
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
// Ticks that were due before their block committed come as one too.
//
// # Durable calls
//
// A call of a method with //grain:durable is stored, and returns nil. Silos make it until the method returns nil. Inside
// an atomic block it is made if the block commits. The method may run more than once: [CallKey] is the same each time.
//
// The silo checks a call before it stores it, also in a block:
//
//   - The call, with its values and its key, must fit silo.Config.MaxMessage. Otherwise the error is [ErrTooLarge].
//   - A grain stores up to 1,024 calls with 1 MiB of arguments, and together they must fit MaxMessage. Otherwise the
//     error is [ErrOverloaded]. Calls that have succeeded or were given up do not count. While the grain's calls are
//     running, a new one first waits for room, unless none has finished for five seconds.
//   - The silo's build must be able to decode the arguments. Otherwise the error names the field.
//
// # Background work
//
// //grain:timeout limits one try of a durable, reminder or subscribed method. The default is 24 hours. The time begins
// when the method gets its turn, on whichever silo that is. A declared timeout is the deadline of the method's context,
// so the calls that the method makes may take as long. With the default, each of those calls keeps its limit of 30
// seconds. If a method ignores its context, its try fails at most a minute later, and it keeps the grain's turn until
// it returns.
//
// An error, a panic and a timeout are failed tries. Waiting for the turn is not a try, nor is a tick or a durable call
// that a silo's death cuts off. An event whose answer is lost has used a try. So has a durable call whose grain fails to
// activate. A tick uses none then, and waits for up to three and a half days.
//
// Background work also uses no try if it returns or wraps the error of a call whose grain has lost its silo, or
// of a transaction that was aborted or is in doubt after the loss of any silo. It is repeated, a tick with the same Due. Five
// minutes after the first such failure, they count like any other. If the method's own grain moves meanwhile, that time
// begins anew, and a recurring reminder goes on with its last due tick.
//
// When its grain moves, a method has 30 seconds to return. Otherwise it begins again on the next silo. So does a tick
// that returns an error during the move, and it uses no try. If a silo stops with a deadline, the time ends three seconds
// before that. If no other silo takes the grain, the method has half of the time until the deadline.
//
// A slow method holds up the other calls of its grain, unless it is reentrant or waits in [Receive]. Others can still
// store durable calls at that grain, and list, set and clear its reminders. Such a request takes effect while the
// method runs. It waits for about 20 milliseconds behind durable calls and events, however many there are, and for about a
// second behind other methods. In two cases it waits longer, but after a second it overtakes the backlog:
//
//   - If an open block has changed the grain's reminders, the request waits for that block.
//   - The request waits for the turn if it is part of a block that has a plan, that also calls the grain's methods, or
//     that used the grain before the method began.
//
// Package cluster/reminder has the bounds on memory and on calls under way.
//
// # Expiry
//
// With //grain:expire at a [State] or a txn.State, silos delete the value so long after its last write. The duration is
// between a second and 100 years: 90s, 1h30m, or whole days as in 30d. All values of a field have the same duration.
// Journals do not expire.
//
//   - For a txn.State the time begins again with each Update whose block commits, at the cost of one more record in
//     that block. At the end the silo calls Delete in a block.
//   - For a State it begins again with each Save, even one that fails. That costs an entry of the ledger before the
//     save, at any provider. At the end the silo calls Clear, so unsaved changes are lost too.
//
// The activation ends with the value, so no field keeps what OnActivate has made of it. Indexes follow the deletion.
//
// Each such value has a reminder named "expiry of FIELD". So the time is in backups, and passes with Advance of
// graintest. [Reminders] and siloctl get show it as the reminder's At. The tick activates the grain and takes a turn,
// and the value can be read until then. Interceptors see it as the method ExpireState. It is tried until it succeeds.
// Code on a silo can keep a value until its next write with [ClearReminder]. Clients can neither call that method, nor
// set or clear its reminder.
//
// In a deployment:
//
//   - Only writes of a build with the directive set the time. So finish the deployment that adds it within the
//     duration.
//   - A new duration counts from each value's next write.
//   - A build without the directive deletes nothing, and drops the reminders when they are due.
//   - A new value of siloctl put or import gets the whole duration. A put over a value, or a migration, leaves the time
//     as it was.
//
// After a restore, a provider and the ledger can be of different times. So a State is also saved with its time, which
// overrides the reminder. The silos then read the kind once, and make the missing reminders. That requires a provider
// with List and Ping, as local, NATS and PostgreSQL have. A provider that goes back by less than 15 seconds may not be
// noticed. A value that release 811117a has saved lacks its time, or has an old one if its struct embeds [Unknown]. So a
// value without a time, and every value of such a struct, lasts at least for its duration after a restore.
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
// A grain moves when silos come and go. What its activation holds in memory is then gone, unless the implementation
// has the methods of [HandsOver].
//
// A hook that panics fails only its own grain. A hook that hangs stops neither the silo nor its Stop:
//
//   - OnDeactivate has 30 seconds. A move of the grain's slot waits for it, with the other grains of that slot. At most
//     32 idle grains run it at a time.
//   - HandOver must return within 5 seconds after the move has begun. A grain whose turn takes longer moves without its
//     memory.
//   - A second after these times the silo goes on without the hook, whose calls and saves then fail with [ErrFenced].
//
// siloctl grains lists the turns and the calls of OnDeactivate that hang.
//
// # Stateless workers
//
// An implementation with //grain:worker 8 is a stateless worker. It has up to 8 activations of each key on each silo,
// and a call runs on the silo that makes it. Further calls wait. Two calls can reach different activations, and those
// that are not needed leave memory like idle grains. A worker that calls its own key gets another activation, or
// [ErrCycle] if none is free. grainc refuses saved state, iterators, reminders and durable calls in a worker.
//
// # Placement
//
// With //grain:place label=gpu, grains are only on silos that have the label gpu, with any value, in
// silo.Config.Labels. label=zone=eu asks for one value. Those silos share the grains, also when one of them dies or
// joins, and the others send calls there. If no silo has had the label, calls fail with [ErrNoSuchKind], which names
// it. If the last such silo has gone, calls wait for another until their deadline. A silo reads its labels when it
// starts. During the upgrade that adds the directive, silos with the old build have such grains too.
//
// Two strategies let the first call of a grain choose its silo:
//
//   - With //grain:place local it is the silo that makes the call. If a client makes it, the hash decides.
//   - With //grain:place least-loaded it is the one of two random silos that has fewer activations. least-loaded=3
//     compares three.
//
// The call chooses one of that silo's slots for good. The grain moves with the slot, and does not choose again after it
// has left memory. The choice costs one entry of the ledger, and a small record that stays in every silo's memory.
// Silos call such a grain directly, and calls of clients usually take one more hop.
//
// A kind can change between these two strategies, but not between them and the hash. grainc refuses that if the
// package's lock file knows the interface or its state. Silos do not check it, and two such builds could each activate
// the same grain.
//
// Package txn describes //grain:place ledger.
package grains

// For maintainers. This package is mostly the documented face of package grains/wire, which generated code and the
// engines share. Many types are aliases, so their comments list the fields. Package grains/host runs the grains.
//
// Terms:
//
//   - A node is a silo, a client or a device.
//   - A kind is a named type of grain, variable, operator or process that a silo hosts.
//   - A hook is a function of the application that the silo calls: one that authorizes, such as Config.Authorize, or a
//     method of the lifecycle, such as OnActivate.
//   - A session is the connection of a device or a client through Silo.Edges or Silo.API.
//   - A tick is one call of a timer or a reminder. A try is one delivery of a tick, a durable call or an event.
//   - A turn is fenced when its silo has lost the right to run it. It then has no more effects.
