// Package operations executes the commands that administrators give with siloctl: bootstrapping a cluster, draining or removing a
// silo, retrying or dropping dead letters, and showing, replacing and erasing stored values.
//
// [Orders] answers link.ServiceAdmin, even before the silo belongs to a cluster. [Admin] exists once the silo does, and has the
// handlers for dead letters (deadletters.go), migrations (admin.go) and stored values (records.go). Package records contains the
// client side for stored values. logins.go shares the principals of logins with linked regions.
//
// # Erasure
//
// An erasure removes some keys from the cluster, down to the bytes on its disks. siloctl drives it, and each request is one
// step on one silo (erase.go):
//
//	survey    lists all stores, and returns this silo's storage version (erase_purge.go)
//	check     refuses what delete would refuse, but deletes nothing
//	find      lists the keys' records in one ledger (erase_find.go)
//	delete    deletes the states, events, variables or files of the keys
//	sweep     removes the keys from the records that silos keep for themselves (erase_sweep.go)
//	purge     replaces this silo's files that may still contain the bytes (erase_purge.go)
//	regions   reports which other regions have yet to confirm (erase_regions.go)
//
// A silo drives the same steps for other regions and for deleted accounts (erase_steps.go, erase_accounts.go).
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A silo's storage version (Stamp in the API) consists of its incarnation, and how many replicas or snapshots it has
//     received. If it has changed since a purge, old bytes may have come back.
//   - The field Remains holds messages for the administrator about data that the erasure could not remove.
//   - To put is to replace a stored value. A tag identifies a value, like an ETag, so that a put can require it to be unchanged.
//   - A durable state is a grains.State or a journal. It is external (Outside in the API) if a provider other than the ledger
//     stores it.
//   - A kind is the declared name of a grain type, or of a variable. A state is one stored field of a grain, and has a number.
//     The state with the number wire.ReminderState holds the grain's reminders and durable calls.
//   - A journal is stored as one record under its number, plus further records with its events, called segments.
//   - Silos keep records of their own in the ledgers, such as dead letters and their claims on slots.
//   - A process is a dataflow function that runs for each key of a variable. Its records are variables of the kind record.Name,
//     in which it tracks what it has assigned to other variables.
//   - A global variable is a variable that all regions share. Ledger 0 keeps a log of the writes to global variables for the
//     other regions. To scrub that log is to remove the writes to deleted variables from it.
//   - To catch up (the CatchUp methods) is to wait until this silo has everything that was committed before the call.
//   - The backfill converts stored values to a new version in the background. Its Service also knows each kind's provider
//     (Backfill.States).
//   - A subject identifies a person at a login provider, and is the key of a grain of package login that stores the person's
//     principal. An alias is another principal of the same person, which another region has assigned.
//   - The directory (logins.Directory) is a global family that gives a person the same principal in all linked regions. To
//     publish is to write to it. An erasure is local-only (unshared, in package logins) if the other regions could not be told
//     of it. To drop a login is to delete this region's grains of it.
//   - The holder of a slot is the silo that serves it.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package operations
