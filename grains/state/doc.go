// Package state is where silos keep what grains save: the values of [grains.State].
//
// A silo has one [Provider], its Config.States. By default that is the replicated log: a value is on the disks of a
// majority of the silos when Save returns. Each silo keeps all values on its disk, below a cache. Other providers keep
// them elsewhere. [ByKind] uses several, and [Move] moves the values from one to another.
//
// # Changing the provider
//
// Use [Move]. A kind that began in the ledger stays there when States is set. A kind that began at a provider is
// refused by a silo without one. If one provider replaces another, grains find nothing there, and silos can tell only
// if the kind has been moved before.
//
// In NATS and PostgreSQL a new cluster needs an empty bucket or database, unless it is founded from a backup of the
// cluster that used it.
//
// # What a deletion leaves
//
// The ledger, local, PostgreSQL and NATS keep no record of a cleared value, nor of a grain that has never saved. Logs,
// caches and database files can have a key or a value until newer data replace them. These can have one too:
//
//   - A bucket of NATS keeps the key until its LimitMarkerTTL has passed, and for ever without one.
//   - [Memory] keeps the key for ever. So does PostgreSQL, if the role may not DELETE.
//   - An empty record that an earlier release has left stays until the value is stored and deleted again. Some stay for
//     ever in PostgreSQL and NATS: see CHANGELOG.md.
//   - With several ledgers, a leader has the key of an indexed state in memory for about two more minutes, if the index
//     still follows that silo.
//
// # Writing a provider
//
// A Provider has two methods. Test it with Run and RunLate of package grains/statetest. What makes a provider
// safe is fencing. Two silos may believe for a moment that they have the same grain: one was paused, and wakes up after
// the grain has moved. Each grain has an [Owner], whose Token grows whenever the grain may have got another one. So
// Load notes the token, and from then on no owner with a smaller token can save.
//
// Storage that offers only compare-and-swap does it by writing the token into each of the grain's records in Load:
// that changes their versions, and a save that is late no longer finds the version that it knows.
//
// A provider should also be a [Lister]. Silos then convert and move the values of grains that nobody calls. Otherwise
// migrations, and moves away from it, never finish. If it is a [Pinger], silos report that its storage is down before a call
// needs it. siloctl status then also says, for an hour, that the storage is empty or has gone back by more than 15 seconds.
package state
