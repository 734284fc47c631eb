// Package files connects the file stores of package grains/files to an incarnation: to its ledgers, to the other silos, and to
// the provider that stores the contents of files. It also serves the contents to backups and restores, for which the build needs
// no store.
//
// Package silo creates one [Files] for each incarnation. The logic of uploads and downloads is in a seam.Host, which package
// grains/files supplies. [Files] gives that host its records in the ledger (ledger.go) and a [Storage] for the contents. The
// Storage adds timeouts (timeout.go), and resumes transfers (transfer.go). [Directory] is the provider for a file system.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A store is a declared file store, a seam.Store. Only Self.Store is the silo's data directory.
//   - Package seam has the interfaces between package grains/files and a silo.
//   - An object name (object key) identifies the contents of one file at the provider. There, each object is in a folder that is
//     named after the cluster's id.
//   - The marker is a small object at the provider, whose name the ledger keeps. A provider without it lacks the cluster's files.
//   - To sweep is to remove the contents that no longer belong to any file (garbage collection). One silo does it for the
//     cluster.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package files
