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
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// A state store (a provider outside the ledgers) has backups of its own, so it can be older than the ledger. To detect that, one
// silo periodically writes a heartbeat record (a timestamp) into the store, and then into the ledger. If the store's heartbeat is
// missing or older than the ledger's, the store has been rolled back. The silo then reports a health warning, and has the copies
// of indexed states checked again.

const (
	heartbeatInterval = 15 * time.Second
	// rollbackWarningDuration is how long the health warning about a rolled-back store lasts. The log keeps a record of it.
	rollbackWarningDuration = time.Hour
)

// heartbeat is a timestamped record in a store. The ledger keeps a duplicate of it.
type heartbeat struct {
	Store string    `json:"store"` // a random name
	Time  time.Time `json:"time"`
	// The ledger's heartbeat also records when the store was last found to be older, and by how much.
	Found time.Time `json:"found,omitzero"`
	Cause string    `json:"cause,omitempty"`
}

// heartbeatWriter writes the heartbeats into the store of a kind, for all kinds that share it.
type heartbeatWriter struct {
	ledgerRecords   wire.EventNotes
	store           states.Pinger
	id              wire.ID
	ledgerHeartbeat heartbeat // the ledger's heartbeat, as it was last read
	next            time.Time // when to write the next heartbeat, by Views.Lull, the clock that skips idle time in tests

	onRollback func(context.Context) error // called when the store is older than the ledger
	onMismatch func(context.Context) error // called when the store is either older or newer than the ledger
}

// PollStores looks for stores that are older than the ledger. A store to which a kind is moving gets only its first heartbeat,
// which later distinguishes it from a store that has lost all its data.
func (s *Hosts) PollStores() {
	var watched []states.Pinger
	for _, kind := range slices.Sorted(maps.Keys(s.Kinds)) {
		provider, target := txnhost.Ends(s.States, kind) // target is the provider to which the states are moving, or nil
		if target != nil {
			provider = target
		}

		store, ok := provider.(states.Pinger)
		if !ok || len(s.Backfill.States.DurableFields(kind)) == 0 {
			continue
		}

		if target == nil {
			if slices.ContainsFunc(watched, func(other states.Pinger) bool { return samePinger(store, other) }) {
				continue
			}
			watched = append(watched, store)
		}

		p := &heartbeatWriter{ledgerRecords: streams.Notes{Blocks: s.Blocks}, store: store, id: wire.NewID("martinelli.stamps", kind)}
		p.onRollback = func(ctx context.Context) error {
			// Distrust has the ledger's copies of indexed states compared with the store again.
			return s.indexed.Distrust(ctx, func(other string) bool { return other == kind || s.mayContain(store, other) })
		}

		// Values that expire have reminders in the ledger, which may not match an older or newer store.
		p.onMismatch = s.Backfill.CheckExpiries
		warning := wire.Trouble{Area: wire.AreaProvider, Name: kind, What: "the storage of states accepts no heartbeat record",
			Next: "Fix Load and Save of its provider"}
		s.Health.Poll(health.ExamineEvery, warning, func(ctx context.Context, f *wire.Findings) error {
			// The holder of the slot of the kind's empty key writes the heartbeats. Any silo may give the target of a move its
			// first heartbeat.
			if _, holds := s.Membership.Standing().Holds(wire.NewID(kind, "")); !holds && target == nil {
				return nil
			}

			// Errors are ignored here: pollProviders reports them, and the next poll retries.
			if now := s.Self.Views.Lull.Now(); now.After(p.next) && p.renew(ctx, target != nil) == nil {
				p.next = now.Add(heartbeatInterval - time.Second)
			}

			if time.Since(p.ledgerHeartbeat.Found) < rollbackWarningDuration {
				f.Trouble(wire.Trouble{
					Area: wire.AreaProvider, Name: "states", What: "the storage of states is older than the cluster expects",
					Cause: p.ledgerHeartbeat.Cause, Since: p.ledgerHeartbeat.Found,
					Next: "Stop the silos and restore a later backup of that storage, or repair what depends on the saves that it lacks",
				})
			}

			return nil
		})
	}
}

// mayContain reports whether a store may contain states of a kind. A provider that is not a states.Pinger counts, because it may
// wrap the store.
func (s *Hosts) mayContain(store states.Pinger, kind string) bool {
	return slices.ContainsFunc(txnhost.Outside(s.States, kind), func(p states.Provider) bool {
		other, isPinger := p.(states.Pinger)
		return !isPinger || samePinger(store, other)
	})
}

// renew compares the store's heartbeat with the ledger's, and renews both:
//
//  1. It reads the ledger's heartbeat, and then the store's.
//  2. If the store has been rolled back, it notifies the indexes and records the rollback in the ledger, so that a later crash
//     does not lose the finding.
//  3. It saves a heartbeat that is later than both into the store, and then into the ledger.
//
// So a store that has lost nothing is never behind the ledger. Both writes fail if another silo has written since the read. With
// onlyFirst, it only writes to a store that has no heartbeat yet, and does not write to the ledger.
func (p *heartbeatWriter) renew(ctx context.Context, onlyFirst bool) error {
	b, replace, err := p.ledgerRecords.Open(ctx, p.id) // read first, so that the store's heartbeat is never behind it
	var inLedger, inStore heartbeat
	if err == nil && b != nil {
		err = json.Unmarshal(b, &inLedger)
	}

	if err != nil {
		return err
	}

	owner, field := states.Owner{Grain: p.id, Token: 1}, states.Field{Number: 1, Name: "stamp"} // all silos share this fencing token
	found, err := p.store.Load(ctx, owner, []states.Field{field})
	if err != nil || len(found) != 1 || onlyFirst && found[0].Value != nil {
		return err
	}

	_ = json.Unmarshal(found[0].Value, &inStore) // the store may have no heartbeat
	cause := ""
	switch expected := inLedger.Time.Format(time.RFC3339); {
	case onlyFirst || inLedger.Store == "": // there is nothing to compare with
	case inStore.Store == "":
		cause = fmt.Sprintf("the storage of %s is empty or another one: it lacks what was saved until %s", p.id.Key(), expected)
	case inStore.Store == inLedger.Store && inStore.Time.Before(inLedger.Time):
		cause = fmt.Sprintf("the storage of %s is as it was about %s: it lacks what was saved until %s",
			p.id.Key(), inStore.Time.Format(time.RFC3339), expected)
	}

	saveToLedger := func() error {
		b, _ := json.Marshal(inLedger) // strings and times always encode
		return replace(ctx, b)
	}

	if cause != "" || !onlyFirst && inLedger.Store != "" && !inStore.Time.Equal(inLedger.Time) {
		if err := p.onMismatch(ctx); err != nil {
			return err
		}
	}

	if cause != "" { // before the new heartbeat hides the rollback
		if err := p.onRollback(ctx); err != nil {
			return err
		}

		inLedger.Found, inLedger.Cause = time.Now(), cause
		if err := saveToLedger(); err != nil {
			return err
		}
	}

	if inStore.Store == "" {
		inStore.Store = rand.Text()
	}

	inStore.Time = slices.MaxFunc([]time.Time{time.Now().UTC(), inStore.Time.Add(1), inLedger.Time.Add(1)}, time.Time.Compare)
	if !onlyFirst {
		p.ledgerHeartbeat = inLedger
	}

	b, _ = json.Marshal(inStore)
	if _, err := p.store.Save(ctx, owner, field, states.Record{Version: found[0].Version, Value: b}); err != nil || onlyFirst {
		return err
	}

	inLedger.Store, inLedger.Time = inStore.Store, inStore.Time
	return saveToLedger()
}
