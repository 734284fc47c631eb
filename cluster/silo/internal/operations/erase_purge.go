package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/idempotency"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/reminder"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file contains the survey and purge steps of an erasure, which each silo runs for itself. A deletion leaves the old bytes
// in logs, snapshots and database files. purge replaces those files:
//
//  1. It gets a replica of each ledger for which the silo has files, including old files (ledgers.Set.Visit).
//  2. It waits until no write of a dead letter can still arrive, either from this silo (Letters.Settle) or from a removed silo
//     (Letters.Fence).
//  3. It checks that nothing has been stored for the keys since their deletion.
//  4. It rewrites the files of the variables.
//  5. It waits until the views that are kept on disk contain no deleted state (Pages.Settle), and rewrites the ledgers' databases.
//  6. It replaces each ledger's log and snapshots. This must come last, because a snapshot contains the database's files.
//  7. It checks again, because a grain may have been called in the meantime.
//
// The silo's storage version (see storageVersion) is read before step 5. siloctl compares it with the version from a later
// survey, and repeats the purge if they differ.

// survey lists all stores of the cluster. It precedes the purges, and so waits for the first sign-ins that are in progress
// (AwaitAdoptions), which may still store an erased principal.
func (e *erasure) survey(ctx context.Context) error {
	if err := e.Hosts.Leaders.CatchUpWithMembers(ctx); err != nil {
		return err
	}
	if err := e.Directory.AwaitAdoptions(ctx); err != nil {
		return err
	}

	e.Store, e.Stamp, e.Stores = string(e.Self.ID), e.storageVersion(), e.storeAddrs()
	return nil
}

// storeAddrs returns the address of each store's silo, by the store's id.
func (e *erasure) storeAddrs() map[string]string {
	addrs := map[string]string{}
	logMembers, ledger := e.Ledgers.Members()
	for _, m := range slices.Concat(ledger.List, logMembers.List) {
		addrs[m.ID], _ = address.OfSilo(m.Addr) // checked when it joined
		if known, ok := e.Self.Views.Current().Member(view.SiloID(m.ID)); ok {
			addrs[m.ID] = known.Addr
		}
	}

	return addrs
}

// storageVersion returns a value that changes when the silo restarts, opens a replica or gets a snapshot. Each of these may bring
// back bytes that a purge has removed.
func (e *erasure) storageVersion() string { return fmt.Sprint(e.Self.Run(), " ", e.Ledgers.Arrivals()) }

// syncReplica appends an entry without effect, and waits until a replica has applied it.
func (e *erasure) syncReplica(ctx context.Context, r *ledgers.Replica) error {
	proposeCtx, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
	defer cancel()

	pos, err := e.propose(proposeCtx, r.Number, commit.Erase{})
	if err != nil {
		return err
	}

	return r.Group.WaitApplied(ctx, pos)
}

// purge replaces the files of this silo that may contain deleted data.
func (e *erasure) purge(ctx context.Context) error {
	select {
	case e.purgeLock <- struct{}{}:
		defer func() { <-e.purgeLock }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	replicasCtx, releaseReplicas := context.WithCancel(e.Hosts.Life.Context())
	stop := context.AfterFunc(ctx, releaseReplicas)
	defer func() {
		if stop() {
			e.temporaryReplicas.replace(releaseReplicas)
		}
	}()

	replicas, err := e.Ledgers.Visit(replicasCtx)
	if err != nil {
		return err
	}
	if err := e.Letters.Settle(ctx); err != nil {
		return err
	}
	if err := e.Letters.Fence(ctx); err != nil {
		return err
	}
	if err := e.checkAbsent(ctx, replicas); err != nil {
		return err
	}
	// Wait until the log of writes for other regions has no change of a deleted variable.
	if err := e.awaitScrubbed(ctx); err != nil {
		return err
	}

	if slices.ContainsFunc(e.grains, e.isLinkedLogin) {
		e.families = append(e.families, builtin.Logins)
	}

	e.checkDeclared(replicas)

	// The backfill keeps its failures in memory, with their keys.
	e.Backfill.Forget(e.grains)
	e.Logins.ForgetWhere(erasedPrincipalFilter(e.grains, e.Directory))

	if err := e.purgeVariables(ctx); err != nil {
		return err
	}

	e.Stamp = e.storageVersion()

	// The storage version is valid only for the replicas that are purged. So none may have been opened or closed since step 1.
	if current := e.Ledgers.All(); !slices.EqualFunc(replicas, current, func(a, b *ledgers.Replica) bool { return a.Group == b.Group }) {
		faults.Probe("erasure/ledgers-moved")
		return errors.New("its ledgers are moving")
	}

	if err := e.Hosts.Pages.Settle(ctx); err != nil {
		return err
	}

	faults.Pause("erasure/variables-purged")
	if err := e.purgeDatabases(ctx, replicas); err != nil {
		return err
	}

	for _, r := range replicas {
		if err := r.Group.Purge(ctx, func(ctx context.Context) error { return e.syncReplica(ctx, r) }); err != nil {
			return fmt.Errorf("ledger %d: %w", r.Number, err)
		}
	}

	e.reportSetAsideDirs()
	e.Activity.Clear() // Any request may mention the person.
	return e.checkAbsent(ctx, replicas)
}

// erasedPrincipalFilter returns a predicate for the principals that are among the erased grains, or that any region has erased. A silo
// still has them cached if it was cut off when they were revoked.
func erasedPrincipalFilter(grains []wire.ID, directory *logins.Directory) func(string) bool {
	erased := map[string]bool{}
	for _, id := range grains {
		if id.Kind() == logins.UserKind {
			erased[id.Key()] = true
		}
	}

	return func(principal string) bool { return erased[principal] || directory.IsErased(principal) }
}

// purgeDatabases rewrites the ledgers' databases. The rewrite fails for a grain that has stored something again. So purgeDatabases
// leaves out the accounts that are in use, and starts over if a failure reveals more of them.
func (e *erasure) purgeDatabases(ctx context.Context, replicas []*ledgers.Replica) error {
	for {
		known := len(e.InUse)
		absent := slices.DeleteFunc(slices.Clone(e.grains), func(id wire.ID) bool { return e.InUse[id.Key()] != "" })
		err := e.Ledgers.Stores.Purge(ctx, absent, append(e.lookupKinds(), e.request.Stores...)...)
		if err == nil || !e.forAccounts || e.checkAbsent(ctx, replicas) != nil || len(e.InUse) == known {
			return err
		}
	}
}

// reportSetAsideDirs reports the directories that Config.Rejoin has left behind, which no purge reaches.
func (e *erasure) reportSetAsideDirs() {
	for _, dir := range e.SetAside() {
		e.Remains = append(e.Remains, fmt.Sprintf("silo %s keeps %s from before it rejoined: destroy that directory", e.Self.Addr, dir))
	}
}

// checkAbsent brings replicas up to date, and fails if any of them still has data of the grains: a state, a request with an
// idempotency key, a dead letter, or a record of reminders that names one of the grains. For deleted accounts it fills InUse instead.
func (e *erasure) checkAbsent(ctx context.Context, replicas []*ledgers.Replica) error {
	for _, r := range replicas {
		if err := e.syncReplica(ctx, r); err != nil {
			return err
		}

		stored, err := findStoredStates(r.Ledger.Scan, e.grains)
		for i := 0; i < len(stored) && err == nil; i++ {
			id := stored[i].Grain
			err = e.recordInUse(id, fmt.Sprintf("a grain of the kind %s has stored something since it was deleted: stop what calls it", id.Kind()))
		}

		if err != nil {
			return err
		}
	}

	hasRequest := func(ids []wire.ID) bool { return idempotency.Keeps(e.Ledgers.Ledger, ids) }
	hasFailure := func(ids []wire.ID) bool {
		calls, others := e.Letters.Of(ids)
		return len(calls)+len(others)+len(reminder.Naming(e.Ledgers.Ledger, ids)) > 0
	}

	return cmp.Or(
		e.findInUse(e.grains, hasRequest,
			"a request with an idempotency key to one of the grains still runs, or was answered since they were deleted: stop what sends it"),
		e.findInUse(e.grains, hasFailure, "background work for one of the keys has failed since they were deleted: stop what causes it"))
}

// findInUse calls recordInUse for the grains for which something is stored. It bisects, because each call of hasAny scans
// records.
func (e *erasure) findInUse(grains []wire.ID, hasAny func([]wire.ID) bool, reason string) error {
	switch half := len(grains) / 2; {
	case len(grains) == 0 || !hasAny(grains):
		return nil
	case half == 0 || !e.forAccounts:
		return e.recordInUse(grains[0], reason)
	default:
		return cmp.Or(e.findInUse(grains[:half], hasAny, reason), e.findInUse(grains[half:], hasAny, reason))
	}
}

// recordInUse handles a grain that is still in use. It refuses an administrator's erasure. For a batch of accounts it only adds
// the grain to InUse, so that one account cannot delay the others.
func (e *erasure) recordInUse(id wire.ID, reason string) error {
	if !e.forAccounts {
		return permanentError{errors.New(reason)}
	}

	if e.InUse == nil {
		e.InUse = map[string]string{}
	}

	e.InUse[id.Key()] = reason
	return nil
}
