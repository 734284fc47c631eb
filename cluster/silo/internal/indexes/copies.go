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
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file is the path of a grain's loads and saves. Copies wraps the providers of states. For an indexed field, Save marks
// the copy as in doubt, saves at the provider, and replaces the copy. Load makes the copy equal to what it has loaded.
// copies_tend.go mends what a failure has left in doubt, and copies_roll.go says when the copies of a field are complete.

// CopiesConfig is what [Copies] depends on.
type CopiesConfig struct {
	Life      *lifetime.Life
	Kinds     map[string]wire.Kind
	Leaders   *ledgers.Leaders
	Providers *blocks.Providers
	States    state.Provider // as in silo.Config
}

// Copies is the provider of an incarnation's grains. It keeps a copy in the ledger of each indexed field that is saved
// elsewhere, so indexes read only ledgers. A copy has the whole value, because builds differ in their rows.
//
// A copy equals the provider's value unless it is marked as in doubt.
type Copies struct {
	CopiesConfig
	fields   map[field]*copied
	saving   sync.Map // when each save that is under way began, by state.Entry
	watches  sync.Map // has each *watch
	enrolled atomic.Bool
	entering chan struct{} // one: a lock, held while the incarnation enrols
	sweeping wire.Failing
}

// field is a grains.State of a kind.
type field struct {
	Kind   string `json:"kind"`
	Number uint32 `json:"number"`
}

// copied is a field that this incarnation copies.
type copied struct {
	field
	name    string
	index   *wire.Index  // of the copies
	waiting wire.Failing // the backfill has not finished the copies
	mending wire.Failing // a copy that is in doubt cannot be mended
}

// NewCopies starts nothing.
func NewCopies(config CopiesConfig) *Copies {
	c := &Copies{CopiesConfig: config, fields: map[field]*copied{}, entering: make(chan struct{}, 1)}
	for name, k := range c.Kinds {
		if n := k.Node(); n != nil && n.Index != nil && n.Index.Durable && len(blocks.Outside(c.States, n.Index.Grain)) > 0 {
			f := field{n.Index.Grain, n.Index.State}
			index := *n.Index
			index.State = commit.CopyOf(f.Number)
			c.fields[f] = &copied{field: f, name: name[strings.LastIndex(name, ".")+1:], index: &index}
		}
	}

	return c
}

// Load implements state.Provider. It mends the copies: after a load no earlier save can take effect.
func (c *Copies) Load(ctx context.Context, by state.Owner, fields []state.Field) ([]state.Record, error) {
	if err := c.enrol(ctx); err != nil {
		return nil, err
	}

	records, err := c.Providers.Load(ctx, by, fields)
	if err != nil || len(records) != len(fields) {
		return records, err
	}

	for i, f := range fields {
		if c.fields[field{by.Grain.Kind(), f.Number}] == nil {
			continue
		}

		var now ledgers.Copy
		if records[i].Version != "" {
			now.Value = append([]byte{}, records[i].Value...)
		}

		kept, err := c.open(ctx, by, f.Number)
		if err == nil {
			err = kept.replace(ctx, now)
		}

		if err != nil {
			return nil, fmt.Errorf("the index of %s: %w", f.Name, err)
		}
	}

	return records, nil
}

// Save implements state.Provider.
func (c *Copies) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	if err := c.enrol(ctx); err != nil {
		return "", err
	}
	if c.fields[field{by.Grain.Kind(), f.Number}] == nil {
		return c.Providers.Save(ctx, by, f, r)
	}

	entry := state.Entry{Grain: by.Grain, Field: f.Number}
	c.saving.Store(entry, time.Now())
	defer c.saving.Delete(entry)

	kept, err := c.open(ctx, by, f.Number)
	if err == nil { // also if it is in doubt already: a write that clears the mark may be on its way
		err = kept.save(ctx, kept.inDoubt().Encode())
	}

	if err != nil {
		return "", fmt.Errorf("its index: %w", err)
	}

	version, err := c.Providers.Save(ctx, by, f, r)
	if err != nil {
		return "", err
	}
	if err := kept.replace(ctx, ledgers.Copy{Value: r.Value}); err != nil {
		// The cause is not wrapped, because it may say that nothing was saved.
		return "", errors.New("the provider has the value, but its index may not show it yet: " + err.Error())
	}

	return version, nil
}

// doubt marks a copy as in doubt. It is backfill.Copying.Doubt: the backfill leaves a value that it cannot load to mend. It
// takes no turn of the grain, so it may run during a Load or a Save.
func (c *Copies) doubt(ctx context.Context, by state.Owner, number uint32) error {
	kept, err := c.open(ctx, by, number)
	if err != nil {
		return err
	}
	return kept.replace(ctx, kept.inDoubt())
}

// record is the saved state in the ledger that holds one copy. The ledger fences its owners as those of any saved state.
type record struct {
	state.Record
	ledger state.Provider
	by     state.Owner
	field  state.Field
}

func (c *Copies) open(ctx context.Context, by state.Owner, number uint32) (*record, error) {
	r := &record{ledger: c.Providers.InLedger(), by: by, field: state.Field{Number: commit.CopyOf(number), Name: "copy"}}
	found, err := r.ledger.Load(ctx, by, []state.Field{r.field})
	if err != nil {
		return nil, err
	}

	r.Record = found[0]
	return r, nil
}

// replace writes only what differs.
func (r *record) replace(ctx context.Context, with ledgers.Copy) error {
	if value := with.Encode(); !bytes.Equal(value, r.Value) {
		return r.save(ctx, value)
	}
	return nil
}

func (r *record) inDoubt() ledgers.Copy {
	return ledgers.Copy{Value: ledgers.DecodeCopy(r.Value).Value, InDoubt: true}
}

// save writes the record, unless it has changed since it was loaded. The one change that save gets over is that of
// Copies.doubt: the same value, now in doubt. It then writes again with the new version.
func (r *record) save(ctx context.Context, value []byte) error {
	version, err := r.ledger.Save(ctx, r.by, r.field, state.Record{Version: r.Version, Value: value})
	if errors.Is(err, state.ErrChanged) && !ledgers.DecodeCopy(r.Value).InDoubt { // Copies.doubt takes no turn, and may have come between
		if found, unread := r.ledger.Load(ctx, r.by, []state.Field{r.field}); unread == nil && bytes.Equal(found[0].Value, r.inDoubt().Encode()) {
			r.Record = found[0]
			return r.replace(ctx, ledgers.DecodeCopy(value))
		}
	}

	r.Record = state.Record{Version: version, Value: value}
	return err
}
