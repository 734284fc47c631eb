package operations

import (
	"context"
	"encoding/json"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// The messages of link.ServiceDeadLetters.
type (
	LetterRequest = link.DeadLetterRequest[cluster.DeadLetterQuery]
	LetterReply   = link.DeadLetterReply[cluster.DeadLetterPage]
)

// AnswerLetters lists, retries or drops dead letters.
func (s *Admin) AnswerLetters(ctx context.Context, r LetterRequest) (reply LetterReply, err error) {
	reply.Status = link.AdminOK
	switch {
	case r.List != nil:
		reply.Page, err = s.Letters.List(ctx, *r.List)
	case len(r.Retry) > 0:
		s.Self.Log.Info("dead letters are retried", "letters", len(r.Retry), "first", r.Retry[0])
		reply.Missing, err = s.Letters.Retry(ctx, r.Retry)
	case len(r.Drop) > 0:
		s.Self.Log.Info("dead letters are dropped", "letters", len(r.Drop), "first", r.Drop[0])
		reply.Missing, err = s.Letters.Drop(ctx, r.Drop)
	}

	return reply, err
}

// ServeLetters is the handler of link.ServiceDeadLetters.
func (s *Admin) ServeLetters(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	if !s.Administrators.Include(from) {
		s.Self.Log.Warn("refused: dead letters for somebody who has not proved to be an administrator", "from", from.Addr, "principal", from.Principal)
		return json.Marshal(LetterReply{Status: link.AdminDenied, Detail: s.Administrators.Denial(from)})
	}

	var r LetterRequest
	if err := json.Unmarshal(payload, &r); err != nil {
		return nil, err
	}

	reply, err := s.AnswerLetters(ctx, r)
	if err != nil {
		reply = LetterReply{Status: link.AdminLater, Detail: err.Error()}
	}

	return json.Marshal(reply)
}
