// Package store keeps the records of an edge node: in a bbolt file natively, in IndexedDB in browsers, or in memory.
//
// A node loads all records when it starts, and from then on only writes. So a [Store] has no lookup.
//
// # The write-ahead file of a browser
//
// A synced write to a file is faster than a transaction of IndexedDB. So from a minute after it is made, a database
// writes to a file of 512 KB first, which the code calls a journal. A worker writes that file. Without a worker, each
// write is a transaction of IndexedDB, and the first one needs room for what an earlier page has left in the file. Close
// erases the file, unless its worker has failed or has not started yet, or IndexedDB has no room for its records.
package store
