// Package peering, which is internal, defines what silos and edge nodes exchange so that the devices of one principal can connect
// to each other: a [Ticket] with which they authenticate each other, and [Signal]s with which they find each other. It builds for
// the browser.
// It is an engine, and not for applications: see docs/stability.md.
//
// A ticket names a principal, and no variables, because all devices of a principal have the same rights. Each device remembers
// which variables a silo has refused it, and does not request those from peers.
//
// All tickets of a principal are revoked together. Its devices share their secrets, including devices with earlier releases, so a
// lost device can pose as any other. The ledger keeps a random value, called its epoch, for each principal whose tickets were
// revoked.
package peering
