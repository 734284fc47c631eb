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
// # Clients by WebSocket
//
// Atomic blocks still run on the client. [Client.Audit] and [Inspect] return an error, and [Client.Membership] is
// empty. If the connection drops silently, its session ends within 10 seconds. The client then tries its URLs in turn,
// with a backoff of at most 0.5 seconds during the first five minutes, and of up to 15 seconds after hours. A state or
// a list of keys is sent as one message, of at most 256 MiB. docs/deploy.md explains what happens to calls that were in
// flight.
//
// # Administration
//
// [Operate] returns an [Operator], which does what siloctl does: it drains and removes silos, and takes backups.
// [Operator.Data] shows, corrects and erases stored values, and [Operator.Feed] follows their changes.
package cluster

// For maintainers. The package has two halves, which share seeds.go.
//
// A Client is put together in client.go, or in websocket.go. Its engines are in other packages. membership.go keeps its
// copy of the membership fresh, and past.go notices a cluster that has gone back in time.
//
// An Operator has only a node and the seeds, and begins most orders with an inspection (inspect.go and inspect_*.go;
// diagnose.go words the problems). admin*.go has the orders about silos and backups, and data*.go those about stored
// values. The messages are in packages link and cluster/internal/records.
//
// # What several files share
//
//   - A Client's state is a connected (client.go). Its views holds the newest membership, life ends with Close, and loops
//     counts its goroutines. A client by WebSocket has remote in place of node. An idle.Clock, or views.Lull, suspends
//     periodic work while a test lets time pass.
//   - An inspection (inspect.go) has, by address, the silos' raw answers (reports), when those arrived (heard), and why
//     others are missing (silent). The parts in inspect_*.go and region.go add to a Report that already has its Silos.
//   - In a SiloReport, State is the silo's in the membership: joining, active (stateUp), leaving, dead, or absent for a
//     store that only the logs have. Silent is why it did not answer, and is empty if it did. Log says whether its store
//     votes in the membership log.
//   - A silo answers an order with link.AdminOK, with a final refusal, or with link.AdminLater. After the last, most orders
//     are repeated every 200 ms (orderEvery) for 10 seconds (notNowLimit), and then fail with ErrNotNow.
//   - Data.ask (data.go) sends a records.Request to one silo after the other, until one answers.
//   - A client gets its membership from one silo, and searches in parallel for another if that one fails (search.go).
//   - askAny (seeds.go) tries several addresses. It returns nil if one has succeeded, and else the errors by address.
//
// # Terms
//
//   - silo: a server process. It hosts grains (virtual actors) and variables (CRDTs), each named by a kind and a key.
//   - slot: one of 4,096 parts of the key space of grains. A silo serves its slots only while it has a lease.
//   - membership log, ledger: the two sorts of Raft log. The first decides which silos there are. A ledger decides atomic
//     blocks (transactions), and keeps the states of grains. Ledger 0 is on all silos, and there may be further ones.
//   - provider: where states are kept, if not in a ledger.
//   - region: a cluster that is linked with others. They share the global variables.
//   - view, in unexported names: a version of the membership, a view.Table.
//   - store: a silo's data directory, whose id names the silo.
//   - seed: the address of a silo, from Config.Silos.
//   - Operator: the Go type by which an administrator gives orders. An order is one command, such as drain or erase.
//   - inspection: one round of asking all silos for their reports. A silo that does not answer is silent.
//   - foreign: an actor.Foreign, the error for a node that is not of this cluster or does not accept this one.
//   - problem, warning, trouble: what makes a cluster unhealthy; what will, or what a report lacks; background work that fails.
//   - door: the engine.Door, through which the application's code reaches a client's engines. It is barred while the client
//     refuses everything with ErrOtherCluster.
//   - past, mark: the states of the cluster that a client has seen, and the name of one such state.
//   - capture, pull: what a silo keeps for a backup at one position of the ledger, and the fetching of that in chunks.
