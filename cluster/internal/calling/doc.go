// Package calling has the rules that every caller follows, be it a silo, a client by port or a client by WebSocket:
// which calls are sent again, how one-way calls wait, and how observers are called. It knows no transport.
//
// A call runs at most once. A try that surely did not run is sent again. A try that may have run ends the call with
// wire.ErrUnknown, unless [Repeats] allows another. No later try hides it: see [Earlier.Judge].
//
// # Terms
//
//   - A node is a silo or a client. A try is one sending of a call.
//   - wire.Traits are the directives of the called method, such as ReadOnly, Idempotent and OneWay (nobody waits for the
//     result).
//   - A wire.CallError is a failure of the call itself. Any other error is one that the method has returned.
//   - An observer is an object of a node that others call one-way. A wire.Told is one such call, and a wire.Hear makes it.
//   - An id (wire.BlockID) names a call or a block, so that the ledger can tell its outcome. It is a number that the ledger
//     has given to the node, and a count. A [Series] makes ids.
//   - An id is answered when nobody will ask for its outcome any more. The ledger may then forget it.
//   - An [Outbox] has the one-way calls of a node that are on their way. A [Backlog] has the calls that wait for one observer.
package calling
