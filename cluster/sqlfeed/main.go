package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
)

const exitFailed, exitUsage = 1, 2

const about = `sqlfeed maintains a PostgreSQL copy of what a cluster's grains and sagas store. It is for administrators.

  sqlfeed --silos WHERE --postgres URL [flags]

It runs until it is stopped, and retries when silos or the database fail. The exit code is 1 after
a failure that needs manual intervention, and 2 if the command line is invalid.

Flags:
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Getenv, os.Stdout, os.Stderr))
}

func run(ctx context.Context, args []string, getenv func(string) string, stdout, stderr io.Writer) int {
	f, err := parse(args, getenv, stdout)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}

	if err != nil {
		fmt.Fprintf(stderr, "sqlfeed: %v\n(sqlfeed --help says more)\n", err)
		return exitUsage
	}

	err = f.run(ctx)
	if configErr, ok := errors.AsType[*cluster.ConfigError](err); ok {
		flags := map[string]string{"Silos": "--silos", "Listen": "--listen", "TLS": "--cert, --key, --ca (or --trust-network)"}
		fmt.Fprintf(stderr, "sqlfeed: %s: %s\n", flags[configErr.Field], configErr.Reason)
		return exitUsage
	}

	if err != nil {
		fmt.Fprintln(stderr, "sqlfeed:", err)
		return exitFailed
	}

	return 0
}

func parse(args []string, getenv func(string) string, stdout io.Writer) (_ *feeder, err error) {
	f := &feeder{cluster: cluster.Config{Logger: slog.New(slog.DiscardHandler)}, secret: getenv("MARTINELLI_SECRET")}
	c, flags := &f.cluster, flag.NewFlagSet("sqlfeed", flag.ContinueOnError)
	var database string
	flagWithEnv := func(value *string, name, envVar, usage string) {
		flags.StringVar(value, name, "", usage+" (default $"+envVar+")")
		*value = getenv(envVar)
	}

	flagWithEnv(&database, "postgres", "MARTINELLI_POSTGRES", "`URL` of the database. A password may be in $PGPASSWORD or ~/.pgpass")
	flagWithEnv(&c.Silos, "silos", "MARTINELLI_SILOS", "`where` to find silos, as for siloctl. List several, for failover")
	flagWithEnv(&c.TLS.Cert, "cert", "MARTINELLI_CERT", "`file` with an administrator's certificate, in PEM")
	flagWithEnv(&c.TLS.Key, "key", "MARTINELLI_KEY", "`file` with the private key of --cert")
	flagWithEnv(&c.TLS.CA, "ca", "MARTINELLI_CA", "`file` with the certificate of the cluster's CA")
	flags.StringVar(&c.TLS.SiloName, "silo-name", "", "the DNS `name` in the certificates of silos (default "+actor.DefaultSiloName+")")
	flags.StringVar(&c.Listen, "listen", "", "`host:port` at which silos connect back to this command (default: the local address on the route to them)")
	flags.BoolVar(&c.TrustNetwork, "trust-network", false, "allow connections without TLS to silos on other machines")

	flags.Func("secret-file", "`file` with the cluster's secret (default: the value of $MARTINELLI_SECRET)", func(name string) error {
		b, err := os.ReadFile(name)
		f.secret = string(bytes.TrimRight(b, "\r\n"))
		if err == nil && f.secret == "" {
			return errors.New("it is empty")
		}

		return err
	})

	flags.Func("kind", "copy only these `kinds`, separated by commas (default: all grains and sagas)", func(names string) error {
		f.kinds = slices.Compact(slices.Sorted(slices.Values(append(f.kinds, strings.Split(names, ",")...))))
		return nil
	})

	flags.StringVar(&f.schema, "schema", "martinelli", "`name` of the PostgreSQL schema for the tables")
	flags.DurationVar(&f.interval, "every", time.Second, "the interval between updates")
	flags.BoolVar(&f.once, "once", false, "bring the tables up to date, and exit")
	flags.BoolVar(&f.fresh, "fresh", false, "replace the contents of the tables with a fresh copy, after a restore or a change of kinds")
	asJSON := flags.Bool("json", false, "print progress as JSON Lines")

	var help strings.Builder
	flags.SetOutput(&help)
	flags.Usage = flags.PrintDefaults

	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(stdout, strings.ReplaceAll(about+help.String(), "\n  -", "\n  --"))
		return nil, err
	case err != nil:
		return nil, err
	case flags.NArg() > 0:
		return nil, errors.New("the command takes only flags")
	case c.Silos == "" || database == "":
		return nil, errors.New("give --silos and --postgres")
	case f.schema == "" || shortName(f.schema) != f.schema:
		return nil, fmt.Errorf("--schema must be a text of 1 to %d bytes", maxNameBytes)
	case f.interval <= 0 || f.interval > 10*time.Minute:
		return nil, errors.New("--every must be above 0 and at most 10m, because silos keep changes for 15 minutes. Use --once for rarer copies")
	}

	f.database, err = pgx.ParseConfig(database)
	if err != nil {
		return nil, fmt.Errorf("--postgres: %w", err)
	}

	f.database.ConnectTimeout = cmp.Or(f.database.ConnectTimeout, 10*time.Second)
	f.database.RuntimeParams["client_encoding"] = "UTF8"
	if f.database.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement { // behind PgBouncer, no prepared statement outlasts its transaction
		f.database.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
	}

	f.log = slog.New(slog.NewTextHandler(stdout, nil))
	if *asJSON {
		f.log = slog.New(slog.NewJSONHandler(stdout, nil))
	}

	return f, nil
}
