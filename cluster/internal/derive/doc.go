// Package derive is what a device computes itself: views of the variables that it holds, and processes for the keys that it holds.
//
// Package edge makes a [Host] for each edge node, and tells it of each change. Package mesh makes one for views alone. "The node"
// is that edge node or mesh node. A parameter called node is the name of a view, which is a node of a dataflow graph.
//
// # Views
//
// A view whose sources are all single variables that the node holds is computed here. Any other is followed from a silo. Views
// have no goroutine: whoever reads or watches one brings it up to date. Nodes of a mesh compute their views here too, also those
// of families: see [NewViews].
//
// A reader may ask for a local view instead: see [Host.FollowLocal]. That is computed from whichever variables the node holds, also
// of families. It shares nothing with the view of the same name that other readers get.
//
// # Processes
//
// One goroutine runs all processes. While the node is settled, the silos' own run counts. A run here is then dry: its reads make
// the node hold what the process needs, and its writes are discarded. Otherwise its writes go to the node's overlays. These are
// dropped a little after the node has settled, when the silos' result has arrived.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The node is settled while it is online and no change of its own waits for the silos.
//   - A job is one key of a process, and a run is one call of the process's function for that key. A turn is the wire.Engine
//     that a run gets.
//   - An overlay is a layer over a variable that is in memory only, and is never handed in.
//   - A round runs the jobs of one process whose views have changed. Rounds begin only while the node is not settled, and at
//     most once in the process's Round.
//   - A network is the operators of one view with their state. A feed turns the deltas of a variable into batches for them.
//   - Novelties (wire.Tail) are the deltas that a variable has got after a position.
//   - A wire.Tail is both that position and the output of Pull, which sets its Novelties or its Reset.
//   - A batch is an encoded list of elements with weights: positive for those that come, negative for those that go. A copy
//     (wire.Materialized) is the present elements of a view. Applying a batch to it gives those that are born and have died.
//   - A group of a view is its rows with one key, as opposed to a device's group of changes.
//   - A frontier says which updates a copy has. Only frontiers with the same Ingress can be compared. So a view that is
//     computed here draws a random Ingress whenever it starts from scratch.
//   - The record (package record) is a hidden family in which the silos list the elements that each job has assigned to sets.
//   - A shared value is computed from views once, and then used by all jobs of a process until a round renews it.
//   - The depth of a run is the length of the chain of runs whose writes have led to it. It is 0 if anything else has.
//
// # Where a job waits
//
//   - In scheduler.queue, to run next.
//   - In process.dirty, for the next round, after a view that it has read has changed.
//   - In scheduler.optional, after a change of a variable that only matters to its writes. scheduler.next queues the job if the
//     node is not settled, and otherwise only marks it stale.
//   - In scheduler.paused, until job.resting, after a failure.
//
// A job is stale if its overlays may lack what it would write, as after a dry run. The first round after the node has stopped
// being settled runs the stale jobs. A job is lacking if its last run could not read something. That is not reported, and the
// job runs again when something that it has tried to read changes, or the node settles.
//
// # Locks
//
// In the order in which they may be taken: view.mu, localView.mu or scheduler.writing, the node's own lock, Host.mu or scheduler.mu.
// Nobody calls the node under the last two.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package derive
