// Package trial runs one experiment: nodes of a mesh change variables at a steady rate, until a variable says that all have
// everything. [Run] runs the nodes in virtual time, where a setting always gives the same counts, or each as a process.
//
// integration/bench/experiments and bench scale call it.
//
// # Terms
//
//   - A run is one execution of a [Setting]. Its scenario says which variables there are, and how nodes update them.
//   - The convergence structure is the variable marks, by which the nodes find out that the run is over. Its value is a
//     [Roll], which has one mark for each node.
//   - A mark says that a node is finished (it has made its last update), or complete (it has the changes of all nodes).
//   - A reading is the figures that one node reports. The type census counts the changes in a node's variables for it.
//   - Entries are the rows of counters and the dots of sets that nodes send.
package trial
