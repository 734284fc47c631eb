// Package host, which is internal, is what a silo runs for dataflow: the ingresses of sources, operators, the copies of
// outputs that readers follow, and processes. It has no network of its own (Transport) and keeps no variables
// (Variables).
// It is an engine, and not for applications: see docs/stability.md.
//
// A silo makes one [Host] each time that it joins the cluster. A client has only a [Follower], which keeps copies of
// outputs and computes nothing. Applications reach both through package dataflow.
//
// # Terms
//
//   - A node of the graph is a source or an operator. Elsewhere a node is a silo or a client.
//   - An operator instance, or instance, is one node of the graph as it runs on one silo. The exported names of [Survey]
//     call it a station. Each start of an instance has a number of its own, its incarnation.
//   - A site names an instance: its node, and for a split node which part it is.
//   - A build (wire.Build) here identifies the code of one node and of all that is upstream. A target is a site of one build.
//   - An ingress is the instance of a source. It turns the changes of variables, or of indexed states, into batches.
//   - A novelty is the part of a delta that was new to this silo's replica.
//   - A batch is encoded elements with weights: positive for those that are added (born), negative for those that are
//     removed (died).
//   - A frontier says which updates of each source an output contains.
//   - A link is one subscription to an instance, at the subscriber's end. It feeds a sink: an input (port) of another
//     instance, or a copy of the output for readers.
//   - The placed instance of a node is the one that the whole cluster uses. A local instance computes the same output from
//     one silo's own replicas.
//   - A stand-in is a placed instance that is not on the owner of its slot, because the owner's build lacks its code.
//   - A relay is an instance that only passes on the output of another build's instance.
//   - An output is partial if its source started while some variables were out of reach. Otherwise it is whole.
//   - A job is one key of a process. A run is one call of the process's function for a job, and a turn is the wire.Engine
//     that the run uses.
//   - The record of a job lists the elements that it has assigned to sets (package record). An invariant or a trigger has a
//     second kind of record, a durable state that says what its action has done (fenced.go).
//   - The standing (view.Standing) says which slots this silo may serve now. A grant is a slot with its fencing token. A slot
//     is sealed before it moves: no new run begins in it.
//   - Package view, and Config.Views, are the membership. They are not views of dataflow. Views.Lull pauses periodic work
//     during an idle period.
//
// # Instances
//
// Each node of the graph that somebody needs runs on one silo: the one that owns the slot of the node's name. An ingress
// follows all variables of its kind, and numbers their novelties (ingress.go). Any other instance follows its inputs
// (instance.go). Each change of an instance's output gets the next number of a sequence, which starts anew with each
// incarnation. An instance starts when the first subscriber asks for it. It ends some time after the last has left, or
// when the membership gives its slot to another silo.
//
// A node over a split family has an instance for each part (site.go). If the sources of a node are on every silo, each
// silo may have a local instance of it, for readers that are cut off (fallback.go).
//
// While builds run side by side, an instance is identified by its code too, and runs on the first silo that has this code
// (placement.go). A silo follows instances of other builds for readers that cannot reach them themselves (foreign.go).
//
// # Subscriptions
//
// A link asks for a snapshot, and is then sent each later change as notifications (link.go, publish.go). Notifications may
// be lost, so each says from which sequence number to which it leads. The link applies a change only if it is at the first
// of those numbers (receive.go). It drops duplicates, and subscribes again if something is missing. Heartbeats reveal that
// the last message was lost.
//
// The sender buffers nothing for a single subscriber. It keeps a bounded list of recent changes, and answers a subscriber
// that has missed some from that list. A subscriber that is too slow for that fetches a snapshot page by page.
//
// After a snapshot of its inputs, an operator compares its new output with the old one, and sends the difference. So
// everything downstream sees a restart as one more change, and the old output stays readable meanwhile.
//
// # Processes
//
// The scheduler runs processes for the keys that this silo owns, on a bounded number of workers (scheduler.go). It notes
// what each run has read (turn.go). A change of a variable queues the jobs that depend on it at once. Changes of views are
// collected into rounds, and a value that the runs of a round share is computed once for the round (process.go).
//
// A job never reads older inputs than before, and its former silos can no longer write for it. catchup.go ensures that for
// variables, and refresh.go for views.
//
// A process that assigns elements to a set notes them in its record first (outputs.go). There "output" means an element
// that the process has written, not the output of an operator.
//
// A wire.ProcessKind describes a process:
//
//	Of         the family for each of whose keys it runs; "" for a process with one job, whose key is ""
//	Stays      a run lasts until the silo loses the key, and watches its inputs itself: Bind and Move
//	Acts       runs have effects that are not derived values: invariants, triggers and MoveEach
//	Progress   the name under which MoveEach keeps its records
//
// A job is idle, queued or running. It is gone once the silo has lost its key, though its last run may still be under way.
// job.read is what the job depends on, and job.fresh what the present run has read. job.outputs is the entries of its
// record, as the last run left them. turn.may fails once the silo has lost its lease or the job's grant, and comes before
// each effect.
//
// # State that several files use
//
// An operatorInstance has a source (a flow.Feed, which turns deltas into batches) or an op with ports. Its publisher is
// out. ready is closed at the first output, and failed when the instance ends. Host.broken has the instances that have
// failed and have had no output since (health.go).
//
// An outputCopy is the copy of one node's output that the readers on a silo or client share. Its ready is closed at the
// first snapshot. Its local says that a local instance feeds it.
//
// All messages are one struct (message.go). A type named ask… is a request, answer… its reply, and tell… a notification.
// The flag that is called began or reset marks a change after which elements may be missing that nobody has removed,
// because an instance has started again.
//
// A history is a sequence of outputs that never goes back, such as those of one incarnation of an ingress. A position is a
// history (the field Ingress) with a number in it. Only positions in one history can be compared. Outputs of different
// histories are known to be equal if their frontiers have the same hash, which is that of the sources' states.
//
// A build has two hashes: Fingerprint, of the source code as written, and Code, which renaming does not change. Older
// generated code has no Code. Two builds are compared by Code if both have one, and else by Fingerprint.
//
// A node with pages (flow.OrderBy) sorts the rows of each key, which are a group. Readers query it page by page. It runs
// without a subscriber, unless Config.OnDemand says otherwise.
//
// A wire.Failing remembers since when some work has failed at each try, for the silo's status.
//
// The periods in timing (peers.go) are:
//
//	tick      100 ms     between two passes of Host.tick
//	beat      500 ms     between heartbeats
//	silence   2 s        without a message, after which a link subscribes again
//	backoff   2 s        the longest pause after failures
//	request   10 s       bounds a request
//	expire    10 s       after which silent subscribers are forgotten, and idle instances end
//	run       1 minute   bounds a run of a process
//
// # Reasons
//
// Each operator has a mailbox of protoactor-go: five operators took 1.0 to 1.2 ms with mailboxes, and 1.3 ms without.
// Variables share one mailbox for each sending silo. To start an actor costs as much as a silo spends on a whole write,
// and one message and one fsync serve many variables.
//
// Members do not announce their operators, so the membership does not limit how many there are (placement.go).
//
// The source of an index reads the writes that its silo's replica of the ledger applies (index.go).
//
// # Locks
//
// Locks are taken in this order: link.mu or Copies.mu; then operatorInstance.mu or outputCopy.switching; then
// outputCopy.mu. Host.mu, scheduler.mu and the locks of queues are held only to use their own maps. Transport.NotifyAt is
// called under operatorInstance.mu, so that messages leave in order. It must not call back.
package host
