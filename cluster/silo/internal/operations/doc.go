// Package operations carries out what administrators order with siloctl: to found a cluster, to drain or remove a silo, to
// retry or drop dead letters, and to show, replace and erase stored values.
//
// [Orders] answers link.ServiceAdmin, also before the silo belongs to a cluster. [Admin] exists once it does, and has the
// handlers for dead letters (letters.go), migrations (admin.go) and stored values (records.go). Package records has the
// other side of the last. logins.go shares the principals of logins with linked regions.
//
// # Erasure
//
// An erasure removes some keys from the cluster, down to the bytes on its disks. siloctl drives it, and each request is one
// step on one silo (erase.go):
//
//	survey    names all stores, and returns this silo's stamp (erase_purge.go)
//	check     refuses what delete would refuse, and deletes nothing
//	find      lists the keys' records in one ledger (erase_find.go)
//	delete    deletes the states, events, variables or files of the keys
//	sweep     removes the keys from the records that silos keep for themselves (erase_sweep.go)
//	purge     replaces this silo's files that may still have the bytes (erase_purge.go)
//	regions   says which other regions have yet to confirm (erase_regions.go)
//
// A silo drives the same steps for other regions and for deleted accounts (erase_steps.go, erase_accounts.go).
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - An order is an administrator's request. A refusal is an error that asking again, or elsewhere, would not mend.
//   - A stamp names a silo's incarnation and how many replicas or snapshots it has received. If it has changed since a
//     purge, old bytes may have come back.
//   - Remains are sentences for the administrator about data that the erasure could not remove.
//   - To put is to replace a stored value. A tag identifies a value, so that a put can require it to be unchanged.
//   - A durable state is a grains.State or a journal. It is outside if a provider other than the ledger has it.
//   - A process has retired for a deleted key when it has deleted its own record of that key.
//   - A letter is a dead letter.
//   - A kind is the declared name of a type of grains, or of a variable. A state is one stored field of a grain, and has a
//     number. The state with the number wire.ReminderState has the grain's reminders and durable calls.
//   - A journal is stored as one record under its number, and further records with its events: the segments.
//   - Silos keep records of their own in the ledgers, such as dead letters and the claims of slots.
//   - A process is a function of the dataflow that runs for each key of a variable. Its records are variables of the kind
//     record.Name, in which it notes what it has assigned.
//   - A global variable is one that all regions share. Ledger 0 keeps a log of their writes for the other regions. To
//     scrub that log is to remove what it has of deleted variables.
//   - To catch up (the CatchUp methods) is to wait until this silo has all that was committed before the call.
//   - The backfill converts stored values to a new version in the background. Its Service also knows each kind's provider
//     (Backfill.States).
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package operations
