// Package host, which is internal, is the dataflow runtime of a silo. It runs the ingresses of sources, the operators, the copies
// of outputs that readers follow, and processes. It relies on a Transport for networking, and on Variables for the storage of
// variables.
// It is an engine, and not for applications: see docs/stability.md.
//
// A silo creates one [Host] each time that it joins the cluster. A client has only a [Follower], which keeps copies of outputs
// and computes nothing. Applications reach both through package dataflow.
//
// # Terms
//
//   - A node of the graph is a source or an operator. Elsewhere a node is a silo or a client.
//   - An operator instance, or instance, is one node of the graph as it runs on one silo. The exported names of [Survey] call it
//     a station. Each start of an instance has a unique number, its incarnation. The incarnation of a silo (view.Run) is that
//     silo from one start until it stops or is removed.
//   - A family is split if variable.Split spreads its keys over several instances, called parts.
//   - An instance ID identifies an instance: its node and, for a split node, the part. Its text form is the name of the instance.
//   - A build (wire.Build) here identifies the code of one node and of all nodes upstream. A target is an instance of one build.
//   - An index (//grain:indexed) is a source with one element, a row, for each grain that has stored a certain state.
//   - An ingress is the instance of a source. It turns the changes of variables, or of an index's states, into batches.
//   - A novelty is the part of a delta that was new to this silo's replica. To join a delta is to merge it into a state.
//   - To follow a variable or an output is to keep an up-to-date copy of it. A view.Share is the subset of a family's variables
//     that a silo follows for one purpose.
//   - A batch is a list of encoded elements with weights, which are positive for added elements and negative for removed ones.
//   - A frontier records which updates of each source an output contains.
//   - A subscription (Link in exported names) receives the output of one instance. It feeds a sink: an input (port) of another
//     instance, or a copy of the output for readers.
//   - The primary instance of a node is the one that the whole cluster uses. A local instance computes the same output from one
//     silo's own replicas.
//   - A substitute is a primary instance that does not run on the owner of its slot, because the owner's build lacks its code.
//   - The role of a request specifies whether it addresses a silo as the owner of the instance's slot, or as a substitute.
//   - A relay is an instance that only forwards the output of another build's instance.
//   - An output is partial if its source started while some variables were unreachable. Otherwise it is complete ("whole" in
//     exported names).
//   - A job is one key of a process. A run is one call of the process's function for a job, and a runEngine is the wire.Engine
//     that the run uses. An action is the application's function that an invariant or a trigger calls.
//   - A job catches up when it makes sure that it reads everything that it has read or written on other silos (catchup.go). A
//     refresh does the same for the copy of a view (refresh.go).
//   - The record of a job lists the elements that the job has assigned to sets (package record). An invariant or a trigger has a
//     second kind of record, a durable state that tracks what its action has done (run_engine_fenced.go).
//   - A view.Standing lists the slots that this silo may currently serve. A grant is a slot with its fencing token, the number of
//     the membership version that moved the slot. A slot is sealed before it moves, which means that no new run starts in it.
//   - Package view and Config.Views are about the cluster membership, not about dataflow views. In tests, Views.Lull suspends
//     periodic work during an idle period.
//
// # Instances
//
// Each node of the graph that is in use runs on one silo: the owner of the slot of the node's name. An ingress follows all
// variables of its kind, and numbers their novelties (ingress.go). Any other instance follows its inputs (instance.go). Each
// change of an instance's output gets a sequence number, and the sequence restarts with each incarnation. An instance starts when
// the first subscriber requests it. It stops some time after the last subscriber has left, or when the membership assigns its
// slot to another silo.
//
// A node over a split family has an instance for each part (instance_id.go). If the sources of a node are on every silo, each
// silo may have a local instance of it, for readers that are cut off (fallback.go).
//
// While several builds run side by side, an instance is also identified by its code, and runs on the first silo that has this
// code (placement.go). A silo follows instances of other builds on behalf of readers that cannot reach them directly
// (other_build.go).
//
// # Subscriptions
//
// A subscription requests a snapshot, and then receives each later change as notifications (subscription.go, publish.go).
// Notifications may be lost, so each one carries the sequence numbers before and after its change. The subscription applies a
// change only if its own sequence number equals the first of the two (receive.go). It drops duplicates, and resubscribes if it
// detects a gap. Heartbeats reveal the loss of the last message.
//
// The sender has no per-subscriber buffers. It keeps a bounded list of recent changes, from which it serves subscribers that have
// missed some. A subscriber that has fallen further behind fetches a snapshot page by page.
//
// After a snapshot of its inputs, an operator compares its new output with the old one, and sends the difference. So
// everything downstream sees a restart as one more change, and the old output stays readable meanwhile.
//
// # Processes
//
// The scheduler runs processes for the keys that this silo owns, on a bounded number of workers (scheduler.go). It tracks what
// each run has read (run_engine.go). A change of a variable immediately queues the jobs that depend on it. Changes of views are batched
// into rounds, and a value that the runs of a round share is computed once per round (process.go).
//
// A job never reads older inputs than it has read before, and the silos that ran it previously can no longer write on its behalf.
// catchup.go ensures this for variables, and refresh.go for views.
//
// A process that assigns elements to a set adds them to its record first (outputs.go). In that file, "output" means an element
// that the process has written, not the output of an operator.
//
// A wire.ProcessKind describes a process:
//
//	Of         the family for each of whose keys it runs; "" for a process with one job, whose key is ""
//	Stays      a run lasts until the silo loses the key, and watches its inputs itself: Bind and Move
//	Acts       runs have effects that are not derived values: invariants, triggers and MoveEach
//	Progress   the name under which MoveEach keeps its records
//
// A job is idle, queued or running. It is removed once the silo has lost its key, although its last run may still be in progress.
// job.deps holds the job's dependencies, and job.runDeps holds what the current run has read. job.outputs holds the entries of
// its record, as the last run left them. runEngine.checkGrant is called before each side effect, and fails once the silo has lost its
// lease or the job's grant.
//
// # State that several files use
//
// An operatorInstance has either a source (a flow.Feed, which turns deltas into batches) or an operator (op) with ports. Its
// publisher is the field out. The channel ready is closed at the first output, and the channel failed when the instance stops.
// Host.broken holds the instances that have failed and have produced no output since (health.go).
//
// An outputCopy is the copy of one node's output that the readers on a silo or client share. Its channel ready is closed at the
// first snapshot. Its field local is true while a local instance feeds it.
//
// All messages use one struct (message.go). A message type named request… is a request, answer… is a reply, and notify… is a
// notification. The flag named restarted or reset marks a change that may drop elements merely because an instance has restarted,
// and not because they were removed.
//
// A history is a monotonic sequence of outputs, such as the outputs of one incarnation of an ingress. A position consists of a
// history (the field Ingress) and a number within it. Only positions in the same history can be compared. Outputs of different
// histories are known to be equal if their frontiers have the same hash, which is computed from the sources' states. An output
// regresses if it moves to a position that may lack something that it contained before.
//
// A build has two hashes: Fingerprint, of the source code as written, and Code, which renaming does not change. Older
// generated code has no Code. Two builds are compared by Code if both have one, and else by Fingerprint.
//
// A paginated node (flow.OrderBy) sorts the rows of each key, which form a group. Readers query it page by page. It runs even
// without a subscriber, unless Config.OnDemand returns true for it.
//
// A wire.Failing records how long some work has been failing at every attempt, for the silo's status.
//
// The periods in timing (messenger.go) are:
//
//	tick               100 ms     interval between two passes of Host.tick
//	heartbeat          500 ms     interval between heartbeats
//	inactivityTimeout  2 s        time without a message after which a subscription resubscribes
//	backoff            2 s        maximum delay after failures
//	request            10 s       timeout of a request
//	expire             10 s       time after which silent subscribers are dropped, and idle instances stop
//	run                1 minute   timeout of one run of a process
//
// # Design decisions
//
// Each operator has its own protoactor-go mailbox: five operators took 1.0 to 1.2 ms with mailboxes, and 1.3 ms without.
// Variables, in contrast, share one mailbox per sending silo, because starting an actor costs a silo as much as a whole write,
// and because one message and one fsync serve many variables.
//
// Members do not announce their operators, so the membership does not limit the number of operators (placement.go).
//
// The source of an index reads the writes that its silo's replica of the ledger applies (index.go).
//
// # Locks
//
// Locks are taken in this order: subscription.mu or Copies.mu; then operatorInstance.mu or outputCopy.switching; then outputCopy.mu.
// Host.mu, scheduler.mu and the locks of queues are held only to access their own maps. Transport.NotifyAt is called under
// operatorInstance.mu, so that messages leave in order. It must not call back.
package host
