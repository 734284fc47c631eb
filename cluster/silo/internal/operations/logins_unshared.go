package operations

import (
	"context"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// unsharedState is the state of a subject that has the time of an erasure of which the other regions could not be told.
const unsharedState = 3

// publishErasures publishes those times for the subjects of one ledger. Call it after their principals are published, so that
// a concurrent erasure shows in one of the two.
func (s *loginSharing) publishErasures(ctx context.Context, shared logins.Shared, number int) error {
	ledger, err := s.current(ctx, number)
	if err != nil {
		return err
	}

	times := map[string]int64{}
	err = ledger.Scan(commit.OfKind(logins.SubjectKind), func(w commit.Write) bool {
		if w.Key.State == unsharedState {
			times[strings.Clone(w.Key.Grain.Key())], _ = wire.IntCodec[int64]().Decode(w.Value) // only package login writes it
		}
		return true
	})
	if err != nil {
		return err
	}

	for subject, at := range times {
		soon, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
		err := shared.PublishErasure(soon, subject, at)
		cancel()

		if err != nil {
			return err
		}
	}

	return nil
}
