// Package regions makes a cluster a region. It connects ledger 0 and the variables with the link of cluster/internal/region, and
// carries that link over HTTP. A silo without global variables and without settings has no [Regions], and runs nothing of this.
//
//	regions.go   the part; tells the ledger the settings and the global variables, while this silo leads it
//	state.go     what this silo's ledger says of its region; makes reads, writes and session tokens wait
//	record.go    keeps the region.Record: whether a new or restored region is ready, and whether it has lost data
//	write.go     writes outside of blocks, and their ids
//	pull.go      runs region.Links while this silo leads ledger 0, and opens its streams
//	report.go    describes the links, and finds their troubles
//	serve.go     answers the streams of other regions, on any silo
//	secret.go    the headers and frames of a stream, and what proves the secret
//	notes.go     what a sender adds between the frames: its status, and the schemas of regions
//	watch.go     finds regions that do not fetch, clock skew, and conflicting schemas
//
// Package hosts calls [Open], and package silo calls [Regions.Start] when the silo serves. The host of variables calls
// Regions, as a variables.Region, for each use of a global variable.
//
// # What the ledger knows
//
// Ledger 0 keeps a commit.Region. The files here read these parts of it:
//
//	ID         the name of the region, and the id of its present cluster
//	Founded    this cluster is a region; false after a restore, until configure has run
//	Families   the kinds of the global variables; a dropped kind stays among them
//	Others     the other regions, each with what it has last said that it has; Removed by an administrator
//	Stage      the transfer that is arriving; its Sender is empty if there is none
//	Has        the vector of the writes that this region has applied
//	Serves     Founded, and the ledger is not joining the states of a finished transfer
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A global variable is one that all regions share. Its writes go through ledger 0.
//   - A link fetches the global writes of one other region. A stream is one HTTP request of a link, whose answer is a
//     sequence of frames.
//   - A region catches up by states, in a transfer, when the sender's log no longer has the writes that it lacks.
//   - A stamp, in a session token, names the writes of one region up to a number. A vector has such a number for each
//     region.
//   - An origin names the writes that one region makes between two restores. They are numbered from 1. A vector covers
//     another if it has all of that one's writes.
//   - A kind is the declared name of a variable. A position is the number of an entry in ledger 0.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package regions
