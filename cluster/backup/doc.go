// Package backup, which is internal, is the on-disk format of a cluster's backup: a directory with the ledger's state, the states
// of all variables, and a manifest, which is written last and has the size and hash of each file. It is an engine, and not for
// applications: see docs/stability.md.
//
//	backup.json  the Manifest
//	ledger       the transactional state of grains, as a snapshot of the ledger
//	variables    records of variables, see AppendRecord
//	streams      the contents of the silos' own event log, in its own format, if there is one
//	files/       the bytes of the files of package grains/files, if the cluster has any
//
// An incremental backup has ledger.changes and so on instead: deltas that reconstruct those files from the files of its base.
//
// cluster.Operator.Backup fetches the data from the silos, and writes it with a [Writer]. [Open] and [Verify] read and check a
// backup. [Prepare] copies one into a new data directory, whose silo restores it when it starts.
//
// An incremental backup saves space in two places. On the network, a silo's [Sender] and the administrator's [Receiver] leave out
// what the base has (hash_list.go). On disk, the Writer stores only the differences from the base (changes.go). Both find what is
// unchanged by the keys of chunks (chunks.go).
//
// # What several files share
//
//   - A splitter (chunks.go) splits a file into chunks. Its method cutAll passes on each chunk of some bytes, with splitter.key
//     set to the chunk's key, and returns the bytes that it cannot split yet. No chunk is longer than window.
//   - A cursor (chunks.go) reads the base, forward only. Its method find advances to the first chunk whose key is not less than
//     the given key, and returns bytes from there. Those bytes may belong to another key, so callers compare them. cursor.offset
//     is their offset in the file.
//   - A [Chain] is a manifest with its directory and its base. For an incremental backup, Manifest.Files describes the files as a
//     restore creates them, and Manifest.Changes describes what is on disk.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - base: the earlier backup that an incremental one builds on. A chain is a backup with all its bases.
//   - file: ledger, variables or streams. A stored file is one of package grains/files.
//   - chunk: one record of a file, or a part of a long record, with a key by which the chunks are sorted.
//   - section: consecutive chunks, about 2 KiB of them.
//   - hash list: the keys, sizes and hashes of the next sections.
//   - changes: the steps (copy, skip, add) that reconstruct a file from the base's file.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package backup
