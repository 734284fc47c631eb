package deletions

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// The queue is spread over a fixed number of records (shards), because the ledger never deletes a record that silos keep for
// their own use. If the principal were the key, it would stay permanently.
const shardCount, maxPerShard = 64, 500

// account is a deleted account that awaits its erasure.
type account struct {
	Principal string    `json:"principal"`
	Deleted   time.Time `json:"deleted"`
	// LoginEnded reports whether the account's login and sessions have been ended.
	LoginEnded bool `json:"loginEnded,omitempty"`
	// Urgent reports whether an administrator waits for the next attempt, which then begins without delay.
	Urgent bool `json:"urgent,omitempty"`
	// Obstacle is the text of the error because of which the last attempt has left this account out.
	Obstacle string `json:"obstacle,omitempty"`
}

// batch describes the latest batch.
type batch struct {
	// Began is when a batch last reached the steps that other users notice: see erasure.purge.
	Began time.Time `json:"began,omitzero"`
	// Includes is set while that batch runs. The accounts that were deleted up to that time are in it, and so are urgent ones.
	Includes time.Time `json:"includes,omitzero"`
	// Obstacle is the text of the error with which the last attempt has failed for all accounts.
	Obstacle string `json:"obstacle,omitempty"`
}

var batchKey = commit.StateKey{Grain: wire.NewID("martinelli.account-batches", ""), State: wire.PlaceState}

func shardKey(n uint64) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID("martinelli.deleted-accounts", strconv.FormatUint(n, 10)), State: wire.PlaceState}
}

// queue holds the deleted accounts, which are erased in batches. It reads this silo's replica of ledger 0, and writes through the
// leader.
type queue struct {
	ledger      *commit.Ledger
	coordinator *txnhost.Coordinator
}

func decodeShard(value []byte) (all []account, err error) {
	if len(value) > 0 {
		err = json.Unmarshal(value, &all)
	}
	return all, err
}

func decodeBatch(value []byte) (b batch, err error) {
	if len(value) > 0 {
		err = json.Unmarshal(value, &b)
	}
	return b, err
}

// read returns the accounts, oldest first, and the latest batch.
func (q queue) read() (all []account, _ batch, _ error) {
	for n := range uint64(shardCount) {
		_, value, _ := q.ledger.Get(shardKey(n))
		shardAccounts, err := decodeShard(value)
		if err != nil {
			return nil, batch{}, err
		}

		all = append(all, shardAccounts...)
	}

	slices.SortStableFunc(all, func(a, b account) int { return a.Deleted.Compare(b.Deleted) })
	_, value, _ := q.ledger.Get(batchKey)
	last, err := decodeBatch(value)

	return all, last, err
}

// updateShard atomically changes the shard of a principal. change gets the index of the principal's account, or -1.
func (q queue) updateShard(ctx context.Context, principal string, change func(all []account, index int) ([]account, error)) error {
	return q.coordinator.Swap(ctx, shardKey(xxh3.HashString(principal)%shardCount), func(stored []byte) ([]byte, error) {
		all, err := decodeShard(stored)
		if err == nil {
			all, err = change(all, slices.IndexFunc(all, func(a account) bool { return a.Principal == principal }))
		}

		if err != nil || len(all) == 0 {
			return nil, err
		}

		return json.Marshal(all)
	})
}

var errFull = fmt.Errorf("too many accounts await their erasure. Check siloctl status, and try again after the next batch: %w", wire.ErrNotExecuted)

// add adds an account, unless the queue has it.
func (q queue) add(ctx context.Context, principal string) error {
	return q.updateShard(ctx, principal, func(all []account, index int) ([]account, error) {
		switch {
		case index >= 0:
			return all, nil
		case len(all) >= maxPerShard:
			return nil, errFull
		}

		return append(all, account{Principal: principal, Deleted: time.Now().UTC()}), nil
	})
}

// update changes an account, if the queue has it.
func (q queue) update(ctx context.Context, principal string, change func(*account)) error {
	return q.updateShard(ctx, principal, func(all []account, index int) ([]account, error) {
		if index >= 0 {
			change(&all[index])
		}
		return all, nil
	})
}

// remove removes an account, unless it has been erased and deleted again since it was read.
func (q queue) remove(ctx context.Context, a account) error {
	return q.updateShard(ctx, a.Principal, func(all []account, index int) ([]account, error) {
		if index >= 0 && all[index].Deleted.Equal(a.Deleted) {
			all = slices.Delete(all, index, index+1)
		}
		return all, nil
	})
}

var errSuperseded = errors.New("another silo has begun a batch")

// updateBatch changes the record of the latest batch. It fails with errSuperseded unless the record's Began is still start.
func (q queue) updateBatch(ctx context.Context, start time.Time, change func(*batch)) error {
	return q.coordinator.Swap(ctx, batchKey, func(stored []byte) ([]byte, error) {
		b, err := decodeBatch(stored)
		if err != nil {
			return nil, err
		}
		if !b.Began.Equal(start) {
			return nil, errSuperseded
		}

		change(&b)
		return json.Marshal(b)
	})
}
