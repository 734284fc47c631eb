package reminder

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/deadletter"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Work may be withdrawn while its try is on the way. So before the method runs, the host of the grain may ask Kept whether
// the work is still stored. Kept gets a position from the ledger's leader, waits until this silo's replica has reached it,
// and reads there. If reminders are not in ledger 0, it reads at their ledger's leader instead (remote.go).

// catchUpTime is how long a turn waits for this silo's replica of the ledger. Then it asks the leader for the record.
// It waits loadTime for that, which is shorter than an election.
const catchUpTime, loadTime = 3 * time.Millisecond, 100 * time.Millisecond

func remindersOf(grain wire.ID) commit.StateKey {
	return commit.StateKey{Grain: grain, State: wire.ReminderState}
}

// Kept says whether the work of a try is still stored: a reminder, a durable call, or the order to retry a dead letter. It
// sees all changes that were answered before the call.
func (s *Service) Kept(ctx context.Context, b wire.Background) (bool, error) {
	// wants is nil unless the try retries a dead letter. It then tests that letter's record, under key.
	key, wants := deadletter.Wants(b)
	if r, is := s.source.(*remote); is && wants == nil {
		return r.keeps(ctx, b.Keeper, b.ID)
	}

	if wants == nil {
		key = remindersOf(b.Keeper)
		wants = func(value []byte) bool { return has(value, b.ID) }
	}

	pos, err := s.leaderPosition(ctx)
	if err != nil {
		return false, err
	}

	soon, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()

	if pos == 0 || s.Applied(soon, pos) != nil { // the leader of an old format tells no position
		// A load does not check that the leader still leads. So its answer counts only if it comes at once, and says yes.
		quick, cancel := context.WithTimeout(ctx, loadTime)
		defer cancel()

		if _, value, err := s.Blocks.Load(quick, key); err == nil && wants(value) {
			return true, nil
		}
		if pos == 0 {
			return false, errors.New("the leader has not confirmed it")
		}
		if err := s.Applied(ctx, pos); err != nil {
			return false, err
		}
	}

	_, value, err := s.Ledger.Load(key)
	return err == nil && wants(value), err
}

// load reads a record at the leader.
func (s *Service) load(ctx context.Context, key commit.StateKey) (commit.Attempt, []byte, error) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()
	return s.Blocks.Load(ctx, key)
}

// has says whether the encoded reminders of a grain have one of that ID. It decodes nothing else. Each reminder is a field 1
// of the record, and its ID is its field 4.
func has(value []byte, id uint64) (found bool) {
	err := wire.EachField(value, func(f wire.Field) error {
		if found || f.Number != 1 {
			return nil
		}

		one, err := f.Bytes()
		if err != nil {
			return err
		}

		return wire.EachField(one, func(f wire.Field) error {
			if f.Number == 4 {
				n, _ := f.Uint()
				found = n == id
			}
			return nil
		})
	})

	return found || err != nil // what cannot be read is not gone
}
