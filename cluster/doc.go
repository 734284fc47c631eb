// Package cluster is for programs that use a cluster without hosting anything. [Connect] makes a client: a place from
// which grains are called, variables are read and written, views are followed, and atomic blocks are begun.
//
//	c, err := cluster.Connect(ctx, cluster.Config{Silos: "10.0.0.1:7000,10.0.0.2:7000", Grains: wine.Shared()})
//	order, err := wine.GetUser(c, "alice").Purchase(ctx, "100062")
//
// A client has a copy of the membership, and calls the silo that holds a grain directly. It coordinates the atomic
// blocks that are begun on it. [Inspect] reports the state of a cluster, even if it has no majority.
//
// A client that silos cannot dial, behind NAT for example, connects to a URL instead: Silos: "wss://shop.example/edge".
// That silo then routes its calls and coordinates its blocks.
//
// # Clients by WebSocket
//
// The functions of atomic blocks still run on the client. [Client.Audit] and [Inspect] return an error, and
// [Client.Membership] is empty. A link that is cut without notice ends its session within 10 seconds. The client then
// tries its URLs in turn. It pauses for at most 0.5 seconds in the first five minutes, and for up to 15 seconds after
// hours. A state or a list of keys is one message, of at most 256 MiB. docs/deploy.md says what becomes of the calls that
// were under way.
//
// # Administration
//
// [Operate] returns an [Operator], which does what siloctl does: it drains and removes silos, and takes backups.
// [Operator.Data] shows, corrects and erases stored values, and [Operator.Feed] follows their changes.
package cluster
