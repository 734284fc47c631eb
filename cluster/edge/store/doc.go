// Package store stores the records of an edge node: in a bbolt file natively, in IndexedDB in browsers, or in memory.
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
// store.go has the interface, and memory.go the store in memory. The native store is in bolt*.go. The browser's store is in
// indexed_js.go (opening, connecting, loading) and indexed_write_js.go (writing). journal.go has the format of its write-ahead
// file, and journal_file_js.go the I/O. page_js.go takes the lock again after the back/forward cache,
// and reaches IndexedDB again after the end of WebKit's storage process.
//
// # Terms
//
//   - The database, in the browser's files, is IndexedDB alone. The store is that database with the journal's records on top.
//   - The journal is the write-ahead file. It has nothing to do with the journal of a grain. An entry of it holds one batch.
//   - A checkpoint moves the journal's records to the database, in one transaction.
//   - An epoch is a random number that a checkpoint gives to the entries that follow. Entries of other epochs are ignored.
//     Epoch 0 means that the journal is not in use.
//   - The mark is the record in the database that names the current epoch.
//   - A frame is a record as the database holds it: sizes, checksum, key and value.
//   - The worker is the Web Worker of journal_worker.js, which writes the file. It is not package worker.
//
// # Why the journal is safe
//
// Open reads the mark, and then the file's entries of that epoch. A checkpoint stores the journal's records and changes the mark in
// one transaction. So after a crash, either the old entries still count, or the database has their records. New entries overwrite
// the old ones only after that transaction is on the disk.
//
// These fields of indexed say when an entry would not count after a crash. Each write is then a checkpoint:
//
//	file is nil         the worker has not started or has failed, or the file is too new to survive a power cut
//	journal.epoch is 0  the database has no mark
//	lost                the browser has closed the connection, and may have deleted the database
//	doubt               a transaction has ended with the connection, so the mark may name another epoch
//
// broken is set if a batch may be in the file although Write has failed, or if another tab has had the store. All later writes fail
// then. indexed.life ends when the browser has deleted the database. indexed.connected repeats a transaction once on a new connection.
