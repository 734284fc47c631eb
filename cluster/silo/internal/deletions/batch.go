package deletions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/cluster/view"
)

const (
	// pollEvery is how often the queue's owner, the one silo that processes the queue of deleted accounts, reads it. Retries use
	// exponential backoff from that interval up to maxBackoff.
	pollEvery, maxBackoff = time.Second, time.Minute
	// minErasureDelay is the minimum time that an account waits, so that its user's last calls have ended. They could store data
	// again.
	minErasureDelay = time.Minute
	// takeOverTime is how long the silo that stored a deletion request may take to end the login itself. After that, the queue's
	// owner ends it.
	takeOverTime = 2 * time.Second
	// maxPurges limits how often the silos replace their files for one chunk of a batch.
	maxPurges = 3
	// maxErrorLength limits the text of a stored error, in characters.
	maxErrorLength = 300
)

// Run finishes the deletions in the queue, until the incarnation ends. It erases the accounts in batches. An urgent account is
// one for which an administrator waits. The fields named Obstacle hold the text of the last error.
func (d *Deleter) Run() {
	if d.settings.IsZero() {
		return
	}

	life := d.hosts.Life
	delay := pollEvery
	var retryAt time.Time
	life.Repeat(pollEvery, func() {
		if !d.ownsQueue() {
			return
		}

		all, last, err := d.queue.read()
		if err != nil || len(all) == 0 { // Examine reports the error.
			return
		}

		if !last.Includes.IsZero() { // That batch has ended, perhaps in a crash. If this write fails, the next poll repeats it.
			_ = d.queue.updateBatch(life.Context(), last.Began, func(b *batch) { b.Includes = time.Time{} })
		}

		if time.Now().Before(retryAt) && !slices.ContainsFunc(all, func(a account) bool { return a.Urgent }) {
			return
		}

		if d.attempt(life.Context(), all, last) {
			delay = pollEvery
		} else {
			retryAt, delay = time.Now().Add(delay), backoff.Next(delay, min(maxBackoff, max(d.settings.Every, pollEvery)))
		}
	})
}

// dueTime returns the earliest time of an account's batch. A time that a wrong clock has put far into the future is ignored.
func (d *Deleter) dueTime(a account, last batch) time.Time {
	due := a.Deleted
	if a.Urgent {
		return due
	}

	for _, candidate := range []time.Time{a.Deleted.Add(min(minErasureDelay, d.settings.Every)), last.Began.Add(d.settings.Every)} {
		if candidate.After(due) && time.Until(candidate) <= 2*d.settings.Every {
			due = candidate
		}
	}

	return due
}

// attempt ends the remaining logins, and erases the accounts that are due. It reports whether all of that has succeeded.
func (d *Deleter) attempt(ctx context.Context, all []account, last batch) bool {
	e := &erasure{Deleter: d, last: last}
	var due []account
	for _, a := range all {
		switch dueAt := d.dueTime(a, last); {
		case !a.LoginEnded && time.Since(a.Deleted).Abs() > takeOverTime:
			loginCtx, cancel := link.Bounded(ctx)
			e.succeeded(ctx, a, d.endLogin(loginCtx, a.Principal, false))
			cancel()
		case a.LoginEnded && (dueAt.Equal(a.Deleted) || !dueAt.After(time.Now())):
			due = append(due, a)
			if !a.Urgent {
				e.includes = a.Deleted
			}
		}
	}

	if len(due) == 0 {
		return !e.failed
	}

	err := e.erase(ctx, due)
	if errors.Is(err, errSuperseded) || ctx.Err() != nil {
		return false
	}

	// If one of these writes fails, the next attempt repeats it.
	if lastError := errorText(err); lastError != e.last.Obstacle {
		_ = d.queue.updateBatch(ctx, e.last.Began, func(b *batch) { b.Obstacle = lastError })
	}

	for _, a := range due {
		if a.Urgent && err != nil {
			_ = d.queue.update(ctx, a.Principal, func(a *account) { a.Urgent = false })
		}
	}

	return err == nil && !e.failed
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return strings.ToValidUTF8(fmt.Sprintf("%.*s", maxErrorLength, err.Error()), "?")
}

// erasure is one attempt at a batch.
type erasure struct {
	*Deleter
	last     batch
	includes time.Time // see batch.Includes
	failed   bool      // an account was left out
}

// succeeded reports whether err is nil. Otherwise it stores err as the last error of that account, and the failure does not hold
// up other accounts.
func (e *erasure) succeeded(ctx context.Context, a account, err error) bool {
	if err == nil {
		return true
	}

	e.failed = true
	if a.Urgent || a.Obstacle != errorText(err) { // If this write fails, the next attempt repeats it.
		_ = e.queue.update(ctx, a.Principal, func(a *account) { a.Urgent, a.Obstacle = false, errorText(err) })
	}

	return false
}

// erase erases the accounts that can be erased. Its error concerns all of them. It begins with records.StepSurvey, in which each
// silo only describes itself.
func (e *erasure) erase(ctx context.Context, due []account) error {
	if err := e.checkBuilds(); err != nil {
		return err
	}
	if _, err := e.steps.StepAtAll(ctx, records.Erase{Step: records.StepSurvey}); err != nil {
		return fmt.Errorf("an erasure needs every silo: %w", err)
	}
	due = slices.DeleteFunc(slices.Clone(due), func(a account) bool { return !e.succeeded(ctx, a, e.check(ctx, a)) })
	due, err := e.deleteFiles(ctx, due)
	if err != nil {
		return err
	}

	due = e.passingAliasCheck(ctx, due)
	faults.Pause("erasure/aliases-checked")

	// The accounts are erased in chunks, because the keys of one chunk must fit into a single message to each silo.
	perChunk := max(1, min(records.MostOfAccounts, e.hosts.MaxMessage/(4*maxPrincipalBytes))/(1+len(e.settings.Keyed)))
	for chunk := range slices.Chunk(due, perChunk) {
		deleted, err := e.deleteKeys(ctx, chunk)
		if err == nil && len(deleted) > 0 {
			err = e.purge(ctx, deleted)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keysOf returns the keys of some accounts, apart from those of their files.
func (e *erasure) keysOf(accounts ...account) (keys []records.Grain) {
	hasLogins := slices.ContainsFunc(e.hosts.Self.Views.Current().Living(), func(m view.Member) bool { return m.Hosts(logins.UserKind) })
	for _, a := range accounts {
		for _, kind := range e.settings.Keyed {
			keys = append(keys, records.Grain{Kind: kind, Key: []byte(a.Principal)})
		}

		if hasLogins && logins.IsPrincipal(a.Principal) && !slices.Contains(e.settings.Keyed, logins.UserKind) {
			keys = append(keys, records.Grain{Kind: logins.UserKind, Key: []byte(a.Principal)})
		}
	}

	return keys
}

// check returns the reason why an account cannot be erased now, such as a durable call that one of its grains has yet to make.
func (e *erasure) check(ctx context.Context, a account) error {
	for _, key := range e.keysOf(a) {
		if _, err := e.steps.StepAtAny(ctx, records.Erase{Step: records.StepCheck, Grains: []records.Grain{key}}); err != nil {
			return fmt.Errorf("%s: %w", key.Kind, err)
		}
	}

	return nil
}

// passingAliasCheck returns the accounts that checkAliases accepts, and stores the errors of the others.
func (e *erasure) passingAliasCheck(ctx context.Context, batch []account) []account {
	return slices.DeleteFunc(slices.Clone(batch), func(a account) bool { return !e.succeeded(ctx, a, e.checkAliases(ctx, a, batch)) })
}

// checkAliases refuses an account whose person has a principal outside of the batch. Otherwise records.StepFind would refuse the
// whole batch. That principal is from a later sign-in, if the other regions could not be told when the login ended.
func (e *erasure) checkAliases(ctx context.Context, a account, batch []account) error {
	found, err := e.steps.StepAtAny(ctx, records.Erase{Step: records.StepAliases, Principal: a.Principal})
	if err != nil {
		return err
	}

	for _, alias := range found.Aliases {
		if !slices.ContainsFunc(batch, func(other account) bool { return other.Principal == alias }) {
			return fmt.Errorf("the person also has the principal %s. Delete that account too", alias)
		}
	}

	return nil
}

// deleteFiles deletes the files of some accounts, and returns the accounts that have no file contents left.
func (e *erasure) deleteFiles(ctx context.Context, accounts []account) ([]account, error) {
	for _, store := range e.settings.Stores {
		var owners []string
		for _, a := range accounts {
			owners = append(owners, a.Principal)
		}

		errsByOwner, err := e.hosts.Files.DeleteOwned(ctx, store, owners)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", store, err)
		}

		accounts = slices.DeleteFunc(accounts, func(a account) bool { return !e.succeeded(ctx, a, errsByOwner[a.Principal]) })
	}

	return accounts, nil
}

// deleteKeys deletes the grains and variables of some accounts, and returns the accounts for which that has succeeded.
func (e *erasure) deleteKeys(ctx context.Context, accounts []account) (deleted []account, _ error) {
	keys := e.keysOf(accounts...)
	found := map[[2]string][]records.Found{}
	nameOf := func(key records.Grain) [2]string { return [2]string{key.Kind, string(key.Key)} }
	for ledger := range 1 + e.hosts.Ledgers.Layout.Count {
		result, err := e.steps.StepAtAny(ctx, records.Erase{Step: records.StepFind, Ledger: ledger, Grains: keys})
		if err != nil {
			return e.retryDeleteKeys(ctx, accounts, err)
		}

		for i, matches := range result.Found {
			found[nameOf(keys[i])] = append(found[nameOf(keys[i])], matches...)
		}
	}

	for _, a := range accounts {
		var firstErr error
		for _, key := range e.keysOf(a) {
			if _, err := e.steps.StepAtAny(ctx, records.Erase{Step: records.StepDelete, Grains: []records.Grain{key}, Found: found[nameOf(key)]}); err != nil {
				firstErr = cmp.Or(firstErr, fmt.Errorf("%s: %w", key.Kind, err))
			}
		}

		if !e.succeeded(ctx, a, firstErr) {
			continue
		}

		if a.Obstacle != "" { // A stale error would only hide a later one.
			_ = e.queue.update(ctx, a.Principal, func(a *account) { a.Obstacle = "" })
			a.Obstacle = ""
		}

		deleted = append(deleted, a)
	}

	return deleted, nil
}

// retryDeleteKeys handles a failure of records.StepFind. That step refuses all accounts if one person has got another principal
// since checkAliases. So it repeats the check, and continues with the accounts that pass. If all pass, it returns findErr.
func (e *erasure) retryDeleteKeys(ctx context.Context, accounts []account, findErr error) (deleted []account, _ error) {
	remaining := e.passingAliasCheck(ctx, accounts)

	switch len(remaining) {
	case len(accounts):
		return nil, findErr
	case 0:
		return nil, nil
	}

	return e.deleteKeys(ctx, remaining)
}

// purge removes the bytes of deleted accounts from all silos, and then takes the accounts out of the queue. Other users notice
// these steps, because they drop the stored replies of all principals. So it first records the time from which the next batch
// waits.
func (e *erasure) purge(ctx context.Context, accounts []account) error {
	now := time.Now().UTC()
	if err := e.queue.updateBatch(ctx, e.last.Began, func(b *batch) { *b = batch{Began: now, Includes: e.includes} }); err != nil {
		return err
	}

	e.last = batch{Began: now}
	keys := e.keysOf(accounts...)
	// StepSweep removes the keys from the records that silos keep for themselves. StepPurge then rewrites each silo's files.
	removal, err := e.steps.StepAtAny(ctx, records.Erase{Step: records.StepSweep, Grains: keys, AwaitsRegions: true})
	if err != nil {
		return err
	}

	purged, err := purgeSilos(ctx, e.steps, records.Erase{Step: records.StepPurge, Grains: keys, Stores: e.settings.Stores})
	if err != nil {
		return err
	}

	for _, result := range purged {
		accounts = slices.DeleteFunc(accounts, func(a account) bool {
			reason, inUse := result.InUse[a.Principal]
			return inUse && !e.succeeded(ctx, a, errors.New(reason))
		})
	}

	if len(accounts) == 0 {
		return nil
	}

	for _, a := range accounts {
		if err := e.queue.remove(ctx, a); err != nil {
			return err
		}
	}

	log := e.hosts.Self.Log
	log.InfoContext(sparse.Always(ctx), "deleted accounts are erased", "accounts", len(accounts))
	if removal.Regions != nil && len(removal.Regions.Linked) > 0 {
		log.Warn("linked regions erase only the logins and global variables of these accounts. If they have other data there, delete the accounts there too",
			"regions", removal.Regions.Linked)
	}

	return nil
}

// purgeSilos runs the purge step on all silos, and returns their answers.
//
// A silo that has replaced its files may have received old files from a silo that had not. Its storage version (Erased.Stamp),
// which changes when it restarts or receives a replica or a snapshot, reveals that. The purge itself can change it, by deleting
// entries of the log that a replica has yet to receive. So the purge is repeated a few times, before the accounts are left to the
// next batch.
func purgeSilos(ctx context.Context, steps Steps, request records.Erase) (map[string]records.Erased, error) {
	for range maxPurges {
		purged, err := steps.StepAtAll(ctx, request)
		if err != nil {
			return nil, err
		}

		current, err := steps.StepAtAll(ctx, records.Erase{Step: records.StepSurvey})
		if err != nil {
			return nil, err
		}
		if records.SameStamps(purged, current) {
			return purged, nil
		}
	}

	return nil, errors.New("a silo has started or fetched a ledger during the last batch")
}
