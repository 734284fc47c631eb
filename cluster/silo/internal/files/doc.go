// Package files connects the stores of package grains/files with an incarnation: with its ledgers, with the other silos, and
// with the provider of the bytes. It also serves the bytes to backups and restores, for which the build needs no store.
//
// Package silo makes one [Files] for each incarnation. The logic of uploads and downloads is in a seam.Host, which package
// grains/files supplies. [Files] gives that host its records in the ledger (ledger.go) and a [Storage] for the bytes.
// The Storage adds timeouts (timeout.go), and resumes transfers (transfer.go).
// [Directory] is the provider for a file system.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A store is a declared store of files, a seam.Store. Only Self.Store is the silo's data directory.
//   - Package seam has the interfaces between package grains/files and a silo.
//   - A name identifies the bytes of one file at the provider. There it has the cluster's id as its folder.
//   - The marker is a small object at the provider, whose name the ledger keeps. A provider without it lacks the cluster's
//     files.
//   - To sweep is to remove the bytes that no file has any more. One silo does it for the cluster.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package files
