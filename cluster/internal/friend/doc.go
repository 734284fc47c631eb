// Package friend implements the protocol by which devices of different principals exchange variables: its messages, the checks
// that devices and silos apply to them, and the silo's side. It performs no I/O. The device's side is in package device, and
// package cluster/edge/friends describes what applications can rely on.
//
// Package gateway creates a [Notary] for each request that a device sends to a silo. Devices and the Notary check signatures with
// a [Judge]. Package grant defines the certificates, the grants and the revocation list.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A friend is a device of another principal. The author of a change is the principal who made it. Any device may relay a
//     change to other devices, or push it to a silo.
//   - A change is one operation on a variable. Hooks are the application's functions that decide on permissions.
//   - A dot is an actor and a counter, and identifies one addition or write. An operation observes the dots that it removes or
//     replaces. The ledger renames each dot that it applies, and Receipt.Became translates to the ledger's names.
//   - A scope is a variable or a range. A range is the variables of a family whose keys have a given prefix. A grant lets a
//     principal read or write a scope.
//   - The revocation list (grant.Bulletin) is signed. A certificate or a grant carries the serial number that the list had when
//     it was signed, and a revocation invalidates those with a lower serial number. The authority is the cluster's signing key.
//   - An incarnation of a device (commit.Opening) begins when the device opens its database, and has a random id. A sequence is
//     the numbered changes of one incarnation to one variable. The ledger's receipt records how many of them it has processed,
//     that is, applied or refused.
//   - A [Unit] is one change or one group, signed as a whole. Its dependencies ([Need]) are the changes that must take effect
//     before it.
//   - A [Statement] is a silo's signature over a state of a variable and the receipts of the changes in that state. Its Ties
//     field lists the other variables that groups have changed together with this one.
//   - An [Alias] is a hash that stands for an incarnation, and a tag is a hash that stands for a variable.
//   - A blinded grant does not reveal the name of its scope. A [Veil] holds the hashes that let a device present such a grant.
//   - A restore epoch is a period in which the ledger has not been rolled back.
//   - The high-water marks of some data (device.Past) identify the states of a cluster from which that data is derived.
//   - A [Share] is a scope that a device exchanges with its friends. Its locator (Veil.Locator) identifies the scope without
//     naming it.
//   - A variable's base is its state as the silos have it, without the changes that devices have layered over it.
//   - A lineage (grant.Lineage) is a position of the ledger with the restore epochs that led to it. Its head is that position.
//
// # How it works
//
// Signatures are Ed25519. The cluster's key is derived from its id and a secret in the ledger.
//
//  1. A device signs a change or a group when it is about to send it to a friend. That [Unit] contains the certificate, the
//     grants, and its dependencies. Each variable has its own sequences, so changes that are not shared leave no gaps.
//  2. A friend's change is not in any log. It is a layer over the variable, under an [Alias]: a hash of its principal and of the
//     device's incarnation. So no device can impersonate another, and a base never waits for a friend.
//  3. The base of a shared variable advances only through a [Statement]. A silo signs the hash of a state together with the
//     receipts of all principals, both as of the same position of the ledger. To achieve that, it adds the deltas that the ledger
//     produced during the read. So a device knows which signed changes a state contains, even if it receives those changes later.
//  4. A statement lists the ledger's most recent restore epochs. From these, a device can determine offline whether two states
//     belong to the same history.
//  5. Before a change that has observed an alias is applied, it also gets the ledger's names for those dots. That happens on its
//     own device, from the statement, or on the silo if a friend pushes the change. The ledger ignores aliases, so a friend's
//     change that never arrives does not cause other changes to be refused.
//  6. The silo submits the same push that the author would, except that it records no refusals. The ledger has no special entry
//     type for friends.
//  7. A device presents its grants without their names: a hash keyed with the cluster's secret stands for each (see [Veil]). With
//     each grant it receives the hashes of that name and of its prefixes, so it recognises the grants that cover its own. A group
//     has a locator for each shared variable or range in which it depends on a change. Only a device with an overlapping grant
//     recognises that locator.
//  8. The ledger records which variables each group has changed, and a statement includes these records with their positions. A
//     device accepts, atomically, the largest set of a friend's statements that leaves no variable of such a group behind. It
//     stores the position of the last such group. The first copy of a variable must not be older than that position, and a peer
//     accepts the device's bases only if they cover everything that the peer holds.
//
// # Tests
//
// "make test-friends" simulates three principals with groups, revocations, crashes and one dishonest device. It also disables
// each check in turn, and requires the simulation to find a violation. Outside tests, Faults.Passes(check, ok) is just ok.
//
// make bench-edge ARGS="--only friends" compares signed changes with unsigned ones.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package friend
