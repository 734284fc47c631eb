// Package regions makes a cluster a region. It connects ledger 0 and the variables with the link protocol of
// cluster/internal/region, and carries that protocol over HTTP. A silo without global variables and without region settings has
// no [Regions], and runs none of this code.
//
//	regions.go            the type Regions; records the settings and global variables in the ledger, while this silo leads it
//	state.go              this silo's cached copy of the region's state; makes reads, writes and session tokens wait
//	record.go             maintains the region.Record: whether a new or restored region is ready, and whether it has lost data
//	republish.go          sends the other regions the writes that this region had lost, and has got back from its ledger
//	write.go              writes outside transactions, and their ids
//	pull.go               runs region.Links while this silo leads ledger 0, and opens its streams
//	report.go             describes the links, and produces their health warnings
//	serve.go              answers the streams of other regions, on any silo
//	handshake.go          the headers and frames of a stream, and their authentication
//	control_messages.go   what a sender adds between frames: its status, and the schemas of regions
//	monitor.go            detects regions that do not fetch, clock skew, and conflicting schemas
//
// Package hosts calls [Open], and package silo calls [Regions.Start] when the silo serves. The variable host calls Regions, as a
// variablehost.Region, for each use of a global variable.
//
// # What the ledger knows
//
// Ledger 0 keeps a commit.Region. The files here read these parts of it:
//
//	ID         the name of the region, and the id of its current cluster
//	Founded    this cluster has been set up as a region; false after a restore, until configure has run
//	Families   the kinds of the global variables; a dropped kind stays in the list
//	Others     the other regions, each with the writes that it last reported having; an administrator sets Removed
//	Stage      the state transfer that is arriving; its Sender is empty if there is none
//	Has        the vector of the writes that this region has applied
//	Serves     Founded is set, and the ledger is not merging the states of a finished transfer
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A global variable is a variable that all regions share. Its writes go through ledger 0.
//   - A link fetches the global writes of one other region. A stream is one HTTP request of a link, whose response is a sequence
//     of frames.
//   - In a state transfer, a region catches up by fetching whole variables. That happens when the sender's log no longer has the
//     writes that the region lacks.
//   - An entry of a session token (wire.Stamp) identifies the writes of one region up to a sequence number. A vector (a version
//     vector) has such a number for each region.
//   - An origin identifies the writes that one region makes between two restores. They are numbered from 1. A vector covers
//     another vector if it includes all of that vector's writes.
//   - A kind is the declared name of a variable. A position is the index of an entry in ledger 0.
//   - A region has answered once this region's ledger has recorded the id of its cluster.
//   - The region record is the region.Record in ledger 0, which tracks whether the region is ready, and whether it has lost data.
//     The leader reconciles it with the links and the membership. A repair fetches states from other regions after this region
//     may have lost replicas.
//   - A built-in variable is a variable that Martinelli itself declares, in package builtin.
//   - A profile (versions.Profile) describes the global variables of a region's builds, with their schemas.
//   - Views.Lull is the clock by which in-memory tests skip idle periodic work: see package idle.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package regions
