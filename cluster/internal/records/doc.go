// Package records shows what a cluster stores as JSON, for administrators. It needs only the schemas that the cluster keeps,
// and none of the application's types. It also has the messages by which silos give out and replace stored values.
//
// Package cluster uses it in the administrator's process, and cluster/silo/internal/operations on the silos.
//
// # Terms
//
//   - A [Record] is one stored value as JSON. To put one is to store it in place of the present value.
//   - A tag is a hash of a stored value. A put names the tag that it has read, so that it overwrites no later change.
//   - An entry is a key of a map with its value, or an element of a set. It can be a record by itself, with its own tag.
//   - A [Part] is what a kind stores under one name: a state, a journal, the arguments of a method, the value of a variable.
//   - A [Feed] gives a reader a copy of the states of grains and sagas, and then their changes. Its trail is the recent
//     entries that a replica keeps in memory for it.
//   - A cut is a consistent cut: a point in each ledger, such that each atomic block is wholly before it or wholly after it.
//   - A point (commit.Point) is a position in a ledger's log, with a hash of the log up to there.
//   - A ledger stores bytes under a commit.StateKey: a grain and a number. The number is that of a state, of a segment of a
//     journal, or wire.ReminderState for all reminders and durable calls of the grain. One such value may give several Records.
//   - A part has a type for each version, and each migration adds a version. A stored value may have layers for several
//     versions, so that an older build can read it. wire.VersionOf returns the newest, and wire.UpTo drops the later layers.
//   - A transcode.Type converts between an encoding and JSON. Through returns a variable's type that first passes each value to
//     a function, Recode. It does so only if the type has a version above 1, or if Floats is set.
//
// # Reading and putting
//
// Silos give out the stored bytes and the schemas, and the administrator's process turns them into JSON. A put travels as
// JSON. A silo that hosts the kind encodes it by its own schema, and passes it through the application's codec. So it
// refuses a field that its build lacks, and writes the version that its build writes.
//
// Views, and variables with values of an earlier version, need the application's code. A silo makes their JSON (hosted.go).
// A variable that is put is compared with a read at a majority. The silo writes the difference through package front, as it
// does for a client of the API. So what others write to other elements and keys, also offline, is not touched. A
// difference that is too large for one write becomes several (correction.go).
//
// A check is a put that writes nothing. It takes the same path on the silo, so it finds what the put would refuse.
//
// # Scanning
//
// [Reader.Scan] reads all of a kind for a search. Its requests are lists that also ask for values, so silos keep nothing
// between the pages. A replica of each ledger returns its records. For variables, one silo asks all silos for their own states.
// A silo that cannot return values, because a provider has them or because it has an earlier release, returns keys as for any
// list. Those are then loaded one by one.
//
// # Erasing
//
// The administrator's process drives the steps (cluster/data_erase.go), and silos make them
// (cluster/silo/internal/operations). The cluster keeps no record of an erasure, because that would name the keys.
// commit.AllStored declares all that a ledger stores, with how it is backed up, exported and erased.
//
//  1. Find. A replica of each ledger lists the records of the keys, because schemas may lack old fields.
//  2. Delete a grain. Its silo takes a turn, fences the activation, and deletes. A journal is marked first, so a failure
//     leaves no part of it.
//  3. Delete a variable. Ledger 0 notes a hash of its name, drops its deltas, and moves its receipts under the hash. Each
//     silo removes it, and ignores what others still send. A silo that gets a snapshot finds it by hashing all its names.
//  4. Sweep. One silo removes the keys from the silos' own records. The slot that was chosen for a grain moves under a
//     hash. If it were forgotten, a silo that is behind could serve the grain beside another.
//  5. Visit. A former replica of a ledger must keep its log, or its vote could make a second leader. So it joins again
//     without a vote, catches up, and leaves after the next two steps.
//  6. Tables. Pebble merges the tables around each key until no tombstone is left. It then begins new manifests, because
//     those name the first and last key of each table. The database of variables also replaces its logs, which pebble
//     would reuse.
//  7. Logs. The replica ends the present file of its log, takes two snapshots, and removes all that is older.
//  8. Survey. A silo that has started or got a snapshot meanwhile may have old files again. Then all silos repeat the
//     last three steps.
//
// # Feeds
//
// Silos store nothing for a feed. While somebody reads, every replica keeps the writes of its last entries in memory
// (cluster/silo/internal/feeds). That ends 15 minutes after the last read, and commits then do no work for it. A position
// has the cluster's id, the position and hash of each ledger, and a hash of each kind's schemas. So any replica can tell
// whether it has the same past.
//
// The reader does the rest. It reads several ledgers twice, and passes on the blocks of the first round with all that
// they depend on (feed_cut.go). It copies a kind in pages of a megabyte, and applies the changes between the pages. So a
// copy pins no file between its pages, and may take longer than silos keep changes. Changes that do not fit into one
// batch are read again for the next, because they may have been erased.
package records
