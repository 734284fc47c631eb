// Package dataflow provides derived state: views, which are materialized views that incremental operators compute from
// variables, and processes, which compute what operators cannot.
//
//	var Likes = flow.CountBy("likes", flow.Each(Favorites), func(e flow.Entry[UserID, WineID]) WineID { return e.Value })
//
//	likes, err := dataflow.On(c, Likes).All(ctx)
//
// Graphs are declared with package flow. Each operator is placed on a silo by the hash of its name. When a variable
// changes, only the difference travels through the graph. If an operator's silo dies, the operator restarts on another
// silo and recomputes its state from the variables, and its readers receive the difference.
//
// # Views
//
// A silo or client that reads an operator's output keeps a copy that is updated continuously, so all reads after the first are
// local. A view lags behind its variables by the message latency. Its frontier records which updates it includes.
//
// If all sources of a view are on every silo (variable.Everywhere), a reader that is cut off from the operators lets a silo on
// its own side of the partition compute the view. [In] reads sorted pages from an operator, without a copy.
//
// At the place that edge.Node.Local returns, a device computes views and pages itself, from the variables that it holds.
//
// # Processes
//
// A process is a function that reads variables and views, and writes variables. It runs on one silo at a time, and
// again whenever something that it has read changes: immediately for a variable, and in the next round for a view (see [Round]).
// When it assigns a value, only the difference from its previous output is written. [Invariant], [Trigger], [Bind] and [Move]
// declare processes, too.
//
// The reads of [Process], [ForEach] and [Bind] are inflationary (monotonic), as in Lasp: no run sees an older variable, list of
// keys or view than an earlier run for the same key. When a process's key moves, its new silo first catches up with all replicas
// that are up, and the replicas refuse further writes of the former silo. A process also waits for a view whose operator has
// restarted, until the operator has caught up with its sources. After 30 seconds it no longer waits for every silo, so that one
// broken link does not stop it. An input can therefore only regress if a write was solely on silos that are down or cut off. All
// this requires that no silo runs release 0.5.
//
// The actions of triggers and invariants read as a grain does. Their writes, too, are refused once their key has moved to another
// silo.
//
// Two inputs of a run are not read at one moment, so a run may see part of a transaction. A later run sees the rest.
//
// A silo subscribes to (keeps an up-to-date copy of) only the variables of the keys for which it runs a process. If a process
// reads a key other than its own, the silo subscribes to that whole family.
//
// # Partitions
//
// A reader that is cut off from an operator keeps its last copy. If all sources of the view are variable.Everywhere or
// indexes, the reader sees the writes of its own side after about four seconds. A silo computes the view itself, and
// a client uses any silo that it reaches. Pages always wait for their operator.
//
// After the partition, the view is updated by its usual operator again, starting at a moment when both operators have the same
// inputs. So a Watch sees nothing twice. Under constant writes that can take a long time. A write that had reached the view but
// not the reader's side is missing until the partition ends, and Change.Reset marks that.
//
// A source starts with all the data that the running silos have. If all replicas of some variables may be down, its views lack
// those variables, and readers see the rest. For a process, reading such a view or listing such a family is an error, so its
// outputs keep their last values. Processes and [Bind] wait until the silos are back or removed, which Config.Forget does after
// an hour. A silo that has started after those silos died takes into account only dead silos that are still Raft voters, unless
// the variables have one replica.
//
// # Upgrades
//
// An operator is identified by its name and the fingerprint of its code, which is a hash of its functions and all that they call,
// the types of its elements, and everything upstream. Renaming does not change the fingerprint if fields keep their numbers,
// unless a function can see the names: see the section Graphs of command grainc. A new field in a variable's elements changes all
// views of that variable.
//
// During a rolling upgrade, each reader subscribes to the views of its own build, wherever it is connected. Operators that
// are identical in both builds run once. The others run once for each build, on silos that have it, and end about ten
// seconds after their last reader. A process, and a Bind, reads the views of its silo's build.
//
// When no silo has a reader's build, the views that have changed fail with a [*BuildError], and so do their watches and
// pages. They resume when such a silo starts, on a device within 30 seconds. An offline device shows its last copy. An
// upgraded device drops the copies that different code computed.
//
// # Indexes of states at a provider
//
// An index (//grain:indexed) is a source with one row for each grain that has stored a certain state. The ledger keeps a copy of
// each indexed grains.State that is at a provider, and the index reads those copies. A copy is deleted when its state is cleared
// or erased. The silos delete all copies when a build drops the index.
//
//   - A save costs two more writes of the ledger, and fails if either does. The provider may still have stored the value. A
//     stored page costs one more request to ledger 0.
//   - If a save fails or its silo dies, the row stays as it was. About a second after the grain has a silo and is free to run a
//     turn, the row shows what the provider has.
//   - The silos read all values of the provider once. They do so again after a restore of the cluster, and when they notice that
//     the provider has reverted to an earlier state. Meanwhile pages wait, and views are not updated.
//   - Reading a value needs a turn of its grain. If a grain hangs or cannot be loaded, the index continues without it after two
//     attempts of up to 10 seconds. Its row is stale or missing until it can be loaded, and siloctl status names the grain. The
//     index does wait for a provider whose Ping fails.
//   - Pages and views also wait while any silo hosts the kind without the index or without a provider, as during the deployment
//     that adds or drops either.
//   - Config.States decides which states get copies. If it names a provider for a kind whose states stay in the ledger, the
//     ledger has them twice. Give that kind state.Ledger with state.ByKind, or move it.
//   - If another program changes a value at the provider, the row changes when the grain is next loaded.
package dataflow

// For maintainers. This package declares processes and reads views. Package dataflow/host runs both on silos and clients, behind
// wire.Engine. Optional capabilities of an engine or a copy are found by type assertion.
//
//	view.go, group.go, page.go   read a view: all of it, the rows of one key, or a sorted page
//	process.go                   declares a process as a wire.ProcessKind
//	invariant.go, trigger.go     processes that run an action, and store what they have done through wire.Fenced
//	bind.go, move.go             processes that keep one variable in step with a view, or with another variable
//
// Terms:
//
//   - A node is a source or an operator of a graph (flow.Node). In "this node" and "on a node", it is a silo, a client or a
//     device.
//   - A run is one call of a process's function for one key. A Turn is where the run reads and writes.
//   - A silo owns a key while it runs the process for that key. It loses the key when the key's slot moves to another silo.
//   - A Rule is the declaration of a process. It has nothing to do with permissions.
//   - An action is the application's function that an invariant or a trigger calls.
//   - A threshold crossing, or crossing, is one occasion on which the variable of an invariant reaches its threshold.
//   - A record is what a process stores for one key, so that another silo can continue from there.
//   - A view is complete ("whole" in the names of exported methods) if no variable of its sources is unreachable.
//   - A novelty is the part of a delta that was new to a replica. To join a delta is to merge it into a state.
//
// What the files share:
//
//   - A wire.Engine is the implementation behind a Place: a silo, a client, a device, or the run of a process. Its Follow returns
//     this node's copy of a view, and waits for the first snapshot. Values in the context can narrow that call to one group, or
//     turn it into a query. Hosted looks up a kind by name, and the kind provides the codec.
//   - A group is the entries of a view that have one key.
//   - Rule.kind tells the host how to run a process. With Stays, one run lasts until the silo loses the process. With Acts, a run
//     has side effects outside of variables: its reads without a level show the silo's own copy, and a change of its inputs does
//     not shorten the backoff after a failure.
//   - On a silo, the engine of a Turn is a wire.Fenced. Load and Save read and replace the key's record. Finish is like Save, but
//     if it fails, the next Load on this silo repeats it. Caller returns an engine that can also call grains and begin
//     transactions, and whose reads do not make the process run again. Saves, calls and writes fail once the silo has lost the
//     key.
