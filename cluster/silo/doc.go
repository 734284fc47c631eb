// Package silo runs a server of a cluster. A silo hosts grains, variables, operators and processes, and replicates the
// cluster's Raft logs together with the other silos.
//
//	s, err := silo.Start(ctx, silo.Config{Grains: wine.Grains(mail)})
//	order, err := wine.GetUser(s, "alice").Purchase(ctx, "100062")
//
// The zero Config is one silo in memory. Three silos on one machine, each with a directory of its own:
//
//	silo.Run(ctx, silo.Config{
//		Grains: wine.Grains(mail), Listen: "127.0.0.1:7000", DataDir: "/var/lib/wine-1",
//		Join: "127.0.0.1:7000,127.0.0.1:7010,127.0.0.1:7020",
//	})
//
// If the addresses are not known in advance, Join can name a source for service discovery (package discovery), and
// Expect the number of silos.
//
// All silos in the list bootstrap the cluster together, once. Afterwards silos join and leave by being started and
// stopped. A silo that starts with an empty directory, and a Join that names any silo of the cluster, becomes a member
// and receives its share of the grains. A silo that shuts down gracefully first hands its grains over to the others.
//
// The cluster is available while a majority (a quorum) of the voting silos is up. At most five silos vote. If a silo
// dies, its grains fail over to other silos when its lease has expired (Config.Silence, Config.Lease). A silo that is
// partitioned, or paused for longer than its lease, stops serving grains and rejoins automatically. It serves variables
// throughout. With the command siloctl (package cluster/siloctl), you can bootstrap a cluster, and drain and remove
// silos manually.
//
// docs/operations.md explains what to do after a failure. The rest of this comment explains how a silo works.
//
// # Identifying the silo at an address
//
// Another cluster, another silo or an old copy of a data directory may answer at an address. So at the beginning of
// each connection both silos identify their cluster, their data directory and their incarnation. A connection to
// another cluster is refused, and a request for one data directory is not sent to another.
//
// Silos remember where they last reached each of the other silos. After all of them have moved, they find each other through
// Config.Join and elect a leader, which records the new addresses. A silo may come back at the address of a silo that is dead or
// has moved. A new silo may do so only with Config.Rejoin.
//
// # What clients can and cannot do
//
// Only silos can change the membership, send the changes of replicas, or report which changes they have stored durably. Silos
// trust each other. Everything else is checked against rules and hooks by the silo that runs the call, regardless of who
// forwarded it.
//
//   - All messages of a connection must name the sender that was authenticated. A client cannot use the address of a silo or of
//     another principal, and the replies of silos must come from silos.
//   - The ids of calls and transactions begin with a number that the ledger has assigned to one principal. Other principals
//     cannot ask for the outcome of those calls and transactions, get their replies, or end them.
//   - A client at the silos' port proposes the changes of its transactions to the ledger itself. Config.Authorize sees which
//     grains and variables a transaction touches, but not whether their methods produced the values. Such a client can also learn
//     whether a variable has changed, though not what it holds.
//
// Only the silo's own account can read a data directory.
//
// # Copies of a data directory
//
// A silo records a progress marker in its directory every two seconds and at each start, and then reports it to the
// other silos, which remember the newest one. A directory that lacks that marker is a stale or duplicate copy, and
// [Start] returns a *consensus.OldCopy. A directory that has lost only unreported markers, as in a power failure, is
// accepted. Two kinds of copies go undetected:
//
//   - A copy that was taken after the last marker that reached the others. That is up to two seconds, plus any time for which the
//     silo was paused or cut off afterwards.
//   - A copy that no other silo detects as stale. Before it opens its logs, a silo asks up to 16 of the silos that it knows,
//     voters first, and waits for a second at most. The copy passes if none answers, or if all that answer have missed the newer
//     markers.
//
// If all silos start from copies of one instant, the cluster is rolled back to that instant. Clients notice that, because they
// poll their silo's progress twice per second. A session token fails with variable.ErrSessionLost if the silo that served it last
// has lost writes. While that silo is down, the error is variable.ErrBehind, unless new writes have given the variable the hash
// of the lost state. Copies of different ages may refuse each other permanently (*consensus.MixedCopies). The silos that do start
// have lost what only the refused directories have.
//
// A silo with a restored directory would bootstrap a new cluster, so it first asks the silos of Config.Join. It does not start if
// one of them has a restored directory too, or belongs to a different cluster from the one that was backed up ([SecondRestore]).
// Running clients notice a restored cluster within about a second, once no silo of their own cluster answers. They work again if
// their own cluster comes back.
//
// # Restart after a crash
//
// On Linux, a silo with a data directory locks a small file, /dev/shm/martinelli-*. If the next process finds that file unlocked,
// the old process is dead and not just paused, so its grains need not wait for its lease. A copy of the directory, or of that
// file, proves nothing. A silo removes the file when it stops. A silo that is killed and never restarts leaves the file until the
// next reboot. Neither this proof nor a lease covers a snapshot of a silo's memory that is resumed after the silo has continued
// to run.
//
// # Disks
//
// The variables, the membership log and each ledger write about two files at once, in synced chunks of 8 MiB. So each needs 1.2
// MB/s to stay within the default Config.DiskTimeout. When a disk has stalled, the silo closes its connections, and [Run] returns
// without waiting for the disk. The stalled directory stays locked until the silo's process has exited, and Linux may keep that
// process alive until the disk responds.
//
// The snapshots of a ledger share their tables (the data files of the ledger's database) with DataDir/states by hard links. On a
// file system without hard links, each snapshot and each start copies all states. The same is true of a copy of the directory
// that does not preserve the links. The receipts of devices, which count the changes that each has pushed, are on disk too; a
// record of each device, or the tombstone that marks its removal, stays in memory.
//
// A silo does not read the ledger's tables when it starts. It detects damage in a table when it reads the damaged part, and stops
// with a *consensus.Damaged. Its next start checks all tables, and uses the second newest snapshot if that snapshot does not
// share the damaged table.
//
// # Zones
//
// Five silos vote, at most two in a zone. With fewer than five silos, or with uneven zones such as 4, 1 and 1 silos, three silos
// vote, in three zones. Each replica of a ledger or a variable goes to a zone that has the fewest replicas so far. Within a zone,
// the silos have equal shares. A silo without a zone counts as a zone of its own.
//
// When a zone is lost, the other zones do not copy everything at once. With five voters and four live silos, one voter of the
// lost zone keeps its vote, and the variables keep their replicas on it. The ledgers take turns, and each replaces its replicas
// in the lost zone after 30 to 85 seconds. The same holds after the crash of a silo that is alone in its zone. A ledger does not
// wait if the silo of another of its replicas is being stopped or drained.
//
// When zones change, replicas move as when silos are added. A ledger has its new replica before it removes the old one, and a new
// replica of a variable serves once it has heard from the earlier replicas. A new cluster takes some seconds to spread its
// ledgers.
//
// While variables are placed by zones, store.json shows format 6, so that earlier releases refuse the directory. Recording the
// format in the membership would not be enough, because it would have no effect while one silo names no zone. The format in
// store.json is reset when the silo has caught up without zones, unless the cluster has reached format 6 by then.
//
// # Several ledgers
//
// Grains are sharded by slot: a grain is in the ledger 1 + slot mod Config.Ledgers. Ledger 0 is on all silos. It stores
// the changes that transactions and devices make to variables, dead letters, idempotency keys, the delivery progress of
// ticks and events, placements, and the numbers assigned to clients. States at another provider are in no ledger.
//
// Grains that are co-located by //grain:group normally run on one silo. They may run on different silos if their kinds
// are hosted by different sets of silos: because of a placement label, or during an upgrade in which only some silos
// have one of the kinds. Such grains still share a ledger.
//
// Replicas and leaders are spread evenly over the silos, whatever their labels. When a silo joins, leaves or dies, the
// leader of each ledger replaces one replica at a time: it copies the ledger to the new silo, makes that replica a
// voter, and removes the old replica. The old silo keeps its files in DataDir/ledger-N, and resumes from them if the
// replica returns. A silo that shuts down waits for this for at most a minute, and no longer than until one second
// before the shutdown deadline. Requests that it still serves after it has closed its ledgers get up to 2 more seconds.
//
// The silo that runs an index (a view over the states of grains) follows the leaders of all ledgers, and the index starts when
// each has answered. A transaction within one ledger changes the rows of an index together.
//
// # Costs with several ledgers
//
//   - A save or an append is one entry in the grain's ledger, and may share that entry with other writes. A load is a request to
//     that ledger's leader.
//   - A transaction that makes a durable call, schedules or publishes changes a state of the grain that stores that work, and so
//     uses that grain's ledger.
//   - A transaction over several ledgers keeps its locks until it is decided, for a second at most after it is submitted. A
//     transaction within one ledger releases them when it is submitted.
//   - A read-only transaction asks each ledger once, or twice if it uses several. If a state has changed meanwhile, it runs again
//     on a snapshot. If its states in two ledgers change all the time, it costs as much as a transaction that writes.
//   - txn.Outcome, txn.Retry and a repeated idempotent call take up to 3 entries in each ledger, and wait for up to 4 writes.
//
// Two costs do not decrease as silos are added:
//
//   - Every silo reads the reminder indexes of all leaders, including the rows of other silos. After a change of the
//     membership, or when a ledger becomes available again, it reads a row for every recurring reminder. A million reminders take
//     about 4,000 requests from each silo to each ledger, and ticks may be late meanwhile. A silo also asks each ledger about
//     each kind when it fetches one-shot reminders or durable calls. While calls wait on disk, it reads all their rows to count
//     its own calls.
//   - A backfill, the background migration of stored values, fetches all values of the grains.State or journal that it migrates
//     from the leaders, and repeats that from time to time until the migration is removed. If the kind is placed local or
//     least-loaded, every silo fetches all of them.
//
// # When a ledger does not answer
//
// If a leader hangs, a silo with a replica of that ledger asks the new leader as soon as it is elected. Other silos, and requests
// that were in flight, wait up to 2 seconds for the old leader. While any ledger has no leader, txn.Outcome and txn.Retry wait,
// unless the transaction is known to have committed. So does a client whose connection broke during a commit.
//
// If a ledger does not answer a silo for 4 seconds, the ledger's ticks, durable calls and sagas wait on that silo, and so do
// those of all kinds that are placed local or least-loaded. Other work is delayed once, by up to 4 seconds. If the ledger fails
// again within 30 seconds after it has recovered, the silo backs off exponentially, from 4 seconds up to a minute. While a ledger
// does not answer, or a transaction that changes reminders stays undecided, new recurring reminders of all ledgers stay in memory
// between their ticks.
//
// # Load balancing
//
// With Config.BalanceEvery, silos count the calls of each slot in measurement periods. A period lasts for BalanceEvery at least,
// and until one silo has had enough calls; idle silos send nothing. Slots move if a rebalancing plan would take enough load off
// the busiest silo in two consecutive periods. If that silo cannot be relieved, differences among the other silos remain. The
// leader logs each plan that it carries out, and the metric martinelli_balance_calls_per_second reports each silo's load.
//
//   - Load is the number of calls, including the ticks of timers. All calls count the same, and so do all silos. The work of
//     variables, views and ledgers does not count.
//   - Calls of stateless workers and of grains with //grain:place local do not count, because they follow their callers. A local
//     grain still moves with its slot. Grains with //grain:place ledger count, but do not move.
//   - A slot moves as a whole: including its idle grains, co-located grains, operators and processes. It may move to any zone.
//     Replicas of ledgers and variables stay where they are.
//   - The slots of a kind that only some silos host move among those silos. Slots of other kinds move away to free capacity, even
//     the slot of a hot grain.
//   - New calls wait for up to 250 ms during a move, or for two seconds if a silo fails just then. A slot with a longer turn or
//     an open iterator does not move, and is left out of the plans of 16 periods.
//   - If a silo does not answer the leader, that period and the next do not count. When silos or voters change, and after a
//     restore, all silos get the same number of slots. Load balancing resumes three periods after those slots have arrived.
//   - A silo with a hot grain may keep very few slots, and the others need memory for more grains. A new grain that is placed
//     local or least-loaded gets a slot of its silo permanently, so on a silo with few slots many such grains share one slot.
package silo

// For maintainers
//
// This package creates the components of a silo, and decides the order in which they start and stop. The components are the
// packages under internal. Each has a Config of what it depends on, and knows nothing about the silo as a whole. Three types hold
// everything:
//
//	Silo     the application's handle
//	server   the state that lasts from Start until Stop: the Config, the services, and the current run
//	run      one incarnation, with its components
//
// An incarnation lasts from one start of the silo until the silo stops or the others remove it. The type run represents one
// incarnation, and so does Run in view.Run and consensus.Run. After a removal, server.supervise closes the run and begins
// another.
//
//	silo.go, rejoin.go        Start, Stop, and the change from one incarnation to the next
//	run.go                    the startup sequence, whose steps are in run_open.go and run_serve.go
//	stop.go, stall.go         the end of an incarnation: a graceful shutdown, or a stalled disk
//	handover.go               the handover of the silo's variables at shutdown
//	config.go, settings.go    the Config, and the settings that the silo publishes to the other silos
//	serve.go, monitor.go      HTTP, together with metrics.go and live.go
//	network*.go, disk.go      the in-memory network and disk, for tests
//
// Each of the other files covers one feature: its exported names, its validation of the Config, and its wiring to a component.
//
// The components, by their fields in run
//
//	life        Go runs a loop until the incarnation ends. Opened registers a resource to close, in reverse order. Fail
//	            and Halt end the silo or its startup with an error. Abort cancels the startup, and reports whether it had
//	            already succeeded
//	disks       detects a stalled disk. UnlessStalled and Try call a function, and stop waiting for it after a stall
//	self        the incarnation's store, its Node (connections) and its Views. Before is the store's previous incarnation.
//	            Outlived is not zero if that incarnation's process is proven dead
//	joiner      bootstraps or joins a cluster; admission admits other stores
//	restore     a backup in the directory. It is Pending while it is there, and Active while a cluster is bootstrapped
//	            from it
//	checker     checks the build against the cluster's schemas; record adds the build to those schemas
//	builds      reports which variables and fields all members know; lattices applies operations on variables for ledger 0
//	stores      the on-disk databases that hold the ledgers' states. These are not the stores that the Terms define
//	membership  joins, renews the lease, and leaves
//	variables   the replicas of variables; the field undeclared passes on the variables that are stored here, but that the
//	            build does not declare
//	ledgers     the Raft logs; maintainer does their background work
//	hosts       the engines: grains, transactions, dataflow, streams, reminders and files
//	history     tells clients and devices whether the cluster has lost data that they have seen
//	rights      passes the bounded-counter rights of a departed store on to a successor
//	edges       the sessions of devices and of WebSocket clients
//	admin       executes siloctl's commands; reporter produces status and metrics; health collects health warnings
//
// Terms
//
//   - A store is the data directory as the cluster knows it: a consensus.Store. Its id outlasts incarnations. A file store is
//     something else: see package grains/files.
//   - A view, or table, is one numbered version of the membership: a view.Table.
//   - The logs are Raft groups: the membership log, ledger 0 ("the ledger", on all silos), and with Config.Ledgers the ledgers
//     numbered from 1.
//   - A store that is removed, or that is an old copy, can never be a member again. An incarnation that is removed only loses its
//     lease and its slots.
//   - A format is a numbered version of what silos store and send. The cluster uses a format once the builds of its silos know
//     it.
//   - The entry point is an engine.Door. It passes the calls that are made through a Silo to the engines of the current
//     incarnation.
//   - Lull is the clock of idle periods, during which an in-memory test skips periodic work: see package idle. It is nil over
//     TCP.
//   - A restore epoch is a period in the history of ledger 0. A cluster uses epochs to detect that it has been rolled back: see
//     package epochs.
//   - A kind is a declaration in Config.Grains: a wire.Kind. One of Grain, Variable, Node (a view or an index), Process and
//     Events (a stream) usually describes it, and the others are nil.
//   - A slot is a share of the grains of a kind, and one silo holds it. A lease is the time for which a silo may serve its slots
//     without hearing from a majority.
//   - A voter is a store with a vote in a log. A silo has left when it has handed its slots over and is no longer in the view.
//     Its store may still vote then.
//   - The hooks are Config.Authorize and Config.AuthorizeRead. A principal is the identity of an external caller.
//   - A session is the WebSocket connection of a device or a client.
//   - Friends are devices of different principals that exchange variables offline. A grant is a silo's signed permission to do
//     so. A peer ticket is the secret with which the devices of one principal authenticate each other.
//   - An observer is a callback of a client that grains can call. A range is an edge.Range: the keys of a family with one prefix.
//   - A schema describes the stored types of a kind. A file store is a declared collection of files.
//   - A global variable is shared between linked regions (variable.Global).
//   - The dashboard is the web page at /live/. Staff are the people who may sign in to it ([Staff]).
//   - Operators, in Config and Live, are administrators. Elsewhere an operator is a step of a dataflow graph.
