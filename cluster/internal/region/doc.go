// Package region implements the replication link between clusters that share global variables (those declared with
// variable.Global). Each such cluster is a region. The package does no I/O, reads no clock and starts no goroutine. The package
// comment of txn/commit explains what a ledger keeps for regions, and why the result is causal and atomic.
//
// The host, which does the I/O for it, is cluster/silo/internal/regions.
//
// # Terms
//
//   - An entry is the changes that one transaction has made to global variables. A vector (a version vector) records how many
//     entries of each region a ledger has applied. A vector counts an entry if it includes that entry's number.
//   - A stream is one request, and the frames that answer it. It is not a stream of events.
//   - A state transfer, or transfer for short, sends the states of all global variables, in chunks (commit.Import.Piece), to a
//     region that needs entries which have left the sender's log. The receiver's ledger stages the chunks (commit.Region.Stage)
//     until it has all of them.
//   - A link error (commit.LinkError) pauses the link, and is reported as the reason why nothing arrives.
//   - An origin is a region between two restores. It numbers its entries from 1. A vector has the last number of each origin.
//   - A batch (commit.Import) is the content of a frame, and also the command that the receiver proposes. It has entries or one
//     chunk. Has is the sender's vector. After lists the entries that the batch depends on: the ledger refuses the batch without
//     them.
//   - The log is the entries that a ledger keeps for other regions. It is trimmed when all regions have them, or when it is too
//     large.
//   - A tag is a hash of a variable's name. A transfer proceeds in the order of tags. commit.Transfer has the tag that the
//     transfer has reached (Done), the vector that all its states include (Start), and the epoch of the sender's ledger (Era). A
//     ledger that was rolled back is in a different epoch.
//   - An erasure asks each region to remove deleted data from its files. Purged, a field of a batch, has the erasures that a
//     region has carried out.
//
// commit.Region is what ledger 0 knows: its own vector (Has), and what each other region has last reported (Others). Its Stage is
// the single transfer that the ledger is receiving. Stage.Sender is "" if there is none. Stage.Whole means that all chunks have
// arrived, and the ledger is joining (merging) them. Until the join is complete, Serves is false, and no stream is opened. A
// joining region (joining.go) is something else: a new or restored region that has not caught up yet.
//
// A link reacts to these causes of link errors:
//
//   - LinkGap: something was lost, so the link retries soon.
//   - LinkTrimmed: the sender's log lacks entries that the receiver needs.
//   - LinkUnreachable: there is no answer, or no leader.
//   - LinkLacks: this region's build cannot store a change.
//   - LinkStranger: the other end is not the expected region.
//
// # The two ends
//
// Each region pulls from every other region. The silo that leads ledger 0 runs [Links]. For each other region, Links opens a
// stream with a request, which has the vector of applied entries. Any silo of the other region answers with [Serve]. It sends the
// entries that the vector lacks, and then each new entry as soon as its own replica has applied it. So a write takes half a round
// trip to the other region, and one commit there.
//
// Links proposes the frames that arrive to its ledger. Each link has at most one proposal in flight, and the next proposal
// includes all frames that have arrived in the meantime. Links stops reading a stream while too many bytes are queued. It omits
// entries that have arrived through another link, and the deltas of deleted variables and of dropped families (families that were
// deleted as a whole), so that those deltas do not reenter the silos' files after an erasure.
//
// # Why any silo may answer
//
// A sender changes nothing and remembers nothing between requests. A sender that lags only sends less. Each frame states which
// entries it depends on, and the receiver's ledger checks that it has them. So frames and proposals may be lost, duplicated or
// delayed, and two silos may run Links at once. Whenever an outcome is uncertain, Links closes the stream and opens a new one
// with the ledger's vector.
//
// A region learns what another region has from that region's frames, and not from its requests. So only a ledger's own leader
// ever appends to it for a link. A sender without entries sends an empty frame each second. The receiver proposes such a frame
// only if it has new information, so idle regions append nothing. An idle sender also verifies that its replica is current, and
// ends the stream if it cannot. So a silo that is cut off from its cluster does not keep a link occupied.
//
// # Peer identity
//
// The host authenticates both ends, and tells Serve the caller's name. The ledger binds a name to the first cluster whose frame
// it accepts. Afterwards both ends refuse any other cluster under that name, except for a later restore of it.
//
// # State transfers
//
// A sender whose log lacks entries that the receiver needs reports how many are missing. Another link may be delivering them, so
// the receiver requests a state transfer only when that number stops falling. Only one link at a time receives a state transfer.
// If its stream breaks, any silo of the sending region resumes after the last complete variable that the receiver has stored. If
// the link makes no progress, another link takes over. Each single variable, and the changes that end the transfer, must get
// through within one stream: see [Status.Stuck]. The sender's log must retain everything that is written during the transfer, or
// the transfer starts again.
//
// # What a region concludes about its own data
//
// The [Record] determines whether a new or restored region may serve yet (joining.go), and whether it must fetch data that it has
// lost (repair.go). [NeverGets] detects entries that no region has any more (ended_origins.go).
//
// # Pauses
//
// A link that cannot continue keeps the cause for [Links.Status], and retries every few seconds. So it resumes by itself when the
// cause is resolved. If an entry cannot be accepted, the entries before it are applied. No entry after it is applied, because
// later entries may causally depend on it.
package region
