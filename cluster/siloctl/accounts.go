package main

import (
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
)

const (
	deleteAccountHelp = `WHO is a principal. The command ends its login and sessions, and erases what silo.Config.Accounts names,
as grains.DeleteAccount does. The erasure begins without delay. No code of the application runs, so it does not
remove the user from teams, for example.

The exit code is 0 only if all silos have finished. Otherwise the command says why, and the cluster keeps retrying.

` + notErased + "\n"
	deletedAccountsHelp = `A deleted account waits for the next batch of erasures. If an attempt has failed, the table says why.
`
	revokeHelp = `WHO is a principal, with its prefix. The command does what silo.Silo.Revoke does, and deletes nothing. It does not
check that the principal exists. The person can connect and sign in again, so first remove their role or their login.
`
)

func deleteAccountFlags(f *flag.FlagSet, o *dataOptions) {
	f.BoolVar(&o.yes, "yes", false, "confirm that this cannot be undone")
}

// deleteAccount is the command delete-account, a dataCommand.
func deleteAccount(ctx context.Context, r *dataInvocation) error {
	if !r.yes {
		return misuse("delete-account cannot be undone: check the principal with siloctl get, and add --yes")
	}
	d, err := r.open(ctx)
	if err != nil {
		return err
	}
	r.showProgress("erasing the account")
	if err := d.DeleteAccount(ctx, r.words[0]); err != nil {
		return err
	}
	if r.json {
		return printJSON(r.stdout, map[string]bool{"erased": true})
	}
	fmt.Fprintf(r.stdout, "The account is erased.\n%s\n", notErased)
	return nil
}

// deletedAccounts is the command deleted-accounts, a dataCommand.
func deletedAccounts(ctx context.Context, r *dataInvocation) error {
	d, err := r.open(ctx)
	if err != nil {
		return err
	}
	list, err := d.DeletedAccounts(ctx)
	switch {
	case err != nil:
		return err
	case r.json:
		return printJSON(r.stdout, list)
	case list.Count == 0:
		fmt.Fprintln(r.stdout, "No deleted account awaits its erasure.")
		return nil
	}
	t := newTable("principal", "deleted", "waits for")
	for _, a := range list.Accounts {
		t.AppendRow(table.Row{printable(a.Principal), a.Deleted.Format(time.RFC3339), printable(a.WaitsFor())})
	}
	render(r.stdout, t)
	if more := list.Count - len(list.Accounts); more > 0 {
		fmt.Fprintf(r.stdout, "%d more are not shown.\n", more)
	}
	return nil
}

// revoke is the command revoke, a dataCommand.
func revoke(ctx context.Context, r *dataInvocation) error {
	d, err := r.open(ctx)
	if err != nil {
		return err
	}
	if err := d.Revoke(ctx, r.words[0]); err != nil {
		return err
	}

	if r.json {
		return printJSON(r.stdout, map[string]bool{"revoked": true})
	}
	fmt.Fprintln(r.stdout, "The principal's sessions and sign-ins to the dashboard have ended.")
	return nil
}
