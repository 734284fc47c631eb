// Package silos simulates erasures and logins on a few whole silos, which run nothing else. It checks what no model can show:
// the bytes in Raft's logs, in snapshots and in databases, and the steps of an erasure, which use nearly every part of a silo.
//
//   - A region (region.go) is one cluster. A node (node.go) has a disk, and runs one process after another.
//   - links.go is the network between the regions, and topology.go links, adds and restores regions.
//   - A person (person.go) signs in, and stores secrets under a principal (secret.go).
//   - An erasure (erasure.go) does what the manual asks of an administrator, with the commands in commands.go.
//   - Faults (faults.go) begin at the steps of an erasure, and not at random times.
//
// world.go has the course of a seed. The checkers are in check_logins.go and check_data.go.
//
// The lock world.mu guards what the simulation has recorded of people and erasures. Nobody calls a silo while holding it.
package silos
