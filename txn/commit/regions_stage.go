package commit

import "slices"

// This file is the receiving side of a transfer of states. A region that lacks entries which the sender's log has dropped
// gets the states of all global variables instead, in pieces. A stream is the answer to one request.
//
//  1. Piece 0 begins a stream (beginStream). The sender goes through the variables in the order of their tags, and Transfer.Done
//     is the tag up to which all are sent. So a transfer that was interrupted goes on from there in a new stream.
//  2. stage stores each further piece, in order, and shows nothing. So nothing shows of a transfer whose sender dies.
//  3. The last piece names the origins, with the entries that the pieces add up to. The stage is then Whole.
//  4. Each Tidy joins one piece, without the sender (tidyStage). After the last, the ledger takes over those origins.
//
// One command removes only a bounded number of rows. So discard only marks the pieces as stale, and later Tidys remove them.

// stageOrigin is a made-up origin, under which the pieces are stored as rows of the region's log. So a deletion scrubs its
// variable from the pieces too.
const stageOrigin = 0

// Staged is the transfer of states that a ledger receives. It has one at a time.
type Staged struct {
	// Sender is the name of the region, or "" if there is no transfer.
	Sender   string   `pb:"1"`
	Transfer Transfer `pb:"2"`
	// Whole says that all pieces are there, and are being joined.
	Whole bool `pb:"3"`

	stream  uint64   `pb:"4"`
	next    uint64   `pb:"5"` // piece of the stream
	origins []Origin `pb:"6"` // of the last piece
	// The rows have the pieces after removed, up to last. Those up to stale are of transfers that were given up.
	removed uint64 `pb:"7"`
	stale   uint64 `pb:"8"`
	last    uint64 `pb:"9"`
	// unfinished counts the last pieces, which have come since Transfer.Done has moved. A new stream sends their changes again.
	unfinished uint64 `pb:"10"`
}

// Pieces is how many pieces are stored and not yet joined.
func (s *Staged) Pieces() uint64 { return s.last - max(s.removed, s.stale) }

// Received is how many pieces the present stream has brought.
func (s *Staged) Received() uint64 { return s.next }

func (s *Staged) discard() { *s = Staged{removed: s.removed, stale: s.last, last: s.last} }

// stage stores a piece, if it is the next one.
func (r *regions) stage(sender string, after Vector, p *Piece) *LinkError {
	s := &r.Stage
	switch {
	case s.Whole:
		return lostMessage()
	case p.Number == 0:
		return r.beginStream(sender, p)
	case sender != s.Sender || p.Stream != s.stream || p.Number != s.next:
		return lostMessage()
	case !r.Has().Covers(after): // the sender's log has dropped entries that neither the pieces nor this ledger have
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

// beginStream takes the first piece of a stream. That starts a new transfer, or goes on exactly where the present one stands.
func (r *regions) beginStream(sender string, p *Piece) *LinkError {
	s := &r.Stage
	switch t := p.Transfer; {
	case t.Done == Tag{}:
		s.discard()
		s.Sender = sender
		s.Transfer = t
	case sender != s.Sender || t.Era != s.Transfer.Era || t.Done != s.Transfer.Done || !slices.Equal(t.Start, s.Transfer.Start):
		return lostMessage()
	}

	// Remove the pieces that came after Transfer.Done last moved, because the new stream sends their changes again.
	for left := trimAtOnce; s.unfinished > 0; s.last, s.unfinished = s.last-1, s.unfinished-1 {
		if left <= 0 { // too many for one command: refuse this stream, and the next one removes more
			s.next = 0
			return lostMessage()
		}
		left -= 1 + len(r.removeEntry(stageOrigin, s.last).changes)
	}

	s.stream = p.Stream
	s.next = 1
	return nil
}

// discardNeedlessStage gives an unfinished transfer up if the logs have been faster. Some entries of its start may never come,
// because the sender was restored since.
func (r *regions) discardNeedlessStage() {
	s := &r.Stage
	if s.Sender == "" || s.Whole {
		return
	}

	if has := r.Has(); has.Covers(s.Transfer.Start) || has.Covers(r.Other(s.Sender).Has) {
		s.discard()
	}
}

// checkOrigins compares the sender's past with this ledger's, and makes sure that the ledger knows each origin.
func (r *regions) checkOrigins(all []Origin) *LinkError {
	for _, theirs := range all {
		if err := r.checkPast(Vector{theirs.serial(theirs.Number)}); err != nil {
			return err
		}

		ours, err := r.addOrigin(theirs.ID)
		if err != nil {
			return err
		}
		if theirs.contradicts(ours.serial(ours.Number)) {
			return r.wentBack(ours.ID)
		}
	}

	return nil
}

// tidyStage removes or joins one piece. After the last, it takes the sender's vector.
func (r *regions) tidyStage() *LinkError {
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
	case s.Whole && r.trimOvertaken(): // all pieces are joined; the entries that they stand for are in no log here
		for _, theirs := range s.origins {
			if ours := r.origin(theirs.ID); ours.Number < theirs.Number {
				*ours = theirs
				ours.Trimmed = ours.Number
			}
		}

		s.discard()
	}

	return nil
}

// trimOvertaken empties the log of each origin of which the states have more, because the log can have no hole. It says whether
// it has finished. The entries of other origins stay, such as the region's own that nobody has yet.
func (r *regions) trimOvertaken() bool {
	left := trimAtOnce
	for _, theirs := range r.Stage.origins {
		for ours := r.origin(theirs.ID); ours.Number < theirs.Number && ours.Trimmed < ours.Number; {
			if left <= 0 {
				return false
			}
			left -= r.trimOne(ours)
		}
	}

	return true
}
