package operations

import (
	"bytes"
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// catalogName returns the name by which a records.Catalog finds exactly this kind. A stream's name needs records.StreamPrefix for
// that.
func (e *erasure) catalogName(kind string) string {
	if e.Hosts.Kinds[kind].Events() != nil {
		return records.StreamPrefix + kind
	}
	return kind
}

// deleteEvents deletes the events of one key of a stream. It also removes the key from the stored progress of subscriptions whose
// methods no build has any more. It reports in e.Remains what it cannot erase.
func (e *erasure) deleteEvents(ctx context.Context, topic wire.ID, onlyCheck bool) error {
	if err := e.Hosts.Deletions.Possible(); err != nil {
		return permanentError{err}
	}
	if onlyCheck {
		return nil
	}

	done, err := e.Hosts.Deletions.Delete(ctx, topic.Kind(), topic.Key())
	if err != nil {
		return err
	}

	e.Deleted += done.Events
	e.Remains = append(e.Remains, fmt.Sprintf("the events of %s are deleted, but their bytes may remain in the files of their provider, "+
		"and in the ledger's database files if grains published them in transactions. See \"Delete events\" in docs/publish.md", topic.Kind()))

	var affected []commit.StateKey
	e.Ledgers.Ledger.Records(func(w commit.Write) {
		if w.Key.State == wire.EventState && !bytes.Equal(w.Value, stream.WithoutDeleted(w.Key.Grain, w.Value, topic, done.UpTo)) {
			affected = append(affected, w.Key)
		}
	})

	return e.Backfill.States.Directory.Change(ctx, affected, func(values [][]byte) error {
		for i, key := range affected {
			values[i] = stream.WithoutDeleted(key.Grain, values[i], topic, done.UpTo)
		}
		return nil
	})
}
