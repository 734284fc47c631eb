package app

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
)

// This file has the commands status, erase and revoke. They connect to the running silo as an administrator, as siloctl would.

// connect connects to the silo of these settings.
func (s *settings) connect(ctx context.Context) (*cluster.Operator, error) {
	c := s.Silo
	return cluster.Operate(ctx, cluster.Config{
		Silos: cmp.Or(c.Advertise, c.Listen), TLS: c.TLS, TrustNetwork: c.TrustNetwork, MaxMessage: c.MaxMessage, HeapFloor: -1,
		Logger: slog.New(slog.DiscardHandler),
	}, c.Secret)
}

// administer runs a command that needs the running server. Its context also ends with SIGINT and SIGTERM.
func (s *settings) administer(ctx context.Context, command func(context.Context, *cluster.Operator) error) error {
	if s.usesSecretFile() {
		if err := s.readSecret(); err != nil {
			return settingError("DATA", "%w. Run the command with the settings and the account of the server", err)
		}
	}

	ctx, release := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer release()

	admin, err := s.connect(ctx)
	if err != nil {
		return err
	}
	defer admin.Close()

	return command(ctx, admin)
}

var errUnhealthy = errors.New("the server has problems or health warnings")

// status implements the status command. It fails unless everything works.
func (s *settings) status(ctx context.Context, asJSON bool, out io.Writer) error {
	return s.administer(ctx, func(ctx context.Context, admin *cluster.Operator) error {
		report, err := admin.Inspect(ctx, cluster.Inspection{})
		if err != nil {
			return err
		}

		var deleted cluster.DeletedAccounts
		if report.Healthy() && len(s.Silo.Accounts.Kinds) > 0 {
			deleted, err = deletedAccounts(ctx, admin)
			if err != nil {
				report.Warnings = append(report.Warnings, "the deleted accounts cannot be listed: "+err.Error())
			}
		}

		if asJSON {
			err = json.NewEncoder(out).Encode(struct {
				*cluster.Report
				DeletedAccounts cluster.DeletedAccounts `json:"deleted_accounts,omitzero"`
			}{report, deleted})
		} else {
			err = printStatus(out, report, deleted)
		}

		if err == nil && (!report.Healthy() || report.Degraded()) {
			err = errUnhealthy
		}

		return err
	})
}

func deletedAccounts(ctx context.Context, admin *cluster.Operator) (cluster.DeletedAccounts, error) {
	data, err := admin.Data(ctx)
	if err != nil {
		return cluster.DeletedAccounts{}, err
	}
	return data.DeletedAccounts(ctx)
}

func printStatus(out io.Writer, r *cluster.Report, deleted cluster.DeletedAccounts) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	row := func(name, format string, args ...any) {
		fmt.Fprintf(w, "%s\t%s\n", name, printable(fmt.Sprintf(format, args...)))
	}
	switch {
	case !r.Healthy():
		row("health", "not healthy")
	case r.Degraded():
		row("health", "degraded")
	default:
		row("health", "healthy")
	}

	for _, member := range r.Silos {
		row("silo", "%s is %s", member.Addr, member.State)
		if member.Disk != nil {
			row("", "its disk is %.0f %% full", 100*member.Disk.Full())
		}
	}

	for _, problem := range r.Problems {
		row("problem", "%s", problem)
	}

	for _, warning := range r.Warnings {
		row("warning", "%s", warning)
	}

	for _, a := range deleted.Accounts {
		row("deleted account", "%s waits for %s", a.Principal, a.WaitsFor())
	}

	if more := deleted.Count - len(deleted.Accounts); more > 0 {
		row("deleted account", "%d more are not shown", more)
	}

	return w.Flush()
}

// printable replaces the characters with which stored text could control a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !strconv.IsPrint(r) {
			return '?'
		}
		return r
	}, text)
}

var errNoAccounts = errors.New("app: nothing was erased. Config.Silo.Accounts is empty, so the program does not know what an account consists of. " +
	"Name its kinds and stores there")

// erase implements the erase command. account is a principal. Without confirmed, it may also be an e-mail address.
func (s *settings) erase(ctx context.Context, account string, confirmed bool, out io.Writer) error {
	hasLogin := s.login.Issuer != ""
	canErase := len(s.Silo.Accounts.Kinds) > 0
	if !canErase && (confirmed || !hasLogin) {
		return errNoAccounts
	}

	return s.administer(ctx, func(ctx context.Context, admin *cluster.Operator) error {
		data, err := admin.Data(ctx)
		switch {
		case err != nil:
			return err
		case hasLogin && (!confirmed || !logins.IsPrincipal(account)):
			if _, err := showLogins(ctx, data, account, out); err != nil {
				return err
			}
			if !canErase {
				return errNoAccounts
			}

			fallthrough
		case !confirmed:
			return errors.New("nothing was erased. An erasure cannot be undone: to confirm it, run erase PRINCIPAL --yes")
		}

		fmt.Fprintln(out, "Erasing the account…")
		if err := data.DeleteAccount(ctx, account); err != nil {
			return err
		}

		_, err = fmt.Fprintln(out, "The account is erased. Older backups still contain it.")
		return err
	})
}

// revoke implements the revoke command. For an e-mail address it only shows the principals.
func (s *settings) revoke(ctx context.Context, account string, out io.Writer) error {
	return s.administer(ctx, func(ctx context.Context, admin *cluster.Operator) error {
		data, err := admin.Data(ctx)
		if err != nil {
			return err
		}

		if s.login.Issuer != "" && !logins.IsPrincipal(account) {
			if _, err := showLogins(ctx, data, account, out); err != nil {
				return err
			}
			return errors.New("nothing was revoked. Run revoke PRINCIPAL")
		}

		if err := data.Revoke(ctx, account); err != nil {
			return err
		}

		if s.login.Issuer != "" {
			found, err := showLogins(ctx, data, account, out)
			if err != nil {
				return fmt.Errorf("the principal was revoked, but its login cannot be read: %w", err)
			}
			if !found {
				return errors.New("check the spelling. If the principal is right, its sessions have ended")
			}
		}
		_, err = fmt.Fprintln(out, "The principal's sessions and sign-ins to the dashboard have ended.")
		return err
	})
}

// showLogins prints the login of a principal, or all logins with an e-mail address. The latter reads every login. It reports
// whether it found any login.
func showLogins(ctx context.Context, data *cluster.Data, account string, out io.Writer) (found bool, _ error) {
	show := func(principal string) error {
		for record, err := range data.Get(ctx, logins.UserKind, principal) {
			var user struct{ Last struct{ Name, Email string } }
			if err == nil {
				err = json.Unmarshal(record.Value, &user)
			}

			if err != nil {
				return err
			}

			if principal == account || strings.EqualFold(user.Last.Email, account) {
				found = true
				fmt.Fprintln(out, printable(fmt.Sprintf("%s is %s <%s>", principal, user.Last.Name, user.Last.Email)))
			}
		}

		return nil
	}

	query := cluster.KeyQuery{Kind: logins.UserKind, Limit: 1000}
	if logins.IsPrincipal(account) {
		query.Prefix = account
	}

	for more := true; more; {
		page, err := data.Keys(ctx, query)
		if err != nil {
			return false, err
		}

		for _, principal := range page.Keys {
			if err := show(principal); err != nil {
				return false, err
			}
		}

		query.From = page.Next
		more = page.Next != ""
	}

	if !found {
		fmt.Fprintf(out, "No login has the principal or e-mail address %q.\n", account)
	}

	return found, nil
}
