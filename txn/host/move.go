package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
)

// This file moves the states of a kind between providers while grains use them. Providers.locate returns a Move if Config.States
// has a state.Move that is not done. Each load then moves the grain's values. The backfill (cluster/internal/backfill), a
// background pass over all stored states of the kind, calls Advance, empties the old provider, and calls Finish. The progress is
// in the kind's location and in its registration, the list of the silos that are configured for the move: see locations.go.

// Move is the provider of a kind whose states are moving from one provider to another.
//
// A load queries both providers, which makes both refuse the saves of the grain's earlier activations. It copies any value that
// the old provider has to the new one, and then removes it from the old one. Nothing else changes the copy before that. So a
// value at the old provider is always the current one, and if both providers have a value, it is the same. That holds for silos
// that move in opposite directions too.
//
// Silos that have only the old provider would not find what has moved. So the move begins when no such silo is left. Until then
// each load asks the ledger whether it has begun.
type Move struct {
	providers *Providers
	kind      string
	from, to  state.Provider
	plan      movePlan

	begun, done atomic.Bool
	// creating is read-locked while a value may be created at the old provider.
	creating sync.RWMutex
}

// A version begins with a letter that identifies the provider that holds the value.
const atOld, atNew = "o", "n"

func taggedVersion(tag, version string) string {
	if version == "" {
		return ""
	}
	return tag + version
}

// hasBegun reports whether the move has begun. Unless it is already known to have begun, it first catches up with the ledger, so
// the answer is not stale.
func (m *Move) hasBegun(ctx context.Context) (bool, error) {
	if m.begun.Load() {
		return true, nil
	}
	if err := m.providers.CatchUp(ctx); err != nil {
		return false, fmt.Errorf("asking whether the states of %s have begun to move: %w", m.kind, err)
	}

	m.refreshStatus()
	return m.begun.Load(), nil
}

// refreshStatus sets begun and done from the location at the local replica.
func (m *Move) refreshStatus() {
	_, location, _ := m.providers.Ledger.Get(locationKeys(m.kind)[0])
	switch {
	case string(location) == locationAt(m.plan.To):
		m.done.Store(true)
		m.begun.Store(true)
	case strings.HasPrefix(string(location), moving):
		m.begun.Store(true)
	}
}

func (m *Move) loadAt(ctx context.Context, tag string, p state.Provider, owner state.Owner, fields []state.Field) ([]state.Record, error) {
	records, err := p.Load(ctx, m.providers.ownerFor(p, owner), fields)
	if err == nil && len(records) != len(fields) {
		err = fmt.Errorf("the provider returned %d records of %d fields", len(records), len(fields))
	}

	if err != nil {
		return nil, err
	}

	for i := range records {
		records[i].Version = taggedVersion(tag, records[i].Version)
	}

	return records, nil
}

// Load implements state.Provider.
func (m *Move) Load(ctx context.Context, owner state.Owner, fields []state.Field) ([]state.Record, error) {
	if m.done.Load() {
		return m.loadAt(ctx, atNew, m.to, owner, fields)
	}

	begun, err := m.hasBegun(ctx)
	if err != nil {
		return nil, err
	}

	old, err := m.loadAt(ctx, atOld, m.from, owner, fields)
	if err != nil || !begun {
		return old, err
	}

	records, err := m.loadAt(ctx, atNew, m.to, owner, fields)
	for i := 0; i < len(fields) && err == nil; i++ {
		if old[i].Version != "" {
			records[i], err = m.moveRecord(ctx, owner, fields[i], old[i], records[i].Version)
		}
	}

	return records, err
}

// moveRecord moves one record, and returns it as the new provider has it. destVersion is the record's previous version at the new
// provider.
func (m *Move) moveRecord(ctx context.Context, owner state.Owner, f state.Field, old state.Record, destVersion string) (state.Record, error) {
	// A silo that was stalled before its loads may have been left out of a later move.
	host := m.providers.Host // Resume fails if this silo no longer holds the slot under that fencing token
	if err := host.Standing().Resume(host.Now(), view.Grant{Kind: m.kind, Slot: owner.Slot, Token: owner.Token}); err != nil {
		return state.Record{}, err
	}

	version, err := m.to.Save(ctx, m.providers.ownerFor(m.to, owner), f, state.Record{Version: strings.TrimPrefix(destVersion, atNew), Value: old.Value})
	if err == nil {
		_, err = m.from.Save(ctx, m.providers.ownerFor(m.from, owner), f, state.Record{Version: old.Version[len(atOld):]})
	}

	if err != nil {
		return state.Record{}, fmt.Errorf("moving state %s to the new provider: %w", f.Name, err)
	}

	return state.Record{Version: atNew + version, Value: old.Value}, nil
}

// Save implements state.Provider. A value stays at the provider where it was loaded, which the first letter of its version names.
// A new value goes to the old provider until the move has begun, and to the new one afterwards. Advance waits for the saves that
// create values at the old provider, so that the backfill finds their values.
func (m *Move) Save(ctx context.Context, owner state.Owner, f state.Field, r state.Record) (string, error) {
	tag := atNew
	switch {
	case r.Version != "":
		tag = r.Version[:1]
		r.Version = r.Version[1:]
	case !m.done.Load():
		m.creating.RLock()
		unlock := sync.OnceFunc(m.creating.RUnlock)
		defer unlock()

		begun, err := m.hasBegun(ctx)
		if err != nil {
			return "", err
		}

		if !begun {
			tag = atOld
			break
		}

		unlock()

		// The grain may have loaded before the move began, and so only at the old provider. This load queries both providers.
		if current, err := m.Load(ctx, owner, []state.Field{f}); err != nil || current[0].Version != "" {
			return "", cmp.Or(err, state.ErrChanged)
		}
	}

	p := m.to
	if tag == atOld {
		p = m.from
	}

	version, err := p.Save(ctx, m.providers.ownerFor(p, owner), f, r)
	return taggedVersion(tag, version), err
}

// From returns the old provider: a *States for the ledger.
func (m *Move) From() state.Provider { return m.from }

// To returns the new provider.
func (m *Move) To() state.Provider { return m.to }

// unregisteredSilos returns the addresses of the members that may use the states, and have not registered with this plan in their
// current incarnation.
func (m *Move) unregisteredSilos(r registration, table *view.Table) (addrs []string) {
	for i := range table.Members {
		member := &table.Members[i]
		if (member.Alive() || member.Voter) && member.Hosts(m.kind) && r.Movers[member.ID] != (migratingSilo{member.Incarnation, m.plan}) {
			addrs = append(addrs, member.Addr)
		}
	}

	return addrs
}

// begin sets the location to "moving" if all silos that may use the states have the same plan. A membership table that is older
// than the one numbered r.View may lack such a silo, so it decides nothing.
func (m *Move) begin(location *string, r *registration, table *view.Table) {
	if *location != locationAt(m.plan.To) && table.Number >= r.View && len(m.unregisteredSilos(*r, table)) == 0 {
		*location = m.plan.movingLocation()
	}
}

// Stage describes the progress of a move.
type Stage struct {
	// Others are the addresses of the silos that have another Config.States, or have not registered yet.
	Others []string
	// Round is the generation of the registration. It is 0 unless all silos move values, and none creates values at the old
	// provider. It changes if a silo may have created values there.
	Round uint64
	Done  bool
}

// Advance begins the move if it may, and returns its progress.
func (m *Move) Advance(ctx context.Context) (s Stage, err error) {
	table := m.providers.membership()
	err = m.providers.changeLocation(ctx, m.kind, func(location *string, r *registration) error {
		m.begin(location, r, table)
		s = (Stage{Others: m.unregisteredSilos(*r, table)})
		if *location == m.plan.movingLocation() && table.Number >= r.View && len(s.Others) == 0 {
			s.Round = r.Round
		}

		return nil
	})

	m.refreshStatus()
	if m.done.Load() {
		return Stage{Done: true}, nil
	}

	if s.Round != 0 {
		m.creating.Lock() // waits for the saves that began before the move, and may create values at the old provider
		defer m.creating.Unlock()
	}

	return s, err
}

var errGenerationChanged = errors.New("a silo with another state.Move has started")

// Finish ends the move, after the old provider was emptied under the given generation of the registration (Stage.Round).
func (m *Move) Finish(ctx context.Context, generation uint64) error {
	defer m.refreshStatus()

	return m.providers.changeLocation(ctx, m.kind, func(location *string, r *registration) error {
		if r.Round != generation {
			return errGenerationChanged
		}
		*location = locationAt(m.plan.To)
		return nil
	})
}

// Done reports whether this silo knows that the move has ended.
func (m *Move) Done() bool { return m.done.Load() }
