// Package state defines the storage providers in which silos keep what grains save: the values of [grains.State].
//
// A silo has one [Provider], its Config.States. By default that is the ledger, a replicated log: a value is on the disks of a
// majority of the silos when Save returns. Each silo keeps all values on its disk, with a cache in memory. Other providers keep
// them elsewhere. [ByKind] uses several, and [Move] moves the values from one to another.
//
// # Changing the provider
//
// Use [Move]. A kind that was first stored in the ledger stays there when States is set. A silo without a provider refuses a kind
// that was first stored at a provider. If one provider replaces another, grains find nothing there, and silos detect that only if
// the kind has been moved before.
//
// In NATS and PostgreSQL a new cluster needs an empty bucket or database, unless it is restored from a backup of the
// cluster that used it.
//
// # What a deletion leaves
//
// The ledger and the providers local, postgres and natskv keep no record of a cleared value, nor of a grain that has never saved.
// Logs, caches and database files can contain a key or a value until newer data overwrites it. There are also these exceptions:
//
//   - A NATS bucket keeps the key until its LimitMarkerTTL has passed, and forever without one.
//   - [Memory] keeps the key forever. So does PostgreSQL, if the role lacks the DELETE privilege.
//   - An empty record that an earlier release has left stays until the value is stored and deleted again. Some stay forever in
//     PostgreSQL and NATS: see CHANGELOG.md.
//   - With several ledgers, a ledger's leader has the key of a state with //grain:indexed in memory for about two more minutes,
//     if the silo that runs the index still receives changes from that leader.
//
// # Writing a provider
//
// A Provider has two methods. Test it with Run and RunLate of package grains/statetest. Fencing is what makes a
// provider safe. Two silos may briefly both believe that they own the same grain, if one was paused and wakes up after
// the grain has moved. Each grain has an [Owner], whose fencing Token increases whenever the owner may have changed.
// Load records the token, and from then on no owner with a smaller token can save.
//
// With storage that offers only compare-and-swap, write the token into each of the grain's records in Load. That
// changes their versions, so a delayed save of an earlier owner no longer finds the version that it expects.
//
// A provider should also be a [Lister]. Silos then convert and move the values of grains that nobody calls. Otherwise
// migrations, and moves away from it, never finish. If it is a [Pinger], silos report that its storage is down before a
// call needs it. siloctl status then also reports, for an hour, if the storage is empty or has been rolled back by more
// than 15 seconds.
package state
