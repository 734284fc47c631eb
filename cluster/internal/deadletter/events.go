package deadletter

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// DropEvents removes the dead letters for the events of a topic (one key of a stream) up to a position, and for its events that
// could not be published. It is called when a topic's events are deleted, after [Store.Settle] has returned on all live silos, so
// that none of their writes is still in doubt. It first calls [Store.Fence], which does the same for the writes of removed silos.
func (s *Store) DropEvents(ctx context.Context, topic wire.ID, upTo uint64) error {
	if err := s.Fence(ctx); err != nil {
		return err
	}
	if err := s.catchUp(ctx); err != nil {
		return err
	}

	var ids []string
	s.lockAndRefresh()

	for id, l := range s.byID {
		if l.Position <= upTo && l.isEventOf(topic) {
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

// isEventOf reports whether l is an event of the topic.
func (l *deadLetter) isEventOf(topic wire.ID) (matches bool) {
	switch {
	case l.Source != wire.FromStream || l.Stream != topic.Kind():
		return false
	// DeliverNumber is the number of the method that delivers an event to the grain with the topic's key.
	case l.Number == wire.DeliverNumber || l.Grain.Kind() == l.Stream:
		return l.Grain.Key() == topic.Key()
	}

	const topicField = 1                                  // a field of wire.Redelivery, which is needed because a grain may subscribe to any key
	_ = wire.EachField(l.Args, func(f wire.Field) error { // arguments that cannot be decoded belong to no topic
		if f.Number == topicField {
			text, _ := f.Bytes()
			matches = string(text) == topic.String()
		}
		return nil
	})

	return matches
}
