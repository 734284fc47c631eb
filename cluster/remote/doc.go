// Package remote, which is internal, keeps a session (package session) with a silo, and makes calls, atomic blocks and
// operations on variables through it. It is what clients without a listening port and edge nodes are made of. It builds
// for the browser.
// It is an engine, and not for applications: see docs/stability.md.
//
// Packages cluster and edge call [Keep]. The [Link] that it returns dials, greets, and connects again whenever its session ends
// (link.go). Its engine turns each call, block, read and write into a request of package protocol. gateway.Clients serves
// these at the silo.
//
// # Terms
//
//   - The link lasts until Close. A siloSession is one of its sessions. A round tries each URL once.
//   - A request enters a session before it is sent, and exits afterwards. A silo that stops waits for the requests that have
//     entered. A harmless request can be sent twice, so nobody waits for it.
//   - A request's fate says whether it has run: wire.ErrNotExecuted says that it has not, and wire.ErrUnknown that it may have.
//   - A refusal is lasting if trying again does not help until somebody changes something.
//   - An id names a call or a block, so that its outcome can be asked for. See calling.Series.
//   - An attempt is one execution of a block's function.
//   - A proxy is an observer at the silo that forwards its calls to an observer of this node.
//   - This node is the client or device in which the package runs.
//   - An id is answered when nobody will ask for its outcome any more. Each call and block tells the silo up to which id all are
//     answered (Request.Answered), so that the ledger can forget their outcomes.
//   - The link is barred while the silos at its URLs are of another cluster than the one that this node knows.
//
// A request has two kinds of error. The error of ask is the session's: no reply has come, and only the error's fate says whether
// the request has run. Reply.Error is the silo's answer.
package remote
