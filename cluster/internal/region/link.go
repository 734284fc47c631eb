package region

import (
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file is the receiving end of the link from one region. Links.Step calls it: receive, closed or applied for an input,
// and then always advance. A link opens a stream, reads frames into a queue, and proposes them to its ledger, one proposal
// at a time. After an error it closes the stream, keeps the cause as its pause, and opens a new stream later. If the
// sender's log has lost entries and their number stops falling, the next stream asks for states.

const (
	// silence is after how long without a frame a stream is given up. Reading states may take longer.
	silence, statesSilence = 5 * heartbeat, 30 * heartbeat
	// slowest is the least speed of a link, in bytes a second. A frame that is announced may take that much longer.
	slowest = 16 << 10
	// A link asks again after about gapTime if only a message was lost, retryTime if that may help, and else pauseTime.
	gapTime, retryTime, pauseTime = 50 * time.Millisecond, time.Second, 5 * time.Second
	// reportEvery is how often the ledger is told what another region has, while that sends no entries.
	reportEvery = time.Second
	// proposalBytes bounds a proposal, unless one frame is larger. No frame is read while twice as much waits.
	proposalBytes = 512 << 10
)

// TimeFor is how long so many bytes may take on the slowest link.
func TimeFor(bytes uint64) time.Duration { return time.Duration(bytes/slowest) * time.Second }

// link pulls from one region.
type link struct {
	links *Links
	name  string

	stream  uint64        // 0 while none is open
	states  bool          // the last stream may bring states, or does
	reading bool          // a Read is not answered yet
	readAt  time.Duration // the time of that Read
	coming  uint64        // the size of the next frame, if that is announced
	openAt  time.Duration // no stream is opened before

	queue      []queued // frames that wait for the proposal before them
	queued     int      // their bytes, or their cost if that is more
	ticket     uint64   // of the proposal that is under way
	proposedAt time.Duration
	proves     bool // if the ledger takes that proposal, the link works again

	missing     uint64 // the entries that this region lacks and that have left the sender's log, as last reported
	needsStates bool
	pause       *commit.LinkError
	workedAt    time.Duration // when it last had no pause
	lag         lag
	repair      repairing

	answered bool // the region has refused this one, or has announced or sent a frame
	heard    bool // a frame of the region has come
	brought  bool // a frame has come in the last stream
	// breaks counts the streams of states that were ended while the transfer stood at brokeAt.
	breaks  int
	brokeAt commit.Tag
}

type queued struct {
	commit.Import
	size int
}

// isIdle says that nothing of the last stream is left.
func (l *link) isIdle() bool { return l.stream == 0 && l.ticket == 0 && len(l.queue) == 0 }

// advance does whatever is due.
func (l *link) advance() {
	m := l.links
	l.lag.note(m.region.Has())
	if l.pause == nil {
		l.workedAt = m.now
	}

	// breaks counts only while this link's transfer stands still. Status.Stuck goes by it.
	if stage := &m.region.Stage; stage.Sender != l.name || stage.Whole || stage.Transfer.Done != l.brokeAt {
		l.breaks, l.brokeAt = 0, stage.Transfer.Done
	}

	patience := silence
	if l.states {
		patience = statesSilence
	}

	patience += TimeFor(l.coming)
	if l.reading && m.now-l.readAt >= patience {
		l.stop(commit.LinkUnreachable.Errorf("region %q has sent nothing for %v", l.name, patience))
	}
	if !l.states && l.wantsRepair() && m.region.Serves() && m.mayGetStates(l) {
		l.close() // the next stream asks for states
	}
	if l.ticket == 0 {
		l.propose()
	}
	if l.isIdle() && m.now >= l.openAt && m.region.Serves() {
		l.open()
	}

	if l.stream != 0 && !l.reading && l.queued < 2*proposalBytes {
		l.reading = true
		l.readAt = m.now
		m.out = append(m.out, Read{l.stream})
	}
}

func (l *link) open() {
	m := l.links
	l.states = (l.needsStates || l.wantsRepair()) && m.mayGetStates(l)
	l.repair.asked = l.states && l.wantsRepair()
	l.stream = m.newID()
	l.brought = false
	r := request{from: m.region.ID, to: l.name, has: m.region.Has()}
	if l.states {
		r.stream = l.stream
	}

	// A repair cannot continue an ordinary transfer, whose pieces lack its mark.
	if stage := &m.region.Stage; l.states && stage.Sender == l.name && (!l.repair.asked || isRepair(stage.Transfer.Start)) {
		r.staged = stage.Transfer
	}
	if l.repair.asked {
		r.has, l.repair.began = commit.Vector{missingEntry}, r.staged.Done
	}

	m.out = append(m.out, Open{l.stream, l.name, r.body(nil)})
}

// close gives the stream up. What it has brought is still proposed.
func (l *link) close() {
	if l.stream != 0 {
		l.links.out = append(l.links.out, Close{l.stream})
	}

	l.stream = 0
	l.reading = false
	l.coming = 0
	l.proves = false
}

// stop closes the stream for a reason, and sets the time of the next.
func (l *link) stop(why *commit.LinkError) {
	l.close()
	wait := pauseTime
	switch why.Cause {
	case commit.LinkGap:
		wait, why = gapTime, l.pause // A gap is no new reason for a pause, and does not end an old one.
	case commit.LinkUnreachable, commit.LinkTrimmed:
		wait = retryTime
	default:
		l.answered = true
	}

	l.pause, l.openAt = why, l.links.now+wait/2+time.Duration(l.links.config.Rand.Int64N(int64(wait)))
}

func (l *link) closed(err error) {
	if l.states && l.brought {
		faults.Probe("regions/transfer-interrupted")
		l.breaks++
	}

	if refusal, ok := errors.AsType[*commit.LinkError](err); ok {
		l.stop(refusal)
	} else if err == nil {
		l.stop(commit.LinkUnreachable.Errorf("region %q has ended the stream", l.name))
	} else {
		l.stop(commit.LinkUnreachable.Errorf("region %q cannot be reached: %v", l.name, err))
	}
}

func (l *link) receive(b []byte) {
	f, err := readFrame(b)
	l.reading = false
	l.coming = f.announces

	switch {
	case err != nil:
		l.stop(commit.LinkInvalid.Errorf("a frame of region %q cannot be read: %v. Run the same release in all regions", l.name, err))
	case f.announces > 0: // advance allows more time for the next frame
		l.answered = true
	// LinkTrimmed goes on to enqueue: it comes with a batch, which has the sender's vector.
	case f.refusal != nil && f.refusal.Cause != commit.LinkTrimmed:
		if l.repair.asked && !l.brought { // a sender that withholds its states still sends entries
			l.repair.at = l.links.now + repairPause
		}
		l.stop(f.refusal)
	case f.batch.From.Name != l.name:
		l.stop(commit.LinkStranger.Errorf("the address of region %q leads to region %q. Correct the address", l.name, f.batch.From.Name))
	default:
		l.answered = true
		l.heard = true
		l.brought = true
		l.lag.hear(l.links.now, f.batch.Has)
		l.enqueue(f, len(b))
	}
}

// enqueue takes a frame of the right region.
func (l *link) enqueue(f frame, size int) {
	lacks := l.truncateAtLack(&f.batch)
	cost := 0
	for _, e := range f.batch.Entries {
		cost += commit.CostOf(e.Changes...)
	}

	if l.repair.asked {
		l.takeRepair(&f.batch)
	}

	size = max(size, cost)
	l.queue = append(l.queue, queued{f.batch, size})
	l.queued = l.queued + size

	switch {
	case lacks != nil:
		l.stop(lacks)
	case f.refusal != nil:
		// The sender's log is trimmed. States are needed if that was so at the last try too, and no fewer entries are
		// missing.
		l.needsStates = l.missing != 0 && f.missing >= l.missing
		l.missing = f.missing
		l.stop(f.refusal)
	case f.batch.Piece == nil: // the sender's log serves this region, so no states are needed
		l.states = false
		l.needsStates = false
		l.missing = 0
	case f.batch.Piece.Last:
		l.close()
	}
}

// truncateAtLack ends a batch before the first delta that this region cannot keep, and says why.
func (l *link) truncateAtLack(batch *commit.Import) *commit.LinkError {
	if batch.Piece != nil {
		err := l.check(batch.Piece.Changes)
		if err != nil {
			batch.Piece = nil
			batch.After = nil
		}

		return err
	}

	has := l.links.region.Has()
	for i, e := range batch.Entries {
		if e.Number <= has.Of(e.Origin) {
			continue
		}

		if err := l.check(e.Changes); err != nil {
			batch.Entries = batch.Entries[:i]
			return err
		}
	}

	return nil
}

func (l *link) check(changes []commit.GlobalChange) *commit.LinkError {
	m := l.links
	for _, c := range changes {
		if c.IsDeletion() || m.isGone(c.Variable) {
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

// propose appends those of the waiting frames that have news.
func (l *link) propose() {
	var commands []commit.Command
	taken := 0
	for size := 0; taken < len(l.queue) && (size == 0 || size+l.queue[taken].size <= proposalBytes); taken++ {
		f := l.queue[taken]
		if !l.links.repair.Doubtful[l.name].Covers(l.doubtful(f.Import)) { // It waits until the record has them.
			break
		}

		l.queued -= f.size
		if batch := l.withoutKnown(f.Import); l.hasNews(batch) {
			commands = append(commands, batch)
			size = size + f.size

			// A frame of a closed stream does not show that the link works. Nor does piece 0, which only says where a
			// transfer begins.
			l.proves = l.stream != 0 && (batch.Piece == nil || batch.Piece.Number > 0)
			l.repair.proposed = l.links.repair.repairedBy(batch)
		}
	}

	l.queue = slices.Delete(l.queue, 0, taken)
	if len(commands) > 0 {
		l.ticket = l.links.propose(commands...)
		l.proposedAt = l.links.now
	}
}

// withoutKnown takes out the entries that the ledger has, and the keys and deltas of deleted and dropped variables.
func (l *link) withoutKnown(batch commit.Import) commit.Import {
	m := l.links
	has := m.region.Has()
	var had []commit.Serial
	batch.Entries = slices.DeleteFunc(batch.Entries, func(e commit.GlobalEntry) bool {
		if e.Number > has.Of(e.Origin) {
			return false
		}
		had = append(had, e.Serial)
		return true
	})

	// The entries that stay build on those that were taken out.
	batch.After = batch.After.With(had...)
	hide := func(changes []commit.GlobalChange) {
		for i, c := range changes {
			if !c.IsDeletion() && m.isGone(c.Variable) {
				changes[i] = commit.DeletionOf(c.Variable)
			}
		}
	}

	for _, e := range batch.Entries {
		hide(e.Changes)
	}

	if batch.Piece != nil {
		hide(batch.Piece.Changes)
	}

	return batch
}

// hasNews says whether a frame is worth an entry of the ledger. That is also so if the ledger may refuse it.
func (l *link) hasNews(batch commit.Import) bool {
	m := l.links
	known := m.region.Other(l.name)
	switch {
	// It has changes, is from a cluster that the ledger does not know as this region, or builds on entries that the ledger
	// lacks.
	case len(batch.Entries) > 0, batch.Piece != nil, batch.From != known.ID, !m.region.Has().Covers(batch.After):
		return true
	// Only an applied proposal ends a pause. A family that the sender has dropped is news too.
	case l.pause != nil && l.stream != 0, slices.ContainsFunc(batch.Dropped, func(kind string) bool { return !m.region.IsDropped(kind) }):
		return true
	}

	return m.now-l.proposedAt >= reportEvery && !(slices.Equal(batch.Has, known.Has) && slices.Equal(batch.Purged, known.Purged))
}

// applied takes the answer to the link's proposal.
func (l *link) applied(refusal *commit.LinkError) {
	l.ticket = 0
	if refusal == nil {
		l.repair.done = max(l.repair.done, l.repair.proposed)
	} else if l.repair.asked && refusal.Cause == commit.LinkTrimmed { // the transfer would begin again
		l.repair.at = l.links.now + repairPause
	}

	switch {
	case refusal != nil:
		faults.Probe("regions/import-refused")
		l.queue = nil
		l.queued = 0
		l.stop(refusal)
	case l.states && l.links.region.Stage.Whole:
		l.needsStates = false
		l.missing = 0
		l.pause = nil
	case l.proves:
		l.pause = nil
	}
}
