package indexes

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file contains the load and save path of grains. Copies wraps the state providers. For an indexed field, Save marks the
// copy as dirty, saves the value in the provider, and replaces the copy. Load makes the copy equal to the loaded value.
// copies_maintenance.go repairs the copies that a failure has left dirty, and copies_registry.go determines when the copies of a
// field are complete.

// CopiesConfig is what [Copies] depends on.
type CopiesConfig struct {
	Life      *lifetime.Life
	Kinds     map[string]wire.Kind
	Leaders   *ledgers.Leaders
	Providers *txnhost.Providers
	States    state.Provider // as in silo.Config
}

// Copies is the state provider of an incarnation's grains. For each indexed field that is saved in an external provider, it keeps
// a copy in the ledger, so that indexes read only ledgers. A copy contains the whole value, because different builds compute
// different rows from it.
//
// A copy equals the provider's value unless it is marked as dirty (InDoubt).
type Copies struct {
	CopiesConfig
	fields       map[field]*copiedField
	saveStarts   sync.Map // the start time of each save in progress, keyed by state.Entry
	watches      sync.Map // a set of *watch
	registered   atomic.Bool
	registerLock chan struct{} // capacity 1: a lock, held while the incarnation registers
	sweepFailure wire.Failing
}

// field is a grains.State of a kind.
type field struct {
	Kind   string `json:"kind"`
	Number uint32 `json:"number"`
}

// copiedField is a field that this incarnation copies.
type copiedField struct {
	field
	name            string
	index           *wire.Index  // the index over the copies
	backfillFailure wire.Failing // the backfill has not finished the copies
	repairFailure   wire.Failing // a dirty copy cannot be repaired
}

// NewCopies creates a Copies. It starts no background work.
func NewCopies(config CopiesConfig) *Copies {
	c := &Copies{CopiesConfig: config, fields: map[field]*copiedField{}, registerLock: make(chan struct{}, 1)}
	for name, k := range c.Kinds {
		if n := k.Node(); n != nil && n.Index != nil && n.Index.Durable && len(txnhost.Outside(c.States, n.Index.Grain)) > 0 {
			f := field{n.Index.Grain, n.Index.State}
			index := *n.Index
			index.State = commit.CopyOf(f.Number)
			c.fields[f] = &copiedField{field: f, name: name[strings.LastIndex(name, ".")+1:], index: &index}
		}
	}

	return c
}

// Load implements state.Provider. It also repairs the copies, because no earlier save can take effect after a load.
func (c *Copies) Load(ctx context.Context, owner state.Owner, fields []state.Field) ([]state.Record, error) {
	if err := c.ensureRegistered(ctx); err != nil {
		return nil, err
	}

	records, err := c.Providers.Load(ctx, owner, fields)
	if err != nil || len(records) != len(fields) {
		return records, err
	}

	for i, f := range fields {
		if c.fields[field{owner.Grain.Kind(), f.Number}] == nil {
			continue
		}

		var current ledgers.Copy
		if records[i].Version != "" {
			current.Value = append([]byte{}, records[i].Value...)
		}

		copyRecord, err := c.loadCopy(ctx, owner, f.Number)
		if err == nil {
			err = copyRecord.replace(ctx, current)
		}

		if err != nil {
			return nil, fmt.Errorf("the index of %s: %w", f.Name, err)
		}
	}

	return records, nil
}

// Save implements state.Provider.
func (c *Copies) Save(ctx context.Context, owner state.Owner, f state.Field, r state.Record) (string, error) {
	if err := c.ensureRegistered(ctx); err != nil {
		return "", err
	}
	if c.fields[field{owner.Grain.Kind(), f.Number}] == nil {
		return c.Providers.Save(ctx, owner, f, r)
	}

	entry := state.Entry{Grain: owner.Grain, Field: f.Number}
	c.saveStarts.Store(entry, time.Now())
	defer c.saveStarts.Delete(entry)

	copyRecord, err := c.loadCopy(ctx, owner, f.Number)
	if err == nil { // even if it is already dirty: a write that clears the flag may be in flight
		err = copyRecord.save(ctx, copyRecord.asDirty().Encode())
	}

	if err != nil {
		return "", fmt.Errorf("its index: %w", err)
	}

	version, err := c.Providers.Save(ctx, owner, f, r)
	if err != nil {
		return "", err
	}
	if err := copyRecord.replace(ctx, ledgers.Copy{Value: r.Value}); err != nil {
		// The cause is not wrapped, because it may say that nothing was saved.
		return "", errors.New("the provider has the value, but its index may not show it yet: " + err.Error())
	}

	return version, nil
}

// markDirty marks a copy as dirty. It implements backfill.Copying.Doubt: the backfill leaves a value that it cannot load to
// Copies.repair. markDirty does not run in a turn of the grain, so it may run concurrently with a Load or a Save.
func (c *Copies) markDirty(ctx context.Context, owner state.Owner, number uint32) error {
	copyRecord, err := c.loadCopy(ctx, owner, number)
	if err != nil {
		return err
	}
	return copyRecord.replace(ctx, copyRecord.asDirty())
}

// record holds one copy, as the ledger stores it. The ledger fences its owners like those of any grains.State.
type record struct {
	state.Record
	ledger state.Provider
	owner  state.Owner
	field  state.Field
}

func (c *Copies) loadCopy(ctx context.Context, owner state.Owner, number uint32) (*record, error) {
	r := &record{ledger: c.Providers.InLedger(), owner: owner, field: state.Field{Number: commit.CopyOf(number), Name: "copy"}}
	found, err := r.ledger.Load(ctx, owner, []state.Field{r.field})
	if err != nil {
		return nil, err
	}

	r.Record = found[0]
	return r, nil
}

// replace saves the given copy, unless the record already contains it.
func (r *record) replace(ctx context.Context, replacement ledgers.Copy) error {
	if value := replacement.Encode(); !bytes.Equal(value, r.Value) {
		return r.save(ctx, value)
	}
	return nil
}

func (r *record) asDirty() ledgers.Copy {
	return ledgers.Copy{Value: ledgers.DecodeCopy(r.Value).Value, InDoubt: true}
}

// save writes the record, unless it has changed since it was loaded. The only change that save tolerates is the one made by
// Copies.markDirty: the same value, now dirty. In that case it writes again with the new version.
func (r *record) save(ctx context.Context, value []byte) error {
	version, err := r.ledger.Save(ctx, r.owner, r.field, state.Record{Version: r.Version, Value: value})
	if errors.Is(err, state.ErrChanged) && !ledgers.DecodeCopy(r.Value).InDoubt { // Copies.markDirty runs outside turns, and may have intervened
		if found, loadErr := r.ledger.Load(ctx, r.owner, []state.Field{r.field}); loadErr == nil && bytes.Equal(found[0].Value, r.asDirty().Encode()) {
			r.Record = found[0]
			return r.replace(ctx, ledgers.DecodeCopy(value))
		}
	}

	r.Record = state.Record{Version: version, Value: value}
	return err
}
