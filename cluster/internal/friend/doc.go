// Package friend is the protocol by which devices of different principals exchange variables: its messages, the checks that
// devices and silos make of them, and the silo's side. It has no I/O. The device's side is in package device, and package
// cluster/edge/friends says what applications can rely on.
//
// # How it works
//
// Signatures are Ed25519. The cluster's key is derived from its id and a secret in the ledger. A variable's base is its state
// as the silos have it.
//
//  1. A device signs a change or a group when a friend is to get it. That [Unit] has the certificate, the grants, and the
//     changes that must take effect before it. Each variable has sequences of its own, so changes that are not shared leave no
//     gaps.
//  2. A friend's change is in no log. It is a layer over the variable, under an [Alias]: a hash of its principal and of the
//     device's incarnation. So nobody can take another's names, and no base waits for a friend.
//  3. The base of a shared variable moves only by a [Statement]. A silo signs the hash of a state with the receipts of all
//     principals, both as of one position of the ledger: it adds the deltas that the ledger has made while it read. So a device
//     knows which signed changes a state contains, also if it meets them later.
//  4. A statement has the last eras of the ledger. By these a device tells offline whether two states are of one history.
//  5. A change that has observed an alias gets the ledger's names too before it is applied: on its own device from the
//     statement, and at the silo if a friend hands it in. The ledger ignores aliases, so one that never arrives gets no change
//     refused.
//  6. The silo makes the hand-in that the author would make, without its refusals. The ledger has no entry of its own for
//     friends.
//  7. A device shows its grants without their names: a hash under the cluster's secret stands for each (see [Veil]). With each
//     grant it gets the hashes of that name and of its prefixes, so it recognises the grants that cover its own. A group has a
//     locator for each shared variable or range in which it needs a change. Only a device with an overlapping grant recognises
//     that locator.
//  8. The ledger notes which variables each group has changed, and a statement has these notes with their positions. A device
//     takes, in one step, the most statements of a friend that leave no variable of such a group behind. It stores the position
//     of the last such group. No first copy may be older, and a peer takes the device's bases only if they cover all that the
//     peer holds.
//
// # Tests
//
// "make test-friends" simulates three principals with groups, revocations, crashes and one dishonest device. It also switches
// each check off, and requires a violation. make bench-edge ARGS="--only friends" measures signed changes beside unsigned ones.
package friend
