// Package host serves the stores of package files on a silo.
//
// The ledger has three sorts of values for them:
//
//	record   of each file, under its store and key. It has the random name of the bytes
//	note     of each name that has bytes, or may get some, and that no record has
//	account  of each owner in each store: the bytes of its files and reservations, as a varint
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
package host
