package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
)

const (
	deleteAccountHelp = `WHO is a principal. The command ends its login and sessions, and erases what silo.Config.Accounts names,
as grains.DeleteAccount does. The erasure begins without delay. No code of the application runs, so it does not
remove the user from teams, for example.

The exit code is 0 only if all silos have finished. Otherwise the command says why, and the cluster keeps retrying.

` + notErased + "\n"
	deletedAccountsHelp = `A deleted account waits for the next batch of erasures. If an attempt has failed, the table says why.
`
	revokeHelp = `WHO is a principal, with its prefix. The command does what silo.Silo.Revoke does, and deletes nothing.
The person can connect and sign in again, so first remove their role or their login.

WHO is always revoked as it is written. If the cluster has logins of package login, and WHO is not the principal of one,
the exit code is 1. For an e-mail address, the command then names the principals to revoke, which reads every login.
Without such logins, it cannot check that the principal exists.
`
)

func deleteAccountFlags(f *flag.FlagSet, o *dataOptions) {
	f.BoolVar(&o.yes, "yes", false, "confirm that this cannot be undone")
}

// deleteAccount is the command delete-account, a dataCommand.
func deleteAccount(ctx context.Context, r *dataInvocation) error {
	if !r.yes {
		return usageError("delete-account cannot be undone: check the principal with siloctl get, and add --yes")
	}

	d, err := r.open(ctx)
	if err != nil {
		return err
	}

	r.showProgress("erasing the account")
	if err := d.DeleteAccount(ctx, r.args[0]); err != nil {
		return err
	}
	if err := checkNoLoginHasAddress(ctx, d, r.args[0]); err != nil {
		return err
	}
	if r.json {
		return printJSON(r.stdout, map[string]bool{"erased": true})
	}

	fmt.Fprintf(r.stdout, "The account is erased.\n%s\n", notErased)
	return nil
}

// checkNoLoginHasAddress fails if a name that was erased as a principal is the e-mail address of a login, whose account remains.
func checkNoLoginHasAddress(ctx context.Context, d *cluster.Data, name string) error {
	if !strings.Contains(name, "@") {
		return nil
	}

	found, err := findLogins(ctx, d, name)
	if err != nil {
		return fmt.Errorf("the name %q was erased, but the logins cannot be read to check that it is a principal: %w", name, err)
	}
	if len(found.withAddress) > 0 {
		return fmt.Errorf("%q is an e-mail address, and the account of its login is not erased. Run the command with the principal: %s",
			name, strings.Join(found.withAddress, ", "))
	}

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

// revoke is the command revoke, a dataCommand. It revokes the name before it looks for it in the records of package login,
// because the application may use another login system, whose principals can have any form.
func revoke(ctx context.Context, r *dataInvocation) error {
	principal := r.args[0]
	d, err := r.open(ctx)
	if err != nil {
		return err
	}
	if err := d.Revoke(ctx, principal); err != nil {
		return err
	}

	found, err := findLogins(ctx, d, principal)
	switch {
	case err != nil:
		return fmt.Errorf("the name %q was revoked, but the logins cannot be read to check that it is a principal: %w", principal, err)
	case len(found.withAddress) > 0:
		return fmt.Errorf("%q is an e-mail address, and the sessions of its login have not ended. Run siloctl revoke %s",
			principal, strings.Join(found.withAddress, ", and siloctl revoke "))
	case found.hasLogins && !found.isPrincipal:
		return fmt.Errorf("no login has the principal or e-mail address %q, so check the spelling. "+
			"If it is a principal that package login has not made here, its sessions have ended", principal)
	case r.json:
		return printJSON(r.stdout, map[string]bool{"revoked": true, "principal_found": found.isPrincipal})
	case found.isPrincipal:
		fmt.Fprintln(r.stdout, "The principal's sessions and sign-ins to the dashboard have ended.")
	default:
		fmt.Fprintf(r.stdout, "If %q is a principal, its sessions have ended. siloctl cannot check that it is one.\n", principal)
	}

	return nil
}

// loginSearch is the result of looking up a name in the records of package login.
type loginSearch struct {
	hasLogins   bool     // the cluster has at least one login
	isPrincipal bool     // the name is the principal of a login
	withAddress []string // the principals of the logins whose e-mail address is the name
}

// findLogins looks a name up. It reads every login only if the name may be an e-mail address.
func findLogins(ctx context.Context, d *cluster.Data, name string) (found loginSearch, _ error) {
	if _, err := d.Kind(logins.UserKind); err != nil { // the application does not use package login
		return found, nil
	}

	isAddress := strings.Contains(name, "@")
	query := cluster.KeyQuery{Kind: logins.UserKind, Limit: 1000}
	for more := true; more; {
		page, err := d.Keys(ctx, query)
		if err != nil {
			return found, err
		}
		found.hasLogins = found.hasLogins || len(page.Keys) > 0
		if found.hasLogins && !isAddress {
			_, found.isPrincipal, err = addressOf(ctx, d, name)
			return found, err
		}

		for _, principal := range page.Keys {
			address, _, err := addressOf(ctx, d, principal)
			if err != nil {
				return found, err
			}
			if strings.EqualFold(address, name) {
				found.withAddress = append(found.withAddress, principal)
			}
		}

		query.From = page.Next
		more = page.Next != ""
	}
	return found, nil
}

// addressOf returns the e-mail address of a principal's login, and reports whether that login exists.
func addressOf(ctx context.Context, d *cluster.Data, principal string) (address string, exists bool, _ error) {
	var user struct{ Last struct{ Email string } }
	for record, err := range d.Get(ctx, logins.UserKind, principal) {
		if err != nil {
			return "", false, err
		}
		if err := json.Unmarshal(record.Value, &user); err != nil {
			return "", false, err
		}

		exists = true
	}

	return user.Last.Email, exists, nil
}
