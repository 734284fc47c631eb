// Package host serves the stores of package files on a silo.
//
// The ledger holds four types of values for them:
//
//	record    one per file, under its store and key. It holds the random object name of the bytes
//	marker    one for each object name that has bytes, or may get some, and that no record refers to
//	account   one per owner and store: the total size of the owner's records and markers, as a varint
//	checksum  one per file, over the object names of its markers, stored like an account. With it an erasure checks that a scan found them all
//
// An upload commits a cleanup marker together with its quota reservation, and then writes the bytes. One transaction then
// replaces the marker with the record, and creates a marker for the bytes of the old record. All stored bytes therefore always
// have a record or a marker, even after a crash.
//
// Only bytes with a marker are removed. The provider's contents are never listed, and safety does not depend on any clock:
//
//   - Before the bytes of an upload are removed, a transaction flags its marker as abandoned. The upload's own transaction reads
//     that marker, so only one of the two commits.
//   - An object with a marker is kept while any live silo uses it. An upload registers its object name as in use before the marker
//     exists. A download registers an object name before the ledger confirms that the record is still current. A backup uses all
//     objects.
//
// The silo that creates a marker for old bytes removes them immediately if it can. One silo sweeps all markers once a minute.
//
// A silo creates one Host per incarnation. Package files calls it for Go code, and cluster/internal/api calls ServeFile for HTTP.
// The Host reaches the ledger and the provider only through a seam.Silo.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A store is a declared collection of files. The provider keeps their bytes, in a directory or a bucket.
//   - An object is the bytes of one upload at the provider. Its object name is random, and is not the file's key. Callers see it
//     as the file's tag.
//   - A cleanup marker, or marker (seam.Note), is a value in the ledger for bytes that no record refers to.
//   - Bytes are released when their record is replaced or deleted.
//   - Tidy, the cleanup loop of a silo, removes the bytes that this silo has just released. The sweep removes the bytes that any
//     silo has left behind.
//   - A transaction commits only if everything that it has read is still current, and otherwise runs again. A read-only
//     transaction is validated in the same way.
//   - An incarnation is a silo from when it joins the cluster until it stops or joins again. seam.Silo.Life ends with it.
//   - The owner of a file is the principal that has uploaded it. A file is Counted if it counts towards its owner's quota.
//
// # The states of a marker
//
// The File of a seam.Note is a hash of the store and the key. It is empty if there is no marker. Reserved is the number of bytes
// that are charged to the account with the key Account. A marker is in one of three states:
//
//	upload     neither Released nor Abandoned is set: the upload may still commit
//	abandoned  Abandoned holds the time at which the upload was given up: it can no longer commit
//	released   Released is set: these bytes belonged to a record that was replaced or deleted
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package host
