// Package peering, which is internal, holds what silos and edge nodes exchange so that the devices of one principal can
// connect to each other: a [Ticket] to trust each other by, and [Signal]s to find each other. It builds for the
// browser.
// It is an engine, and not for applications: see docs/stability.md.
//
// A ticket names a principal, and no variables, because all devices of a principal have the same rights. Each device
// remembers which variables a silo has refused it, and asks no peer for those.
//
// All tickets of a principal end together. Its devices share their secrets, also those of earlier releases, so a lost
// device can pose as any. The ledger keeps a random epoch for each principal whose tickets have ended.
package peering
