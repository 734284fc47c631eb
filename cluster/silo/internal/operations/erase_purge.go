package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/idempotency"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/reminder"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the steps survey and purge of an erasure, which each silo makes for itself. A deletion leaves the old bytes
// in logs, snapshots and database files. purge replaces those files:
//
//  1. It gets a replica of each ledger of which the silo has files, also old ones (Visit).
//  2. It waits until no write of a dead letter can still arrive: of this silo (Settle), or of a removed one (Fence).
//  3. It checks that nothing has been stored for the keys since their deletion.
//  4. It rewrites the files of the variables.
//  5. It waits until the stored pages of indexes have no deleted state, and rewrites the ledgers' databases.
//  6. It replaces each ledger's log and snapshots. Those must come last, because a snapshot has the database's files.
//  7. It checks again, because a grain may have been called meanwhile.
//
// The stamp is taken before step 5. siloctl compares it with that of a later survey, and has the purge repeated if they
// differ.

// survey names all stores of the cluster. It precedes the purges, and so waits for the logins that may store an erased principal.
func (e *erasing) survey(ctx context.Context) error {
	if err := e.Hosts.Leaders.CatchUpWithMembers(ctx); err != nil {
		return err
	}
	if err := e.Directory.AwaitAdoptions(ctx); err != nil {
		return err
	}

	e.Store, e.Stamp, e.Stores = string(e.Self.ID), e.stamp(), e.stores()
	return nil
}

// stores returns the address of each store's silo, by the store's id.
func (e *erasing) stores() map[string]string {
	all := map[string]string{}
	views, ledger := e.Ledgers.Members()
	for _, m := range slices.Concat(ledger.List, views.List) {
		all[m.ID], _ = address.OfSilo(m.Addr) // checked when it joined
		if known, ok := e.Self.Views.Current().Member(view.SiloID(m.ID)); ok {
			all[m.ID] = known.Addr
		}
	}

	return all
}

// stamp changes when the silo restarts, opens a replica or gets a snapshot. Each of these may bring back bytes that a purge
// has removed.
func (e *erasing) stamp() string { return fmt.Sprint(e.Self.Run(), " ", e.Ledgers.Arrivals()) }

// advance appends an entry without effect, and waits until a replica has applied it.
func (e *erasing) advance(ctx context.Context, r *ledgers.Replica) error {
	soon, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
	defer cancel()

	pos, err := e.propose(soon, r.Number, commit.Erase{})
	if err != nil {
		return err
	}

	return r.Group.WaitApplied(ctx, pos)
}

// purge replaces the files of this silo that may have what was deleted.
func (e *erasing) purge(ctx context.Context) error {
	select {
	case e.purging <- struct{}{}:
		defer func() { <-e.purging }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	visit, endVisit := context.WithCancel(e.Hosts.Life.Context())
	stop := context.AfterFunc(ctx, endVisit)
	defer func() {
		if stop() {
			e.lastVisit.replace(endVisit)
		}
	}()

	all, err := e.Ledgers.Visit(visit)
	if err != nil {
		return err
	}
	if err := e.Letters.Settle(ctx); err != nil {
		return err
	}
	if err := e.Letters.Fence(ctx); err != nil {
		return err
	}
	if err := e.checkAbsent(ctx, all); err != nil {
		return err
	}
	if err := e.awaitScrubbed(ctx); err != nil {
		return err
	}

	if slices.ContainsFunc(e.grains, e.isLinkedLogin) {
		e.families = append(e.families, builtin.Logins)
	}

	e.checkDeclared(all)

	// The backfill keeps its failures in memory, with their keys.
	e.Backfill.Forget(e.grains)
	if err := e.purgeVariables(ctx); err != nil {
		return err
	}

	e.Stamp = e.stamp()

	// The stamp holds only for the replicas that are purged. So none may have been opened or closed since Visit.
	if now := e.Ledgers.All(); !slices.EqualFunc(all, now, func(a, b *ledgers.Replica) bool { return a.Group == b.Group }) {
		faults.Probe("erasure/ledgers-moved")
		return errors.New("its ledgers are moving")
	}

	if err := e.Hosts.Pages.Settle(ctx); err != nil {
		return err
	}

	faults.Pause("erasure/variables-purged")
	if err := e.purgeTables(ctx, all); err != nil {
		return err
	}

	for _, r := range all {
		if err := r.Group.Purge(ctx, func(ctx context.Context) error { return e.advance(ctx, r) }); err != nil {
			return fmt.Errorf("ledger %d: %w", r.Number, err)
		}
	}

	e.noteSetAside()
	e.Activity.Clear() // Any request may mention the person.
	return e.checkAbsent(ctx, all)
}

// purgeTables rewrites the ledgers' databases. That fails for a grain that has stored something again. So it leaves out the accounts
// that are in use, and starts over if a failure reveals more of them.
func (e *erasing) purgeTables(ctx context.Context, all []*ledgers.Replica) error {
	for {
		known := len(e.InUse)
		absent := slices.DeleteFunc(slices.Clone(e.grains), func(id wire.ID) bool { return e.InUse[id.Key()] != "" })
		err := e.Ledgers.Stores.Purge(ctx, absent, append(e.lookups(), e.order.Stores...)...)
		if err == nil || !e.ofAccounts || e.checkAbsent(ctx, all) != nil || len(e.InUse) == known {
			return err
		}
	}
}

// noteSetAside reports the directories that Config.Rejoin has left, which no purge reaches.
func (e *erasing) noteSetAside() {
	for _, dir := range e.SetAside() {
		e.Remains = append(e.Remains, fmt.Sprintf("silo %s keeps %s from before it rejoined: destroy that directory", e.Self.Addr, dir))
	}
}

// checkAbsent brings replicas up to date, and fails if one has something of the grains: a state, a request with an
// idempotency key, a dead letter, or a record of reminders that names one. For accounts it fills InUse instead.
func (e *erasing) checkAbsent(ctx context.Context, all []*ledgers.Replica) error {
	for _, r := range all {
		if err := e.advance(ctx, r); err != nil {
			return err
		}

		stored, err := storedOf(r.Ledger.Scan, e.grains)
		for i := 0; i < len(stored) && err == nil; i++ {
			id := stored[i].Grain
			err = e.noteInUse(id, fmt.Sprintf("a grain of the kind %s has stored something since it was deleted: stop what calls it", id.Kind()))
		}

		if err != nil {
			return err
		}
	}

	hasRequest := func(some []wire.ID) bool { return idempotency.Keeps(e.Ledgers.Ledger, some) }
	hasFailure := func(some []wire.ID) bool {
		calls, others := e.Letters.Of(some)
		return len(calls)+len(others)+len(reminder.Naming(e.Ledgers.Ledger, some)) > 0
	}

	return cmp.Or(
		e.findInUse(e.grains, hasRequest,
			"a request with an idempotency key to one of the grains still runs, or was answered since they were deleted: stop what sends it"),
		e.findInUse(e.grains, hasFailure, "background work for one of the keys has failed since they were deleted: stop what causes it"))
}

// findInUse calls noteInUse for the grains of which something is stored. It bisects, because each call of hasAny scans records.
func (e *erasing) findInUse(grains []wire.ID, hasAny func([]wire.ID) bool, why string) error {
	switch half := len(grains) / 2; {
	case len(grains) == 0 || !hasAny(grains):
		return nil
	case half == 0 || !e.ofAccounts:
		return e.noteInUse(grains[0], why)
	default:
		return cmp.Or(e.findInUse(grains[:half], hasAny, why), e.findInUse(grains[half:], hasAny, why))
	}
}

// noteInUse refuses an administrator's erasure. A batch of accounts goes on, so that one of them cannot hold up the others.
func (e *erasing) noteInUse(id wire.ID, why string) error {
	if !e.ofAccounts {
		return refusal{errors.New(why)}
	}

	if e.InUse == nil {
		e.InUse = map[string]string{}
	}

	e.InUse[id.Key()] = why
	return nil
}
