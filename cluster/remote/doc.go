// Package remote, which is internal, maintains a session (package session) with a silo, and runs calls, transactions and
// operations on variables through it. Clients without a listening port and edge nodes are built on it. It builds for the browser.
// It is an engine, and not for applications: see docs/stability.md.
//
// Packages cluster and edge call [Keep]. The [Link] that it returns dials, performs the handshake, and reconnects whenever its
// session ends (link.go). Its engine turns each call, transaction, read and write into a request of package protocol.
// gateway.Clients serves these requests at the silo.
//
// # Terms
//
//   - The link lasts until Close. A siloSession is one of its sessions. In a round, the link tries each URL once.
//   - A session counts each request as in flight from beginRequest to endRequest. A silo that shuts down waits for the requests in
//     flight. A repeatable request can safely be sent twice, so the silo does not wait for it.
//   - The error of a request shows whether it has run: wire.ErrNotExecuted means that it has not, and wire.ErrUnknown that it may
//     have.
//   - A refusal here is a silo's rejection of a session ([Refused]), not of a device's change. It is permanent if retrying does
//     not help until somebody fixes the cause.
//   - An id identifies a call or a transaction, so that its outcome can be queried. See calling.Series.
//   - An attempt is one execution of a transaction's function.
//   - An observer is a callback of this node that grains can call. A proxy is an observer at the silo that forwards its calls to
//     an observer of this node.
//   - The engine is the link's wire.Engine, through which generated code makes calls, transactions, reads and writes.
//   - This node is the client or device in which the package runs.
//   - Each call and transaction tells the silo up to which id nobody will query outcomes any more (Request.Answered),
//     so that the ledger can forget their outcomes.
//   - [Link.Barred] reports that the silos at the link's URLs belong to a different cluster than the one that this node knows.
//     While they do, the link fails all requests.
//
// A request has two kinds of error. The error result of siloSession.request comes from the session: no reply has arrived, and
// only the error itself shows whether the request has run. Reply.Error is the silo's answer.
package remote
