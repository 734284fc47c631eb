package worker

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
)

// This file tells the client when a local view, one that the edge node computes itself, is partial: the node has requested some of
// the view's inputs, but has no copy of them.

// readLocal is service.read for a local view. It checks the inputs first, so that a value that is not marked as partial includes
// all of them.
func (s *service) readLocal(ctx context.Context, r *front.Request) ([]byte, error) {
	partial := s.engine.Partial(r.Name)
	answer, err := s.read(ctx, r)
	return markPartial(answer, partial), err
}

// followLocal follows a local view, or a query of one. It restarts whenever the view becomes partial or complete. So the client
// is told even if the rows stay the same, and never gets an earlier page of rows that is not marked as partial.
func (s *service) followLocal(ctx context.Context, r *front.Request, changed func(value []byte)) error {
	for {
		partial := s.engine.Partial(r.Name)
		flipped := make(chan bool, 1)
		followCtx, stop := context.WithCancel(ctx)
		go func() {
			flipped <- s.engine.AwaitPartial(followCtx, r.Name, !partial) == nil
			stop()
		}()

		err := s.followAny(followCtx, r, func(page []byte) { changed(markPartial(page, partial)) })
		stop()
		if !<-flipped || ctx.Err() != nil {
			return err
		}
	}
}

// markPartial adds "partial": true to a result of markLocal.
func markPartial(answer []byte, partial bool) []byte {
	if !partial || answer == nil {
		return answer
	}
	return append([]byte(`{"partial":true,`), answer[1:]...)
}
