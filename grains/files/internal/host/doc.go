// Package host serves the stores of package files on a silo.
//
// The ledger has four sorts of values for them:
//
//	record    of each file, under its store and key. It has the random name of the bytes
//	note      of each name that has bytes, or may get some, and that no record has
//	account   of each owner in each store: the bytes of its records and notes, as a varint
//	checksum  of the names of each file's notes, stored like an account. It tells an erasure whether a scan has found them all
//
// An upload commits a note together with its reservation, and then writes the bytes. Then one block replaces the note by the
// record, and gives the bytes of the old record a note. So all bytes always have a record or a note, also after a crash.
//
// Only bytes with a note are removed. Nobody lists the provider, and no clock decides what is safe:
//
//   - Before the bytes of an upload go, a block marks its note as abandoned. The upload's own block reads that note, so only
//     one of the two commits.
//   - A name with a note stays while any living silo uses it. An upload uses its name before the note exists. A download uses
//     a name before the ledger confirms that the record is still current. A backup uses all names.
//
// The silo that gives bytes a note removes them at once if it can. One silo sweeps all notes once a minute.
//
// A silo makes one Host for each incarnation. Package files calls it for Go code, and cluster/internal/api calls ServeFile for
// HTTP. The Host reaches the ledger and the provider only through a seam.Silo.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A store is a declared collection of files. The provider keeps their bytes, in a directory or a bucket.
//   - A name is the random name of one upload's bytes at the provider, and not a file's key. Callers see it as the file's tag.
//   - Bytes are released when their record is replaced or deleted.
//   - A change is one atomic block over the values above.
//   - To tidy is to remove the bytes that this silo has just released. The sweep removes what any silo has left behind.
//   - An atomic block commits only if all that it has read is still current, and otherwise runs again. A block that
//     only reads is checked in the same way.
//   - An incarnation is a silo from when it joins the cluster until it stops or joins again. seam.Silo.Life ends with it.
//   - The owner of a file is the principal that has uploaded it. A file is Counted if it takes room in its owner's quota.
//
// # The states of a note
//
// The File of a seam.Note is a hash of the store and the key. It is empty if there is no note. Reserved is the room that the bytes
// take in the account with the key Account. A note is in one of three states:
//
//	upload     neither Released nor Abandoned is set: the upload may still commit
//	abandoned  Abandoned has the time at which the upload was given up: it can no longer commit
//	released   Released is set: a record had these bytes, and was replaced or deleted
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package host
