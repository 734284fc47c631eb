package commit

import "slices"

// This file is the receiving side of a state transfer. A region that lacks entries which the sender's log has dropped receives
// the states of all global variables instead, in chunks. The staging area is where the receiver stores the chunks until all have
// arrived. In this file, a stream is the sender's response to one request for chunks.
//
//  1. Chunk 0 begins a stream (beginStream). The sender goes through the variables in tag order, and Transfer.Done is the tag up
//     to which all have been sent. An interrupted transfer resumes from that tag in a new stream.
//  2. stage stores each further chunk, in order, without making it visible. So a transfer whose sender fails has no visible
//     effect.
//  3. The last chunk lists the origins ([Origin]), with the entries that the chunks add up to. Staged.Whole is then set.
//  4. Each Tidy joins one chunk, without involving the sender (processStagedChunk). After the last chunk, the ledger adopts those
//     origins.
//
// One command removes only a bounded number of rows. So discard only marks the chunks as stale, and later Tidy commands remove
// them.

// stageOrigin is a pseudo-origin under which the chunks are stored as rows of the region's log, so that a deletion also removes its
// variable from the chunks.
const stageOrigin = 0

// Staged is the state transfer that a ledger is receiving. A ledger has at most one at a time.
type Staged struct {
	// Sender is the name of the region, or "" if there is no transfer.
	Sender   string   `pb:"1"`
	Transfer Transfer `pb:"2"`
	// Whole is set once all chunks have arrived and are being joined.
	Whole bool `pb:"3"`

	stream  uint64   `pb:"4"`
	next    uint64   `pb:"5"` // the number of the next expected chunk of the stream
	origins []Origin `pb:"6"` // from the last chunk
	// The rows hold the chunks from removed+1 to last. The chunks up to stale belong to abandoned transfers.
	removed uint64 `pb:"7"`
	stale   uint64 `pb:"8"`
	last    uint64 `pb:"9"`
	// unfinished counts the chunks that have arrived since Transfer.Done last advanced. A new stream sends their changes again.
	unfinished uint64 `pb:"10"`
}

// Pieces returns how many chunks are stored and not yet joined.
func (s *Staged) Pieces() uint64 { return s.last - max(s.removed, s.stale) }

// Received returns how many chunks the current stream has delivered.
func (s *Staged) Received() uint64 { return s.next }

func (s *Staged) discard() { *s = Staged{removed: s.removed, stale: s.last, last: s.last} }

// stage stores a chunk, if it is the next one.
func (r *regions) stage(sender string, after Vector, p *Piece) *LinkError {
	s := &r.Stage
	switch {
	case s.Whole:
		return lostMessageError()
	case p.Number == 0:
		return r.beginStream(sender, p)
	case sender != s.Sender || p.Stream != s.stream || p.Number != s.next:
		return lostMessageError()
	case !r.Has().Covers(after): // the sender's log has dropped entries that neither the chunks nor this ledger have
		s.discard()
		return LinkTrimmed.Errorf("the log of region %q has overflowed while it sent its states, so they are sent again. If that repeats, "+
			"raise the bound of its log", sender)
	}

	changes, err := r.checkChanges(p.Changes)
	if err == nil && p.Last {
		err = r.checkOrigins(p.Origins)
	}

	if err != nil {
		return err
	}

	if len(changes) > 0 {
		s.last = s.last + 1
		s.unfinished = s.unfinished + 1
		r.putEntry(GlobalEntry{Serial: Serial{Origin: stageOrigin, Number: s.last}, Changes: changes})
	}

	s.next++
	if s.Transfer.Done != p.Transfer.Done {
		s.Transfer.Done = p.Transfer.Done
		s.unfinished = 0
	}

	if p.Last {
		s.Whole = true
		s.origins = p.Origins
	}

	return nil
}

// beginStream handles the first chunk of a stream. It either starts a new transfer, or resumes the current transfer exactly where
// it stopped.
func (r *regions) beginStream(sender string, p *Piece) *LinkError {
	s := &r.Stage
	switch t := p.Transfer; {
	case t.Done == Tag{}:
		s.discard()
		s.Sender = sender
		s.Transfer = t
	case sender != s.Sender || t.Era != s.Transfer.Era || t.Done != s.Transfer.Done || !slices.Equal(t.Start, s.Transfer.Start):
		return lostMessageError()
	}

	// Remove the chunks that came after Transfer.Done last advanced, because the new stream sends their changes again.
	for budget := trimBatchSize; s.unfinished > 0; s.last, s.unfinished = s.last-1, s.unfinished-1 {
		if budget <= 0 { // too many for one command: refuse this stream, and the next one removes more
			s.next = 0
			return lostMessageError()
		}
		budget -= 1 + len(r.removeEntry(stageOrigin, s.last).changes)
	}

	s.stream = p.Stream
	s.next = 1
	return nil
}

// discardObsoleteStage abandons an unfinished transfer if this region has caught up through log entries in the meantime. Some
// entries of the transfer's Start may never arrive, because the sender has been restored since.
func (r *regions) discardObsoleteStage() {
	s := &r.Stage
	if s.Sender == "" || s.Whole {
		return
	}

	if applied := r.Has(); applied.Covers(s.Transfer.Start) || applied.Covers(r.Other(s.Sender).Has) {
		s.discard()
	}
}

// checkOrigins compares the sender's history with this ledger's, and adds the origins that the ledger does not know.
func (r *regions) checkOrigins(all []Origin) *LinkError {
	for _, remote := range all {
		if err := r.checkHistory(Vector{remote.serial(remote.Number)}); err != nil {
			return err
		}

		local, err := r.addOrigin(remote.ID)
		if err != nil {
			return err
		}
		if remote.contradicts(local.serial(local.Number)) {
			return r.rollbackError(local.ID)
		}
	}

	return nil
}

// processStagedChunk removes or joins one chunk. After the last chunk, it adopts the sender's vector.
func (r *regions) processStagedChunk() *LinkError {
	switch s := &r.Stage; {
	case s.removed < s.stale:
		s.removed++
		r.removeEntry(stageOrigin, s.removed)
	case s.Whole && s.removed < s.last:
		e, err := r.entryOf(stageOrigin, s.removed+1, r.loggedAt(stageOrigin, s.removed+1))
		if err != nil {
			return LinkInvalid.Errorf("%v", err)
		}

		changes, refusal := r.checkChanges(e.Changes) // some may be deleted or dropped by now
		if refusal != nil {
			return refusal
		}

		s.removed++
		r.removeEntry(stageOrigin, s.removed)
		r.join(changes)
	case s.Whole && r.trimSuperseded(): // all chunks are joined; the entries that they stand for are not in this region's log
		for _, remote := range s.origins {
			if local := r.origin(remote.ID); local.Number < remote.Number {
				*local = remote
				local.Trimmed = local.Number
			}
		}

		s.discard()
	}

	return nil
}

// trimSuperseded empties the log of each origin for which the transferred states are ahead of this ledger, because the log cannot
// have gaps. It reports whether it has finished. The entries of other origins are kept, such as this region's own entries that no
// other region has yet.
func (r *regions) trimSuperseded() bool {
	budget := trimBatchSize
	for _, remote := range r.Stage.origins {
		for local := r.origin(remote.ID); local.Number < remote.Number && local.Trimmed < local.Number; {
			if budget <= 0 {
				return false
			}
			budget -= r.trimOne(local)
		}
	}

	return true
}
