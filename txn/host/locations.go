package host

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file determines which provider has the states of a kind. Providers.resolve calls registerSilo before the silo's first load or
// save of the kind. registerSilo compares the silo's Config.States with two records in ledger 0, the location, which says where the
// states are, and the registration, which lists the silos that are configured to move them. The result is a provider, a Move
// (move.go), or a *Misplaced error.
//
// A move has three steps. Each is a compare-and-swap on both records, so no silo decides based on stale values:
//
//  1. Each silo with a state.Move registers as a migrating silo, with its plan (movePlan, which is unrelated to the plan of a
//     transaction). Its grains keep using the old provider.
//  2. When all members that host the kind have registered with the same plan, the location becomes "moving". From then on locate
//     refuses a silo without that Move or its reverse, because such a silo would miss states.
//  3. When the old provider is empty, Move.Finish sets the location to the new one. It fails if the registration's generation
//     counter (Round) has changed, because a silo with another plan may have put states there again.

// The first load of a kind records in the ledger where its durable state is: its location. So a silo that has gained or lost its
// Config.States never mistakes stored grains for new ones. A provider that takes part in a move gets an id: a random name, stored
// in a record of its own. From then on silos can distinguish it from other providers.
//
// A location is "ledger", "provider", "provider ID", or "moving ID ID". Earlier releases interpret all but the first as
// their own provider. As a provider, the ledger has the id "ledger".
const (
	locationsKind                = "martinelli.states"
	inLedger, atProvider, moving = "ledger", "provider", "moving"
)

// locationKeys returns the keys of a kind's location and of its registration. The registration has nothing to do with slots, but it is
// stored under commit.SlotState, because backups omit the records with that state number.
func locationKeys(kind string) []commit.StateKey {
	id := wire.NewID(locationsKind, kind)
	return []commit.StateKey{{Grain: id, State: wire.PlaceState}, {Grain: id, State: commit.SlotState}}
}

// HomeOf returns the kind whose location a write records, if that location is outside of the ledger. "Home" here means the kind's
// location, and is unrelated to the coordinating ledger of a transaction.
func HomeOf(w commit.Write) (kind string, ok bool) {
	return w.Key.Grain.Key(), w.Key.Grain.Kind() == locationsKind && w.Key.State == wire.PlaceState && string(w.Value) != inLedger
}

// MayBeOutside reports whether a provider may have states of a kind. That includes states left by an earlier cluster, before the
// first load.
func (p *Providers) MayBeOutside(kind string) bool {
	location, _ := p.location(kind)
	from, _ := Ends(p.configured, kind) // the configured provider, or the source of a configured move
	return location != inLedger && (location != "" || from != state.Ledger)
}

// registration records which silos may use the states of a kind, and which of them would move them.
type registration struct {
	// View is the number of a membership that contains every silo that has used the states. A move begins based on this
	// membership or a later one, so it overlooks no silo.
	View uint64 `json:"view"`
	// Movers are the migrating silos: the members that have a state.Move. Once there has been a migrating silo, a provider
	// without an id is the wrong provider. Before that, it may be the empty provider of a cluster that was bootstrapped from a
	// backup.
	Movers map[view.SiloID]migratingSilo `json:"movers,omitempty"`
	// Round is a generation counter. It grows whenever a migrating silo registers whose Plan differs from the previous one.
	Round uint64   `json:"round,omitempty"`
	Plan  movePlan `json:"plan,omitzero"`
}

// migratingSilo is an incarnation of a silo that has a state.Move for the kind.
type migratingSilo struct {
	Incarnation uint64   `json:"incarnation"`
	Plan        movePlan `json:"plan"`
}

// movePlan is a move as one silo would make it.
type movePlan struct {
	From string `json:"from"` // the id of the old provider
	To   string `json:"to"`
	// Fields lists the fields that leave the ledger. The ledger cannot distinguish them from a txn.State, so the builds must
	// agree on them.
	Fields string `json:"fields,omitempty"`
}

// movingLocation returns the location of a kind while this move is in progress.
func (p movePlan) movingLocation() string { return moving + " " + p.From + " " + p.To }

// locationAt returns the location of a kind whose states are at the provider with that id.
func locationAt(storedID string) string {
	if storedID == inLedger {
		return inLedger
	}
	return atProvider + " " + storedID
}

// changeLocation is Directory.Change for the records of a kind.
func (p *Providers) changeLocation(ctx context.Context, kind string, f func(location *string, r *registration) error) error {
	return p.Change(ctx, locationKeys(kind), func(values [][]byte) (err error) {
		location, r := string(values[0]), decodeRegistration(values[1])
		if err := f(&location, &r); err != nil {
			return err
		}

		values[0] = []byte(location)
		values[1], err = json.Marshal(r)
		return err
	})
}

// location returns the records of a kind as the replica has them. The registration is not older than the location.
func (p *Providers) location(kind string) (string, registration) {
	keys := locationKeys(kind)
	_, location, _ := p.Ledger.Get(keys[0])
	_, r, _ := p.Ledger.Get(keys[1])
	return string(location), decodeRegistration(r)
}

func decodeRegistration(b []byte) (r registration) {
	_ = json.Unmarshal(b, &r) // if the record is missing or invalid, all silos register again
	return r
}

// Misplaced is the error that the states of a kind are not where a silo's Config.States would look for them.
type Misplaced struct{ Kind, Reason string }

func (e *Misplaced) Error() string { return "the states of " + e.Kind + " " + e.Reason }

// Check returns a *Misplaced if the silo would not find the states of a kind that moves or has moved. It changes nothing in the
// ledger. Other errors come from a provider.
func (p *Providers) Check(ctx context.Context, kind string) error {
	location, r := p.location(kind)
	// A location without an id, and no migrating silo so far: the kind has never moved.
	if !strings.Contains(location, " ") && r.Round == 0 {
		return nil
	}

	_, err := p.locate(ctx, kind, location, r)
	return err
}

// Stranded reports whether a kind has states that the silo's Config would move, and that have not arrived at the new provider.
func (p *Providers) Stranded(ctx context.Context, kind string) (bool, error) {
	location, r := p.location(kind)
	provider, err := p.locate(ctx, kind, location, r)
	_, stranded := provider.(*Move)
	return stranded, err
}

// registerSilo finds the provider of a kind, and makes sure that no move begins or ends without taking this incarnation of the silo into
// account.
func (p *Providers) registerSilo(ctx context.Context, kind string) (provider state.Provider, err error) {
	table := p.membership()
	self, _ := table.Has(p.Self)
	err = p.changeLocation(ctx, kind, func(location *string, r *registration) error {
		if *location == "" {
			*location = atProvider
			if from, _ := Ends(p.configured, kind); from == state.Ledger {
				*location = inLedger
			}
		}

		provider, err = p.locate(ctx, kind, *location, *r)
		if err != nil {
			return err
		}

		// The membership r.View may lack this silo, which reached its current state in the membership self.Since.
		if r.View == 0 || r.View < self.Since {
			r.View = table.Number
		}
		if m, ok := provider.(*Move); ok {
			m.registerSilo(location, r, table)
		}

		return nil
	})
	if from, to := Ends(p.configured, kind); err == nil && provider == p.ledger && from != state.Ledger && to != state.Ledger {
		p.Blocks.Logger.Warn("the states of a kind stay in the ledger, where they are. To move them, set Config.States to state.Move(state.Ledger, …)",
			"kind", kind)
	}

	return provider, err
}

// membership returns the membership under which this silo serves.
func (p *Providers) membership() *view.Table {
	if p.Host == nil {
		return &view.Table{}
	}
	return p.Host.Standing().Table() // Standing tracks which slots this silo may serve
}

// registerSilo adds this incarnation to the migrating silos, and drops the migrating silos that have left. It begins the move if all
// other silos have registered.
func (m *Move) registerSilo(location *string, r *registration, table *view.Table) {
	maps.DeleteFunc(r.Movers, func(id view.SiloID, _ migratingSilo) bool {
		_, member := table.Member(id)
		return !member && table.Number >= r.View
	})

	if r.Movers == nil {
		r.Movers = map[view.SiloID]migratingSilo{}
	}

	r.Movers[m.providers.Self.ID] = migratingSilo{m.providers.Self.Incarnation, m.plan}
	switch {
	case r.Round > 0: // only the first migrating silo writes its providers' ids: the location has none so far, or those from a backup
	case strings.HasPrefix(*location, moving):
		*location = m.plan.movingLocation()
	default:
		*location = locationAt(m.plan.From)
	}

	if r.Plan != m.plan {
		r.Plan = m.plan
		r.Round++
	}

	m.begin(location, r, table)
}

// locate returns the provider that finds all states of a kind with that location, or a *Misplaced. from and to are the source
// and the destination of this silo's state.Move. Without a Move, from is its one provider, and to is nil. Providers are compared
// by their ids, because a Config cannot tell whether two silos mean the same storage.
func (p *Providers) locate(ctx context.Context, kind, location string, r registration) (state.Provider, error) {
	from, to := Ends(p.configured, kind)
	words := strings.Fields(location)
	switch {
	case len(words) == 0:
		return nil, fmt.Errorf("the ledger has no record of where the states of %s are", kind)
	case location == inLedger && (from != state.Ledger || to == nil): // no move takes the states out of the ledger
		return p.ledger, nil
	case words[0] == atProvider && from == state.Ledger && to != nil: // the states never were in the ledger, or have left it
		from = to
		to = nil
	}

	if to == nil {
		return p.locateWithoutMove(ctx, kind, from, words, r)
	}

	m := &Move{providers: p, kind: kind, from: p.resolvePlaceholder(from), to: p.resolvePlaceholder(to)}
	var err error
	m.plan.To, err = p.providerID(ctx, kind, to, true)
	if err != nil {
		return nil, err
	}

	if location == locationAt(m.plan.To) { // the move is complete, and the old provider may be gone
		loadCtx, cancel := context.WithTimeout(ctx, oldProviderTimeout)
		defer cancel()

		if oldID, err := p.providerID(loadCtx, kind, from, false); err == nil && oldID == m.plan.To {
			return m.to, checkNotCopy(ctx, kind, from, to)
		}

		return m.to, nil
	}

	m.plan.From, err = p.providerID(ctx, kind, from, true)
	if err != nil {
		return nil, err
	}

	if from == state.Ledger {
		m.plan.Fields = fmt.Sprint(p.DurableFields(kind))
	}

	reverse := movePlan{From: m.plan.To, To: m.plan.From}

	// The Move applies if the states are at its old provider, or moving between its two providers in either direction, or at a
	// provider without an id. Before the first migrating silo, the ids in the location may be those of a backup, so any Move
	// applies.
	switch applies := location == locationAt(m.plan.From) || location == m.plan.movingLocation() ||
		location == reverse.movingLocation() || location == atProvider; {
	case m.plan.From == m.plan.To: // source and destination are the same provider, or one is a copy of the other
		if err := checkNotCopy(ctx, kind, from, to); err != nil {
			return nil, err
		}
		return p.locateWithoutMove(ctx, kind, from, words, r)
	case applies || r.Round == 0:
		return m, nil
	case words[0] == moving:
		return nil, &Misplaced{
			kind,
			"are moving between other providers than those of this silo's state.Move: give it the Move of the other silos, " +
				"until siloctl migrations says that it is done",
		}
	}

	return nil, &Misplaced{kind, "are at neither provider of this silo's state.Move: move them from the provider that has them now"}
}

// oldProviderTimeout is how long a provider that is no longer needed may take to return its id.
const oldProviderTimeout = time.Second

// checkNotCopy checks two providers that have the same id. It saves a probe record at from, and returns an error if to does not
// show it. In that case one provider is a copy of the other: nothing would move, and the copy would be mistaken for the original.
func checkNotCopy(ctx context.Context, kind string, from, to state.Provider) error {
	if from == state.Ledger {
		return nil
	}

	owner := state.Owner{Grain: wire.NewID(locationsKind, kind+" "+rand.Text()), Token: 1}
	probe := []state.Field{{Number: 1, Name: "probe"}}
	if _, err := from.Load(ctx, owner, probe); err != nil {
		return err
	}

	version, err := from.Save(ctx, owner, probe[0], state.Record{Value: []byte{1}})
	if err != nil {
		return err
	}
	defer from.Save(ctx, owner, probe[0], state.Record{Version: version}) // a probe that is left behind does no harm

	seen, err := to.Load(ctx, owner, probe)
	if err == nil && (len(seen) != 1 || seen[0].Version == "") {
		err = &Misplaced{kind, "cannot move to a copy of their provider: give state.Move an empty one"}
	}

	return err
}

// locateWithoutMove is locate for a silo that has one provider for the kind. location is split into its words.
func (p *Providers) locateWithoutMove(ctx context.Context, kind string, provider state.Provider, location []string, r registration) (state.Provider, error) {
	switch {
	case location[0] == moving:
		return nil, &Misplaced{
			kind,
			"are moving between two providers, and this silo has one of them at most: set Config.States to the state.Move, " +
				"until siloctl migrations says that it is done",
		}
	case provider == state.Ledger:
		return nil, &Misplaced{kind, "are kept by a provider, and this silo has none: set Config.States as it was"}
	case len(location) == 1:
		return provider, nil
	}

	storedID, err := p.providerID(ctx, kind, provider, false)
	// A provider without an id is accepted until there has been a migrating silo: see registration.Movers.
	if err == nil && storedID != location[1] && (storedID != "" || r.Round > 0) {
		err = &Misplaced{
			kind,
			"are at another provider than this silo has: set Config.States to the one that has them, or to a state.Move from there. " +
				"siloctl migrations says when a move is done",
		}
	}

	return provider, err
}

// resolvePlaceholder replaces the placeholder state.Ledger by the provider that stores in the ledger.
func (p *Providers) resolvePlaceholder(provider state.Provider) state.Provider {
	if provider == state.Ledger {
		return p.ledger
	}
	return provider
}

// DurableFields returns the numbers of a kind's fields of durable state, in this build.
func (p *Providers) DurableFields(kind string) (numbers []uint32) {
	if k := p.Host.Kinds[kind].Grain(); k != nil {
		for _, s := range k.Stores() {
			if s.Durable() {
				numbers = append(numbers, s.Number)
			}
		}
	}

	slices.Sort(numbers)
	return numbers
}

// providerID returns the id of a provider for a kind. If the provider has none and create is set, it is given one.
func (p *Providers) providerID(ctx context.Context, kind string, provider state.Provider, create bool) (string, error) {
	if provider == state.Ledger {
		return inLedger, nil
	}

	owner, f := state.Owner{Grain: wire.NewID(locationsKind, kind), Token: 1}, state.Field{Number: 1, Name: "mark"} // all silos share this record
	for attempt := 0; ; attempt++ {
		sleepBeforeRetry(ctx, attempt)
		found, err := provider.Load(ctx, owner, []state.Field{f})
		if err == nil && len(found) != 1 {
			err = fmt.Errorf("it returned %d records of one field", len(found))
		}

		if err != nil {
			return "", fmt.Errorf("loading the id of a provider: %w", err)
		}
		if found[0].Version != "" || !create {
			return string(found[0].Value), nil
		}

		_, err = provider.Save(ctx, owner, f, state.Record{Value: []byte(rand.Text())})
		err = cmp.Or(ctx.Err(), err)
		if err != nil && !errors.Is(err, state.ErrChanged) {
			return "", fmt.Errorf("saving the id of a provider: %w", err)
		}
	}
}
