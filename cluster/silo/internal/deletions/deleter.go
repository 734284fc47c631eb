package deletions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/hosts"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// maxPrincipalBytes limits the size of a principal, and therefore of the records of the queue.
const maxPrincipalBytes = 256

// Plan is silo.Accounts, with the full names of its kinds. It is zero if the silo deletes no accounts.
type Plan struct {
	// Keyed are the kinds whose key is the principal, and Stores are the file stores. Both are sorted.
	Keyed, Stores []string
	Every         time.Duration
}

// IsZero reports whether the silo has no silo.Accounts.
func (p Plan) IsZero() bool { return p.Every == 0 }

const versionName = "accounts"

// Version returns an entry for the membership table. It tells other silos that this one deletes accounts, and whether it would
// erase the same kinds.
func (p Plan) Version() view.Pair {
	kinds := strings.Join(slices.Concat(p.Keyed, p.Stores), "\n")
	return view.Pair{Name: versionName, Value: fmt.Sprintf("%08x", uint32(xxh3.HashString(kinds)))}
}

// Steps executes the steps of an erasure. A step that reports something that it cannot erase returns that as an error.
type Steps interface {
	// StepAtAny runs a step on any silo that can run it.
	StepAtAny(ctx context.Context, request records.Erase) (records.Erased, error)
	// StepAtAll runs a step on all silos, one after the other, and returns their answers by store id.
	StepAtAll(ctx context.Context, request records.Erase) (map[string]records.Erased, error)
}

// Deleter deletes accounts on one incarnation of a silo. Any goroutine may call its methods, except Run.
type Deleter struct {
	settings Plan
	hosts    *hosts.Hosts
	steps    Steps
	queue    queue
}

// New returns a Deleter. It starts nothing.
func New(settings Plan, h *hosts.Hosts, steps Steps) *Deleter {
	return &Deleter{settings: settings, hosts: h, steps: steps, queue: queue{h.Ledgers.Ledger, h.Blocks}}
}

// ErrNoPlan means that the silo has no silo.Accounts.
var ErrNoPlan = fmt.Errorf("the silo does not know what an account consists of. Name its kinds and stores in silo.Config.Accounts: %w", wire.ErrUnsupported)

// Check returns the reason why an account cannot be deleted on this silo, or nil.
func (d *Deleter) Check(principal string) error {
	switch {
	case d.settings.IsZero():
		return ErrNoPlan
	case principal == "" || len(principal) > maxPrincipalBytes || !utf8.ValidString(principal):
		return &wire.Invalid{
			What: "the principal", Value: fmt.Sprintf("%.40q", principal),
			Reason: "it must have 1 to 256 bytes of UTF-8", Example: "grains.OriginOf(ctx).Principal",
		}
	}

	return nil
}

// Delete stores an account in the queue, and ends its login. With urgent, the next batch begins without delay.
func (d *Deleter) Delete(ctx context.Context, principal string, urgent bool) error {
	if err := d.Check(principal); err != nil {
		return err
	}
	if err := d.queue.add(ctx, principal); err != nil {
		return err
	}

	// Do not use the caller's ctx, which is cancelled when the caller's own session ends.
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithDeadline(d.hosts.Life.Context(), deadline)
	defer cancel()

	if err := d.endLogin(ctx, principal, urgent); err != nil {
		// WithoutFate removes the cause's own statement of the outcome, because this error reports the outcome as unknown.
		return fmt.Errorf("the request is stored, but the login may not have ended yet: %s. The cluster keeps retrying: %w",
			wire.WithoutFate(err.Error()), wire.ErrUnknown)
	}

	return nil
}

// endLogin ends the login and the sessions of an account in the queue. In linked regions a person may have several principals.
// The end of the login deletes that relation, so the person's other principals (aliases) join the queue first.
func (d *Deleter) endLogin(ctx context.Context, principal string, urgent bool) error {
	found, err := d.steps.StepAtAny(ctx, records.Erase{Step: records.StepAliases, Principal: principal})
	if err != nil {
		return err
	}

	all := append(slices.DeleteFunc(found.Aliases, func(alias string) bool { return alias == principal }), principal)
	for _, alias := range all[:len(all)-1] {
		if err := d.queue.add(ctx, alias); err != nil {
			return err
		}
	}

	for _, name := range all {
		if _, err := d.steps.StepAtAny(ctx, records.Erase{Step: records.StepEndLogin, Principal: name}); err != nil {
			return err
		}
	}

	for _, name := range all {
		if err := d.queue.update(ctx, name, func(a *account) {
			a.LoginEnded = true
			a.Urgent = a.Urgent || urgent
			a.Obstacle = ""
		}); err != nil {
			return err
		}
	}

	return nil
}

// List describes the accounts that await their erasure, oldest first.
func (d *Deleter) List(ctx context.Context, principal string, limit int) (records.DeletedAccounts, error) {
	if err := d.hosts.Leaders.CatchUp(ctx); err != nil {
		return records.DeletedAccounts{}, err
	}

	all, last, err := d.queue.read()
	if principal != "" {
		all = slices.DeleteFunc(all, func(a account) bool { return a.Principal != principal })
	}

	list := records.DeletedAccounts{Count: len(all), Accounts: []records.DeletedAccount{}}
	region := d.hosts.Ledgers.Ledger.Region()
	list.Unconfirmed = region.Unpurged() // the other regions that have not confirmed all erasures yet

	for _, a := range all[:min(limit, len(all))] {
		entry := records.DeletedAccount{Principal: a.Principal, Deleted: a.Deleted, Urgent: a.Urgent, Obstacle: d.lastErrorOf(a, last)}
		if !a.Deleted.After(last.Includes) {
			entry.Due = last.Began
		} else if !d.settings.IsZero() {
			entry.Due = d.dueTime(a, last)
		}

		list.Accounts = append(list.Accounts, entry)
	}

	return list, err
}

// lastErrorOf returns the text of the error that has kept an account from being erased. It is empty if the account only waits for
// its batch.
func (d *Deleter) lastErrorOf(a account, last batch) string {
	switch {
	case len(d.deletingSilos()) == 0:
		return "no running silo has silo.Config.Accounts. Start a build that has it"
	case a.Obstacle != "":
		return a.Obstacle
	}

	return last.Obstacle
}

// deletingSilos returns the live silos that delete accounts. The first of them runs the batches.
func (d *Deleter) deletingSilos() []view.Member {
	live := slices.Clone(d.hosts.Self.Views.Current().Living())
	return slices.DeleteFunc(live, func(m view.Member) bool { return versions.Setting(m, versionName) == "" })
}

// Elsewhere returns the address of a silo that deletes accounts, if this one does not.
func (d *Deleter) Elsewhere() string {
	if all := d.deletingSilos(); d.settings.IsZero() && len(all) > 0 {
		return all[0].Addr
	}
	return ""
}

// checkBuilds fails during an upgrade that changes the kinds. A batch of the old build would miss the new kinds.
func (d *Deleter) checkBuilds() error {
	own := d.settings.Version().Value
	if slices.ContainsFunc(d.deletingSilos(), func(m view.Member) bool { return versions.Setting(m, versionName) != own }) {
		return errors.New("the silos name different kinds in Config.Accounts. Finish the upgrade")
	}
	return nil
}

// ownsQueue reports whether this silo reports on the queue. That silo also works on it, if silo.Accounts is set.
func (d *Deleter) ownsQueue() bool {
	all := d.deletingSilos()
	if len(all) == 0 { // the cluster was rolled back to a build without silo.Accounts
		all = d.hosts.Self.Views.Current().Living()
	}
	return len(all) > 0 && all[0].ID == d.hosts.Self.ID
}

// Examine reports how many accounts wait, and what keeps them from being erased.
func (d *Deleter) Examine(f *wire.Findings) {
	if !d.ownsQueue() {
		return
	}

	all, last, err := d.queue.read()
	warning := wire.Trouble{
		Area: wire.AreaSilo, Name: "accounts", What: "deleted accounts cannot be erased",
		Next: "Run siloctl deleted-accounts to see what each waits for. The cluster keeps retrying",
	}

	if err != nil {
		warning.Count = 1
		warning.Cause = "their queue cannot be read: " + err.Error()
	}

	for _, a := range slices.Backward(all) {
		if lastError := d.lastErrorOf(a, last); lastError != "" {
			warning.Count = warning.Count + 1
			warning.Cause = lastError
		}
	}

	if warning.Count > 0 {
		f.Trouble(warning)
	}
	if !d.settings.IsZero() || len(all) > 0 {
		f.Figure("martinelli_deleted_accounts", "Deleted accounts that await their erasure.", float64(len(all)))
	}
}
