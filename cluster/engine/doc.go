// Package engine, which is internal, serves the code of a silo or a client that runs outside any grain: its calls, its
// variables, what it follows and the atomic blocks that it begins. Silos and clients have one [Engine] each, behind a
// [Door] that closes when they stop.
// It is an engine, and not for applications: see docs/stability.md.
//
// Packages cluster and cluster/silo fill in the Engine's parts. Generated code and the packages for applications call the Door
// as a wire.Engine. The Door passes each call on to the Engine, and the Engine to the part that does the work. The Engine
// itself gives calls their ids, and makes the reads and changes of variables inside an atomic block a part of that block.
//
// # Terms
//
//   - door: the [Door], which refuses calls before the node serves and after it has stopped.
//   - branch: the attempt of an atomic block that a context is inside of, a link.Branch.
//   - check: a read of a variable that must still hold when the block commits.
//   - copy: the state of a variable that a read-only block keeps at its coordinator, see link.Copies.
//   - root: the id of a call from outside any grain, by which its outcome can be asked for.
package engine
