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
// reader's Follower sends requestQuery to the silo of the operator, and the instance there answers from its output.
//
// The messages use their fields as follows. In requestQuery, Batch is the encoded entry to start at, which includes the key. If Last
// is set, the page starts after that entry. Part is the page size. In answerQuery, To is the total number of rows of the key, and
// Last is set if no row follows.

// query sends q to the instance of a node, and stores the answer in q. It retries while the instance is starting or moving.
func (f *Follower) query(ctx context.Context, t target, q *wire.Query) error {
	ctx, cancel := context.WithTimeout(ctx, f.timing.run)
	defer cancel()

	node := t.name
	request := message{Type: requestQuery, Batch: q.From, Last: q.After, Part: uint64(q.Size)}
	for wait := 5 * time.Millisecond; f.lifetime.Err() == nil; wait = backoff.Next(wait, f.timing.heartbeat) {
		answer, err := f.queryPrimary(ctx, t, request)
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
			return fmt.Errorf("view %s: waiting for a page: %w; last error: %w", node, context.Cause(ctx), err)
		}
	}

	return ErrStopped
}

// AskedGroup returns the encoded key whose rows a page request asks for, and nil for any other request.
func AskedGroup(payload []byte) []byte {
	if m, err := decodeMessage(payload); err == nil && m.Type == requestQuery {
		return wire.KeyOfEntry(m.Batch)
	}
	return nil
}

// queryPrimary sends a query to the silo that runs the target.
func (f *Follower) queryPrimary(ctx context.Context, t target, request message) (*message, error) {
	ctx, cancel := context.WithTimeout(ctx, f.timing.request)
	defer cancel()

	for {
		dest, err := f.messenger.locate(t)
		if err != nil {
			return nil, err
		}

		answer, err := f.messenger.call(ctx, dest, request)
		if err == nil && answer.Type != answerQuery {
			err = answer.refusalError(dest.Member)
		}

		if !errors.Is(err, errOtherBuild) {
			return answer, err
		}
	}
}

// query answers requestQuery. If the query is invalid, the Text of the answer explains why. The caller holds mu.
func (s *operatorInstance) query(m *message) *message {
	if s.out.failure != nil {
		return refusalFor(s.out.failure)
	}

	answer := &message{Type: answerQuery, Last: true}
	if s.op == nil {
		answer.Text = "a source has no pages"
		return answer
	}

	bytesLeft := maxBatchBytes(s.out.limit, "", nil)
	total, err := s.op.Page(m.Batch, m.Last, func(entry []byte) bool {
		bytesLeft -= 2 + protowire.SizeBytes(len(entry))
		if n := uint64(len(answer.Entries)); n > 0 && (n >= m.Part || bytesLeft < 0) {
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
