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

// The first load of a kind records in the ledger where its durable state is: its home. So a silo that has gained or lost
// its Config.States never takes stored grains for new ones. A provider that takes part in a move gets a mark: a random name,
// in a record of its own. From then on silos tell it from others.
//
// A home is "ledger", "provider", "provider MARK", or "moving MARK MARK". Earlier releases take all but the first for their
// provider. The ledger's mark is "ledger".
const (
	homesKind                   = "martinelli.states"
	inLedger, elsewhere, moving = "ledger", "provider", "moving"
)

// homeKeys name the home of a kind, and its roll. A backup leaves the roll out, as it does the claims of slots.
func homeKeys(kind string) []commit.StateKey {
	id := wire.NewID(homesKind, kind)
	return []commit.StateKey{{Grain: id, State: wire.PlaceState}, {Grain: id, State: commit.SlotState}}
}

// HomeOf returns the kind whose home a write records, if that is outside of the ledger.
func HomeOf(w commit.Write) (kind string, ok bool) {
	return w.Key.Grain.Key(), w.Key.Grain.Kind() == homesKind && w.Key.State == wire.PlaceState && string(w.Value) != inLedger
}

// MayBeOutside says whether a provider may have states of a kind. That includes those of an earlier cluster, before the first load.
func (p *Providers) MayBeOutside(kind string) bool {
	home, _ := p.home(kind)
	from, _ := Ends(p.configured, kind)
	return home != inLedger && (home != "" || from != state.Ledger)
}

// roll says which silos may use the states of a kind, and which of them would move them.
type roll struct {
	// View has every member that has used the states. A move begins by this view or a later one, so it overlooks nobody.
	View uint64 `json:"view"`
	// Movers are the members that have a state.Move. Once there was one, a provider without a mark is a wrong one. Before,
	// it may be the empty provider of a cluster that was founded from a backup.
	Movers map[view.SiloID]mover `json:"movers,omitempty"`
	// Round grows whenever a mover comes whose Plan differs from the last.
	Round uint64 `json:"round,omitempty"`
	Plan  plan   `json:"plan,omitzero"`
}

type mover struct {
	Incarnation uint64 `json:"incarnation"`
	Plan        plan   `json:"plan"`
}

// plan is a move as one silo would make it.
type plan struct {
	From string `json:"from"` // a mark
	To   string `json:"to"`
	// Fields are those that leave the ledger. It cannot tell them from a txn.State, so the builds must agree.
	Fields string `json:"fields,omitempty"`
}

func (p plan) under() string { return moving + " " + p.From + " " + p.To }

// homeAt is the home at the provider with a mark.
func homeAt(mark string) string {
	if mark == inLedger {
		return inLedger
	}
	return elsewhere + " " + mark
}

// changeHome is Directory.Change for the records of a kind.
func (p *Providers) changeHome(ctx context.Context, kind string, f func(home *string, r *roll) error) error {
	return p.Change(ctx, homeKeys(kind), func(values [][]byte) (err error) {
		home, r := string(values[0]), decodeRoll(values[1])
		if err := f(&home, &r); err != nil {
			return err
		}
		values[0] = []byte(home)
		values[1], err = json.Marshal(r)
		return err
	})
}

// home returns the records of a kind as the replica has them. The roll is not older than the home.
func (p *Providers) home(kind string) (string, roll) {
	keys := homeKeys(kind)
	_, home, _ := p.Ledger.Get(keys[0])
	_, r, _ := p.Ledger.Get(keys[1])
	return string(home), decodeRoll(r)
}

func decodeRoll(b []byte) (r roll) {
	_ = json.Unmarshal(b, &r) // without one, all enrol again
	return r
}

// Misplaced says that the states of a kind are not where a silo's Config.States would look for them.
type Misplaced struct{ Kind, Reason string }

func (e *Misplaced) Error() string { return "the states of " + e.Kind + " " + e.Reason }

// Check returns a *Misplaced if the silo would not find the states of a kind that moves or has moved. It changes nothing in
// the ledger. Other errors are those of a provider.
func (p *Providers) Check(ctx context.Context, kind string) error {
	home, r := p.home(kind)
	if !strings.Contains(home, " ") && r.Round == 0 {
		return nil
	}
	_, err := p.locate(ctx, kind, home, r)
	return err
}

// Stranded says whether a kind has states that the silo's Config would move, and that have not arrived.
func (p *Providers) Stranded(ctx context.Context, kind string) (bool, error) {
	home, r := p.home(kind)
	at, err := p.locate(ctx, kind, home, r)
	_, stranded := at.(*Move)
	return stranded, err
}

// enrol finds the provider of a kind, and makes sure that no move begins or ends without regard to this run.
func (p *Providers) enrol(ctx context.Context, kind string) (at state.Provider, err error) {
	table := p.table()
	self, _ := table.Has(p.Self)
	err = p.changeHome(ctx, kind, func(home *string, r *roll) error {
		if *home == "" {
			*home = elsewhere
			if from, _ := Ends(p.configured, kind); from == state.Ledger {
				*home = inLedger
			}
		}
		if at, err = p.locate(ctx, kind, *home, *r); err != nil {
			return err
		}
		if r.View == 0 || r.View < self.Since {
			r.View = table.Number
		}
		if m, ok := at.(*Move); ok {
			m.enrol(home, r, table)
		}
		return nil
	})
	if from, to := Ends(p.configured, kind); err == nil && at == p.ledger && from != state.Ledger && to != state.Ledger {
		p.Blocks.Logger.Warn("the states of a kind stay in the ledger, where they are. To move them, set Config.States to state.Move(state.Ledger, …)", "kind", kind)
	}
	return at, err
}

// table is the view by which this silo serves.
func (p *Providers) table() *view.Table {
	if p.Host == nil {
		return &view.Table{}
	}
	return p.Host.Standing().Table()
}

// enrol adds this run to the movers. It begins the move if the others are there.
func (m *Move) enrol(home *string, r *roll, table *view.Table) {
	maps.DeleteFunc(r.Movers, func(id view.SiloID, _ mover) bool {
		_, member := table.Member(id)
		return !member && table.Number >= r.View
	})
	if r.Movers == nil {
		r.Movers = map[view.SiloID]mover{}
	}
	r.Movers[m.p.Self.ID] = mover{m.p.Self.Incarnation, m.plan}
	switch {
	case r.Round > 0: // else the marks in the home are missing, or those of a backup
	case strings.HasPrefix(*home, moving):
		*home = m.plan.under()
	default:
		*home = homeAt(m.plan.From)
	}
	if r.Plan != m.plan {
		r.Plan = m.plan
		r.Round++
	}
	m.begin(home, r, table)
}

// locate returns the provider that finds all states of a kind with that home.
func (p *Providers) locate(ctx context.Context, kind, home string, r roll) (state.Provider, error) {
	from, to := Ends(p.configured, kind)
	words := strings.Fields(home)
	switch {
	case len(words) == 0:
		return nil, fmt.Errorf("%s has no home", kind)
	case home == inLedger && (from != state.Ledger || to == nil):
		return p.ledger, nil
	case words[0] == elsewhere && from == state.Ledger && to != nil: // it began there, or has arrived
		from, to = to, nil
	}
	if to == nil {
		return p.settled(ctx, kind, from, words, r)
	}
	m := &Move{p: p, kind: kind, from: p.real(from), to: p.real(to)}
	var err error
	if m.plan.To, err = p.mark(ctx, kind, to, true); err != nil {
		return nil, err
	}
	if home == homeAt(m.plan.To) { // it has arrived, and the old provider may be gone
		asking, cancel := context.WithTimeout(ctx, oldProviderTime)
		defer cancel()
		if old, err := p.mark(asking, kind, from, false); err == nil && old == m.plan.To {
			return m.to, oneStore(ctx, kind, from, to)
		}
		return m.to, nil
	}
	if m.plan.From, err = p.mark(ctx, kind, from, true); err != nil {
		return nil, err
	}
	if from == state.Ledger {
		m.plan.Fields = fmt.Sprint(p.DurableFields(kind))
	}
	back := plan{From: m.plan.To, To: m.plan.From}
	switch fits := home == homeAt(m.plan.From) || home == m.plan.under() || home == back.under() || home == elsewhere; {
	case m.plan.From == m.plan.To:
		if err := oneStore(ctx, kind, from, to); err != nil {
			return nil, err
		}
		return p.settled(ctx, kind, from, words, r)
	case fits || r.Round == 0:
		return m, nil
	case words[0] == moving:
		return nil, &Misplaced{kind, "are moving between other providers than those of this silo's state.Move: give it the Move of the other silos, until siloctl migrations says that it is done"}
	}
	return nil, &Misplaced{kind, "are at neither provider of this silo's state.Move: move them from the provider that has them now"}
}

// oldProviderTime is how long a provider that is no longer needed may take to tell its mark.
const oldProviderTime = time.Second

// oneStore refuses two providers that have the same mark because one is a copy of the other. Nothing would move, and the copy
// would pass for the original.
func oneStore(ctx context.Context, kind string, from, to state.Provider) error {
	if from == state.Ledger {
		return nil
	}
	by, probe := state.Owner{Grain: wire.NewID(homesKind, kind+" "+rand.Text()), Token: 1}, []state.Field{{Number: 1, Name: "probe"}}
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

// settled is locate for a silo that has one provider for the kind. Home is in words.
func (p *Providers) settled(ctx context.Context, kind string, at state.Provider, home []string, r roll) (state.Provider, error) {
	switch {
	case home[0] == moving:
		return nil, &Misplaced{kind, "are moving between two providers, and this silo has one of them at most: set Config.States to the state.Move, until siloctl migrations says that it is done"}
	case at == state.Ledger:
		return nil, &Misplaced{kind, "are kept by a provider, and this silo has none: set Config.States as it was"}
	case len(home) == 1:
		return at, nil
	}
	mark, err := p.mark(ctx, kind, at, false)
	if err == nil && mark != home[1] && (mark != "" || r.Round > 0) {
		err = &Misplaced{kind, "are at another provider than this silo has: set Config.States to the one that has them, or to a state.Move from there. siloctl migrations says when a move is done"}
	}
	return at, err
}

func (p *Providers) real(at state.Provider) state.Provider {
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
	by, f := state.Owner{Grain: wire.NewID(homesKind, kind), Token: 1}, state.Field{Number: 1, Name: "mark"} // all silos share it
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
		if err = cmp.Or(ctx.Err(), err); err != nil && !errors.Is(err, state.ErrChanged) {
			return "", fmt.Errorf("saving the mark of a provider: %w", err)
		}
	}
}
