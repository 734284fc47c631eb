package host

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Providers is the state.Provider that a silo's grains load from and save to. On the first use of a kind it determines where the
// kind's states are (locations.go): in the ledger, at a configured provider, or moving between two. It caches that answer,
// forwards each load and save, and records failures for Examine.

// NewProviders returns the provider of a silo, which is a *Providers. configured is the silo's Config.States, which may be nil.
func NewProviders(d Directory, configured state.Provider) state.Provider {
	return &Providers{Directory: d, configured: configured, ledger: &States{Blocks: d.Blocks, Ledger: d.Ledger, Applied: d.Applied}}
}

// Providers sends each load and save to where the states of its kind are. The field Blocks of the embedded Directory is the
// silo's transaction coordinator.
type Providers struct {
	Directory
	configured state.Provider
	ledger     *States
	byKind     sync.Map // string → *resolution
}

// resolution caches the provider that this incarnation of the silo has determined for a kind. The provider does not change while
// the incarnation is a member.
type resolution struct {
	resolving chan struct{} // capacity one: a lock, held while the ledger and the providers are queried
	resolved  chan struct{} // closed when provider is set
	provider  state.Provider
	failures  wire.Failing // the failures of loads and saves
}

// Ends returns the provider at which a Config.States keeps a kind, and the provider to which it moves the kind, or nil if it has
// no move.
func Ends(configured state.Provider, kind string) (from, to state.Provider) {
	from = providerOf(configured, kind)
	if m, ok := from.(interface{ MoveEnds() (_, _ state.Provider) }); ok {
		from, to = m.MoveEnds()
		return providerOf(from, kind), providerOf(to, kind)
	}

	return from, nil
}

func providerOf(p state.Provider, kind string) state.Provider {
	if p == nil {
		return state.Ledger
	}
	if composite, ok := p.(interface{ ProviderOf(string) state.Provider }); ok && composite.ProviderOf(kind) != nil {
		return providerOf(composite.ProviderOf(kind), kind)
	}

	return p
}

// Moves reports whether the silo's Config has a state.Move for a kind.
func (p *Providers) Moves(kind string) bool {
	_, to := Ends(p.configured, kind)
	return to != nil
}

// MovesAny reports whether the silo's Config has a state.Move for any kind.
func (p *Providers) MovesAny() bool { return movesAny(p.configured) }

func movesAny(p state.Provider) bool {
	if composite, ok := p.(interface {
		Providers() iter.Seq[state.Provider]
	}); ok {
		return slices.ContainsFunc(slices.Collect(composite.Providers()), movesAny)
	}

	_, to := Ends(p, "")
	return to != nil
}

// Of returns the provider of a kind: a *States for the ledger, a *Move, or a provider from the Config.
func (p *Providers) Of(ctx context.Context, kind string) (state.Provider, error) {
	return p.resolve(ctx, kind, p.resolutionOf(kind))
}

func (p *Providers) resolutionOf(kind string) *resolution {
	known, ok := p.byKind.Load(kind)
	if !ok {
		known, _ = p.byKind.LoadOrStore(kind, &resolution{resolving: make(chan struct{}, 1), resolved: make(chan struct{})})
	}
	return known.(*resolution)
}

// resolve returns the provider of a kind. One caller at a time calls registerSilo, which records this silo's use of the kind in the
// ledger. After a success r.resolving stays locked, so nobody registers again. After a failure the next caller tries.
func (p *Providers) resolve(ctx context.Context, kind string, r *resolution) (state.Provider, error) {
	select {
	case <-r.resolved:
		return r.provider, nil
	default:
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	select {
	case <-r.resolved:
		return r.provider, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("finding where the states of %s are: %w", kind, context.Cause(ctx))
	case r.resolving <- struct{}{}:
	}

	provider, err := p.registerSilo(ctx, kind)
	if err != nil {
		<-r.resolving
		if !errors.As(err, new(*Misplaced)) {
			err = fmt.Errorf("recording where the states of %s are: %w", kind, err)
		}
		return nil, err
	}

	r.provider = provider
	close(r.resolved)
	return provider, nil
}

// ownerFor returns owner with Forget set as appropriate for the provider. Forget lets a provider remove the record of a cleared
// field. The backfill (cluster/internal/backfill), which lists all records of a kind, would not find that record, and an earlier
// holder of the slot could still save there. So Forget is set only for a state.Fencer, which can refuse the earlier holders of
// whole slots.
func (p *Providers) ownerFor(provider state.Provider, owner state.Owner) state.Owner {
	_, canFence := provider.(state.Fencer)
	owner.Forget = canFence && p.Blocks.Deletes()
	return owner
}

// Load implements state.Provider.
func (p *Providers) Load(ctx context.Context, owner state.Owner, fields []state.Field) (records []state.Record, err error) {
	r := p.resolutionOf(owner.Grain.Kind())
	provider, err := p.resolve(ctx, owner.Grain.Kind(), r)
	if err == nil {
		records, err = provider.Load(ctx, p.ownerFor(provider, owner), fields)
	}

	p.recordResult(r, provider, owner, err)
	return records, err
}

// Save implements state.Provider.
func (p *Providers) Save(ctx context.Context, owner state.Owner, f state.Field, record state.Record) (version string, err error) {
	r := p.resolutionOf(owner.Grain.Kind())
	provider, err := p.resolve(ctx, owner.Grain.Kind(), r)
	if err == nil {
		version, err = provider.Save(ctx, p.ownerFor(provider, owner), f, record)
	}

	p.recordResult(r, provider, owner, err)
	return version, err
}

// failureWarningTTL is how long failed loads and saves remain a health warning if no other load or save follows them.
const failureWarningTTL = time.Minute

// recordResult records the result of a load or a save, for Examine. It ignores cancellation by the caller, and failures of the
// ledger, which the cluster reports separately. provider is nil if resolve has failed. Without a configured provider, that is a
// failure of the ledger too, unless the states are misplaced.
func (p *Providers) recordResult(r *resolution, provider state.Provider, owner state.Owner, err error) {
	switch {
	case err == nil, errors.Is(err, state.ErrChanged):
		r.failures.Note(nil)
	case provider == p.ledger, provider == nil && p.configured == nil && !errors.As(err, new(*Misplaced)), errors.Is(err, context.Canceled):
	default:
		r.failures.NoteFor(fmt.Errorf("%s: %w", owner.Grain, err), failureWarningTTL)
	}
}

// Examine reports the kinds whose last loads and saves have all failed.
func (p *Providers) Examine(f *wire.Findings) {
	p.byKind.Range(func(kind, r any) bool {
		r.(*resolution).failures.Report(f, wire.Trouble{
			Area: wire.AreaProvider, Name: "states of " + kind.(string), What: "loads and saves fail",
			Next: "Check that the storage of Config.States works, and see the cause",
		})
		return true
	})
}
