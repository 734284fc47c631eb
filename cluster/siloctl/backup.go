package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
)

// This file implements the commands backup, verify and restore. backup is an admin command (admin.go). The other two read only
// local files, and print their result in the same way as an admin command. Package cluster does the work.

const backupHelp = `A backup is a point-in-time copy of the transactional state of all grains, all variables, every grains.State
(unless Config.States stores it elsewhere), reminders, and pending durable calls. It includes the events and states
in the silos' embedded NATS servers. Each transaction is included either completely or not at all. A backup does not
include data on external servers, data that grains keep only in memory, or the cluster's membership.

It includes the files of all file stores, even those in a bucket. If the contents of some files are lost, the
command saves everything else, lists those files, and exits with 1, or with 0 if --partial is given.

The cluster keeps serving during a backup, which pauses transactions for a few milliseconds. All silos must be up,
unless --partial is given. DIR contains all of the cluster's data: protect it like the silos' data directories.

With --base, the backup is incremental. Reading it requires the whole chain of its base backups. Keep them all, and
move them only together.

Check a backup with siloctl verify, and restore it with siloctl restore.
`

const restoreHelp = `DIR is a backup, and DATADIR is a new directory. After the restore, start the new cluster:

  1. Start one silo with DATADIR as its Config.DataDir. It bootstraps a cluster with a new id.
  2. Start the other silos with empty directories, and with a Config.Join that names the first one.
     Do not restore the backup for them as well, or they will refuse to start.
  3. Restart the clients, or make them reconnect.

The silos must host the grains and variables of the old cluster, and must not run an older build. The old cluster
may keep running, because silos of different clusters reject each other. This command does not change DIR, and does
not contact any silo.
`

const verifyHelp = `Reads all files of the backup in DIR, verifies their checksums, and prints the backup's cluster, ledger position
and time. For an incremental backup, it also reads the base backups. This command does not contact any silo.
`

// backupTimeout is how long a backup may take by default.
const backupTimeout = 24 * time.Hour

// progressInterval is how often a long command prints its progress.
const progressInterval = time.Second

func backUp(ctx context.Context, operator admin, o adminOptions, onProgress func(cluster.Progress)) (adminResult, error) {
	last := time.Now()
	b, err := operator.Backup(ctx, o.argument, cluster.BackupOptions{Partial: o.partial, Base: o.base, Progress: func(bytes int64) {
		if time.Since(last) >= progressInterval {
			last = time.Now()
			onProgress(cluster.Progress{Bytes: bytes})
		}
	}})
	if err != nil {
		return adminResult{}, err
	}

	note := ". It does not hold the events of streams, nor what Config.States keeps"
	if b.HasStreams() {
		note = ". It holds what the silos' own NATS servers keep, and nothing of other servers"
	}

	return adminResult{cluster: b.Cluster, message: o.argument + " has " + describeBackup(b) + note}, nil
}

// describeBackup returns the clause that describes a backup in the output of all three commands.
func describeBackup(b *cluster.Backup) string {
	size := b.Streams.Size
	for _, f := range b.Files {
		size += f.Size
	}

	text := fmt.Sprintf("a backup of cluster %s at position %d of its ledger, taken %s, %s",
		b.Cluster, b.Position, b.Taken.Format(time.RFC3339), sizeText(size))
	if b.Incremental() {
		size = 0
		for _, f := range b.Changes {
			size += f.Size
		}
		text += fmt.Sprintf("; stored as %s of changes to its base %s", sizeText(size), b.Base.Dir)
	}

	switch s := b.Stored; {
	case s == nil:
	case s.LeftOut:
		text += "; without the bytes of files"
	default:
		text += fmt.Sprintf("; and %s of %s, of which %s are not in any base backup", pluralize(int(s.Count), "file"), sizeText(s.Bytes), sizeText(s.New))
		if len(s.Lost) > 0 {
			text += fmt.Sprintf("; without %s whose bytes were lost", pluralize(len(s.Lost), "file"))
		}
	}

	for _, addr := range b.Missing {
		text += fmt.Sprintf("; without what the dead silo %s alone had", addr)
	}

	return text
}

// localCommand is a command that does not contact any silo.
type localCommand struct {
	name, argument, summary, help string
	argCount                      int
	run                           func(args []string) (adminResult, error)
}

var localCommands = []localCommand{
	{"verify", "DIR", "check the integrity of a backup, and describe it", verifyHelp, 1, func(args []string) (adminResult, error) {
		b, err := cluster.VerifyBackup(args[0])
		if err != nil {
			return adminResult{}, err
		}
		return adminResult{cluster: b.Cluster, message: args[0] + " is intact: " + describeBackup(b)}, nil
	}},
	{"restore", "DIR DATADIR", "create the data directory of a new cluster's first silo from a backup",
		restoreHelp, 2, func(args []string) (adminResult, error) {
			b, err := cluster.RestoreBackup(args[0], args[1])
			if err != nil {
				return adminResult{}, err
			}

			return adminResult{
				cluster: b.Cluster,
				message: fmt.Sprintf("%s is made from %s. Start one silo with it as Config.DataDir: it bootstraps a new cluster. "+
					"Then start the others with empty directories", args[1], describeBackup(b)),
			}, nil
		}},
}

// runLocalCommand runs a command that does not contact any silo. It accepts the connection flags anyway, so that one alias or
// script that passes the certificates works for all commands.
func (p program) runLocalCommand(c localCommand, args []string) int {
	var o adminOptions
	f := newAdminFlags(c.name, &o)
	var positional []string
	for len(args) > 0 {
		switch err := f.Parse(args); {
		case errors.Is(err, flag.ErrHelp):
			fmt.Fprintf(p.stdout, "siloctl %s %s: %s.\n\n%s%s", c.name, c.argument, c.summary, c.help, exitCodesHelp)
			return exitHealthy
		case err != nil:
			return p.reportUsageError("%v", err)
		}

		args = f.Args()
		if len(args) > 0 {
			positional = append(positional, args[0])
			args = args[1:]
		}
	}

	if len(positional) != c.argCount {
		return p.reportUsageError("%s takes %s, and was given %s", c.name, c.argument, pluralize(len(positional), "argument"))
	}

	o.argument = positional[0]
	result, err := c.run(positional)
	return p.reportResult(adminCommand{name: c.name}, o, result, nil, err)
}

// sizeText formats a size. Small sizes are shown in bytes, so that a small backup never looks empty.
func sizeText(bytes int64) string {
	if bytes < 100_000 {
		return fmt.Sprintf("%d bytes", bytes)
	}
	return fmt.Sprintf("%.1f MB", float64(bytes)/1e6)
}
