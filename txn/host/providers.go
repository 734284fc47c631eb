package host

import (
	"context"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The first load of a kind records in the ledger where its durable state is. So a silo that has gained or lost its
// Config.States never takes stored grains for new ones.
const (
	homesKind           = "martinelli.states"
	inLedger, elsewhere = "ledger", "provider"
)

// NewProviders returns the provider of a silo. Configured is its Config.States, which may be nil.
func NewProviders(d Directory, configured state.Provider) state.Provider {
	return &providers{directory: d, configured: configured, ledger: &States{Blocks: d.Blocks, Ledger: d.Ledger, Applied: d.Applied}}
}

type providers struct {
	directory          Directory
	configured, ledger state.Provider
	byKind             sync.Map // string → state.Provider
}

func (p *providers) of(ctx context.Context, kind string) (state.Provider, error) {
	if found, ok := p.byKind.Load(kind); ok {
		return found.(state.Provider), nil
	}
	wanted, found := elsewhere, p.configured
	if found == nil {
		wanted = inLedger
	}
	ctx, cancel := link.Bounded(ctx)
	defer cancel()
	switch home, err := p.directory.once(ctx, wire.NewID(homesKind, kind), []byte(wanted)); {
	case err != nil:
		return nil, fmt.Errorf("recording where the states of %s are: %w", kind, err)
	case string(home) == inLedger:
		found = p.ledger
	case found == nil:
		return nil, fmt.Errorf("the states of %s are kept by a provider, and this silo has none: set Config.States as it was", kind)
	}
	if _, known := p.byKind.LoadOrStore(kind, found); !known && wanted == elsewhere && found == p.ledger {
		p.directory.Blocks.Logger.Warn("the states of a kind stay in the ledger, where they were before Config.States was set", "kind", kind)
	}
	return found, nil
}

// Load implements state.Provider.
func (p *providers) Load(ctx context.Context, by state.Owner, fields []state.Field) ([]state.Record, error) {
	at, err := p.of(ctx, by.Grain.Kind())
	if err != nil {
		return nil, err
	}
	return at.Load(ctx, by, fields)
}

// Save implements state.Provider.
func (p *providers) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	at, err := p.of(ctx, by.Grain.Kind())
	if err != nil {
		return "", err
	}
	return at.Save(ctx, by, f, r)
}
