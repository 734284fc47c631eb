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

// This file moves the states of a kind between providers while grains use them. Providers.locate returns a Move if
// Config.States has a state.Move that is not done. Each load then moves the grain's values. The backfill
// (cluster/internal/backfill) calls Advance, empties the old provider, and calls Finish. The progress is in the kind's
// location and enrolment: see locations.go.

// Move is the provider of a kind whose states leave one provider for another.
//
// A load asks both, which fences earlier owners at both. It copies what the old one has to the new one, and then removes it
// there. Nothing else changes the copy before that. So a value at the old provider is always the right one, and where both
// have a value they have the same. That holds for silos that move in opposite directions too.
//
// Silos that have only the old provider would not find what has moved. So the move begins when there is none. Until then
// each load asks the ledger whether it has begun.
type Move struct {
	p        *Providers
	kind     string
	from, to state.Provider
	plan     movePlan

	begun, done atomic.Bool
	// creating is shared while a value may be created at the old provider.
	creating sync.RWMutex
}

// A version begins with a letter that says at which provider the value is.
const atOld, atNew = "o", "n"

func tagged(at, version string) string {
	if version == "" {
		return ""
	}
	return at + version
}

// hasBegun says whether the move has begun. Unless that is known, it first catches up with the ledger, so the answer is not
// stale.
func (m *Move) hasBegun(ctx context.Context) (bool, error) {
	if m.begun.Load() {
		return true, nil
	}
	if err := m.p.CatchUp(ctx); err != nil {
		return false, fmt.Errorf("asking whether the states of %s have begun to move: %w", m.kind, err)
	}

	m.note()
	return m.begun.Load(), nil
}

// note sets begun and done from the location at the local replica.
func (m *Move) note() {
	_, location, _ := m.p.Ledger.Get(locationKeys(m.kind)[0])
	switch {
	case string(location) == locationAt(m.plan.To):
		m.done.Store(true)
		m.begun.Store(true)
	case strings.HasPrefix(string(location), moving):
		m.begun.Store(true)
	}
}

func (m *Move) loadAt(ctx context.Context, at string, p state.Provider, by state.Owner, fields []state.Field) ([]state.Record, error) {
	all, err := p.Load(ctx, m.p.ownerAt(p, by), fields)
	if err == nil && len(all) != len(fields) {
		err = fmt.Errorf("the provider returned %d records of %d fields", len(all), len(fields))
	}

	if err != nil {
		return nil, err
	}

	for i := range all {
		all[i].Version = tagged(at, all[i].Version)
	}

	return all, nil
}

// Load implements state.Provider.
func (m *Move) Load(ctx context.Context, by state.Owner, fields []state.Field) ([]state.Record, error) {
	if m.done.Load() {
		return m.loadAt(ctx, atNew, m.to, by, fields)
	}

	begun, err := m.hasBegun(ctx)
	if err != nil {
		return nil, err
	}

	old, err := m.loadAt(ctx, atOld, m.from, by, fields)
	if err != nil || !begun {
		return old, err
	}

	all, err := m.loadAt(ctx, atNew, m.to, by, fields)
	for i := 0; i < len(fields) && err == nil; i++ {
		if old[i].Version != "" {
			all[i], err = m.moveRecord(ctx, by, fields[i], old[i], all[i].Version)
		}
	}

	return all, err
}

// moveRecord moves one record, and returns it as the new provider has it. Over is its version there before.
func (m *Move) moveRecord(ctx context.Context, by state.Owner, f state.Field, old state.Record, over string) (state.Record, error) {
	// A silo that stood still before its loads may have been left out of a later move.
	host := m.p.Host // Resume fails if this silo no longer holds the slot under that token
	if err := host.Standing().Resume(host.Now(), view.Grant{Kind: m.kind, Slot: by.Slot, Token: by.Token}); err != nil {
		return state.Record{}, err
	}

	version, err := m.to.Save(ctx, m.p.ownerAt(m.to, by), f, state.Record{Version: strings.TrimPrefix(over, atNew), Value: old.Value})
	if err == nil {
		_, err = m.from.Save(ctx, m.p.ownerAt(m.from, by), f, state.Record{Version: old.Version[len(atOld):]})
	}

	if err != nil {
		return state.Record{}, fmt.Errorf("moving state %s to the new provider: %w", f.Name, err)
	}

	return state.Record{Version: atNew + version, Value: old.Value}, nil
}

// Save implements state.Provider. A value stays at the provider where it was loaded, which the first letter of its version
// names. A new value goes to the old provider until the move has begun, and to the new one afterwards. Advance waits for the
// saves of the first sort, so that the backfill finds their values.
func (m *Move) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	at := atNew
	switch {
	case r.Version != "":
		at = r.Version[:1]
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
			at = atOld
			break
		}

		unlock()

		// The grain may have loaded before the move began, and so only at the old provider. This load asks both.
		if now, err := m.Load(ctx, by, []state.Field{f}); err != nil || now[0].Version != "" {
			return "", cmp.Or(err, state.ErrChanged)
		}
	}

	p := m.to
	if at == atOld {
		p = m.from
	}

	version, err := p.Save(ctx, m.p.ownerAt(p, by), f, r)
	return tagged(at, version), err
}

// From returns the old provider: a *States for the ledger.
func (m *Move) From() state.Provider { return m.from }

// To returns the new provider.
func (m *Move) To() state.Provider { return m.to }

// others returns the addresses of the members that may use the states, and have not enrolled with this plan in their present
// incarnation.
func (m *Move) others(r enrolment, table *view.Table) (addrs []string) {
	for i := range table.Members {
		member := &table.Members[i]
		if (member.Alive() || member.Voter) && member.Hosts(m.kind) && r.Movers[member.ID] != (mover{member.Incarnation, m.plan}) {
			addrs = append(addrs, member.Addr)
		}
	}

	return addrs
}

// begin sets the location to "moving" if all silos that may use the states have the same plan. A table that is older than
// r.View may lack such a silo, so it decides nothing.
func (m *Move) begin(location *string, r *enrolment, table *view.Table) {
	if *location != locationAt(m.plan.To) && table.Number >= r.View && len(m.others(*r, table)) == 0 {
		*location = m.plan.movingLocation()
	}
}

// Stage is how far a move is.
type Stage struct {
	// Others are the addresses of the silos that have another Config.States, or have not said yet.
	Others []string
	// Round is 0 unless all silos move values, and none creates any at the old provider. It changes when one has done so.
	Round uint64
	Done  bool
}

// Advance begins the move if it may, and says how far it is.
func (m *Move) Advance(ctx context.Context) (s Stage, err error) {
	table := m.p.table()
	err = m.p.changeLocation(ctx, m.kind, func(location *string, r *enrolment) error {
		m.begin(location, r, table)
		s = (Stage{Others: m.others(*r, table)})
		if *location == m.plan.movingLocation() && table.Number >= r.View && len(s.Others) == 0 {
			s.Round = r.Round
		}

		return nil
	})

	m.note()
	if m.done.Load() {
		return Stage{Done: true}, nil
	}

	if s.Round != 0 {
		m.creating.Lock() // waits for the saves that began before the move, and may create values at the old provider
		defer m.creating.Unlock()
	}

	return s, err
}

var errOtherRound = errors.New("a silo with another state.Move has started")

// Finish ends the move, after the old provider was emptied in that round.
func (m *Move) Finish(ctx context.Context, round uint64) error {
	defer m.note()

	return m.p.changeLocation(ctx, m.kind, func(location *string, r *enrolment) error {
		if r.Round != round {
			return errOtherRound
		}
		*location = locationAt(m.plan.To)
		return nil
	})
}

// Done says whether this silo knows that the move has ended.
func (m *Move) Done() bool { return m.done.Load() }
