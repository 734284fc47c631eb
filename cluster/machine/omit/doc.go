// Package omit searches for the smallest set of lost messages that breaks a protocol in the simulator.
//
// It follows lineage-driven fault injection (Alvaro, Rosen and Hellerstein, SIGMOD 2015). A scenario runs once and
// passes. The search asks which messages the good outcome depended on, and runs the scenario again without one of them.
// If that run passes too, the protocol has found another way, and the search also drops a message from that other path.
// It tries all sets of one message, then those of two, and so on.
//
// The search runs each hypothesis, and uses no solver, because an omission changes which messages follow. It learns
// lineage from the simulator's history, so protocols need no change.
//
// # Lineage
//
// A scenario names its good outcomes with [Run.Reached]: "this node now has x". The lineage of an outcome is:
//
//   - the chain of its causes: the message that arrived, the event that sent it, the event that set that timer, and so on;
//   - for each message on that chain, the lineage of the same fact at its sender, if the sender had the fact;
//   - for each message on that chain that a timer sent, the last message that its sender had received from its receiver.
//
// The messages of a set all come from the lineages of one outcome: each omission is an attempt to prevent that outcome.
//
// Lineage does not see dependencies on state that a node merely remembers, such as the result of a handshake long ago.
// [Options.Wide] takes every message that happened before any outcome, and combines them freely. That leaves out only the
// messages that cannot have influenced an outcome, and costs many more runs.
//
// # Replay
//
// A message is identified by its link, its type, and its sequence number among the messages with that link and type:
// n1>n2/batch/3. A seed and a set of names determine a run. [Check] prints the command that repeats a failing run, with
// SIM_SEED and OMIT.
package omit

// For maintainers: Scenario.play creates one Run, which drops the messages in Run.set (run.go). Run.history is the simulator's
// record of that run. Events and messages are identified by their indexes in the history, and sim.None means "no index".
//
//   - An event has its Node, the event that was its Cause, and the Message that arrived, which is None for a timer or a write.
//   - A message has By, the event that sent it, and Past, the number of events that had begun when it was sent.
//   - An outcome is a fact at a node. Run.reached maps it to the event that caused it, and to the number of events that had begun
//     by then. Run.order lists the outcomes in the order in which they were reached.
//   - Run.omittable records for each message whether it was sent while the run was lossy. Only such a message can be omitted.
//   - A hypothesis is a set of messages to omit, with the outcomes that this is meant to prevent.
