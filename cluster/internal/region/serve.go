package region

import (
	"cmp"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file is the sending end of a link. Any silo runs Serve for one request of another region. It checks the names of both
// ends, and then sends the entries that the request's vector lacks, for as long as the stream lasts. If those entries have left
// the log, it refuses, or sends a transfer if the request allows one (its stream is not 0):
//
//  1. An empty chunk indicates where the transfer begins: at the point that the receiver has reached (request.staged), or at the
//     start.
//  2. Chunks carry the states of all variables, in the order of their tags. Writes continue meanwhile, so the states are from
//     different moments. Each state includes at least the entries of Transfer.Start.
//  3. Further chunks carry the changes of all entries after Start. Joining a change twice does no harm. So with the last chunk,
//     the receiver has the states of exactly one vector.
//
// An entry is the changes that one transaction has made to global variables (those that regions share). A vector is a version
// vector of entries. Has is the vector of what a region has applied, and Trimmed that of the entries which have left its log. A
// transfer (state transfer) sends states instead of entries, in chunks (commit.Piece). A tag is a hash of a variable's name. To
// join states is to merge them. A link error with the cause LinkStranger means that one end is not the expected region.

const (
	// heartbeat is the longest time between two frames of entries.
	heartbeat = time.Second
	// defaultFrameBytes limits how long a reader of the log holds the ledger's lock.
	defaultFrameBytes = 128 << 10
	// defaultPage is how many variables are read at once.
	defaultPage = 256
)

// Host is what [Serve] needs of its silo. Serve waits only in these methods, so a simulator can run it as a coroutine. An error of
// any of them ends the stream.
type Host interface {
	// Now reads a monotonic clock.
	Now() time.Duration
	// Send sends a frame at once. It waits while the receiver does not read.
	Send(frame []byte) error
	// Await returns after the given time, or sooner if the callback of commit.Ledger.WatchRegion has been called since Await last
	// returned.
	Await(time.Duration) error
	// CatchUp returns when the ledger's replica has applied all that was committed before the call.
	CatchUp() error
	// States calls visit with deltas whose join is the state of each variable, and returns the first error of visit. The deltas
	// include all deltas of the ledger up to pos, and may include later ones. Each delta has at most limit bytes, unless it
	// cannot be divided. A variable that is empty or deleted may have no deltas. The variables are visited in the given order.
	// visit keeps the bytes that it is given.
	States(variables []wire.ID, pos uint64, limit int, visit func(variable wire.ID, delta []byte) error) error
}

// Sender is what [Serve] depends on.
type Sender struct {
	// Ledger is the silo's replica of ledger 0. It may lag.
	Ledger *commit.Ledger
	Host   Host
	// Caller is the region that the host has authenticated.
	Caller string
	// FrameBytes is the approximate size of a frame, and Page is how many variables are read at once. Zero selects the default.
	FrameBytes, Page int
}

// Serve answers one request with a stream of frames. It returns nil after the last chunk of a state transfer, and otherwise
// only with an error. If the error is a *commit.LinkError, it has been sent to the receiver.
func Serve(s Sender, requestBytes []byte) error {
	s.FrameBytes, s.Page = min(cmp.Or(s.FrameBytes, defaultFrameBytes), commit.MaxGlobalBytes/2), cmp.Or(s.Page, defaultPage)
	a := &outgoingStream{Sender: s}
	err := a.serve(requestBytes)
	if linkErr, ok := errors.AsType[*commit.LinkError](err); ok {
		a.errorFrame.refusal = linkErr
		return cmp.Or(s.Host.Send(a.errorFrame.body(nil)), err)
	}

	return err
}

// outgoingStream is the sender's state for one stream.
type outgoingStream struct {
	Sender
	request
	errorFrame frame  // the frame that is sent with a link error
	record     Record // as of the start of the stream, or of its last frame without entries

	// These fields are for a state transfer.
	transfer commit.Transfer
	chunks   uint64
	changes  []commit.GlobalChange // of the next chunk
	size     int                   // the cost of changes
	sentAt   time.Duration         // the time of the last chunk
}

func (a *outgoingStream) serve(b []byte) (err error) {
	a.request, err = readRequest(b)
	if err != nil {
		return commit.LinkInvalid.Errorf("the request cannot be read: %v. Run the same release in all regions", err)
	}
	if a.from.Name != a.Caller {
		return commit.LinkStranger.Errorf("region %q has the credentials of region %q. Correct them", a.from.Name, a.Caller)
	}

	switch local := a.Ledger.Region(); {
	case !local.Founded: // LinkUnreachable, because a rejection such as LinkStranger would make a new region wait
		return commit.LinkUnreachable.Errorf("the cluster at the address of region %q is not a region yet. "+
			"It becomes one when all its silos have a global variable", a.to)
	case local.ID.Name != a.to:
		return commit.LinkStranger.Errorf("the address of region %q leads to region %q. Correct the address", a.to, local.ID.Name)
	}

	if err := a.catchUpForNewCaller(); err != nil {
		return err
	}

	a.record, _ = ReadRecord(a.Ledger)
	batch, sentVector, err := a.export(a.versionVector)
	if a.stream != 0 && (isTrimmed(err) || err == nil && isRepair(a.versionVector)) {
		return a.sendStates()
	}

	if isTrimmed(err) {
		region := a.Ledger.Region()
		a.errorFrame = frame{batch: batch, missing: sentVector.Lacks(region.Trimmed())}
		return err
	}

	// sentVector is the vector that the receiver will have once it has applied everything that was sent. Export returns the next
	// batch after it.
	for due := a.Host.Now(); err == nil || isTrimmed(err); batch, sentVector, err = a.export(sentVector) {
		if err != nil { // the receiver may have those entries from another region by now, and its ledger checks that
			region := a.Ledger.Region()
			sentVector = sentVector.With(region.Trimmed()...)
		} else {
			due, err = a.sendEntries(batch, due)
			if err != nil {
				return err
			}
		}
	}

	return err
}

// export is like Ledger.Export, but holds entries back while the ledger joins the states of a transfer. The join logs their
// deletions before the ledger's vector covers the states. A receiver would get such a deletion without learning that it lacks the
// writes before it, such as the write that records when a user's login was erased.
func (a *outgoingStream) export(sentVector commit.Vector) (_ commit.Import, next commit.Vector, _ error) {
	batch, next, err := a.Ledger.Export(a.from, sentVector, a.FrameBytes)
	if err != nil || len(batch.Entries) == 0 {
		return batch, next, err
	}

	region := a.Ledger.Region()
	if region.Stage.Whole { // all chunks of an incoming transfer have arrived, and are being joined
		batch.Entries = nil
		return batch, sentVector, nil
	}

	batch.Has = region.Has() // A join may have ended since the export.

	return batch, next, nil
}

// catchUpForNewCaller keeps a lagging replica from answering a new or restored region, because such a region starts to serve once
// it has the writes that are first reported to it. A replica that knows the caller's cluster has at least the writes from before
// that cluster was created.
func (a *outgoingStream) catchUpForNewCaller() error {
	local := a.Ledger.Region()
	if known := local.Other(a.from.Name); known != nil && known.ID == a.from {
		return nil
	}

	// The announcement counts as an answer, so the caller keeps waiting if this region has no majority.
	if err := a.Host.Send((&frame{announces: 1}).body(nil)); err != nil {
		return err
	}

	return a.Host.CatchUp()
}

// send announces a frame that would take long on a slow link, and sends it.
func (a *outgoingStream) send(batch commit.Import) error {
	b := (&frame{batch: batch}).body(nil)
	if len(b) > 2*minBytesPerSecond {
		if err := a.Host.Send((&frame{announces: uint64(len(b))}).body(nil)); err != nil {
			return err
		}
	}

	return a.Host.Send(b)
}

func isTrimmed(err error) bool {
	linkErr, ok := errors.AsType[*commit.LinkError](err)
	return ok && linkErr.Cause == commit.LinkTrimmed
}

// sendEntries sends a batch. If the batch is empty and no heartbeat is due, it waits instead. It returns the time at which the
// next heartbeat is due.
func (a *outgoingStream) sendEntries(batch commit.Import, due time.Duration) (time.Duration, error) {
	now := a.Host.Now()
	if len(batch.Entries) == 0 && now < due {
		return due, a.Host.Await(due - now)
	}

	if len(batch.Entries) == 0 {
		a.record, _ = ReadRecord(a.Ledger)
	}

	region := a.Ledger.Region()
	// Add the list of the clusters that were restored, replaced or removed (ended_origins.go).
	a.record.reportEnded(&region, &batch)
	err := a.send(batch)
	if err == nil && len(batch.Entries) == 0 {
		err = a.Host.CatchUp()
	}

	return now + heartbeat, err
}

// sendStates sends the states of all global variables, and then the changes that bring them all to one vector.
func (a *outgoingStream) sendStates() error {
	if err := a.Host.CatchUp(); err != nil { // another silo may have begun the transfer
		return err
	}

	a.record, _ = ReadRecord(a.Ledger)
	region := a.Ledger.Region()
	if err := a.record.Repair.checkMaySendStates(&region, a.from.Name, isRepair(a.versionVector)); err != nil {
		return err
	}

	// In another restore epoch (Era), the ledger may have been rolled back, and lack what was sent. After a loss or an outage, what
	// was sent may be incomplete.
	epoch := a.Ledger.Era() + a.record.Repair.incidents()

	// The receiver learns only from the last chunk that the states may lack data. So a transfer that began with such states must not
	// resume after their repair.
	if len(a.record.Repair.lostEntriesFor(a.from.Name)) > 0 {
		epoch = ^epoch
	}

	a.transfer = a.staged
	if a.staged.Era != epoch {
		a.transfer = commit.Transfer{Era: epoch, Start: region.Has()}
	}

	if err := a.flush(); err != nil {
		return err
	}

	for pos := a.Ledger.Pos(); ; {
		page, err := a.Ledger.GlobalVariables(a.transfer.Done, a.Page)
		if err != nil {
			return err
		}
		if page.Last == (commit.Tag{}) {
			return a.sendRest()
		}
		if err := a.sendPage(page, pos); err != nil {
			return err
		}
	}
}

func (a *outgoingStream) sendPage(page commit.GlobalPage, pos uint64) error {
	for _, deletion := range page.Deleted {
		if err := a.add(deletion); err != nil {
			return err
		}
	}

	var last wire.ID
	err := a.Host.States(page.Alive, pos, a.FrameBytes, func(variable wire.ID, delta []byte) error {
		if len(delta) == 0 {
			return nil
		}

		if variable != last && !last.IsZero() { // a proxy may end each stream before a whole page has passed
			a.transfer.Done = commit.TagOf(last)
		}

		last = variable
		return a.add(commit.GlobalChange{Variable: variable, Delta: delta})
	})
	if err != nil {
		return err
	}

	a.transfer.Done = page.Last
	return a.flush()
}

// add adds a change to the next chunk. It first sends the pending changes if the chunk would become too large, or if the receiver
// has waited for a heartbeat interval.
func (a *outgoingStream) add(c commit.GlobalChange) error {
	if c.Size() > commit.MaxGlobalBytes {
		return commit.LinkInvalid.Errorf("a variable %q has a part of %d bytes that cannot be divided, and a link carries %d. Remove that part",
			c.Variable.Kind(), c.Size(), commit.MaxGlobalBytes)
	}

	if a.size > 0 && (a.size+commit.CostOf(c) > a.FrameBytes || a.Host.Now()-a.sentAt >= heartbeat) {
		if err := a.flush(); err != nil {
			return err
		}
	}

	a.changes, a.size = append(a.changes, c), a.size+commit.CostOf(c)
	return nil
}

// flush sends the changes that were added.
func (a *outgoingStream) flush() error {
	batch, err := a.Ledger.ExportNothing(a.from) // a batch without entries
	if err != nil {
		return err
	}

	batch.Piece = &commit.Piece{Changes: a.changes}
	a.changes = nil
	a.size = 0

	return a.sendChunk(batch)
}

func (a *outgoingStream) sendChunk(batch commit.Import) error {
	batch.Piece.Stream, batch.Piece.Number, batch.Piece.Transfer = a.stream, a.chunks, a.transfer
	batch.Purged = withLostEntries(batch.Purged, a.record.Repair.lostEntriesFor(a.from.Name))
	a.chunks, a.sentAt = a.chunks+1, a.Host.Now()
	return a.send(batch)
}

// sendRest ends a transfer with the changes since its start.
func (a *outgoingStream) sendRest() error {
	if err := a.Host.CatchUp(); err != nil { // the states may be from replicas that are ahead of this one
		return err
	}
	if current, _ := ReadRecord(a.Ledger); current.Repair.incidents() != a.record.Repair.incidents() {
		return commit.LinkGap.Errorf("region %q has lost replicas while it sent its states, so they are sent again", a.to)
	}

	for sentVector := a.transfer.Start; ; {
		// ExportRest returns a chunk with the changes of the entries after sentVector.
		batch, next, err := a.Ledger.ExportRest(a.from, sentVector, a.FrameBytes)
		if err != nil {
			return err
		}

		if !batch.Piece.Last && sentVector.Covers(next) && a.Host.Now()-a.sentAt < heartbeat { // the ledger is joining states itself
			err = a.Host.Await(heartbeat)
		} else {
			err = a.sendChunk(batch)
			if batch.Piece.Last {
				return err
			}
		}

		sentVector = next
		if err != nil {
			return err
		}
	}
}
