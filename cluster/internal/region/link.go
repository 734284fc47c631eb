package region

import (
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file is the receiving end of the link from one region. Links.Step calls it: receive, handleClosed or handleApplied for an
// input, and then always advance. A link opens a stream, reads frames into a queue, and proposes them to its ledger, one proposal
// at a time. After an error it closes the stream, keeps the error in the field pause, and opens a new stream later. If the
// sender's log has lost entries that the receiver needs, and their number stops falling, the next stream requests a state transfer.
//
// An entry is the changes that one transaction has made to global variables (those that regions share). A vector is a version
// vector of entries. Has is the vector of what a region has applied. A frame carries a batch (commit.Import) of entries, or one
// chunk of a state transfer. A state transfer sends the states of all global variables in chunks (Piece), in the order of their
// tags (the hashes of their names). The ledger stages the chunks (Region.Stage). Once it has all of them (Stage.Whole), it merges
// them, and Region.Serves is false meanwhile. A repair is a state transfer that fetches lost data (repair.go). A link error
// (commit.LinkError) pauses the link. Its cause LinkGap means that a message was lost, LinkTrimmed that the sender's log lacks
// needed entries, and LinkStranger that the other end is not the expected region.

const (
	// silenceTimeout is how long a stream may go without a frame before it is closed. transferSilenceTimeout applies to state
	// transfers, because reading states may take longer.
	silenceTimeout, transferSilenceTimeout = 5 * heartbeat, 30 * heartbeat
	// minBytesPerSecond is the minimum speed of a link, in bytes per second. The timeout for an announced frame is extended
	// accordingly.
	minBytesPerSecond = 16 << 10
	// A link reopens its stream after about gapDelay if only a message was lost, after retryDelay if a retry may help, and
	// otherwise after pauseDelay.
	gapDelay, retryDelay, pauseDelay = 50 * time.Millisecond, time.Second, 5 * time.Second
	// reportInterval is how often another region's vector is recorded in the ledger, while that region sends no entries.
	reportInterval = time.Second
	// proposalBytes bounds a proposal, unless one frame is larger. No frame is read while twice as many bytes are queued.
	proposalBytes = 512 << 10
)

// TimeFor returns how long the given number of bytes may take on the slowest link.
func TimeFor(bytes uint64) time.Duration { return time.Duration(bytes/minBytesPerSecond) * time.Second }

// link pulls from one region.
type link struct {
	parent *Links
	name   string

	stream         uint64        // 0 while none is open
	isTransfer     bool          // the latest stream may carry, or is carrying, a state transfer
	reading        bool          // a Read has not been answered yet
	readAt         time.Duration // the time of that Read
	announcedBytes uint64        // the size of the next frame, if it was announced
	openAt         time.Duration // no stream is opened before this time

	queue             []queuedBatch // frames that wait for the proposal in flight to end
	queuedBytes       int           // their bytes, or their commit.CostOf if that is more
	proposalID        uint64        // the id of the proposal in flight; 0 if there is none
	proposedAt        time.Duration
	proposalEndsPause bool // if the ledger accepts that proposal, the link works again

	missing       uint64 // the entries that this region lacks and that have left the sender's log, as last reported
	needsTransfer bool
	pause         *commit.LinkError
	workedAt      time.Duration // when the link was last not paused
	lag           lag
	repair        repairState

	answered       bool // the other region has rejected this one, or has announced or sent a frame
	gotAnyFrame    bool // a frame has arrived from the other region
	streamGotFrame bool // a frame has arrived in the latest stream
	// interruptions counts the transfer streams that ended before the last chunk, while the transfer was at the tag
	// interruptedAt.
	interruptions int
	interruptedAt commit.Tag
}

type queuedBatch struct {
	commit.Import
	size int
}

// isIdle reports whether the link has no open stream, no proposal in flight and no queued frame.
func (l *link) isIdle() bool { return l.stream == 0 && l.proposalID == 0 && len(l.queue) == 0 }

// advance does whatever is due.
func (l *link) advance() {
	m := l.parent
	l.lag.update(m.region.Has())
	if l.pause == nil {
		l.workedAt = m.now
	}

	// Interruptions count only while this link's transfer makes no progress. Status.Stuck is based on them.
	if stage := &m.region.Stage; stage.Sender != l.name || stage.Whole || stage.Transfer.Done != l.interruptedAt {
		l.interruptions, l.interruptedAt = 0, stage.Transfer.Done
	}

	timeout := silenceTimeout
	if l.isTransfer {
		timeout = transferSilenceTimeout
	}

	timeout += TimeFor(l.announcedBytes)
	if l.reading && m.now-l.readAt >= timeout {
		l.stop(commit.LinkUnreachable.Errorf("region %q has sent nothing for %v", l.name, timeout))
	}
	if !l.isTransfer && l.wantsRepair() && m.region.Serves() && m.mayRequestTransfer(l) {
		l.close() // the next stream requests a state transfer
	}
	if l.proposalID == 0 {
		l.propose()
	}
	if l.isIdle() && m.now >= l.openAt && m.region.Serves() {
		l.open()
	}

	if l.stream != 0 && !l.reading && l.queuedBytes < 2*proposalBytes {
		l.reading = true
		l.readAt = m.now
		m.out = append(m.out, Read{l.stream})
	}
}

func (l *link) open() {
	m := l.parent
	l.isTransfer = (l.needsTransfer || l.wantsRepair()) && m.mayRequestTransfer(l)
	l.repair.requested = l.isTransfer && l.wantsRepair()
	l.stream = m.newID()
	l.streamGotFrame = false
	r := request{from: m.region.ID, to: l.name, versionVector: m.region.Has()}
	if l.isTransfer {
		r.stream = l.stream
	}

	// A repair cannot continue an ordinary transfer, whose chunks lack repairMarker.
	if stage := &m.region.Stage; l.isTransfer && stage.Sender == l.name && (!l.repair.requested || isRepair(stage.Transfer.Start)) {
		r.staged = stage.Transfer
	}
	if l.repair.requested {
		r.versionVector, l.repair.startTag = commit.Vector{repairMarker}, r.staged.Done
	}

	m.out = append(m.out, Open{l.stream, l.name, r.body(nil)})
}

// close closes the stream. Frames that have already arrived are still proposed.
func (l *link) close() {
	if l.stream != 0 {
		l.parent.out = append(l.parent.out, Close{l.stream})
	}

	l.stream = 0
	l.reading = false
	l.announcedBytes = 0
	l.proposalEndsPause = false
}

// stop closes the stream because of an error, and schedules the next stream.
func (l *link) stop(reason *commit.LinkError) {
	l.close()
	delay := pauseDelay
	switch reason.Cause {
	case commit.LinkGap:
		delay, reason = gapDelay, l.pause // A gap is not a new reason for a pause, and does not end an existing pause.
	case commit.LinkUnreachable, commit.LinkTrimmed:
		delay = retryDelay
	default:
		l.answered = true
	}

	l.pause, l.openAt = reason, l.parent.now+delay/2+time.Duration(l.parent.config.Rand.Int64N(int64(delay)))
}

func (l *link) handleClosed(err error) {
	if l.isTransfer && l.streamGotFrame {
		faults.Probe("regions/transfer-interrupted")
		l.interruptions++
	}

	if linkErr, ok := errors.AsType[*commit.LinkError](err); ok {
		l.stop(linkErr)
	} else if err == nil {
		l.stop(commit.LinkUnreachable.Errorf("region %q has ended the stream", l.name))
	} else {
		l.stop(commit.LinkUnreachable.Errorf("region %q cannot be reached: %v", l.name, err))
	}
}

func (l *link) receive(b []byte) {
	f, err := readFrame(b)
	l.reading = false
	l.announcedBytes = f.announces

	switch {
	case err != nil:
		l.stop(commit.LinkInvalid.Errorf("a frame of region %q cannot be read: %v. Run the same release in all regions", l.name, err))
	case f.announces > 0: // advance allows more time for the next frame
		l.answered = true
		// LinkTrimmed falls through to enqueue: it comes with a batch, which has the sender's vector.
	case f.refusal != nil && f.refusal.Cause != commit.LinkTrimmed:
		if l.repair.requested && !l.streamGotFrame { // a sender that withholds its states still sends entries
			l.repair.notBefore = l.parent.now + repairDelay
		}
		l.stop(f.refusal)
	case f.batch.From.Name != l.name:
		l.stop(commit.LinkStranger.Errorf("the address of region %q leads to region %q. Correct the address", l.name, f.batch.From.Name))
	default:
		l.answered = true
		l.gotAnyFrame = true
		l.streamGotFrame = true
		l.lag.recordReport(l.parent.now, f.batch.Has)
		l.enqueue(f, len(b))
	}
}

// enqueue queues a frame that has come from the expected region.
func (l *link) enqueue(f frame, size int) {
	unsupported := l.truncateAtUnsupported(&f.batch)
	cost := 0
	for _, e := range f.batch.Entries {
		cost += commit.CostOf(e.Changes...)
	}

	if l.repair.requested {
		l.receiveRepair(&f.batch)
	}

	size = max(size, cost)
	l.queue = append(l.queue, queuedBatch{f.batch, size})
	l.queuedBytes = l.queuedBytes + size

	switch {
	case unsupported != nil:
		l.stop(unsupported)
	case f.refusal != nil:
		// The sender's log is trimmed. A state transfer is needed if it was also trimmed at the last attempt, and the number of
		// missing entries has not fallen.
		l.needsTransfer = l.missing != 0 && f.missing >= l.missing
		l.missing = f.missing
		l.stop(f.refusal)
	case f.batch.Piece == nil: // the sender's log has what this region needs, so no state transfer is needed
		l.isTransfer = false
		l.needsTransfer = false
		l.missing = 0
	case f.batch.Piece.Last:
		l.close()
	}
}

// truncateAtUnsupported truncates a batch before the first delta that this region cannot store, and returns the reason.
func (l *link) truncateAtUnsupported(batch *commit.Import) *commit.LinkError {
	if batch.Piece != nil {
		err := l.check(batch.Piece.Changes)
		if err != nil {
			batch.Piece = nil
			batch.After = nil
		}

		return err
	}

	applied := l.parent.region.Has()
	for i, e := range batch.Entries {
		if e.Number <= applied.Of(e.Origin) {
			continue
		}

		if err := l.check(e.Changes); err != nil {
			batch.Entries = batch.Entries[:i]
			return err
		}
	}

	return nil
}

// check returns a link error if this region's build cannot store one of the changes.
func (l *link) check(changes []commit.GlobalChange) *commit.LinkError {
	m := l.parent
	for _, c := range changes {
		if c.IsDeletion() || m.isDeletedOrDropped(c.Variable) {
			continue
		}

		if err := m.config.Check(c.Variable, c.Delta); err != nil {
			return commit.LinkLacks.Errorf("region %q cannot keep a change of variable %.100q: %v. "+
				"Give all its silos the build of region %q, or drop the variable",
				m.region.ID.Name, c.Variable.Kind(), err, l.name)
		}
	}

	return nil
}

// propose proposes the queued frames that have new information.
func (l *link) propose() {
	var commands []commit.Command
	dequeued := 0
	for size := 0; dequeued < len(l.queue) && (size == 0 || size+l.queue[dequeued].size <= proposalBytes); dequeued++ {
		f := l.queue[dequeued]
		if !l.parent.repair.Doubtful[l.name].Covers(l.possiblyMissing(f.Import)) { // Wait until the Record lists the entries that its states may lack.
			break
		}

		l.queuedBytes -= f.size
		if batch := l.withoutKnown(f.Import); l.isWorthProposing(batch) {
			commands = append(commands, batch)
			size = size + f.size

			// A frame of a closed stream does not show that the link works. Nor does chunk 0, which only indicates where a
			// transfer begins.
			l.proposalEndsPause = l.stream != 0 && (batch.Piece == nil || batch.Piece.Number > 0)
			l.repair.proposed = l.parent.repair.repairedBy(batch)
		}
	}

	l.queue = slices.Delete(l.queue, 0, dequeued)
	if len(commands) > 0 {
		l.proposalID = l.parent.propose(commands...)
		l.proposedAt = l.parent.now
	}
}

// withoutKnown removes the entries that the ledger already has, and the keys and deltas of deleted and dropped variables.
func (l *link) withoutKnown(batch commit.Import) commit.Import {
	m := l.parent
	applied := m.region.Has()
	var known []commit.Serial
	batch.Entries = slices.DeleteFunc(batch.Entries, func(e commit.GlobalEntry) bool {
		if e.Number > applied.Of(e.Origin) {
			return false
		}
		known = append(known, e.Serial)
		return true
	})

	// The remaining entries depend on the removed ones. After lists the dependencies of a batch.
	batch.After = batch.After.With(known...)
	redact := func(changes []commit.GlobalChange) {
		for i, c := range changes {
			if !c.IsDeletion() && m.isDeletedOrDropped(c.Variable) {
				changes[i] = commit.DeletionOf(c.Variable)
			}
		}
	}

	for _, e := range batch.Entries {
		redact(e.Changes)
	}

	if batch.Piece != nil {
		redact(batch.Piece.Changes)
	}

	return batch
}

// isWorthProposing reports whether a frame is worth an entry in the ledger. That includes frames that the ledger may refuse.
func (l *link) isWorthProposing(batch commit.Import) bool {
	m := l.parent
	known := m.region.Other(l.name)
	switch {
	// The frame has changes, is from a cluster that the ledger does not know as this region, or depends on entries that the
	// ledger lacks.
	case len(batch.Entries) > 0, batch.Piece != nil, batch.From != known.ID, !m.region.Has().Covers(batch.After):
		return true
		// Only an applied proposal ends a pause. A family that the sender has dropped is also new information.
	case l.pause != nil && l.stream != 0, slices.ContainsFunc(batch.Dropped, func(kind string) bool { return !m.region.IsDropped(kind) }):
		return true
	}

	// Otherwise the frame is only worth proposing if the sender's vector, or its list of completed erasures (Purged), has changed.
	return m.now-l.proposedAt >= reportInterval && !(slices.Equal(batch.Has, known.Has) && slices.Equal(batch.Purged, known.Purged))
}

// handleApplied handles the result of the link's proposal.
func (l *link) handleApplied(linkErr *commit.LinkError) {
	l.proposalID = 0
	if linkErr == nil {
		l.repair.done = max(l.repair.done, l.repair.proposed)
	} else if l.repair.requested && linkErr.Cause == commit.LinkTrimmed { // the transfer would begin again
		l.repair.notBefore = l.parent.now + repairDelay
	}

	switch {
	case linkErr != nil:
		faults.Probe("regions/import-refused")
		l.queue = nil
		l.queuedBytes = 0
		l.stop(linkErr)
	case l.isTransfer && l.parent.region.Stage.Whole:
		l.needsTransfer = false
		l.missing = 0
		l.pause = nil
	case l.proposalEndsPause:
		l.pause = nil
	}
}
