package ledgers

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Here the leader of a ledger answers link.OpRead, by which a silo without a replica reads in bulk. A request asks for one
// of: the news of reminders, a wait for undecided blocks that change reminders, a page of a scan, a page of a list, or some
// states. It may name a position, which this replica must have reached.

const (
	// readBytes is about the most that answers a link.OpRead, unless one state is larger.
	readBytes = 256 << 10
	// scannedAtOnce is how many states a page of a scan looks at.
	scannedAtOnce = 8192
)

// read answers link.OpRead on the leader.
func (s *Leaders) read(ctx context.Context, r *Replica, question []byte) *link.LeaderReply {
	q, err := link.DecodeReadRequest(question)
	if err != nil {
		return &link.LeaderReply{Status: link.LeaderDenied, Detail: err.Error()}
	}

	var reply link.ReadReply
	switch room := min(s.MaxMessage/2, readBytes); {
	case r.Ledger.Pos() < q.Position:
		err = errors.New("silo " + s.Self.Addr + " is behind another replica")
	case q.News:
		reply = r.news.await(ctx, q.Since, room)
	// No other read here waits for a prepare.
	case q.Await:
		bounded, cancel := context.WithTimeout(ctx, followWait) // or the asker takes this silo for one that stands still
		defer cancel()
		err = r.Ledger.AwaitState(bounded, wire.ReminderState)
	case q.Scan != nil:
		reply, err = scanPage(r.Ledger, q.Scan, room)
	case len(q.List) > 0:
		reply.List, err = listPage(r.Ledger, q.List, room)
	default:
		reply.States, err = loadFirst(r.Ledger, q.Keys, room)
	}

	err = errors.Join(err, r.Ledger.Halted())
	if err != nil {
		return &link.LeaderReply{Status: link.LeaderRefused, Detail: err.Error()}
	}

	// Nothing in the reply is newer than its Position. The news has set its own: it is complete up to there.
	if !q.News {
		reply.Position = r.Ledger.Pos()
	}

	return &link.LeaderReply{Status: link.LeaderOK, Result: reply.Append(nil)}
}

// loadFirst loads the first state, and as many more as fit.
func loadFirst(l *commit.Ledger, keys []commit.StateKey, room int) (all []link.Stored, err error) {
	for _, key := range keys {
		var s link.Stored
		s.Version, s.Value, err = l.Load(key)
		if err != nil {
			return nil, err
		}

		room -= s.Size()
		if room < 0 && len(all) > 0 {
			break
		}

		all = append(all, s)
	}

	return all, nil
}

func listPage(l *commit.Ledger, query []byte, room int) ([]byte, error) {
	q, err := commit.DecodeListQuery(query)
	if err != nil {
		return nil, err
	}

	page, err := l.List(q)
	page.Fit(room)
	return page.Append(nil), err
}

// isOfField says whether link.Scan.Field asks for the state with the number record. Field 0 asks for all but the reminders.
// A journal keeps its events in further states, its segments, which count as part of its field.
func isOfField(record, field uint32) bool {
	journal, isSegment := wire.JournalOf(record)
	return record != wire.ReminderState && (field == 0 || record == field || isSegment && journal == field)
}

// scanPage returns the next states of one kind whose grains are in some slots. page.Next is where the next page begins, and
// zero at the end. A page may be empty before the end, because it looks at scannedAtOnce states at most.
func scanPage(l *commit.Ledger, q *link.Scan, room int) (page link.ReadReply, _ error) {
	var slots view.SlotSet
	copy(slots[:], q.Slots)
	within := commit.OfKind(q.From.Grain.Kind())
	looked := 0
	within.From = q.From.Grain.Key()
	within.Sorted = true

	err := l.Scan(within, func(w commit.Write) bool {
		if w.Key.Compare(q.From) < 0 { // the scan begins at a grain, and the page at one of its states
			return true
		}

		s := link.Stored{Key: w.Key, Value: w.Value}
		wanted := isOfField(w.Key.State, q.Field) && slots.Has(view.SlotIn(w.Key.Grain, q.Grouping))
		looked++
		if looked > scannedAtOnce || wanted && s.Size() > room && len(page.States) > 0 {
			page.Next = w.Key
			return false
		}

		if wanted {
			page.States, room = append(page.States, s), room-s.Size()
		}

		return true
	})

	return page, err
}
