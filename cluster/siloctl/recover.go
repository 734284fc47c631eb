package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/survivors"
)

// This file has the command recover, which reads only local files. Package survivors does the work.

const (
	recoverArguments = "DIR..."
	recoverSummary   = "start a new cluster from the surviving silos' directories, after a quorum is permanently lost"
)

const recoverHelp = `Use it only if a majority of the voting silos is permanently lost. If they can be started again, start them.

  1. Stop all remaining silos, and make sure that the lost ones cannot return.
  2. Bring the data directories of the survivors to one machine, with cp -a or rsync -aH.
  3. Run siloctl recover DIR... It shows where each log ends, and what may be lost.
  4. Run it again with --to DATADIR, a new directory, and confirm.
  5. Start one silo with DATADIR as its Config.DataDir, and with the build and the Config.Files of the old cluster.
     It replays the logs, and bootstraps a cluster with a new id. Old silos and clients cannot join that.
  6. Start the other silos with empty directories, and with a Config.Join that names the first one.
  7. Restart the clients. The rest is as after a restore: see docs/backups.md.

Name all survivors: the command takes the most advanced replica of each ledger, and the variables of all. Of two
replicas, the one with the higher term is more advanced, or else the one with the higher index. DATADIR needs room
for a copy of that, and for a restore. This command does not change any DIR, and does not contact any silo.

Flags:
  --to DATADIR  create this data directory (default: only show the report)
  --yes         do not ask for confirmation
  --partial     accept partially applied transactions: if a ledger has no surviving replica, or the silo
                has refused to start because the survivors' logs and variables do not fit together. In that
                case, even new transactions can lose their changes to variables: see docs/backups.md
  --json        print one JSON document instead of text
`

type recoverOptions struct {
	adminOptions
	dirs []string
	to   string
}

// recoverDocument is what recover prints with --json.
type recoverDocument struct {
	*survivors.Report
	Risks   []string `json:"risks,omitempty"`
	DataDir string   `json:"data_dir,omitempty"` // set once it is created
	Problem string   `json:"problem,omitempty"`
}

// parse accepts the connection flags too, as the other local commands do.
func (o *recoverOptions) parse(args []string) error {
	f := newAdminFlags("recover", &o.adminOptions)
	f.StringVar(&o.to, "to", "", "")
	f.BoolVar(&o.yes, "yes", false, "")
	f.BoolVar(&o.partial, "partial", false, "")

	for len(args) > 0 {
		if err := f.Parse(args); err != nil {
			return err
		}

		args = f.Args()
		if len(args) > 0 {
			o.dirs = append(o.dirs, args[0])
			args = args[1:]
		}
	}

	return nil
}

func (p program) recoverCluster(ctx context.Context, args []string) int {
	var o recoverOptions
	switch err := o.parse(args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(p.stdout, "siloctl recover %s: %s.\n\n%s%s", recoverArguments, recoverSummary, recoverHelp, exitCodesHelp)
		return exitHealthy
	case err != nil:
		return p.reportUsageError("%v", err)
	case len(o.dirs) == 0:
		return p.reportUsageError("recover takes the data directories of the surviving silos")
	case o.to == "" && o.yes:
		return p.reportUsageError("recover --yes also needs --to, the new data directory")
	}

	var document recoverDocument
	err := p.inspectAndPrepare(ctx, o, &document)
	if err != nil {
		document.Problem = err.Error()
	}
	if o.json {
		err = errors.Join(err, printJSON(p.stdout, document))
	}
	if err != nil {
		fmt.Fprintln(p.stderr, "siloctl:", printable(err.Error()))
		return exitUnhealthy
	}

	return exitHealthy
}

// inspectAndPrepare does the work of recover, and records its results in document.
func (p program) inspectAndPrepare(ctx context.Context, o recoverOptions, document *recoverDocument) error {
	survey, err := survivors.Open(o.dirs)
	if err != nil {
		return err
	}
	defer survey.Close()

	document.Report = &survey.Report
	document.Risks = survey.Risks()

	// With --json, the text is only for a user who is asked to confirm.
	text := p.stdout
	if o.json {
		text = io.Discard
		if o.to != "" && !o.yes {
			text = p.stderr
		}
	}
	printRecoveryReport(text, &survey.Report)

	if o.to == "" {
		fmt.Fprintln(text, "\nNothing was changed. To recover, repeat the command with --to and a new data directory.")
		return nil
	}

	if err := survey.Check(o.to, o.partial); err != nil {
		return err
	}
	if err := p.confirmRecovery(o); err != nil {
		return err
	}
	if err := p.prepareRecovery(ctx, o, survey); err != nil {
		return err
	}

	document.DataDir = o.to
	fmt.Fprintf(text, "\n%s is ready. Start one silo with it as Config.DataDir: it replays the logs, and bootstraps a new cluster. "+
		"Then start the others with empty directories.\n"+
		"Never start a silo with an old directory again, not even a survivor's: a majority of them would revive the old cluster.\n", printable(o.to))

	return nil
}

func (p program) confirmRecovery(o recoverOptions) error {
	switch {
	case o.yes:
		return nil
	case !p.interactive:
		return errors.New("a recovery can lose data, and there is no terminal to ask at: read the report, and add --yes")
	case !p.confirm("\nAccept this, and create a new cluster? The old silos must never run again."):
		return errors.New("nothing was done")
	}

	return nil
}

// prepareRecovery copies the data of the surviving silos into the new directory, and shows the progress.
func (p program) prepareRecovery(ctx context.Context, o recoverOptions, survey *survivors.Survey) error {
	if p.interactive {
		defer fmt.Fprint(p.stderr, clearLine)
	}

	last := time.Now()

	return survey.Prepare(ctx, o.to, o.partial, func(bytes int64) {
		if bytes > 0 && time.Since(last) >= progressInterval {
			last = time.Now()
			p.printProgress(o.to, cluster.Progress{Bytes: bytes})
		}
	})
}

func printRecoveryReport(w io.Writer, r *survivors.Report) {
	fmt.Fprintf(w, "Cluster %s: %d of %d silos survive.\n", printable(r.Cluster), len(r.Survivors), len(r.Survivors)+len(r.Lost))

	silos := newTable("silo", "store", "directory", "last contact with a leader")
	replicas := newTable("directory", "ledger", "term", "index", "position", "last entry", "use")
	for _, s := range r.Survivors {
		silos.AppendRow(table.Row{printable(s.Addr), printable(s.Store), printable(s.Dir), timeText(s.LastContact)})
		for _, replica := range s.Replicas {
			replicas.AppendRow(table.Row{
				printable(s.Dir), replica.Ledger, replica.Term, replica.Index, replica.Position, timeText(replica.Time), replicaStatus(replica),
			})
		}
	}
	for _, s := range r.Lost {
		silos.AppendRow(table.Row{printable(s.Addr), printable(s.Store), "lost", ""})
	}

	render(w, silos)
	render(w, replicas)

	fmt.Fprintln(w, "What a recovery may lose or change:")
	for _, risk := range r.Risks() {
		fmt.Fprintln(w, "  -", printable(risk))
	}
}

func replicaStatus(r survivors.Replica) string {
	switch {
	case r.Chosen:
		return "chosen"
	case r.Problem != "":
		return "unusable: " + printable(r.Problem)
	}

	return "not needed"
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return "unknown"
	}

	return t.Format("2006-01-02T15:04:05.000Z07:00")
}
