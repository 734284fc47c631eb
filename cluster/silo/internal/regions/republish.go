package regions

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A silo can get writes back that its region had lost with their replicas, by replaying the ledger. The other regions may lack
// those writes, so the silo appends them to the region's log again. The variable host tracks which variables that may concern
// (variablehost.LateDeltas), and the region.Record has the position of the last loss.

const (
	// republishInterval is how often a silo checks whether it must republish anything.
	republishInterval = time.Second
	// republishRetryDelay follows a failure, because the next attempt may append some of the same data again.
	republishRetryDelay = 5 * time.Second
)

// errRepublishLater postpones the work without a health warning, because each of its causes has its own.
var errRepublishLater = errors.New("the region cannot republish writes yet")

// republishRegainedWrites runs until the incarnation ends.
func (s *Regions) republishRegainedWrites() {
	failing := s.Health.Chore("region-republish", "writes that this region may have lost and regained cannot be sent to the other regions",
		"See the cause, and whether the ledger has a leader")

	s.Life.Repeat(republishInterval, func() {
		err := s.Variables.Late.Republish(s.Life.Context(), republisher{s})
		if errors.Is(err, errRepublishLater) {
			err = nil
		}

		failing.Note(err)
		if err != nil {
			backoff.Sleep(s.Life.Context(), republishRetryDelay)
		}
	})
}

// republisher implements variablehost.Republisher.
type republisher struct{ *Regions }

func (r republisher) Loss(ctx context.Context) (variablehost.Loss, error) {
	if r.Format() < commit.RepublishFormat {
		return variablehost.Loss{}, errRepublishLater
	}

	pos, err := r.CatchUp(ctx)
	if err != nil {
		return variablehost.Loss{}, err
	}

	// An outage becomes a loss if the silos that are down are removed. A leader of release 0.5 has recorded losses without a
	// position, which the leader's next update of the record adds. Overlooks reports whether there is a loss or an outage that
	// the record does not show yet.
	repair := r.readState().record.Repair
	lacksPosition := repair.Losses > 0 && repair.LostAt == 0
	mayGrow := repair.Outage || lacksPosition || repair.Overlooks(r.recordInputs(nil, r.Views.Current()))

	return variablehost.Loss{UpTo: repair.LostAt, MayGrow: mayGrow, AsOf: pos}, nil
}

func (r republisher) Append(ctx context.Context, c commit.Republish) error {
	if !r.readState().isUsable() {
		return errRepublishLater
	}

	faults.Pause("regions/before-republish")

	return Command(ctx, r.Blocks.Leader, c)
}
