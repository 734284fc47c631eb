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

// Work, such as a reminder or a durable call, may be withdrawn (cancelled or replaced) while its attempt is in flight. So before
// the method runs, the host of the grain may ask Kept whether the work is still stored. Kept gets the current log position from
// the ledger's leader, waits until this silo's replica has reached it, and reads there. If reminders are not in ledger 0, it reads
// at their ledger's leader instead (remote.go). s.Blocks is the transaction coordinator, and wire.Background.Keeper is the grain
// that stores the work.

// catchUpTimeout is how long a turn waits for this silo's replica of the ledger. Then it asks the leader for the record, and
// waits loadTimeout for the answer, which is shorter than an election.
const catchUpTimeout, loadTimeout = 3 * time.Millisecond, 100 * time.Millisecond

func remindersOf(grain wire.ID) commit.StateKey {
	return commit.StateKey{Grain: grain, State: wire.ReminderState}
}

// Kept reports whether the work of an attempt is still stored: a reminder, a durable call, or an administrator's request to retry
// a dead letter. It sees all changes that were acknowledged before the call.
func (s *Service) Kept(ctx context.Context, b wire.Background) (bool, error) {
	// isWanted is nil unless the attempt retries a dead letter. It then tests that dead letter's record, which is stored under key.
	key, isWanted := deadletter.Wants(b)
	if r, ok := s.source.(*remote); ok && isWanted == nil {
		return r.isStored(ctx, b.Keeper, b.ID)
	}

	if isWanted == nil {
		key = remindersOf(b.Keeper)
		isWanted = func(value []byte) bool { return hasReminder(value, b.ID) }
	}

	pos, err := s.leaderPosition(ctx)
	if err != nil {
		return false, err
	}

	catchUpCtx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()

	if pos == 0 || s.Applied(catchUpCtx, pos) != nil { // a leader with an old format reports no position
		// Blocks.Load does not verify that the leader is still the leader. So its answer counts only if it comes within
		// loadTimeout and says that the work is stored.
		loadCtx, cancel := context.WithTimeout(ctx, loadTimeout)
		defer cancel()

		if _, value, err := s.Blocks.Load(loadCtx, key); err == nil && isWanted(value) {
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
	return err == nil && isWanted(value), err
}

// load reads a record at the leader.
func (s *Service) load(ctx context.Context, key commit.StateKey) (commit.Attempt, []byte, error) {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()
	return s.Blocks.Load(ctx, key)
}

// hasReminder reports whether the encoded reminders of a grain include one with that ID. It decodes nothing else. Each reminder
// is a field 1 of the record, and its ID is its field 4.
func hasReminder(value []byte, id uint64) (found bool) {
	err := wire.EachField(value, func(f wire.Field) error {
		if found || f.Number != 1 {
			return nil
		}

		encoded, err := f.Bytes()
		if err != nil {
			return err
		}

		return wire.EachField(encoded, func(f wire.Field) error {
			if f.Number == 4 {
				n, _ := f.Uint()
				found = n == id
			}
			return nil
		})
	})

	return found || err != nil // a record that cannot be decoded does not prove that the reminder is gone
}
