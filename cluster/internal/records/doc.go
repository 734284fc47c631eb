// Package records renders what a cluster stores as JSON, for administrators. It needs only the schemas that the cluster keeps, and
// none of the application's types. It also has the messages by which silos return and replace stored values.
//
// Package cluster uses it in the administrator's process, and cluster/silo/internal/operations on the silos.
//
// # Terms
//
//   - A [Record] is one stored value as JSON. To put a record is to store it in place of the current value.
//   - A tag is a hash of a stored value, like an ETag. A put carries the tag that was read, so that it cannot overwrite a later
//     change.
//   - An entry is a key of a map with its value, or an element of a set. It can be a record by itself, with its own tag. In the
//     files about feeds, an entry ([Entry]) is instead an entry of a ledger's log.
//   - A [Correction] is the changes that a put makes to a variable.
//   - A run is one execution of a saga.
//   - A ledger record is the bytes that a ledger stores under one key, as opposed to a [Record].
//   - A durable or saved state is a grains.State or a journal, which a provider may store instead of the ledger.
//   - An erasure permanently removes keys from all silos and their files. Its purge is the steps Tables and Logs below.
//   - A [Part] is what a kind stores under one name: a state, a journal, the arguments of a method, or the value of a variable.
//   - A [Feed] gives a reader a copy of the states of grains and sagas, and then their changes (change data capture). A replica
//     keeps a buffer of recent log entries in memory for feeds (see commit.TrailStep).
//   - A cut is a consistent cut: a point in each ledger, such that each transaction is entirely before it or entirely after it.
//   - A point (commit.Point) is a position in a ledger's log, with a hash of the log up to that position.
//   - A ledger stores bytes under a commit.StateKey: a grain and a number. The number identifies a state or a journal segment, or
//     is wire.ReminderState for all reminders and durable calls of the grain. One such value may yield several Records.
//   - A part has a type for each version, and each migration adds a version. A stored value may have layers for several versions,
//     so that an older build can read it. wire.VersionOf returns the newest version, and wire.UpTo drops the later layers.
//   - A transcode.Type converts between an encoding and JSON. Its method Through returns a variable's type that first passes each
//     value to a function, Recode. It does so only if the type has a version above 1, or if Floats is set.
//
// # Reading and putting
//
// Silos return the stored bytes and the schemas, and the administrator's process turns them into JSON. A put travels as JSON. A
// silo that hosts the kind encodes it by its own schema, and passes it through the application's codec. So it refuses a field
// that its build lacks, and writes the version that its build writes.
//
// Views, and variables with values of an earlier version, need the application's code, so a silo produces their JSON (hosted.go).
// When a variable is put, the silo compares the record with a majority read. It writes the difference through package front, as
// it does for a client of the API. So concurrent writes to other elements and keys, including offline writes, are not affected. A
// difference that is too large for one write is split into several writes (correction.go).
//
// A check is a dry run of a put. It takes the same path on the silo, so it finds everything that the put would refuse.
//
// # Scanning
//
// [Reader.Scan] reads all values of a kind for a search. It sends List requests that also ask for values, so silos keep no state
// between the pages. A replica of each ledger returns its records. For variables, one silo asks all silos for their own states. A
// silo that cannot return values, because a provider stores them or because it runs an earlier release, returns only keys, as for
// any List. The values of those keys are then loaded one by one.
//
// # Erasing
//
// The administrator's process drives the steps (cluster/data_erase.go), and silos execute them
// (cluster/silo/internal/operations). The cluster keeps no record of an erasure, because such a record would contain the keys.
// commit.AllStored declares all that a ledger stores, with how it is backed up, exported and erased.
//
//  1. Find. A replica of each ledger lists the records of the keys, because schemas may lack old fields.
//  2. Delete a grain. Its silo takes a turn, fences the activation, and deletes the records. A journal gets a tombstone
//     first, so a failure never leaves a partial journal.
//  3. Delete a variable. Ledger 0 records a hash of its name, drops its deltas, and moves its receipts (the stored results of
//     devices' pushes) under the hash. Each silo removes the variable, and ignores what other silos still send for it. A silo that
//     receives a snapshot finds the variable by hashing the names of all its variables.
//  4. Sweep. One silo removes the keys from the silos' own records. The slot that was chosen for a grain is stored under a hash
//     instead. If the slot were forgotten, a lagging silo could serve the grain at the same time as another silo.
//  5. Visit. A former replica of a ledger must keep its log, or its vote could elect a second leader. So it rejoins as a
//     non-voter, catches up, and leaves after the next two steps.
//  6. Tables. Pebble, the embedded database, compacts its files (SSTables) around each key until none of its deletion markers is
//     left. It then starts new manifests, because a manifest contains the first and last key of each SSTable. The database of
//     variables also replaces its write-ahead logs, which Pebble would otherwise reuse.
//  7. Logs. The replica closes the current file of its Raft log, takes two snapshots, and removes everything older.
//  8. Survey. A silo that has started or received a snapshot in the meantime may have old files again. In that case all silos
//     repeat the last three steps.
//
// # Feeds
//
// Silos store nothing for a feed. While a feed is being read, every replica keeps the writes of its latest entries in memory
// (cluster/silo/internal/feeds). This stops 15 minutes after the last read, and commits then do no work for feeds. A feed's
// position contains the cluster's id, the position and hash of each ledger, and a hash of each kind's schemas. So any replica can
// check whether it has the same history as the reader.
//
// The reader does the rest. With several ledgers it reads in two rounds, and delivers the transactions of the first round
// together with everything that they depend on (feed_cut.go). It copies a kind in pages of a megabyte, and applies the changes
// between the pages. So a copy pins no file between its pages, and may take longer than silos retain changes. Changes that do not
// fit into one batch are read again for the next batch, because they may have been erased in the meantime.
package records
