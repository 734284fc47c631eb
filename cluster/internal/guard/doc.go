// Package guard evaluates a silo's rules and hooks for the requests of clients and devices, and serves the reads of variables
// that the rules and hooks make. Package silo creates one [Guard] for each incarnation, and uses its [Guard.Hooks] in place of
// the application's hooks.
//
// A hook reads from the nearest replica. For 10 to 20 seconds after its session has changed a variable, it reads that variable
// from all replicas. These variables are tracked in a 64-bit set. If a hook refuses a request after it has read a variable, the
// silo reads the ledger's position and calls the hook again, with reads from all replicas.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The hooks are the application's functions Authorize and AuthorizeRead. Rules are evaluated before them.
//   - A wire.Asked is the context of one decision. It holds the details of the request, and records what the decision has used.
//     Its flag Doubt is set once the decision has read from a replica, which may be stale.
//   - A fresh read reflects everything that was committed. If a fresh read was not possible, the decision may be stale. Its
//     refusal then says "try again", and is not final.
//   - A range is the keys of a family that begin with a prefix. A room is a presence room (package presence).
//   - A session is the connection of one client or device to a silo. A group is a device's atomic group of changes.
//   - A grant is the permission that a device presents to its friends. Friends are devices of other principals, with which it
//     exchanges changes directly.
//
// # The fields of wire.Asked that matter here
//
//   - Place is the engine through which the decision reads. Each read from a replica sets Doubt, because the replica may lag.
//   - Judged means that the rules have already allowed each part of the transaction, so only the hooks are called.
//   - Early means that the body of the request has not arrived yet, so only the rules are evaluated.
//   - Written holds the variables that the session has changed recently.
//   - Before returns the earlier operations of the same transaction on a variable. Reads is called for each variable that is
//     read.
//   - Admits returns the reason why replicas would refuse an operation of a device.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package guard
