package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"google.golang.org/protobuf/encoding/protowire"
)

// A query asks for one page of the sorted rows of a key (dataflow.Group.Page). It needs no copy and no subscription. The
// reader's Follower sends askQuery to the silo of the operator, and the instance there answers from its output.
//
// The messages use their fields as follows. In askQuery, Batch is the encoded entry to begin at, which includes the key.
// Last says to begin after that entry, and Part is the size of the page. In answerQuery, To is the number of all rows of
// the key, and Last says that none follows.

// query has the instance of a node answer q. It asks again while the instance starts or moves.
func (f *Follower) query(ctx context.Context, t target, q *wire.Query) error {
	ctx, cancel := context.WithTimeout(ctx, f.timing.run)
	defer cancel()

	node := t.name
	ask := message{Type: askQuery, Batch: q.From, Last: q.After, Part: uint64(q.Size)}
	for wait := 5 * time.Millisecond; f.life.Err() == nil; wait = backoff.Next(wait, f.timing.beat) {
		answer, err := f.askPlaced(ctx, t, ask)
		switch {
		case err == nil && answer.Text != "":
			return fmt.Errorf("view %s: %s", node, answer.Text)
		case err == nil:
			q.Entries = answer.Entries
			q.Total = int(answer.To)
			q.More = !answer.Last
			return nil
		case errors.As(err, new(*wire.BuildError)):
			return err
		case errors.As(err, new(*wire.OperatorError)), errors.Is(err, wire.ErrDenied), errors.Is(err, wire.ErrTooLarge):
			return fmt.Errorf("view %s: %w", node, err)
		case !backoff.Sleep(ctx, wait):
			return fmt.Errorf("view %s: waiting for a page: %w; at last: %w", node, context.Cause(ctx), err)
		}
	}

	return ErrStopped
}

// AskedGroup returns the encoded key of the group that a request wants a page of, and nil for any other request.
func AskedGroup(payload []byte) []byte {
	if m, err := decodeMessage(payload); err == nil && m.Type == askQuery {
		return wire.KeyOfEntry(m.Batch)
	}
	return nil
}

// askPlaced puts a query to the silo that runs the target.
func (f *Follower) askPlaced(ctx context.Context, t target, ask message) (*message, error) {
	ctx, cancel := context.WithTimeout(ctx, f.timing.request)
	defer cancel()

	for {
		at, err := f.peers.locate(t)
		if err != nil {
			return nil, err
		}

		answer, err := f.peers.ask(ctx, at, ask)
		if err == nil && answer.Type != answerQuery {
			err = answer.refusalBy(at.Member)
		}

		if !errors.Is(err, errElsewhere) {
			return answer, err
		}
	}
}

// query answers askQuery. A Text in the answer says what is wrong with the question. The caller holds mu.
func (s *operatorInstance) query(m *message) *message {
	if s.out.failure != nil {
		return refused(s.out.failure)
	}

	answer := &message{Type: answerQuery, Last: true}
	if s.op == nil {
		answer.Text = "a source has no pages"
		return answer
	}

	left := room(s.out.limit, "", nil)
	total, err := s.op.Page(m.Batch, m.Last, func(entry []byte) bool {
		left -= 2 + protowire.SizeBytes(len(entry))
		if n := uint64(len(answer.Entries)); n > 0 && (n >= m.Part || left < 0) {
			answer.Last = false
			return false
		}

		answer.Entries = append(answer.Entries, entry)
		return true
	})

	answer.To = uint64(total)
	if err != nil {
		answer.Text = follow.Short(err)
	}

	return answer
}
