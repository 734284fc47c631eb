package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/app/internal/backups"
	"github.com/martinelli-go/martinelli/cluster/internal/osfile"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// Config is what an application consists of. Only its grains are required, in Packages or in Silo.Grains.
type Config struct {
	// Silo has the grains and the rules. A front end, an API and a login require rules. An environment variable that is set
	// overrides the corresponding field.
	Silo silo.Config
	// Serve names what the API serves, as silo.APIConfig.Serve does. Default: only what Packages serve.
	Serve []string
	// Page is the web front end: the output of vite build, with index.html at its root. It requires OIDC_ISSUER, and must not
	// change while the server runs. Default: there is no front end.
	//
	// Browsers cache the files in assets/ permanently, and revalidate all others on each use. A file that has a precompressed
	// copy NAME.br is sent compressed. Names that begin with a dot are not served, except .well-known. Client-side routes get
	// index.html.
	Page fs.FS
	// Routes adds handlers of your own, once the silo is serving. No rule guards them or the calls that they make. The function
	// authenticate checks the login of a request, and returns the principal as rules see it. Without a login it refuses
	// everybody. Default: none.
	Routes func(s *silo.Silo, mux *http.ServeMux, authenticate func(*http.Request) (principal string, err error))
	// Packages names each Go package of the application once. They add to Silo.Grains, Silo.Rules and Serve.
	Packages []Package
	// Public names the served file stores (package grains/files) that callers without a login may read, if a rule allows
	// rules.Anybody. Default: none.
	Public []string
	// AddressTime is how long the signed URL of a file stays valid. Default 10 minutes.
	AddressTime time.Duration
}

// Main runs the command that os.Args names, and ends the process. The exit code is 0 after success or a graceful shutdown, 2 for
// an unknown command, 3 if the stored data forbids this build (*silo.WrongBuild), and 1 otherwise.
func Main(c Config) {
	if c.Silo.Join == "" && os.Getenv("JOIN") == "" {
		// A single silo cannot leave its cluster. Without proof that this process has ended, the next process would wait for its
		// lease to expire. KeepHolds keeps the silo's file lock until the process exits, and the kernel's release of that lock is
		// the proof.
		osfile.KeepHolds()
	}

	err := run(context.Background(), c, os.Args[1:], os.Getenv, os.Stdout)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}

	os.Exit(exitCode(err))
}

var errUsage = errors.New("there is no such command")

func exitCode(err error) int {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, errUsage):
		return 2
	case errors.As(err, new(*silo.WrongBuild)):
		return 3
	}

	return 1
}

// run is Main without exiting the process: it carries out the command that args names. help and verify need no settings.
func run(ctx context.Context, c Config, args []string, getenv func(string) string, out io.Writer) error {
	var command func(*settings) error
	withoutYes := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return arg == "--yes" })
	switch {
	case len(args) == 0:
		command = func(s *settings) error { return s.serve(ctx) }
	case len(args) == 1 && args[0] == "backup":
		command = func(s *settings) error { return s.backUp(ctx, out) }
	case len(args) == 2 && args[0] == "restore":
		command = func(s *settings) error { return s.restore(args[1], out) }
	case args[0] == "status" && (len(args) == 1 || len(args) == 2 && args[1] == "--json"):
		command = func(s *settings) error { return s.status(ctx, len(args) == 2, out) }
	case args[0] == "erase" && len(withoutYes) == 2:
		command = func(s *settings) error { return s.erase(ctx, withoutYes[1], len(withoutYes) < len(args), out) }
	case len(args) == 2 && args[0] == "revoke":
		command = func(s *settings) error { return s.revoke(ctx, args[1], out) }
	case len(args) == 2 && args[0] == "verify":
		return verify(args[1], out)
	case slices.Contains([]string{"help", "-h", "-help", "--help"}, args[0]):
		_, err := fmt.Fprintln(out, usage())
		return err
	default:
		return fmt.Errorf("%w: %q\n\n%s", errUsage, strings.Join(args, " "), usage())
	}

	s, err := readSettings(c, getenv)
	if err != nil {
		return err
	}

	return command(s)
}

func usage() string {
	text := fmt.Sprintf(`Usage:
  %[1]s                        run the server
  %[1]s status [--json]        show the health of the running server; fails unless everything works
  %[1]s erase PRINCIPAL|EMAIL  show whose account that is
  %[1]s erase PRINCIPAL --yes  delete that account, and erase its data now
  %[1]s revoke PRINCIPAL       end that user's sessions, and their sign-ins to the dashboard
  %[1]s backup                 back up the running server into BACKUPS
  %[1]s verify DIR             check the integrity of a backup
  %[1]s restore DIR            create DATA from a backup

Environment variables:`, filepath.Base(os.Args[0]))
	for _, v := range envVars {
		text += fmt.Sprintf("\n  %s=%s\n      %s", v.name, v.example, v.description)
	}
	return text
}

// startWait is how long a request waits for the silo to start. Together with the wait of a reverse proxy in front of the server,
// it bridges a restart.
const startWait = 20 * time.Second

// serve is the default command. It runs the silo and its site until a signal arrives or ctx ends.
func (s *settings) serve(ctx context.Context) error {
	site, err := s.newSite()
	if err != nil {
		return err
	}

	if s.usesSecretFile() {
		if err := s.readOrCreateSecret(); err != nil {
			return settingError("DATA", "%w", err)
		}
	}

	c, log := s.Silo, cmp.Or(s.Silo.Logger, slog.Default())
	c.Grains = slices.Concat(c.Grains, site.grains())
	if s.backups != "" {
		c = withSchedule(c, &backups.Schedule{Directory: s.directory(), Every: s.backupEvery, Keep: s.backupKeep, Operate: s.connectAsAdmin, Log: log})
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()

	var mountErr error // why the site's handlers could not be added; that stops the silo
	err = silo.Serve(ctx, c, silo.HTTP{Monitor: s.monitor, Addr: s.http, StartWait: startWait, Routes: func(running *silo.Silo, mux *http.ServeMux) {
		mountErr = site.mount(running, mux)
		if mountErr != nil {
			stop()
			return
		}

		log.Info("the application serves", "http", s.http, "monitor", s.monitor, "data", c.DataDir, "backups", cmp.Or(s.backups, "none: BACKUPS is not set"))
	}})

	return errors.Join(mountErr, attributeToSetting(err))
}
