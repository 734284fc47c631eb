// Package region is the link between clusters that share global variables. It does no I/O, reads no clock and starts no goroutine.
// The comment of txn/commit says what a ledger keeps for regions, and why the result is causal and atomic.
//
// The host, which does the I/O for it, is cluster/silo/internal/regions.
//
// # Terms
//
//   - An entry is what one block has done to global variables. A vector says how many entries of each region a ledger has applied.
//   - A stream is one request, and the frames that answer it. It is not a stream of events.
//   - A transfer sends the states of all global variables, in pieces, to a region that the sender's log cannot serve any more.
//     The receiver's ledger stages the pieces (commit.Region.Stage) until it has all.
//   - A refusal is a commit.LinkError. It becomes the pause of the link: the reason why nothing arrives.
//   - An origin is a region between two restores. It numbers its entries from 1. A vector has the last number of each origin.
//   - A batch (commit.Import) is the content of a frame, and also the command that the receiver proposes. It has entries or one
//     piece. Has is the sender's vector. After has the entries that the batch builds on: the ledger refuses it without them.
//   - The log is the entries that a ledger keeps for other regions. It is trimmed when all have them, or when it is too large.
//   - A tag is a hash of a variable's name. A transfer goes in the order of tags. commit.Transfer has the tag that it has come
//     to (Done), the vector that all its states include (Start), and the era of the sender's ledger. A ledger that has gone
//     back in time is in another era.
//   - An erasure asks each region to remove deleted data from its files. Purged has the erasures that a region has carried out.
//
// commit.Region is what ledger 0 knows: its own vector (Has), and what each other region has last reported (Others). Its Stage
// is the one transfer that the ledger receives. Stage.Sender is "" if there is none. Stage.Whole says that all pieces are
// there, and the ledger is joining them. Until that is over, Serves is false, and no stream is opened.
//
// These causes of refusals steer a link. LinkGap: something was lost, so the link asks again soon. LinkTrimmed: the sender's
// log lacks entries that the receiver needs. LinkUnreachable: no answer, or no leader. LinkLacks: this region's build cannot
// keep a change. LinkStranger: the other end is not the expected region.
//
// # The two ends
//
// Each region pulls from each other one. The silo that leads ledger 0 runs [Links]. For each other region, Links opens a stream with
// a request, which has the vector of applied entries. Any silo of the other region answers with [Serve]. It sends the entries that
// the vector lacks, and then each new one as soon as its own replica has applied it. So a write takes half a round trip to the other
// region, and one commit there.
//
// Links proposes what arrives to its ledger. It has one proposal under way for each link, with all frames that have come meanwhile.
// It stops reading a stream while too much waits. It leaves out entries that have come through another link, and the deltas of deleted
// variables. So those do not enter the silos' files again after an erasure.
//
// # Why any silo may answer
//
// A sender changes nothing and remembers nothing between requests. A sender that lags only sends less. Each frame says what it
// builds on, and the receiver's ledger checks that. So frames and proposals may be lost, repeated or late, and two silos may run
// Links at once. After any doubt, Links closes the stream and asks again with the ledger's vector.
//
// A region learns what another has from that region's frames, and not from its requests. So only a ledger's own leader ever
// appends for a link. A sender without entries sends an empty frame each second. The receiver proposes that only if it has news, so
// idle regions append nothing. An idle sender also makes sure that its replica is current, and ends the stream if it cannot. So a silo
// that has lost its cluster does not hold a link.
//
// # Who is at the other end
//
// The host authenticates both ends, and tells Serve the caller's name. The ledger ties a name to the first cluster whose frame it
// takes. Afterwards both ends refuse any other cluster under that name, except for a later restore of it.
//
// # States
//
// A sender whose log lacks what the receiver needs says how many entries those are. Another link may be bringing them, so the
// receiver asks for states only when that number stops falling. One link at a time gets states. If its stream breaks, any silo of that
// region goes on after the last whole variable that the receiver has stored. If it makes no progress, another link takes over.
// One variable, and the changes that end the transfer, must each pass in one stream: see [Status.Stuck].
// The sender's log must hold what is written during the transfer, or the transfer begins again.
//
// # What a region concludes about its own data
//
// The [Record] says whether a new or restored region may serve yet (joining.go), and whether it must fetch data that it has lost
// (repair.go). [NeverGets] says that an entry is in no region any more (ended.go).
//
// # Pauses
//
// A link that cannot go on keeps the cause for [Links.Status], and tries again every few seconds. So it goes on by itself when the
// cause is gone. Entries before the first that cannot be taken are applied. None after it is, because it may be their cause.
package region
