package operations

import (
	"context"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// localErasureState is the number of the state of a subject (the grain for a person's id at a login provider) that holds the time
// of an erasure which could not be shared with the other regions.
const localErasureState = 3

// publishErasures publishes the times of local-only erasures for the subjects of one ledger. Call it after their principals are
// published, so that a concurrent erasure is seen by at least one of publish and publishErasures.
func (s *loginSharing) publishErasures(ctx context.Context, loginDirectory logins.Shared, number int) error {
	ledger, err := s.upToDateLedger(ctx, number)
	if err != nil {
		return err
	}

	times := map[string]int64{}
	err = ledger.Scan(commit.OfKind(logins.SubjectKind), func(w commit.Write) bool {
		if w.Key.State == localErasureState {
			times[strings.Clone(w.Key.Grain.Key())], _ = wire.IntCodec[int64]().Decode(w.Value) // only package login writes it
		}
		return true
	})
	if err != nil {
		return err
	}

	for subject, erasedAt := range times {
		publishCtx, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
		err := loginDirectory.PublishErasure(publishCtx, subject, erasedAt)
		cancel()

		if err != nil {
			return err
		}
	}

	return nil
}
