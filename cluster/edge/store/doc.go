// Package store stores the records of an edge node: in a bbolt file outside browsers, in IndexedDB in browsers, or in memory.
//
// A node loads all records when it starts, and from then on only writes, so a [Store] has no lookup method.
//
// # The write-ahead file of a browser
//
// A synced write to a file is faster than an IndexedDB transaction. So, starting one minute after it is created, a
// database first writes to a write-ahead log of 512 KB, which the code calls a journal. A web worker writes that file.
// Without a worker, each write is an IndexedDB transaction, and the first one needs space for whatever an earlier page
// left in the file. Close erases the file, unless its worker has failed or has not started yet, or IndexedDB has no
// space for its records.
package store

// For maintainers.
//
// store.go defines the interface, and memory.go the in-memory store. The native store is in bolt*.go. The browser's store is in
// indexed_js.go (opening, connecting, loading) and indexed_write_js.go (writing). journal.go defines the format of its
// write-ahead file, and journal_file_js.go does the I/O. page_js.go reacquires the lock when a page returns from the back/forward
// cache, and regains access to IndexedDB after WebKit's storage process has been terminated.
//
// # Terms
//
//   - In the source files for the browser, "the database" means only IndexedDB. The store is that database with the journal's
//     records on top.
//   - The journal is the write-ahead file. It has nothing to do with the journal of a grain. Each entry of the journal holds one
//     batch.
//   - A checkpoint moves the journal's records to the database, in one transaction.
//   - An epoch is a random number that a checkpoint gives to the entries that follow. Entries of other epochs are ignored. Epoch
//     0 means that the journal is not in use.
//   - The epoch record in the database names the current epoch.
//   - A frame is a record as the database holds it: sizes, checksum, key and value.
//   - The worker is the Web Worker of journal_worker.js, which writes the file. It is not package worker.
//
// # Why the journal is safe
//
// Open reads the epoch record, and then the file's entries of that epoch. A checkpoint stores the journal's records and changes
// the epoch record in one transaction. So after a crash, either the old entries are still valid, or the database has their
// records. New entries overwrite the old ones only after that transaction is on the disk.
//
// The type indexed is the browser's store. The following fields show when a journal entry would not be valid after a crash. Each
// write is then a checkpoint:
//
//	file is nil         the worker has not started or has failed, or the file is too new to survive a power cut
//	journal.epoch is 0  the database has no epoch record
//	connectionLost      the browser has closed the connection, and may have deleted the database
//	inDoubt             the connection was lost during a transaction, so the epoch record may name another epoch
//
// fatalErr is set if a batch may be in the file although Write has failed, or if another tab has opened the store in the
// meantime. All later writes then fail. indexed.lifetime ends when the browser has deleted the database. indexed.withConnection
// retries a transaction once on a new connection.
