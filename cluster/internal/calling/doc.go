// Package calling implements the rules that every caller follows, whether it is a silo, a client on the silos' port or a
// WebSocket client: which calls are retried, how one-way calls are queued, and how observers are called. It is independent of the
// transport.
//
// A call runs at most once. An attempt that certainly did not run is retried. An attempt that may have run ends the call with
// wire.ErrUnknown, unless [Repeats] allows another attempt. The error of a later attempt never hides that an earlier one may have
// run: see [Earlier.Judge].
//
// # Terms
//
//   - A node is a silo or a client. A session is a client's WebSocket connection to a silo.
//   - A call is lost if it ended without an answer, so that its transaction cannot commit.
//   - wire.Traits are the directives of the called method, such as ReadOnly, Idempotent and OneWay (the caller does not wait for
//     the result).
//   - A wire.CallError is a failure of the call itself. Any other error was returned by the method.
//   - An observer is an object on a node that receives one-way calls. A wire.Told is one such call, and a wire.Hear is the
//     function that executes it.
//   - An id (wire.BlockID) identifies a call or a transaction, so that the ledger can report its outcome. It consists of a client
//     number, which the ledger has assigned to the node, and a sequence number. A [Series] generates ids.
//   - An id is acknowledged (see IDs.Answer) once its outcome will no longer be queried. The ledger may then forget it.
//   - An [Outbox] tracks a node's one-way calls that are in flight. A [Backlog] is the queue of calls for one observer.
package calling
