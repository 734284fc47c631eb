package ledgers

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// In this file, the leader of a ledger answers link.OpRead, by which a silo without a replica reads in bulk. A request asks for
// one of: the log of recently changed reminders (News), a wait for undecided transactions that change reminders, a page of a
// scan, a page of a list, or some states. It may name a position, which this replica must have reached.

const (
	// maxReadBytes is the approximate size limit of a reply to link.OpRead, unless a single state is larger.
	maxReadBytes = 256 << 10
	// maxScannedPerPage is how many states a page of a scan examines.
	maxScannedPerPage = 8192
)

// read answers link.OpRead on the leader.
func (s *Leaders) read(ctx context.Context, r *Replica, request []byte) *link.LeaderReply {
	q, err := link.DecodeReadRequest(request)
	if err != nil {
		return &link.LeaderReply{Status: link.LeaderDenied, Detail: err.Error()}
	}

	var reply link.ReadReply
	switch maxBytes := min(s.MaxMessage/2, maxReadBytes); {
	case r.Ledger.Pos() < q.Position:
		err = errors.New("silo " + s.Self.Addr + " is behind another replica")
	case q.News:
		reply = r.reminderLog.await(ctx, q.Since, maxBytes)
	// No other read here waits for an undecided transaction.
	case q.Await:
		bounded, cancel := context.WithTimeout(ctx, longPollTimeout) // otherwise the caller would consider this silo stalled
		defer cancel()
		err = r.Ledger.AwaitState(bounded, wire.ReminderState)
	case q.Scan != nil:
		reply, err = scanPage(r.Ledger, q.Scan, maxBytes)
	case len(q.List) > 0:
		reply.List, err = listPage(r.Ledger, q.List, maxBytes)
	default:
		reply.States, err = loadFirst(r.Ledger, q.Keys, maxBytes)
	}

	err = errors.Join(err, r.Ledger.Halted())
	if err != nil {
		return &link.LeaderReply{Status: link.LeaderRefused, Detail: err.Error()}
	}

	// Nothing in the reply is newer than its Position. A reply from the reminder log already has a Position, up to which it is
	// complete.
	if !q.News {
		reply.Position = r.Ledger.Pos()
	}

	return &link.LeaderReply{Status: link.LeaderOK, Result: reply.Append(nil)}
}

// loadFirst loads the first state, and as many more as fit.
func loadFirst(l *commit.Ledger, keys []commit.StateKey, maxBytes int) (all []link.Stored, err error) {
	for _, key := range keys {
		var s link.Stored
		s.Version, s.Value, err = l.Load(key)
		if err != nil {
			return nil, err
		}

		maxBytes -= s.Size()
		if maxBytes < 0 && len(all) > 0 {
			break
		}

		all = append(all, s)
	}

	return all, nil
}

func listPage(l *commit.Ledger, query []byte, maxBytes int) ([]byte, error) {
	q, err := commit.DecodeListQuery(query)
	if err != nil {
		return nil, err
	}

	page, err := l.List(q)
	page.Fit(maxBytes)
	return page.Append(nil), err
}

// isOfField reports whether a scan for field (link.Scan.Field) includes the state whose number is record. Field 0 asks for all
// but the reminders. A journal keeps its events in further states, its segments, which count as part of its field.
func isOfField(record, field uint32) bool {
	journal, isSegment := wire.JournalOf(record)
	return record != wire.ReminderState && (field == 0 || record == field || isSegment && journal == field)
}

// scanPage returns the next states of one kind whose grains are in some slots. page.Next is where the next page begins, and zero
// at the end. A page may be empty before the end, because it examines maxScannedPerPage states at most.
func scanPage(l *commit.Ledger, q *link.Scan, maxBytes int) (page link.ReadReply, _ error) {
	var slots view.SlotSet
	copy(slots[:], q.Slots)
	keyRange := commit.OfKind(q.From.Grain.Kind())
	scanned := 0
	keyRange.From = q.From.Grain.Key()
	keyRange.Sorted = true

	err := l.Scan(keyRange, func(w commit.Write) bool {
		if w.Key.Compare(q.From) < 0 { // the scan begins at a grain, and the page at one of its states
			return true
		}

		s := link.Stored{Key: w.Key, Value: w.Value}
		wanted := isOfField(w.Key.State, q.Field) && slots.Has(view.SlotIn(w.Key.Grain, q.Grouping))
		scanned++
		if scanned > maxScannedPerPage || wanted && s.Size() > maxBytes && len(page.States) > 0 {
			page.Next = w.Key
			return false
		}

		if wanted {
			page.States, maxBytes = append(page.States, s), maxBytes-s.Size()
		}

		return true
	})

	return page, err
}
