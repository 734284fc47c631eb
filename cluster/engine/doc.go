// Package engine, which is internal, serves the code of a silo or a client that runs outside any grain: its calls, its reads and
// writes of variables, the views that it follows and the transactions that it begins. Each silo and client has one [Engine],
// behind an entry point, the [Door], that is closed when the silo or client stops.
// It is an engine, and not for applications: see docs/stability.md.
//
// Packages cluster and cluster/silo fill in the Engine's components. Generated code and the packages for applications call the
// Door as a wire.Engine. The Door forwards each call to the Engine, and the Engine forwards it to the component that does the
// work. The Engine itself gives calls their ids, and makes the reads and changes of variables inside an atomic block part of that
// transaction.
//
// # Terms
//
//   - A branch (link.Branch) is the attempt of a transaction that a context belongs to.
//   - A validated read (commit.Check) is a read of a variable that must still be current when the transaction commits.
//   - A copy is the state of a variable that a read-only transaction keeps at its coordinator; see link.Copies. The shared copies
//     of the Door are unrelated: they are the decoded states that queries share (package copies).
//   - A position is the index of an entry in the ledger.
//   - A partial read (wire.Question) is a read of a variable that a replica answers instead of sending the whole state.
//   - A call id identifies a call from outside any grain, so that its outcome can be queried.
package engine
