// Package friend is the protocol by which devices of different principals exchange variables: its messages, the checks that
// devices and silos make of them, and the silo's side. It has no I/O. The device's side is in package device, and package
// cluster/edge/friends says what applications can rely on.
//
// Package gateway makes a [Notary] for each request that a device sends to a silo. Devices and the Notary check signatures with a
// [Judge]. Package grant has the certificates, the grants and the bulletin.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A friend is a device of another principal. The author of a change is the principal who has made it, and a carrier is a device
//     that passes it on or hands it in.
//   - A change is one operation on a variable. Hooks are the application's functions that decide on rights.
//   - A dot is an actor and a counter, and names one addition or write. An operation observes the dots that it removes or replaces.
//     The ledger gives each dot that it applies a name of its own, and Receipt.Became translates to those names.
//   - A scope is a variable, or a range: the variables of a family whose keys have a prefix. A grant lets a principal read or write
//     a scope. The bulletin is the signed list of revocations. A certificate or a grant has the serial that the bulletin had when
//     it was signed, and a revocation ends those with a lesser serial. The authority is the cluster's key.
//   - An opening is the random name of one incarnation of a device. A sequence is the numbered changes of one opening to one
//     variable. The ledger's receipt says how many of them it has counted, that is, applied or refused.
//   - A [Unit] is one change or one group, signed as a whole. Its needs are the changes that must take effect before it.
//   - A [Statement] is a silo's signature over a state of a variable and the receipts of the changes in it. Its ties name the
//     other variables that groups have changed together with this one.
//   - An [Alias] is a hash that stands for an opening, and a tag is a hash that stands for a variable.
//   - A [Veil] is the hashes that let a device show a grant without the name of its scope.
//   - An era is a period in which the ledger has not gone back in time. Marks name the states of a cluster that some data comes from.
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
// each check off, and requires a violation. Outside tests, Faults.Passes(check, ok) is just ok.
//
// make bench-edge ARGS="--only friends" measures signed changes beside unsigned ones.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package friend
