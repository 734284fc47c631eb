package host

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file implements the ledger as a state.Provider. Providers calls Load and Save on the goroutines of grains. Both first make
// sure that this silo has claimed the grain's slot, with its fencing token. A load reads the local replica of ledger 0, or the
// leader of another ledger (remote.go). A save is a compare-and-swap, batched with other saves (states_batch.go).

// States keeps the durable state of grains in the ledger. Before the first load of a slot's grains, its silo claims the slot
// there: it writes its fencing token into a record of the slot. Each save is in a transaction that has read this record, so it
// fails when another silo has claimed the slot. The claim and the state are in the ledger that [Coordinator.KeeperOf] names.
type States struct {
	Blocks *Coordinator   // this silo's transaction coordinator
	Ledger *commit.Ledger // this silo's replica of ledger 0
	// Applied returns when the replica has applied the log up to a position.
	Applied func(ctx context.Context, pos uint64) error

	saves [1 + view.MaxLedgers]batcher

	mu     sync.Mutex
	claims map[slotOfKind]*claim
}

var _ state.Provider = (*States)(nil)

type slotOfKind struct {
	kind         string
	slot, ledger int
}

// claim is this silo's record of its claim on a slot.
type claim struct {
	key           commit.StateKey
	ledger        int
	acquiring     chan struct{} // capacity one: a lock, held while the claim is written to the ledger
	lastBatchRead batchRead     // guarded by batcher.mu

	mu      sync.Mutex
	token   uint64
	version commit.Attempt // zero if the slot has to be claimed
	upTo    uint64         // a load in ledger 0 waits until the replica has applied the log up to this position
}

// savedValuePrefix is the first byte of a record with a saved value. The record of a field that was cleared is absent or empty.
const savedValuePrefix = 1

func keyOf(owner state.Owner, f state.Field) commit.StateKey {
	return commit.StateKey{Grain: owner.Grain, State: f.Number}
}

// claim claims the slot of a grain for this silo, unless that is already done. It returns the claim, and the read of its record
// that a save includes. owner.Token is the fencing token under which the grain was activated. The error is state.ErrFenced if a
// greater token is known.
func (s *States) claim(ctx context.Context, owner state.Owner) (*claim, commit.Read, error) {
	slotKey := slotOfKind{owner.Grain.Kind(), owner.Slot, s.Blocks.KeeperOf(owner.Grain)}
	s.mu.Lock()
	c := s.claims[slotKey]
	if c == nil {
		if s.claims == nil {
			s.claims = map[slotOfKind]*claim{}
		}
		c = &claim{key: commit.ClaimOf(slotKey.kind, slotKey.slot, slotKey.ledger), ledger: slotKey.ledger, acquiring: make(chan struct{}, 1)}
		s.claims[slotKey] = c
	}
	s.mu.Unlock()

	key := c.key
	if version, err := c.versionFor(owner.Token); err != nil || !version.IsZero() {
		return c, commit.Read{Key: key, Version: version}, err
	}

	select {
	case c.acquiring <- struct{}{}:
		defer func() { <-c.acquiring }()
	case <-ctx.Done():
		return nil, commit.Read{}, context.Cause(ctx)
	}

	if version, err := c.versionFor(owner.Token); err != nil || !version.IsZero() { // another grain has claimed it meanwhile
		return c, commit.Read{Key: key, Version: version}, err
	}

	claimVersion, err := s.writeClaim(ctx, key, owner.Token)
	if err == nil && c.ledger == 0 {
		err = s.awaitClaim(ctx, key, claimVersion, owner.Token)
	}

	if err != nil {
		return nil, commit.Read{}, fmt.Errorf("claiming slot %d of %s: %w", owner.Slot, owner.Grain.Kind(), err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.token, c.version, c.upTo = owner.Token, claimVersion, 0
	return c, commit.Read{Key: key, Version: claimVersion}, nil
}

// versionFor returns the version of the claim for a token, or zero if the slot has to be claimed.
func (c *claim) versionFor(token uint64) (zero commit.Attempt, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case token < c.token:
		return zero, state.ErrFenced
	case token > c.token:
		return zero, nil
	}

	return c.version, nil
}

// writeClaim writes a token into the record of a slot.
func (s *States) writeClaim(ctx context.Context, key commit.StateKey, token uint64) (commit.Attempt, error) {
	for {
		version, value, err := s.Blocks.Load(ctx, key)
		if err != nil {
			return commit.Attempt{}, err
		}
		if tokenOf(value) > token {
			return commit.Attempt{}, state.ErrFenced
		}

		written, err := s.Blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{{Key: key, Value: binary.AppendUvarint(nil, token)}})
		if !errors.Is(err, ErrStale) {
			return written, err
		}
	}
}

// Held returns the value in a record of durable state; ok is false if the value was cleared.
func Held(record []byte) (value []byte, ok bool) {
	if len(record) == 0 {
		return nil, false
	}
	return record[1:], true
}

// Holding returns the record of a value: the inverse of Held.
func Holding(value []byte) []byte {
	return append(append(make([]byte, 0, 1+len(value)), savedValuePrefix), value...)
}

// recordSave records the position that a load must wait for after a save. outcomeKnown is false if the save is in doubt. The slot
// is then claimed again. After that, the replica has everything that was saved before, and the ledger refuses the in-doubt save
// if it arrives later.
func (s *States) recordSave(c *claim, outcomeKnown bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.upTo = s.Blocks.decidedPos.Load()
	if !outcomeKnown || !s.Blocks.Late() { // Late is false while a silo runs an earlier release, whose leader does not report its position
		c.version = commit.Attempt{}
	}
}

func tokenOf(value []byte) uint64 {
	token, _ := binary.Uvarint(value)
	return token
}

// awaitClaim returns when the local replica has applied a claim. The replica then has everything that was saved under earlier
// claims.
func (s *States) awaitClaim(ctx context.Context, key commit.StateKey, claimVersion commit.Attempt, token uint64) error {
	for nextPos := uint64(0); ; {
		nextPos = max(nextPos, s.Ledger.Pos()) + 1 // before the read, so that the wait below misses no entry
		version, value, _ := s.Ledger.Get(key)
		if version == claimVersion {
			return nil
		}
		if tokenOf(value) > token {
			return state.ErrFenced
		}
		if err := s.Applied(ctx, nextPos); err != nil {
			return err
		}
	}
}

// Load implements state.Provider.
func (s *States) Load(ctx context.Context, owner state.Owner, fields []state.Field) ([]state.Record, error) {
	c, _, err := s.claim(ctx, owner)
	if err != nil {
		return nil, err
	}

	keys := make([]commit.StateKey, len(fields))
	for i, f := range fields {
		keys[i] = keyOf(owner, f)
	}

	stored, err := s.read(ctx, c, keys)
	if err != nil {
		return nil, err
	}

	records := make([]state.Record, len(fields))
	for i, f := range fields {
		if version, value := stored[i].Version, stored[i].Value; len(value) > 0 {
			if value[0] != savedValuePrefix {
				return nil, fmt.Errorf("state %s of %s: %w", f.Name, owner.Grain, wire.ErrDecode)
			}
			records[i] = state.Record{Version: versionText(version), Value: value[1:]}
		}
	}

	return records, nil
}

// read returns records that reflect everything that was saved under a claim, and before it.
func (s *States) read(ctx context.Context, c *claim, keys []commit.StateKey) (all []link.Stored, err error) {
	if c.ledger > 0 {
		return s.Blocks.readAll(ctx, c.ledger, keys)
	}

	c.mu.Lock()
	upTo := c.upTo
	c.mu.Unlock()

	if upTo > s.Ledger.Pos() {
		err = s.Applied(ctx, upTo)
	}

	all = make([]link.Stored, len(keys))
	for i := 0; i < len(keys) && err == nil; i++ {
		all[i].Version, all[i].Value, err = s.Ledger.Load(keys[i])
	}

	return all, err
}

// Save implements state.Provider. The ledger refuses the write if the claim or the record has a different version than was read.
// Save then asks the leader why. A greater token is state.ErrFenced, and another value is state.ErrChanged. Otherwise it retries
// with the record's current version.
func (s *States) Save(ctx context.Context, owner state.Owner, f state.Field, r state.Record) (string, error) {
	var record []byte
	if r.Value != nil {
		record = Holding(r.Value)
	}

	w := s.Blocks.Replacing(keyOf(owner, f), record) // a deletion if record is empty and all silos support deletions
	expectedVersion, ok := parseVersionText(r.Version)
	if !ok {
		return "", state.ErrChanged
	}

	if expectedVersion.IsZero() && s.Blocks.KeeperOf(owner.Grain) == 0 {
		// The grain knows no value. But a field that was cleared before commit.DeleteFormat has an empty record with a
		// version, which the write must name. If the replica has a value, it may be behind, so the leader decides.
		var value []byte
		var err error
		expectedVersion, value, err = s.Ledger.Load(w.Key)
		if err == nil && len(value) > 0 {
			expectedVersion, err = s.currentVersion(ctx, owner, w.Key, "")
		}

		if err != nil {
			return "", err
		}
	}

	for {
		c, claimRead, err := s.claim(ctx, owner)
		if err != nil {
			return "", err
		}

		written, err := s.saves[c.ledger].write(ctx, s.Blocks, save{c, claimRead, commit.Read{Key: w.Key, Version: expectedVersion}, w})
		switch {
		case errors.Is(err, ErrStale):
			expectedVersion, err = s.currentVersion(ctx, owner, w.Key, r.Version)
			if err != nil {
				return "", err
			}
			continue
		case err != nil:
			s.recordSave(c, !inDoubt(err))
			return "", err
		}

		s.recordSave(c, true)
		if r.Value == nil {
			return "", nil
		}

		return versionText(written), nil
	}
}

// currentVersion asks for the version of a record that could not be saved. An error explains why another attempt cannot succeed.
func (s *States) currentVersion(ctx context.Context, owner state.Owner, key commit.StateKey, expectedVersion string) (commit.Attempt, error) {
	ledger := s.Blocks.KeeperOf(owner.Grain)
	_, value, err := s.Blocks.Load(ctx, commit.ClaimOf(owner.Grain.Kind(), owner.Slot, ledger))
	if err == nil && tokenOf(value) > owner.Token {
		err = state.ErrFenced
	}

	if err != nil {
		return commit.Attempt{}, err
	}

	version, value, err := s.Blocks.loadFrom(ctx, ledger, key)
	if err == nil && recordVersionText(version, value) != expectedVersion {
		err = state.ErrChanged
	}

	return version, err
}

// versionSize is the length of a versionText.
const versionSize = 8 + 8 + 4

// versionText encodes the version of a value in the form that its grain holds; parseVersionText decodes it. It is never stored.
func versionText(v commit.Attempt) string {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, versionSize), v.ID.Client)
	return string(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, v.ID.Seq), v.N))
}

func parseVersionText(text string) (v commit.Attempt, ok bool) {
	if len(text) != versionSize {
		return v, text == ""
	}

	b := []byte(text)
	v.ID.Client, v.ID.Seq, v.N = binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint32(b[16:])
	return v, true
}

func recordVersionText(version commit.Attempt, value []byte) string {
	if len(value) == 0 {
		return ""
	}
	return versionText(version)
}
