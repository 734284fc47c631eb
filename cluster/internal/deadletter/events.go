package deadletter

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// DropEvents removes the letters of a topic's events up to a position, and of its events that could not be published. The
// deletion of a topic's events calls it, after [Store.Settle] has returned on all living silos.
func (s *Store) DropEvents(ctx context.Context, topic wire.ID, upTo uint64) error {
	if err := s.Fence(ctx); err != nil {
		return err
	}
	if err := s.catchUp(ctx); err != nil {
		return err
	}

	var ids []string
	s.lock()

	for id, l := range s.byID {
		if l.Position <= upTo && l.isOf(topic) {
			ids = append(ids, id)
		}
	}
	s.mu.Unlock()

	if len(ids) == 0 {
		return nil
	}

	_, err := s.Drop(ctx, ids)
	return err
}

// isOf says whether l is an event of the topic.
func (l *letter) isOf(topic wire.ID) (is bool) {
	switch {
	case l.Source != wire.FromStream || l.Stream != topic.Kind():
		return false
	case l.Number == wire.DeliverNumber || l.Grain.Kind() == l.Stream:
		return l.Grain.Key() == topic.Key()
	}

	const topicField = 1                                  // of a wire.Redelivery: a grain may subscribe to any key
	_ = wire.EachField(l.Args, func(f wire.Field) error { // what cannot be read is of no topic
		if f.Number == topicField {
			text, _ := f.Bytes()
			is = string(text) == topic.String()
		}
		return nil
	})

	return is
}
