// Package guard asks a silo's rules and hooks about what clients and devices want, and serves the reads of variables that
// rules and hooks make. Package silo makes one [Guard] for each incarnation, and uses its [Guard.Hooks] in place of the
// application's.
//
// A hook reads at the nearest replica. For 10 to 20 seconds after its session has changed a variable, it asks all
// replicas about that one. A set of 64 bits names these variables. If a hook refuses after it has read a variable, the
// silo reads the ledger's position and asks the hook again, with reads at all replicas.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The hooks are the application's functions Authorize and AuthorizeRead. Rules are asked before them.
//   - A wire.Asked is the context of one decision. It has the details of the request, and records what the decision has used.
//   - A fresh read shows all that was committed. A decision is unsure if a fresh read was not possible. Its refusal then says
//     "try again", and is not final.
//   - A range is the keys of a family that begin with a prefix. A room is one of package presence.
//   - A grant is the right that a device shows to its friends: devices of other principals, with which it exchanges changes
//     directly.
//
// # The fields of wire.Asked that matter here
//
//   - Place is the engine through which the decision reads. Each read of a replica sets Doubt, because the replica may lag.
//   - Judged says that rules have allowed each part of the block already, so only hooks are asked.
//   - Early says that the body of the request has not come yet, so only rules are asked.
//   - Written has the variables that the session has changed lately.
//   - Before returns the earlier operations of the same block on a variable. Reads is told of each variable that is read.
//   - Admits says why replicas would refuse an operation of a device.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package guard
