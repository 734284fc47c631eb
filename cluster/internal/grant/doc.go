// Package grant defines what silos sign so that the devices of different principals can verify each other offline: certificates,
// grants and the revocation list. It imports no cryptography, so a web page that does not use friends links none. The
// cryptography is in package signing.
//
// A [Certificate] binds a device's key to a principal. A [Grant] lets a principal read or write a [Scope]. The revocation list
// ([Bulletin]) invalidates certificates and grants before they expire. All silos of a cluster sign with one key, which is called
// the authority. Package friend issues and checks these messages, and a device authenticates itself on a connection with its
// [Credentials].
//
// A silo is a server of the cluster, and a principal is a user. A friend is a device of another principal. A variable has a kind
// and a key, and a family is the variables of one kind. The ledger is the cluster's Raft log, and a position is an index into
// that log. The ledger is rolled back when the cluster is restored from a backup.
//
// A signed message is its body followed by a signature of [SignatureSize] bytes. Times are nanoseconds since 1970.
package grant
