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

// Providers is the state.Provider that a silo's grains load from and save to. On the first use of a kind it finds out where
// the kind's states are (locations.go): in the ledger, at a configured provider, or on the move between two. It keeps that
// answer, forwards each load and save, and notes failures for Examine.

// NewProviders returns the provider of a silo, which is a *Providers. Configured is its Config.States, which may be nil.
func NewProviders(d Directory, configured state.Provider) state.Provider {
	return &Providers{Directory: d, configured: configured, ledger: &States{Blocks: d.Blocks, Ledger: d.Ledger, Applied: d.Applied}}
}

// Providers sends each load and save to where the states of its kind are.
type Providers struct {
	Directory
	configured state.Provider
	ledger     *States
	byKind     sync.Map // string → *resolution
}

// resolution is what this incarnation of the silo has found out about a kind. That does not change while it is a member.
type resolution struct {
	finding chan struct{} // one: a lock, held while the ledger and the providers are asked
	found   chan struct{} // closed when at is set
	at      state.Provider
	failing wire.Failing // of loads and saves
}

// Ends returns where a Config.States keeps a kind, and where it moves it to, or nil.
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
	if several, ok := p.(interface{ ProviderOf(string) state.Provider }); ok && several.ProviderOf(kind) != nil {
		return providerOf(several.ProviderOf(kind), kind)
	}

	return p
}

// Moves says whether the silo's Config has a state.Move for a kind.
func (p *Providers) Moves(kind string) bool {
	_, to := Ends(p.configured, kind)
	return to != nil
}

// MovesAny says whether it has a state.Move for any kind.
func (p *Providers) MovesAny() bool { return movesAny(p.configured) }

func movesAny(p state.Provider) bool {
	if several, ok := p.(interface {
		Providers() iter.Seq[state.Provider]
	}); ok {
		return slices.ContainsFunc(slices.Collect(several.Providers()), movesAny)
	}

	_, to := Ends(p, "")
	return to != nil
}

// Of returns the provider of a kind: a *States for the ledger, a *Move, or one of the Config.
func (p *Providers) Of(ctx context.Context, kind string) (state.Provider, error) {
	return p.resolve(ctx, kind, p.resolutionOf(kind))
}

func (p *Providers) resolutionOf(kind string) *resolution {
	known, ok := p.byKind.Load(kind)
	if !ok {
		known, _ = p.byKind.LoadOrStore(kind, &resolution{finding: make(chan struct{}, 1), found: make(chan struct{})})
	}
	return known.(*resolution)
}

// resolve returns the provider of a kind. One caller at a time enrols. After a success r.finding stays taken, so nobody
// enrols again. After a failure the next caller tries.
func (p *Providers) resolve(ctx context.Context, kind string, r *resolution) (state.Provider, error) {
	select {
	case <-r.found:
		return r.at, nil
	default:
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	select {
	case <-r.found:
		return r.at, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("finding where the states of %s are: %w", kind, context.Cause(ctx))
	case r.finding <- struct{}{}:
	}

	at, err := p.enrol(ctx, kind)
	if err != nil {
		<-r.finding
		if !errors.As(err, new(*Misplaced)) {
			err = fmt.Errorf("recording where the states of %s are: %w", kind, err)
		}
		return nil, err
	}

	r.at = at
	close(r.found)
	return at, nil
}

// ownerAt returns by with Forget set for the provider at. Forget lets a provider remove the record of a cleared field. The
// backfill, which lists all records of a kind, would not find that record, and an earlier holder of the slot could still
// save there. So it is set only for a state.Fencer, which can refuse the earlier holders of whole slots.
func (p *Providers) ownerAt(at state.Provider, by state.Owner) state.Owner {
	_, fences := at.(state.Fencer)
	by.Forget = fences && p.Blocks.Deletes()
	return by
}

// Load implements state.Provider.
func (p *Providers) Load(ctx context.Context, by state.Owner, fields []state.Field) (all []state.Record, err error) {
	r := p.resolutionOf(by.Grain.Kind())
	at, err := p.resolve(ctx, by.Grain.Kind(), r)
	if err == nil {
		all, err = at.Load(ctx, p.ownerAt(at, by), fields)
	}

	p.note(r, at, by, err)
	return all, err
}

// Save implements state.Provider.
func (p *Providers) Save(ctx context.Context, by state.Owner, f state.Field, record state.Record) (version string, err error) {
	r := p.resolutionOf(by.Grain.Kind())
	at, err := p.resolve(ctx, by.Grain.Kind(), r)
	if err == nil {
		version, err = at.Save(ctx, p.ownerAt(at, by), f, record)
	}

	p.note(r, at, by, err)
	return version, err
}

// failureLasts is how long failed loads and saves are a trouble if no other follows them.
const failureLasts = time.Minute

// note takes the result of a load or a save, for Examine. It ignores a caller that has left, and failures of the ledger,
// which the cluster reports as its own problem. at is nil if resolve has failed. Without a configured provider that is the
// ledger's failure too, unless the states are misplaced.
func (p *Providers) note(r *resolution, at state.Provider, by state.Owner, err error) {
	switch {
	case err == nil, errors.Is(err, state.ErrChanged):
		r.failing.Note(nil)
	case at == p.ledger, at == nil && p.configured == nil && !errors.As(err, new(*Misplaced)), errors.Is(err, context.Canceled):
	default:
		r.failing.NoteFor(fmt.Errorf("%s: %w", by.Grain, err), failureLasts)
	}
}

// Examine tells of the kinds whose last loads and saves have all failed.
func (p *Providers) Examine(f *wire.Findings) {
	p.byKind.Range(func(kind, r any) bool {
		r.(*resolution).failing.Report(f, wire.Trouble{
			Area: wire.AreaProvider, Name: "states of " + kind.(string), What: "loads and saves fail",
			Next: "See whether the storage of Config.States works, and what the cause names",
		})
		return true
	})
}
