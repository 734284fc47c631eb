package hosts

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/streams"
	states "github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// A store of states (a provider outside the ledgers) has backups of its own, so it can be older than the ledger. To notice
// that, one silo writes a stamp into the store now and then, and afterwards into the ledger. If the store's stamp is missing
// or older than the ledger's, the store has gone back. The silo then reports a trouble, and has the copies of indexed states
// checked again.

const (
	stampEvery = 15 * time.Second
	// showOlder is for how long a store that went back is a trouble. The log keeps it.
	showOlder = time.Hour
)

// stamp is a record of a store, and the ledger's copy of it.
type stamp struct {
	Store string    `json:"store"` // a random name
	Time  time.Time `json:"time"`
	// The ledger's copy also says when the store was last found to be older, and by how much.
	Found time.Time `json:"found,omitzero"`
	Cause string    `json:"cause,omitempty"`
}

// stamper stamps the store of a kind, for all kinds that share it.
type stamper struct {
	notes wire.EventNotes
	store states.Pinger
	id    wire.ID
	noted stamp     // the ledger's copy, as it was last read
	next  time.Time // when to stamp again, by the clock of idle periods

	wentBack func(context.Context) error // is called when the store is older
	differs  func(context.Context) error // likewise, and when it is newer
}

// PollStores looks for stores that are older than the ledger. A store that a kind moves to only gets its first stamp, by
// which it will be told from one that has lost everything.
func (s *Hosts) PollStores() {
	var watched []states.Pinger
	for _, kind := range slices.Sorted(maps.Keys(s.Kinds)) {
		at, to := blocks.Ends(s.States, kind)
		if to != nil {
			at = to
		}

		store, ok := at.(states.Pinger)
		if !ok || len(s.Backfill.States.DurableFields(kind)) == 0 {
			continue
		}

		if to == nil {
			if slices.ContainsFunc(watched, func(other states.Pinger) bool { return samePinger(store, other) }) {
				continue
			}
			watched = append(watched, store)
		}

		p := &stamper{notes: streams.Notes{Blocks: s.Blocks}, store: store, id: wire.NewID("martinelli.stamps", kind)}
		p.wentBack = func(ctx context.Context) error {
			return s.indexed.Distrust(ctx, func(other string) bool { return other == kind || s.mayKeep(store, other) })
		}

		// Values that expire have reminders in the ledger, which may not match a store of another age.
		p.differs = s.Backfill.CheckExpiries
		hangs := wire.Trouble{Area: wire.AreaProvider, Name: kind, What: "the storage of states cannot be stamped", Next: "Fix Load and Save of its provider"}
		s.Health.Poll(health.ExamineEvery, hangs, func(ctx context.Context, f *wire.Findings) error {
			// The holder of the slot of the kind's empty key stamps. Any silo may give the target of a move its first stamp.
			if _, holds := s.Membership.Standing().Holds(wire.NewID(kind, "")); !holds && to == nil {
				return nil
			}

			// Errors are left to the pings, and to the next try.
			if now := s.Self.Views.Lull.Now(); now.After(p.next) && p.stamp(ctx, to != nil) == nil {
				p.next = now.Add(stampEvery - time.Second)
			}

			if time.Since(p.noted.Found) < showOlder {
				f.Trouble(wire.Trouble{
					Area: wire.AreaProvider, Name: "states", What: "the storage of states is older than the cluster expects",
					Cause: p.noted.Cause, Since: p.noted.Found,
					Next: "Stop the silos and restore a later backup of that storage, or repair what depends on the saves that it lacks",
				})
			}

			return nil
		})
	}
}

// mayKeep says whether a store may have states of a kind. A provider without stamps may be a wrapper of it.
func (s *Hosts) mayKeep(store states.Pinger, kind string) bool {
	return slices.ContainsFunc(blocks.Outside(s.States, kind), func(p states.Provider) bool {
		other, stamped := p.(states.Pinger)
		return !stamped || samePinger(store, other)
	})
}

// stamp compares the store's stamp with the ledger's, and renews both:
//
//  1. It reads the ledger's stamp (noted), and then the store's (stored).
//  2. If the store has gone back, it tells the indexes and notes that in the ledger. A crash after that loses no finding.
//  3. It saves a stamp that is later than both into the store, and then into the ledger.
//
// So a store that has lost nothing is never behind the ledger. Both writes fail if another silo has written since the read.
// With onlyFirst it stamps a store that has no stamp, and leaves the ledger alone.
func (p *stamper) stamp(ctx context.Context, onlyFirst bool) error {
	b, replace, err := p.notes.Open(ctx, p.id) // first: the store's stamp is never behind it
	var noted, stored stamp
	if err == nil && b != nil {
		err = json.Unmarshal(b, &noted)
	}

	if err != nil {
		return err
	}

	by, field := states.Owner{Grain: p.id, Token: 1}, states.Field{Number: 1, Name: "stamp"} // all silos share it
	found, err := p.store.Load(ctx, by, []states.Field{field})
	if err != nil || len(found) != 1 || onlyFirst && found[0].Value != nil {
		return err
	}

	_ = json.Unmarshal(found[0].Value, &stored) // there may be none
	cause := ""
	switch expected := noted.Time.Format(time.RFC3339); {
	case onlyFirst || noted.Store == "": // there is nothing to compare with
	case stored.Store == "":
		cause = fmt.Sprintf("the storage of %s is empty or another one: it lacks what was saved until %s", p.id.Key(), expected)
	case stored.Store == noted.Store && stored.Time.Before(noted.Time):
		cause = fmt.Sprintf("the storage of %s is as it was about %s: it lacks what was saved until %s", p.id.Key(), stored.Time.Format(time.RFC3339), expected)
	}

	note := func() error {
		b, _ := json.Marshal(noted) // texts and times
		return replace(ctx, b)
	}

	if cause != "" || !onlyFirst && noted.Store != "" && !stored.Time.Equal(noted.Time) {
		if err := p.differs(ctx); err != nil {
			return err
		}
	}

	if cause != "" { // before the new stamp hides it
		if err := p.wentBack(ctx); err != nil {
			return err
		}

		noted.Found, noted.Cause = time.Now(), cause
		if err := note(); err != nil {
			return err
		}
	}

	if stored.Store == "" {
		stored.Store = rand.Text()
	}

	stored.Time = slices.MaxFunc([]time.Time{time.Now().UTC(), stored.Time.Add(1), noted.Time.Add(1)}, time.Time.Compare)
	if !onlyFirst {
		p.noted = noted
	}

	b, _ = json.Marshal(stored)
	if _, err := p.store.Save(ctx, by, field, states.Record{Version: found[0].Version, Value: b}); err != nil || onlyFirst {
		return err
	}

	noted.Store, noted.Time = stored.Store, stored.Time
	return note()
}
