package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
)

// This file implements the command migrations. It asks the silos how far they have converted stored values to a new version, or
// moved them to another provider. With --wait it polls once per second until nothing is left to wait for, so that a deployment
// can wait for a migration.

const (
	migrationsSummary = "show the progress of converting or moving stored values, and whether old values remain"
	migrationsHelp    = `Each line is a migration (//grain:migrate) in the silos' builds, or a kind that their state.Move applies to.

  waiting  some silos still have an older build, or a different Config.States
  running  the silos are converting or moving the values that no grain has saved yet
  failing  some values have failed and are being retried. Administrators see their keys
  on use   no backfill reaches these values, so keep the migration or the state.Move
  done     no old value remains, so you can remove the migration or the old provider

The exit code is 1 if a line is failing. With --wait, it is 0 only if all lines are "done" or "on use", and all
running silos have reported.
`
	// migrationsWaitTimeout is how long --wait waits by default, and migrationsPollInterval how often it asks.
	migrationsWaitTimeout, migrationsPollInterval = 24 * time.Hour, time.Second
)

// migrationAdmin is the part of [cluster.Operator] that this command needs.
type migrationAdmin interface {
	Migrations(context.Context) (cluster.Migrations, error)
}

func (p program) migrations(ctx context.Context, args []string) int {
	var o adminOptions
	f := newFlags("migrations", &o.options, readTimeout)
	wait := f.Bool("wait", false, "wait until all are done, at most one day or --timeout, and print progress on standard error")
	f.StringVar(&o.secretFile, "secret-file", "",
		"`file` with the cluster's secret, which proves that you are an administrator (default: the value of $"+secretEnvVar+")")

	switch err := f.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(p.stdout, "siloctl migrations: %s.\n\n%s\n%s%s", migrationsSummary, migrationsHelp, flagUsage(f), exitCodesHelp)
		return exitHealthy
	case err != nil:
		return p.reportUsageError("%v", err)
	case f.NArg() > 0:
		return p.reportUsageError("migrations takes no argument %.50q", f.Arg(0))
	case o.timeout <= 0:
		return p.reportUsageError("--timeout %v is not a positive duration", o.timeout)
	}

	if code := p.resolveSilos(&o.options); code != exitHealthy {
		return code
	}

	secret, err := p.readSecret(o)
	if err != nil {
		return p.reportUsageError("--secret-file: %v", err)
	}

	hasTimeout := false
	f.Visit(func(given *flag.Flag) { hasTimeout = hasTimeout || given.Name == "timeout" })
	if *wait && !hasTimeout {
		o.timeout = migrationsWaitTimeout
	}

	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()

	operator, err := p.connectAsAdmin(ctx, cluster.Config{
		Silos:        o.silos,
		Listen:       o.listen,
		TLS:          o.tls,
		TrustNetwork: o.trust,
		Logger:       slog.New(slog.DiscardHandler),
	}, secret)
	if configErr := new(*cluster.ConfigError); errors.As(err, configErr) {
		return p.reportUsageError("%s: %s", flagsByField[(*configErr).Field], (*configErr).Reason)
	}

	var m cluster.Migrations
	if err == nil {
		defer operator.Close()
		m, err = p.followMigrations(ctx, operator.(migrationAdmin), *wait)
	}

	if err != nil {
		fmt.Fprintln(p.stderr, unreachableMessage(err))
		return exitUnreachable
	}

	return p.reportMigrations(m, o.json, *wait)
}

// followMigrations fetches the state of the migrations and, if wait is set, polls until they are settled. It returns the last
// answer. Only the first request must succeed, because silos may restart during the wait.
func (p program) followMigrations(ctx context.Context, operator migrationAdmin, wait bool) (cluster.Migrations, error) {
	fetch := func() (cluster.Migrations, error) {
		ctx, cancel := context.WithTimeout(ctx, readTimeout)
		defer cancel()
		return operator.Migrations(ctx)
	}

	m, err := fetch()
	printed := map[string]string{}
	for err == nil && wait && !isSettled(m) {
		for _, migration := range m.All {
			name := migrationName(migration)
			line := fmt.Sprintf("%s, %d%%, %d converted, %d failed. %s", migration.Phase,
				migration.Percent, migration.Converted, migration.Failed, migration.Detail)
			if printed[name] != line {
				printed[name] = line
				fmt.Fprintf(p.stderr, "%s: %s\n", printable(name), printable(strings.TrimSuffix(line, ". ")))
			}
		}

		if !backoff.Sleep(ctx, migrationsPollInterval) {
			return m, nil
		}

		if next, err := fetch(); err == nil && ctx.Err() == nil {
			m = next
		}
	}

	return m, err
}

// isSettled reports whether all silos have answered and no migration is in progress, so that waiting would change nothing.
func isSettled(m cluster.Migrations) bool {
	return len(m.Silent) == 0 && !slices.ContainsFunc(m.All, func(migration cluster.Migration) bool {
		return migration.Phase != cluster.MigrationDone && migration.Phase != cluster.MigrationOnUse
	})
}

func migrationName(m cluster.Migration) string { return m.Kind + " " + migrationChange(m) }

func migrationChange(m cluster.Migration) string {
	if m.Version == 0 && m.Part != "" {
		return m.Part + " into its index"
	}
	if m.Version == 0 {
		return "to the new provider"
	}

	return fmt.Sprintf("%s to version %d", m.Part, m.Version)
}

func (p program) reportMigrations(m cluster.Migrations, asJSON, waited bool) int {
	if asJSON {
		e := json.NewEncoder(p.stdout)
		e.SetIndent("", "  ")
		if err := e.Encode(m); err != nil {
			fmt.Fprintln(p.stderr, "siloctl: standard output:", err)
			return exitUnreachable
		}
	} else {
		printMigrations(p.stdout, m.All)
	}

	for _, silo := range m.Silent {
		fmt.Fprintln(p.stderr, "siloctl: warning: a silo did not tell its migrations, and may run an earlier release:", printable(silo))
	}

	switch {
	case slices.ContainsFunc(m.All, func(migration cluster.Migration) bool { return migration.Phase == cluster.MigrationFailing }):
		fmt.Fprintln(p.stderr, "siloctl: a migration or a move is failing. Keep it until it is done")
	case waited && !isSettled(m):
		fmt.Fprintln(p.stderr, "siloctl: not all are done yet. The silos go on: give the same command again to wait longer")
	default:
		return exitHealthy
	}

	return exitUnhealthy
}

func printMigrations(w io.Writer, all []cluster.Migration) {
	if len(all) == 0 {
		fmt.Fprintln(w, "The silos have no migration, and no state.Move. For the move of a variable, call dataflow.Unmoved.")
		return
	}

	t := newTable("kind", "change", "phase", "progress", "converted", "failed")
	for _, m := range all {
		t.AppendRow(table.Row{printable(m.Kind), printable(migrationChange(m)), printable(string(m.Phase)), fmt.Sprint(m.Percent, "%"), m.Converted, m.Failed})
	}

	render(w, t)
	for _, m := range all {
		if m.Detail == "" {
			continue
		}

		fmt.Fprintf(w, "\n%s: %s.\n", printable(migrationName(m)), printable(m.Detail))
		for _, f := range m.Failures {
			fmt.Fprintf(w, "  %q: %s\n", f.Key, printable(f.Error))
		}

		if m.Failed > 0 && len(m.Failures) == 0 {
			fmt.Fprintln(w, "  Only administrators are shown the keys: give --secret-file.")
		}
	}
}
