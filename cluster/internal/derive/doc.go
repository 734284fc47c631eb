// Package derive implements the dataflow that a device computes locally: views of the variables that it holds, and processes for
// the keys that it holds.
//
// Package edge creates a [Host] for each edge node, and notifies it of each change. Package mesh creates a Host that only
// computes views. "The node" is that edge node or mesh node.
//
// # Views
//
// A view is computed here if all its sources are single variables that the node holds. Any other view is followed from a silo.
// Views have no goroutine: the caller that reads or watches a view brings it up to date. Mesh nodes also compute their views
// here, including views of families: see [NewViews].
//
// A reader may ask for a local view instead: see [Host.FollowLocal]. A local view is computed from whichever variables the node
// holds, including members of families. It shares nothing with the view of the same name that other readers get.
//
// # Processes
//
// One goroutine runs all processes. While the node is synced, the silos' run of a process is authoritative, and the device only
// makes dry runs: their reads make the node hold what the process needs, and their writes are discarded. Otherwise the writes of
// a run go to the node's overlays. The overlays are dropped shortly after the node has become synced, when the silos' result has
// arrived.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The node is synced (Node.Settled) while it is online and none of its own changes is waiting for the silos.
//   - A single variable is a variable that is not a member of a family.
//   - To follow a view is to keep a copy of it that a silo computes and updates.
//   - A job is one key of a process, and a run is one call of the process's function for that key. A runEngine is the wire.Engine
//     behind the dataflow.Turn that a run receives.
//   - An overlay is an in-memory layer over a variable. It is never pushed to the silos.
//   - A round (see dataflow.Round) is one batch of reruns: those jobs of one process whose views have changed. Rounds begin only
//     while the node is not synced, and at most once per Round interval of the process.
//   - A network is the operators of one view, with their state. A feed converts the deltas of a variable into batches for them.
//   - Novelties are the deltas that a variable has received after a given position. A wire.Tail is both that position and the
//     output of Pull, which sets its Novelties or its Reset.
//   - A batch is an encoded list of elements with weights: positive for added elements, negative for removed ones.
//   - A copy (wire.Materialized) holds the current elements of a view. Applying a batch to it returns the elements that were
//     added and removed, which package follow calls Born and Died.
//   - A group of a view is its rows with one key, as opposed to a device's group of changes.
//   - A frontier identifies the updates that a copy contains. Only frontiers with the same Ingress can be compared, so a view
//     that is computed here draws a random Ingress whenever it starts from scratch.
//   - The output record (package record) is a hidden family in which the silos list the elements that each job has assigned to
//     sets.
//   - A shared value is computed from views once, and is then used by all jobs of a process until a round invalidates it.
//   - The depth of a run is the length of the chain of runs whose writes have triggered it. It is 0 if anything else triggered
//     the run.
//
// # Where a job waits
//
//   - In scheduler.queue, to run next.
//   - In process.dirty, for the next round, after a view that it has read has changed.
//   - In scheduler.runIfUnsynced, after a change of a variable that only matters to its writes. scheduler.next queues the job if the
//     node is not synced, and otherwise only marks it stale.
//   - In scheduler.backingOff, until job.retryAt, after a failure.
//
// A job is stale if its overlays may lack what it would write, for example after a dry run. The first round after the node
// becomes unsynced runs the stale jobs. A job has missing input if its last run could not read something. That is not reported
// as a failure. The job runs again when something that it tried to read changes, or when the node becomes synced.
//
// # Locks
//
// The lock order is: first view.mu, localView.mu or scheduler.writing; then the node's own lock; then Host.mu or scheduler.mu.
// The node is never called while Host.mu or scheduler.mu is held.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package derive
