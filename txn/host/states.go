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

// This file is the ledger as a state.Provider. Providers calls Load and Save on the goroutines of grains. Both first make
// sure that this silo has claimed the grain's slot, with its fencing token. A load reads the local replica of ledger 0, or
// the leader of another ledger (remote.go). A save is a compare-and-swap, batched with other saves (batch.go).

// States keeps the durable state of grains in the ledger. Before the first load of a slot's grains, its silo claims the
// slot there: it writes its fencing token into a record of the slot. Each save is in a block that has read this record, so it fails
// when another silo has claimed the slot. Claim and state are in the ledger that [Coordinator.KeeperOf] names.
type States struct {
	Blocks *Coordinator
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

// claim is what this silo has claimed a slot with.
type claim struct {
	key    commit.StateKey
	ledger int
	taking chan struct{} // one: a lock, held while the ledger is asked
	read   batchRead     // guarded by batcher.mu

	mu      sync.Mutex
	token   uint64
	version commit.Attempt // zero: not yet
	upTo    uint64         // a load in ledger 0 waits until the replica has applied the log up to there
}

// savedMark is the first byte of a record with a saved value. The record of a field that was cleared is absent or empty.
const savedMark = 1

func keyOf(by state.Owner, f state.Field) commit.StateKey {
	return commit.StateKey{Grain: by.Grain, State: f.Number}
}

// claim makes the slot of a grain this silo's, if it is not yet. It returns the claim, and the read of its record that a
// save includes. by.Token is the fencing token under which the grain was activated. The error is state.ErrFenced if a
// greater one is known.
func (s *States) claim(ctx context.Context, by state.Owner) (*claim, commit.Read, error) {
	at := slotOfKind{by.Grain.Kind(), by.Slot, s.Blocks.KeeperOf(by.Grain)}
	s.mu.Lock()
	c := s.claims[at]
	if c == nil {
		if s.claims == nil {
			s.claims = map[slotOfKind]*claim{}
		}
		c = &claim{key: commit.ClaimOf(at.kind, at.slot, at.ledger), ledger: at.ledger, taking: make(chan struct{}, 1)}
		s.claims[at] = c
	}
	s.mu.Unlock()

	key := c.key
	if version, err := c.versionFor(by.Token); err != nil || !version.IsZero() {
		return c, commit.Read{Key: key, Version: version}, err
	}

	select {
	case c.taking <- struct{}{}:
		defer func() { <-c.taking }()
	case <-ctx.Done():
		return nil, commit.Read{}, context.Cause(ctx)
	}

	if version, err := c.versionFor(by.Token); err != nil || !version.IsZero() { // another grain has claimed it meanwhile
		return c, commit.Read{Key: key, Version: version}, err
	}

	made, err := s.take(ctx, key, by.Token)
	if err == nil && c.ledger == 0 {
		err = s.await(ctx, key, made, by.Token)
	}

	if err != nil {
		return nil, commit.Read{}, fmt.Errorf("claiming slot %d of %s: %w", by.Slot, by.Grain.Kind(), err)
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.token, c.version, c.upTo = by.Token, made, 0
	return c, commit.Read{Key: key, Version: made}, nil
}

// versionFor returns the version of the claim for a token, zero if the slot has to be claimed.
func (c *claim) versionFor(token uint64) (none commit.Attempt, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case token < c.token:
		return none, state.ErrFenced
	case token > c.token:
		return none, nil
	}

	return c.version, nil
}

// take writes a token into the record of a slot.
func (s *States) take(ctx context.Context, key commit.StateKey, token uint64) (commit.Attempt, error) {
	for {
		version, value, err := s.Blocks.Load(ctx, key)
		if err != nil {
			return commit.Attempt{}, err
		}
		if tokenOf(value) > token {
			return commit.Attempt{}, state.ErrFenced
		}

		made, err := s.Blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{{Key: key, Value: binary.AppendUvarint(nil, token)}})
		if !errors.Is(err, ErrStale) {
			return made, err
		}
	}
}

// Held returns the value in a record of durable state; ok is false where it was cleared.
func Held(record []byte) (value []byte, ok bool) {
	if len(record) == 0 {
		return nil, false
	}
	return record[1:], true
}

// Holding returns the record of a value: the inverse of Held.
func Holding(value []byte) []byte {
	return append(append(make([]byte, 0, 1+len(value)), savedMark), value...)
}

// saved notes the position that a load must wait for after a save. known is false if the save is in doubt. The slot is then
// claimed anew: after that the replica has all that was saved before, and the ledger refuses the doubtful save if it comes
// later.
func (s *States) saved(c *claim, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.upTo = s.Blocks.decided.Load()
	if !known || !s.Blocks.Late() { // older leaders do not say how far they are
		c.version = commit.Attempt{}
	}
}

func tokenOf(value []byte) uint64 {
	token, _ := binary.Uvarint(value)
	return token
}

// await returns when the replica here has applied a claim: then it has all that was saved under earlier ones.
func (s *States) await(ctx context.Context, key commit.StateKey, made commit.Attempt, token uint64) error {
	for at := uint64(0); ; {
		at = max(at, s.Ledger.Pos()) + 1 // before the read, so that the wait below misses no entry
		version, value, _ := s.Ledger.Get(key)
		if version == made {
			return nil
		}
		if tokenOf(value) > token {
			return state.ErrFenced
		}
		if err := s.Applied(ctx, at); err != nil {
			return err
		}
	}
}

// Load implements state.Provider.
func (s *States) Load(ctx context.Context, by state.Owner, fields []state.Field) ([]state.Record, error) {
	c, _, err := s.claim(ctx, by)
	if err != nil {
		return nil, err
	}

	keys := make([]commit.StateKey, len(fields))
	for i, f := range fields {
		keys[i] = keyOf(by, f)
	}

	stored, err := s.read(ctx, c, keys)
	if err != nil {
		return nil, err
	}

	all := make([]state.Record, len(fields))
	for i, f := range fields {
		if version, value := stored[i].Version, stored[i].Value; len(value) > 0 {
			if value[0] != savedMark {
				return nil, fmt.Errorf("state %s of %s: %w", f.Name, by.Grain, wire.ErrDecode)
			}
			all[i] = state.Record{Version: versionText(version), Value: value[1:]}
		}
	}

	return all, nil
}

// read returns records with all that was saved under a claim, and before it.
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

// Save implements state.Provider. The ledger refuses the write if the claim or the record has another version than was read.
// Save then asks the leader why. A greater token is state.ErrFenced, and another value is state.ErrChanged. Otherwise it
// tries again with the record's present version.
func (s *States) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	var record []byte
	if r.Value != nil {
		record = Holding(r.Value)
	}

	w := s.Blocks.Replacing(keyOf(by, f), record)
	known, ok := versionOf(r.Version)
	if !ok {
		return "", state.ErrChanged
	}

	if known.IsZero() && s.Blocks.KeeperOf(by.Grain) == 0 {
		// The grain knows no value. But a field that was cleared before commit.DeleteFormat has an empty record with a
		// version, which the write must name. If the replica has a value, it may be behind, so the leader decides.
		var value []byte
		var err error
		known, value, err = s.Ledger.Load(w.Key)
		if err == nil && len(value) > 0 {
			known, err = s.currentVersion(ctx, by, w.Key, "")
		}

		if err != nil {
			return "", err
		}
	}

	for {
		c, slot, err := s.claim(ctx, by)
		if err != nil {
			return "", err
		}

		made, err := s.saves[c.ledger].write(ctx, s.Blocks, save{c, slot, commit.Read{Key: w.Key, Version: known}, w})
		switch {
		case errors.Is(err, ErrStale):
			known, err = s.currentVersion(ctx, by, w.Key, r.Version)
			if err != nil {
				return "", err
			}
			continue
		case err != nil:
			s.saved(c, !inDoubt(err))
			return "", err
		}

		s.saved(c, true)
		if r.Value == nil {
			return "", nil
		}

		return versionText(made), nil
	}
}

// currentVersion asks for the version of a record that could not be saved. The error says why another try cannot go better.
func (s *States) currentVersion(ctx context.Context, by state.Owner, key commit.StateKey, known string) (commit.Attempt, error) {
	ledger := s.Blocks.KeeperOf(by.Grain)
	_, value, err := s.Blocks.Load(ctx, commit.ClaimOf(by.Grain.Kind(), by.Slot, ledger))
	if err == nil && tokenOf(value) > by.Token {
		err = state.ErrFenced
	}

	if err != nil {
		return commit.Attempt{}, err
	}

	version, value, err := s.Blocks.loadFrom(ctx, ledger, key)
	if err == nil && textOf(version, value) != known {
		err = state.ErrChanged
	}

	return version, err
}

// versionSize is the length of a versionText.
const versionSize = 8 + 8 + 4

// versionText is the version of a value as its grain knows it; versionOf reads it. It is never stored.
func versionText(v commit.Attempt) string {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, versionSize), v.ID.Client)
	return string(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, v.ID.Seq), v.N))
}

func versionOf(text string) (v commit.Attempt, ok bool) {
	if len(text) != versionSize {
		return v, text == ""
	}

	b := []byte(text)
	v.ID.Client, v.ID.Seq, v.N = binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint32(b[16:])
	return v, true
}

func textOf(version commit.Attempt, value []byte) string {
	if len(value) == 0 {
		return ""
	}
	return versionText(version)
}
