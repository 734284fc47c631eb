// Package guard asks a silo's rules and hooks about what clients and devices want, and is the place that they read at.
//
// A hook reads at the nearest replica. For 10 to 20 seconds after its session has changed a variable, it asks all
// replicas about that one. A set of 64 bits names these variables. If a hook refuses after it has read a variable, the
// silo reads the ledger's position and asks the hook again, with reads at all replicas.
package guard
