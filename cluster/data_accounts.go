package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
)

// DeletedAccounts lists the accounts that grains.DeleteAccount has deleted, and that are not erased yet. The cluster erases
// deleted accounts periodically, in batches.
//
//	Count       int              // of all such accounts
//	Accounts    []DeletedAccount // the oldest 100
//	Unconfirmed []string         // the linked regions that have yet to confirm an erasure
type DeletedAccounts = records.DeletedAccounts

// DeletedAccount is an account that awaits its erasure.
//
//	Principal string
//	Deleted   time.Time
//	Due       time.Time // the earliest time of its batch
//	Urgent    bool      // Data.DeleteAccount waits for it
//	Obstacle  string    // why the last attempt has failed; empty if it only waits for its batch
type DeletedAccount = records.DeletedAccount

// DeletedAccounts lists the accounts that await erasure, and what each waits for.
func (d *Data) DeletedAccounts(ctx context.Context) (DeletedAccounts, error) {
	return d.sendAccountsCommand(ctx, "list", records.AccountsOrder{})
}

// DeleteAccount is grains.DeleteAccount for an administrator. It starts the erasure without delay, and returns nil when all silos
// have finished it. If that attempt fails, or a linked region has not confirmed it within a minute, the error wraps
// [ErrNotErased] and says why. The cluster then keeps retrying, as it does if ctx ends.
func (d *Data) DeleteAccount(ctx context.Context, principal string) error {
	list, err := d.sendAccountsCommand(ctx, "delete", records.AccountsOrder{Principal: principal, Delete: true})
	for lastListed := time.Now(); err == nil && list.Count+len(list.Unconfirmed) > 0; {
		switch {
		case list.Count > 0 && !list.Accounts[0].Urgent:
			return fmt.Errorf("cluster: %w: %s. The login has ended, and the cluster keeps retrying", ErrNotErased, list.Accounts[0].Obstacle)
		case list.Count > 0:
			lastListed = time.Now()
		case time.Since(lastListed) > time.Minute:
			return fmt.Errorf("cluster: %w: region %s has not confirmed. It erases by itself once its links work and all its silos are up. "+
				"Run siloctl status here until it shows no erasure as due", ErrNotErased, list.Unconfirmed[0])
		}

		if !backoff.Sleep(ctx, retryInterval) {
			return fmt.Errorf("cluster: the login has ended, and the erasure continues: %w", context.Cause(ctx))
		}

		list, err = d.sendAccountsCommand(ctx, "await", records.AccountsOrder{Principal: principal})
	}

	return err
}

// Revoke is silo.Silo.Revoke for an administrator. It ends the principal's sessions, and its sign-ins to the dashboard. It deletes nothing,
// and does not check that the principal exists. It can be repeated.
func (d *Data) Revoke(ctx context.Context, principal string) error {
	if principal == "" {
		return errors.New("cluster: revoke: the principal is empty")
	}

	reply, err := d.ask(ctx, "revoke", fmt.Sprintf("%.100s", principal), "", records.Request{Revoke: principal})
	if err == nil && !reply.Ordered { // Ordered confirms that the command was carried out
		return errors.New("cluster: nothing was revoked, because a silo has a release without this command. Finish the upgrade")
	}
	return err
}

func (d *Data) sendAccountsCommand(ctx context.Context, command string, o records.AccountsOrder) (DeletedAccounts, error) {
	reply, err := d.ask(ctx, command, cmp.Or(fmt.Sprintf("%.100s", o.Principal), "the deleted accounts"), "", records.Request{Accounts: &o})
	if err != nil || reply.Accounts == nil {
		return DeletedAccounts{}, cmp.Or(err, errors.New("cluster: a silo has a release that cannot delete accounts. Finish the upgrade"))
	}
	return *reply.Accounts, nil
}
