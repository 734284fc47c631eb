// Package grant has what silos sign so that the devices of different principals can judge each other offline: certificates,
// grants and the bulletin of revocations. It imports no cryptography, so a page without friends links none. Package signing
// has that.
//
// A [Certificate] ties a device's key to a principal. A [Grant] lets a principal read or write a [Scope]. The [Bulletin] lists the
// revocations, which end both before they expire. All silos of a cluster sign with one key, which is called the authority. Package
// friend issues and checks these, and a device proves itself on a connection with its [Credentials].
//
// A silo is a server of the cluster, and a principal is a user. A friend is a device of another principal. A variable has a kind
// and a key, and a family is the variables of one kind. The ledger is the cluster's Raft log, and a position is an index of it.
// The ledger goes back in time when the cluster is restored from a backup.
//
// A signed message is its body followed by a signature of [SignatureSize] bytes. Times are nanoseconds since 1970.
package grant
