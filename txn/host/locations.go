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

// This file finds out which provider has the states of a kind. Providers.resolve calls enrol before the silo's first load or
// save of the kind. enrol compares the silo's Config.States with two records in ledger 0, the location and the enrolment.
// The result is a provider, a Move (move.go), or a *Misplaced error.
//
// A move has three steps. Each is a compare-and-swap on both records, so no silo decides by old values:
//
//  1. Each silo with a state.Move enrols as a mover, with its plan. Its grains go on using the old provider.
//  2. When all members that host the kind have enrolled with one plan, the location becomes "moving". From then on locate refuses a
//     silo without that Move or its reverse, because such a silo would miss states.
//  3. When the old provider is empty, Move.Finish sets the location to the new one. It fails if the enrolment's Round has changed,
//     because a silo with another plan may have put states there again.

// The first load of a kind records in the ledger where its durable state is: its location. So a silo that has gained or lost
// its Config.States never takes stored grains for new ones. A provider that takes part in a move gets a mark: a random name,
// in a record of its own. From then on silos tell it from others.
//
// A location is "ledger", "provider", "provider MARK", or "moving MARK MARK". Earlier releases take all but the first for their
// provider. The ledger's mark is "ledger".
const (
	locationsKind                = "martinelli.states"
	inLedger, atProvider, moving = "ledger", "provider", "moving"
)

// locationKeys returns the keys of a kind's location and of its enrolment. A backup leaves the enrolment out, as it does the
// claims of slots.
func locationKeys(kind string) []commit.StateKey {
	id := wire.NewID(locationsKind, kind)
	return []commit.StateKey{{Grain: id, State: wire.PlaceState}, {Grain: id, State: commit.SlotState}}
}

// HomeOf returns the kind whose location a write records, if that location is outside of the ledger.
func HomeOf(w commit.Write) (kind string, ok bool) {
	return w.Key.Grain.Key(), w.Key.Grain.Kind() == locationsKind && w.Key.State == wire.PlaceState && string(w.Value) != inLedger
}

// MayBeOutside says whether a provider may have states of a kind. That includes those of an earlier cluster, before the first load.
func (p *Providers) MayBeOutside(kind string) bool {
	location, _ := p.location(kind)
	from, _ := Ends(p.configured, kind)
	return location != inLedger && (location != "" || from != state.Ledger)
}

// enrolment says which silos may use the states of a kind, and which of them would move them.
type enrolment struct {
	// View is the number of a membership that has every silo that has used the states. A move begins by this membership or a
	// later one, so it overlooks no silo.
	View uint64 `json:"view"`
	// Movers are the members that have a state.Move. Once there was one, a provider without a mark is a wrong one. Before,
	// it may be the empty provider of a cluster that was founded from a backup.
	Movers map[view.SiloID]mover `json:"movers,omitempty"`
	// Round grows whenever a mover comes whose Plan differs from the last.
	Round uint64   `json:"round,omitempty"`
	Plan  movePlan `json:"plan,omitzero"`
}

// mover is an incarnation of a silo that has a state.Move for the kind.
type mover struct {
	Incarnation uint64   `json:"incarnation"`
	Plan        movePlan `json:"plan"`
}

// movePlan is a move as one silo would make it.
type movePlan struct {
	From string `json:"from"` // a mark
	To   string `json:"to"`
	// Fields are those that leave the ledger. It cannot tell them from a txn.State, so the builds must agree.
	Fields string `json:"fields,omitempty"`
}

// movingLocation is the location of a kind while this move is under way.
func (p movePlan) movingLocation() string { return moving + " " + p.From + " " + p.To }

// locationAt is the location of a kind whose states are at the provider with that mark.
func locationAt(mark string) string {
	if mark == inLedger {
		return inLedger
	}
	return atProvider + " " + mark
}

// changeLocation is Directory.Change for the records of a kind.
func (p *Providers) changeLocation(ctx context.Context, kind string, f func(location *string, r *enrolment) error) error {
	return p.Change(ctx, locationKeys(kind), func(values [][]byte) (err error) {
		location, r := string(values[0]), decodeEnrolment(values[1])
		if err := f(&location, &r); err != nil {
			return err
		}

		values[0] = []byte(location)
		values[1], err = json.Marshal(r)
		return err
	})
}

// location returns the records of a kind as the replica has them. The enrolment is not older than the location.
func (p *Providers) location(kind string) (string, enrolment) {
	keys := locationKeys(kind)
	_, location, _ := p.Ledger.Get(keys[0])
	_, r, _ := p.Ledger.Get(keys[1])
	return string(location), decodeEnrolment(r)
}

func decodeEnrolment(b []byte) (r enrolment) {
	_ = json.Unmarshal(b, &r) // without one, all enrol again
	return r
}

// Misplaced says that the states of a kind are not where a silo's Config.States would look for them.
type Misplaced struct{ Kind, Reason string }

func (e *Misplaced) Error() string { return "the states of " + e.Kind + " " + e.Reason }

// Check returns a *Misplaced if the silo would not find the states of a kind that moves or has moved. It changes nothing in
// the ledger. Other errors are those of a provider.
func (p *Providers) Check(ctx context.Context, kind string) error {
	location, r := p.location(kind)
	// A location without a mark, and no mover so far: the kind has never moved.
	if !strings.Contains(location, " ") && r.Round == 0 {
		return nil
	}

	_, err := p.locate(ctx, kind, location, r)
	return err
}

// Stranded says whether a kind has states that the silo's Config would move, and that have not arrived.
func (p *Providers) Stranded(ctx context.Context, kind string) (bool, error) {
	location, r := p.location(kind)
	at, err := p.locate(ctx, kind, location, r)
	_, stranded := at.(*Move)
	return stranded, err
}

// enrol finds the provider of a kind, and makes sure that no move begins or ends without regard to this incarnation of the silo.
func (p *Providers) enrol(ctx context.Context, kind string) (at state.Provider, err error) {
	table := p.table()
	self, _ := table.Has(p.Self)
	err = p.changeLocation(ctx, kind, func(location *string, r *enrolment) error {
		if *location == "" {
			*location = atProvider
			if from, _ := Ends(p.configured, kind); from == state.Ledger {
				*location = inLedger
			}
		}

		at, err = p.locate(ctx, kind, *location, *r)
		if err != nil {
			return err
		}

		// The membership r.View may lack this silo, which came to its present state in the membership self.Since.
		if r.View == 0 || r.View < self.Since {
			r.View = table.Number
		}
		if m, ok := at.(*Move); ok {
			m.enrol(location, r, table)
		}

		return nil
	})
	if from, to := Ends(p.configured, kind); err == nil && at == p.ledger && from != state.Ledger && to != state.Ledger {
		p.Blocks.Logger.Warn("the states of a kind stay in the ledger, where they are. To move them, set Config.States to state.Move(state.Ledger, …)",
			"kind", kind)
	}

	return at, err
}

// table is the membership by which this silo serves.
func (p *Providers) table() *view.Table {
	if p.Host == nil {
		return &view.Table{}
	}
	return p.Host.Standing().Table()
}

// enrol adds this incarnation to the movers, and drops those that have left. It begins the move if all other silos have enrolled.
func (m *Move) enrol(location *string, r *enrolment, table *view.Table) {
	maps.DeleteFunc(r.Movers, func(id view.SiloID, _ mover) bool {
		_, member := table.Member(id)
		return !member && table.Number >= r.View
	})

	if r.Movers == nil {
		r.Movers = map[view.SiloID]mover{}
	}

	r.Movers[m.p.Self.ID] = mover{m.p.Self.Incarnation, m.plan}
	switch {
	case r.Round > 0: // only the first mover writes its marks: the location has none so far, or those of a backup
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

// locate returns the provider that finds all states of a kind with that location, or a *Misplaced. from and to are the ends
// of this silo's state.Move. Without a Move, from is its one provider, and to is nil. Providers are compared by their marks,
// because a Config cannot tell whether two silos mean the same storage.
func (p *Providers) locate(ctx context.Context, kind, location string, r enrolment) (state.Provider, error) {
	from, to := Ends(p.configured, kind)
	words := strings.Fields(location)
	switch {
	case len(words) == 0:
		return nil, fmt.Errorf("the ledger has no record of where the states of %s are", kind)
	case location == inLedger && (from != state.Ledger || to == nil): // no move takes them out of the ledger
		return p.ledger, nil
	case words[0] == atProvider && from == state.Ledger && to != nil: // the states never were in the ledger, or have left it
		from = to
		to = nil
	}

	if to == nil {
		return p.locateWithoutMove(ctx, kind, from, words, r)
	}

	m := &Move{p: p, kind: kind, from: p.usable(from), to: p.usable(to)}
	var err error
	m.plan.To, err = p.mark(ctx, kind, to, true)
	if err != nil {
		return nil, err
	}

	if location == locationAt(m.plan.To) { // it has arrived, and the old provider may be gone
		asking, cancel := context.WithTimeout(ctx, oldProviderTime)
		defer cancel()

		if old, err := p.mark(asking, kind, from, false); err == nil && old == m.plan.To {
			return m.to, checkNotCopy(ctx, kind, from, to)
		}

		return m.to, nil
	}

	m.plan.From, err = p.mark(ctx, kind, from, true)
	if err != nil {
		return nil, err
	}

	if from == state.Ledger {
		m.plan.Fields = fmt.Sprint(p.DurableFields(kind))
	}

	back := movePlan{From: m.plan.To, To: m.plan.From}

	// The Move fits if the states are at its old provider, or on their way between its two in either direction, or at a
	// provider without a mark. Before the first mover, the marks in the location may be those of a backup, so any Move fits.
	switch fits := location == locationAt(m.plan.From) || location == m.plan.movingLocation() || location == back.movingLocation() || location == atProvider; {
	case m.plan.From == m.plan.To: // both ends are one provider, or one is a copy
		if err := checkNotCopy(ctx, kind, from, to); err != nil {
			return nil, err
		}
		return p.locateWithoutMove(ctx, kind, from, words, r)
	case fits || r.Round == 0:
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

// oldProviderTime is how long a provider that is no longer needed may take to tell its mark.
const oldProviderTime = time.Second

// checkNotCopy is for two providers with the same mark. It saves a probe at from, and refuses if to does not show it. Then
// one is a copy of the other: nothing would move, and the copy would pass for the original.
func checkNotCopy(ctx context.Context, kind string, from, to state.Provider) error {
	if from == state.Ledger {
		return nil
	}

	by := state.Owner{Grain: wire.NewID(locationsKind, kind+" "+rand.Text()), Token: 1}
	probe := []state.Field{{Number: 1, Name: "probe"}}
	if _, err := from.Load(ctx, by, probe); err != nil {
		return err
	}

	version, err := from.Save(ctx, by, probe[0], state.Record{Value: []byte{1}})
	if err != nil {
		return err
	}
	defer from.Save(ctx, by, probe[0], state.Record{Version: version}) // a probe that stays does no harm

	seen, err := to.Load(ctx, by, probe)
	if err == nil && (len(seen) != 1 || seen[0].Version == "") {
		err = &Misplaced{kind, "cannot move to a copy of their provider: give state.Move an empty one"}
	}

	return err
}

// locateWithoutMove is locate for a silo that has one provider for the kind. location is split into its words.
func (p *Providers) locateWithoutMove(ctx context.Context, kind string, at state.Provider, location []string, r enrolment) (state.Provider, error) {
	switch {
	case location[0] == moving:
		return nil, &Misplaced{
			kind,
			"are moving between two providers, and this silo has one of them at most: set Config.States to the state.Move, " +
				"until siloctl migrations says that it is done",
		}
	case at == state.Ledger:
		return nil, &Misplaced{kind, "are kept by a provider, and this silo has none: set Config.States as it was"}
	case len(location) == 1:
		return at, nil
	}

	mark, err := p.mark(ctx, kind, at, false)
	// A provider without a mark passes until there was a mover: see enrolment.Movers.
	if err == nil && mark != location[1] && (mark != "" || r.Round > 0) {
		err = &Misplaced{
			kind,
			"are at another provider than this silo has: set Config.States to the one that has them, or to a state.Move from there. " +
				"siloctl migrations says when a move is done",
		}
	}

	return at, err
}

// usable replaces the placeholder state.Ledger by the provider that stores in the ledger.
func (p *Providers) usable(at state.Provider) state.Provider {
	if at == state.Ledger {
		return p.ledger
	}
	return at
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

// mark returns that of a provider for a kind. If it has none, it gets one if give is set.
func (p *Providers) mark(ctx context.Context, kind string, at state.Provider, give bool) (string, error) {
	if at == state.Ledger {
		return inLedger, nil
	}

	by, f := state.Owner{Grain: wire.NewID(locationsKind, kind), Token: 1}, state.Field{Number: 1, Name: "mark"} // all silos share it
	for tries := 0; ; tries++ {
		pause(ctx, tries)
		found, err := at.Load(ctx, by, []state.Field{f})
		if err == nil && len(found) != 1 {
			err = fmt.Errorf("it returned %d records of one field", len(found))
		}

		if err != nil {
			return "", fmt.Errorf("loading the mark of a provider: %w", err)
		}
		if found[0].Version != "" || !give {
			return string(found[0].Value), nil
		}

		_, err = at.Save(ctx, by, f, state.Record{Value: []byte(rand.Text())})
		err = cmp.Or(ctx.Err(), err)
		if err != nil && !errors.Is(err, state.ErrChanged) {
			return "", fmt.Errorf("saving the mark of a provider: %w", err)
		}
	}
}
