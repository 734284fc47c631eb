// Package protocol, which is internal, defines the messages between the engine of package remote and package gateway. They are
// protobuf. Their codecs (format_gen.go) are generated from the pb tags, and call handwritten helpers for a few fields. Decoded
// bytes alias their message. It builds for the browser.
// It is an engine, and not for applications: see docs/stability.md.
//
// No message can name a principal, a calling grain or a transaction of another session. The silo adds that information itself.
//
// # Terms
//
//   - A client number is assigned by the ledger. The id of each of the client's calls and transactions consists of that number
//     and a sequence number.
//   - An attempt is one execution of a transaction's function.
//   - A partial read (wire.Question) is a read that a replica answers without sending the whole state.
//   - A wire.Tail is a watcher's cursor, Trail and Number, in the novelties of a variable, which are the new parts of
//     its deltas.
//   - A wire.Stamp is an entry of a session token. It identifies one state of a variable at one replica.
//   - A service (session.Service) names the handler that a request is for.
//   - An observer is a callback of a client that grains can call. A wire.Told is one call of an observer.
//   - A write with an id (Request.Once) takes effect only once, even if it is retried.
package protocol
