// Package protocol, which is internal, holds the messages between the engine of package remote and package gateway:
// protobuf, encoded by hand. Decoded bytes alias their message. It builds for the browser.
// It is an engine, and not for applications: see docs/stability.md.
//
// No message can name a principal, a calling grain or a block of another session. The silo adds what it knows of those.
//
// # Terms
//
//   - A client's number comes from the ledger. The ids of its calls and blocks are that number and a sequence number.
//   - An attempt is one execution of a block's function.
//   - A question (wire.Question) is a read that a replica answers without sending the whole state.
//   - A tail (wire.Tail) is a watcher's position, Trail and Number, in the novelties of a variable: the new parts of its deltas.
//   - A stamp (wire.Stamp) is a part of a session token.
package protocol
