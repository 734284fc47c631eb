// Package cluster is for programs that use a cluster without hosting anything. [Connect] creates a client, through
// which you call grains, read and write variables, watch views, and begin transactions.
//
//	c, err := cluster.Connect(ctx, cluster.Config{Silos: "10.0.0.1:7000,10.0.0.2:7000", Grains: wine.Shared()})
//	order, err := wine.GetUser(c, "alice").Purchase(ctx, "100062")
//
// A client has a copy of the membership, so it directly calls the silo that hosts a grain. It coordinates the
// transactions that it begins. [Inspect] reports the state of a cluster, even if the cluster has no quorum.
//
// A client that silos cannot dial, behind NAT for example, connects to a URL instead: Silos: "wss://shop.example/edge".
// That silo then routes its calls and coordinates its transactions.
//
// # WebSocket clients
//
// Atomic blocks still run on the client. [Client.Audit] and [Inspect] return an error, and [Client.Membership] is
// empty. If the connection drops silently, its session ends within 10 seconds. The client then tries its URLs in turn,
// with a backoff of at most 0.5 seconds during the first five minutes, and of up to 15 seconds once the outage has lasted for
// hours. A state or a list of keys is sent as one message, of at most 256 MiB. docs/deploy.md explains what happens to calls that
// were in flight.
//
// # Administration
//
// [Operate] returns an [Operator], which does what siloctl does: it drains and removes silos, and takes backups. [Operator.Data]
// shows, corrects and erases stored values, and [Operator.Feed] follows their changes.
//
// # The folders under cluster
//
// For applications:
//
//	app        the entire main function of a server
//	discovery  finds the addresses through which clients and new silos reach a cluster
//	edge       runs an application on an offline-capable device; also friends, qr, store, worker
//	grpcapi    serves grains over gRPC, gRPC-Web and Connect
//	login      sign-in with OpenID Connect; logintest is a provider for tests
//	machine    protocols as state machines without I/O; sim and omit test them
//	mesh       variables and views on many equal nodes, without silos; meshtest simulates them
//	overlay    connects many nodes and broadcasts among them; also deltasync, host, overlaytest
//	silo       runs a server of a cluster
//	web        the TypeScript client, @martinelli/client
//
// Engines, which Martinelli's other packages share (see docs/stability.md):
//
//	backup     the on-disk format of a backup
//	charset    reads and writes text in UTF-8 or UTF-16, with any line endings
//	consensus  hosts one Raft log on each silo
//	device     the state machine of an edge node
//	disk       the file system on which a silo keeps its files
//	engine     serves the calls, variables and transactions of code outside any grain
//	gateway    the silo's side of sessions with WebSocket clients and edge nodes
//	internal   packages that only code under cluster can import
//	keymap     finds millions of values by their keys
//	keysort    sorts millions of values by their keys
//	link       routes calls to a grain's silo, and requests to a log's leader
//	live       the dashboard on which a silo shows its cluster
//	mirror     keeps copies of views over a session
//	reminder   runs the reminders and durable calls of grains
//	remote     makes calls, transactions and operations on variables over a session
//	replica    replicates variables between neighbours, and repairs differences
//	session    carries requests and notifications both ways over one connection
//	view       the membership: which silos exist, and which slots each may serve
//
// Tools:
//
//	siloctl    shows a cluster's state and data, changes its membership, and takes backups
//	sqlfeed    keeps a copy of a cluster's data in PostgreSQL, for SQL reports
package cluster

// For maintainers. The package has two halves, which share seeds.go.
//
// A Client is assembled in client.go, or in websocket.go. Its engines are in other packages. membership.go keeps its copy of the
// membership fresh, and rollback_detection.go notices a cluster that has been rolled back to an earlier state.
//
// An Operator has only a node and the seeds, and begins most commands with an inspection (inspect.go and inspect_*.go;
// inspect_diagnosis.go describes the problems that it finds). admin*.go has the commands for silos and backups, and data*.go the commands
// for stored values. The messages are in packages link and cluster/internal/records.
//
// # What several files share
//
//   - A Client's state is a clientState (client.go). Its field membership holds the newest membership, lifetime is a context that
//     ends with Close, and loops counts its goroutines. A WebSocket client has remote in place of node. An idle.Clock, such as
//     membership.Lull, suspends periodic work while a test skips time.
//   - An inspection (inspect.go) holds, by address, the silos' raw answers (reports), their arrival times (answeredAt), and the
//     reasons why other silos did not answer (unresponsive). The code in inspect_*.go and region.go adds to a Report that already
//     has its Silos.
//   - In a SiloReport, State is the silo's state in the membership: joining, active (stateUp), leaving, dead, or absent for a
//     store that is only in the logs. Silent is the reason why the silo did not answer, and is empty if it did. Log is its
//     store's role in the membership log: voter, non-voter or none.
//   - A silo answers a command with link.AdminOK, with a final refusal, or with link.AdminLater. After AdminLater, most commands
//     are retried every 200 ms (retryInterval) for 10 seconds (retryTimeLimit), and then fail with ErrNotNow.
//   - Data.ask (data.go) sends a records.Request to each silo in turn, until one answers.
//   - A client gets its membership from one silo, and searches in parallel for another if that one fails (membership_search.go).
//   - askAny (seeds.go) tries several addresses. It returns nil if one has succeeded, and otherwise the errors by address.
//
// # Terms
//
// docs/glossary.md defines the common terms. This package also uses these:
//   - membership log: the Raft log that decides which silos exist. The other Raft logs are the ledgers.
//   - view, in the names of packages view and link: a version of the membership, a view.Table.
//   - store: a silo's data directory, whose id identifies the silo.
//   - node: an actor.Node, the network endpoint of a client or an Operator. In a Flow, a node is a vertex of the dataflow graph.
//   - session: a WebSocket client's connection to a silo (package session).
//   - voter: a store that votes in a Raft log.
//   - handover: a leaving silo's transfer of its variables to the silos that stay.
//   - kind: one declared type of grain, or one declared variable, family or saga. Its schema describes what it stores.
//   - stored file: a file that the application keeps with package grains/files.
//   - observer: an object in a client that grains can call back.
//   - seed: the address of a silo, from Config.Silos.
//   - order, in exported names: an administrator's command, such as drain or erase.
//   - inspection: one round of asking all silos for their reports.
//   - foreign: an actor.Foreign, the error for a node that does not belong to this cluster or does not accept this node.
//   - problem, warning: in a Report, a problem makes the cluster unhealthy. A warning describes a future problem, something that
//     the report lacks, or a health warning ([Trouble]), which is failing background work.
//   - history marker: a device.Mark, which identifies one state of the cluster that a client has seen. A device.Past is a set of
//     them.
//   - capture: the phase of a backup in which all silos take a snapshot at one position of the ledger. The backup then pulls the
//     snapshots in chunks.
