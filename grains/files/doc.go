// Package files stores files by key, such as photos and attachments. docs/files.md is the manual.
//
//	var Photos = files.Of("photos", files.Limits{Size: 10 << 20, Quota: 1 << 30})
//
//	info, err := Photos.At(s, "alice/portrait").Put(ctx, content, files.Options{Type: "image/png", Owner: "alice"})
//	r, err := Photos.At(s, "alice/portrait").Open(ctx)
//
// The ledger (the Raft log that commits transactions) holds a small record for each file. The bytes are in the DataDir of a
// single silo, or at the [Provider] of silo.Config.Files. They are streamed, and never fully loaded into memory.
//
// A store is a declared collection of files, such as Photos. Silos, grains and the actions of invariants and triggers use this
// package. Other programs and web pages use Silo.API, which serves a store at /files/NAME/KEY.
//
// # Permissions
//
// rules.Read allows downloading a file, and rules.Write uploading, replacing and deleting it. Authorization hooks, such as
// silo.Config.Authorize, see a file as a variable of the kind "files:NAME". An upload is authorized twice: before its first byte,
// and after its last.
//
// # Rare cases
//
//   - A slow transfer keeps the login with which it began. Silo.Revoke ends it, and Silo.Recheck does not.
//   - An upload of unknown size reserves 1 MiB of the quota, and then up to twice what it has received.
//   - A request for several ranges gets the whole file.
//   - A read of a whole file checks its hash, and fails before the last bytes if the hash is wrong. A range read cannot check the
//     hash. So a silo that has found a wrong hash checks the whole file before it sends any part of it over HTTP again.
//   - The code generator, grainc, refuses a change of a store's name or key type. To retire a store, write the directive
//     //grain:dropped files NAME.
//   - A dropped store keeps its files, also in backups. So leave silo.Config.Files set, because backups read the files from
//     there. If the files are in a DataDir instead, the cluster remains limited to one silo. To erase a file of a dropped
//     store, a silo must declare at least one store.
package files

// For maintainers: this package contains only handles. Each method finds the silo's seam.Host through the caller's wire.Engine,
// which is the implementation behind the silo or grain that was passed to At, and forwards the request. Package internal/host
// implements seam.Host, and package seam contains the types that both packages share with the silo. Here a store is a declared
// collection of files, and not the data directory of a silo.
