// Package mesh runs variables, views, processes and invariants on many equal nodes, without silos, a leader or a
// quorum.
//
// A [Node] is a variable.Place, so declarations and handles are the same as on silos:
//
//	n, err := mesh.Open(ctx, mesh.Config{Name: "shop", Grains: shop.Grains(), Listen: "127.0.0.1:7101", Join: "127.0.0.1:7100"})
//	…
//	err = shop.Favorites.At(n, "alice").Add(ctx, "merlot")
//
// Reads and writes are local, and work without any neighbour. Nodes that are connected and have an [Interest] in a variable
// converge on it. A node's interest is the set of variables that it holds, and a period is Config.Period. A node is not a
// grains.Caller, so grain calls and transactions do not compile.
//
// Each process and each invariant runs at every node that declares it and holds the variables that it reads. Actions must
// therefore be idempotent, even when they are repeated much later. docs/mesh.md is the manual, and package meshtest simulates
// thousands of nodes.
//
// # Processes
//
// After Open and SetInterest, processes wait until the node has caught up. They wait at most five seconds without a
// neighbour, and 240 periods more with one. A process runs at most four times per period for one key.
//
// A process must compute the same result on all nodes, even across two builds. While inputs differ between nodes, an output may
// oscillate. A process that sets a register should read it first, and write only if the value differs. It then also corrects the
// writes of nodes with outdated inputs. Every node's writes are replicated, so in a large mesh give a process to only a few
// nodes.
//
// An invariant's action also runs again at a node that restarts without its store, or from an old copy. A node that has
// not received a raised threshold acts on the old one.
//
// If a process fails, panics or hangs, only its key waits. Its context ends after a minute. It is retried indefinitely,
// with a backoff of up to 30 seconds.
//
// # Forwarding and delivering
//
// A node stores only the variables in its interest. It forwards a variable if it lies between two nodes that want it,
// and keeps a copy in memory meanwhile. Changes are routed around nodes with a small interest, where the links allow
// it. Otherwise such nodes share that work. With overlay.ClientServer, let the servers hold everything, so that clients
// need not forward. Each interest is announced to all nodes up to the next one that holds everything.
//
// A stored variable is dormant while it is outside the interest, or the build lacks it. It becomes active when it is in the
// node's interest again.
//
// A node delivers each variable that leaves its interest: it keeps the variable in memory until a node that wants it
// has stored it, however long that takes. A receiver without a store confirms from memory. A delivery costs one request
// and a hash if both copies are equal, and otherwise the variable's size. With a store, the delivery resumes after a
// restart. A variable that the build lacks waits in the store for a build that has it.
//
// A node that ceases to forward a variable delivers it too, because its writer may have left. It stores that copy as a
// dormant variable if the delivery takes more than 64 periods, or at Close. Before that the copy is only in memory, and
// a crash loses it.
//
// [Node.Sync] waits for the deliveries that a connected node wants. In modes other than deltasync.Tree it waits for one attempt
// only.
//
// # Failures and changes
//
//   - If the disk is full or fails, writes in progress fail with grains.ErrUnknown, and later ones with
//     grains.ErrNotExecuted. The node continues to read and forward, and retries the store each period.
//   - If the disk stalls, writes, SetInterest and Prune wait until their contexts end, and may have taken effect. Other
//     nodes are not held up.
//   - Open refuses a damaged store. Start with an empty Dir.
//   - If a node gets another address or leaves permanently, the others need to do nothing.
//   - If a build adds a variable, old builds cannot forward it, and report that. It travels around them where the links
//     allow it, and reaches all after their upgrade.
//   - If a build changes a variable's type, Open refuses a store with the other type. Neighbours exchange all other
//     variables, and report why they cannot exchange this one.
//
// # Growth of the data
//
// Each incarnation of a node writes under a new replica id, because it cannot know whether its store is an old copy. It
// leaves an entry in each counter or set that it has added to: about 17 encoded bytes, and 24 bytes of memory in a
// counter. Even an emptied variable keeps these entries, until all nodes have pruned it. An incarnation that only reads
// leaves nothing. A register keeps only its last writer, and a write always replaces what its node has seen.
//
// The records of a variable take up to twice its size. Removed elements stay in them until they are rewritten.
//
// # How it works
//
// Each end of a link of a spanning tree announces which variables the nodes on its side want, and the link carries the variables
// that both sides want. When that set grows, the two ends compare the new part. Nothing else is kept about a neighbour, so there
// is no list of members to clean up. With HyParView, if the nodes' interests differ, the nodes that hold the same number of kinds
// completely (with all keys) also link to each other, as a group of the overlay.
//
//	cluster/internal/spanning     ordered channels over the overlay's links, the tree, and a compact encoding of counters
//	cluster/mesh/internal/spread  the state machine: routes by interest, sends deltas, compares hashes and digests
//	cluster/mesh/internal/seam    the interface to the network and the clock, real or simulated
//	cluster/internal/derive       computes views, as on devices
//	this package                  the store, watches and processes
//
// The simulator of the state machine checks each variable against the history of writes, under loss, partitions,
// crashes, old copies, and changing links and interests. The command make test-mesh runs 1,500 histories.
//
// # Reasons
//
// A mesh synchronises by batches over one spanning tree. The scenario with which the Lasp language was evaluated, at 1,024 nodes,
// requires 188.6 million transfers of a change to a node, and a traffic budget of 1 GB leaves 5.3 bytes for each. A broadcast for
// each change takes more. The cost is up to a period of delay at each hop.
//
// It routes by interest over that tree, and does not create an overlay group per interest, because prefixes overlap and each such
// group costs six links. The cost is that intermediate nodes must forward variables.
//
// It does not use package replica, which numbers and acknowledges each delta, and must know who shares a variable.
package mesh

// For maintainers.
//
// A Node (node.go) wraps one spread.Machine, which keeps the variables in memory and does no I/O. Each input takes Node.mu, calls
// the state machine, and applies the state machine's effects: frames go to the overlay, and changes go to the write buffer, the
// change logs, the views and the scheduler. Inputs are the reads and writes of handles (engine.go), the overlay's events, and a tick
// each period.
//
// # Steps of a delivery
//
// The sender's state machine keeps the variable in memory. The receiver's state machine joins the variable's state, and emits a
// receipt. The receiving node queues the receipt in writeBuffer.receipts, and flush confirms it only after the changes are in the
// store. The sender's state machine then reports the variable as delivered, and the write buffer records this, so that the next Open
// does not deliver it again. Machine.HandOver starts delivering the variables that the node has forwarded. Machine.Leave does the
// same for the variables that it has written or confirmed.
//
// # Processes
//
// A wire.ProcessKind describes each process. Its field Of names the family for each of whose keys the process runs, or is "" if
// it runs once. Round is the minimum interval between two runs that are caused by views. Stays means that a run continues until
// it fails or the node closes, and watches its inputs itself, as the run of dataflow.Bind does.
//
// # Terms
//
//   - A period is Config.Period, and a tick is the call that the node gets once per period.
//   - A node's environment (seam.World) is its network, clock and randomness: network.go, or package meshtest.
//   - A kind is a declared variable, family, view or process, known by its name. A scope is a set of variables.
//   - A novelty is the new part of a delta: the part that a state did not have before the join.
//   - A dormant variable is in the store, but outside the interest or unknown to this build.
//   - A receipt confirms a delivery.
//   - A barrier is a sequence number that the state machine passes when the node has caught up with its neighbours.
//   - A node holds a kind completely if its interest covers all keys of the kind.
//   - A change log has the recent novelties of one variable, for watches and views (changelog.go).
//   - A job is a process for one key. A run is one call of the process's function for that key.
//   - An invariant's record is opaque data in which it remembers its threshold crossings. The node stores one for each invariant
//     and key.
//   - A build is the set of kinds in Config.Grains. A schema describes the type of a kind, so that builds can be compared.
//   - A level is a consistency level. A mesh supports only the default, wire.One, which uses the local replica alone.
