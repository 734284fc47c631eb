package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
)

// This file has the commands backup, verify and restore. backup is an order (orders.go). The other two read only local
// files, and print their result as an order does. Package cluster does the work.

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

// progressEvery is how often a long command prints its progress.
const progressEvery = time.Second

func backUp(ctx context.Context, to admin, o orderOptions, tell func(cluster.Progress)) (orderResult, error) {
	last := time.Now()
	b, err := to.Backup(ctx, o.argument, cluster.BackupOptions{Partial: o.partial, Base: o.base, Progress: func(bytes int64) {
		if time.Since(last) >= progressEvery {
			last = time.Now()
			tell(cluster.Progress{Bytes: bytes})
		}
	}})
	if err != nil {
		return orderResult{}, err
	}

	rest := ". It does not hold the events of streams, nor what Config.States keeps"
	if b.HasStreams() {
		rest = ". It holds what the silos' own NATS servers keep, and nothing of other servers"
	}

	return orderResult{cluster: b.Cluster, message: o.argument + " has " + described(b) + rest}, nil
}

// described returns the clause that describes a backup in the output of all three commands.
func described(b *cluster.Backup) string {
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
		text += fmt.Sprintf("; and %s of %s, of which %s are in no base", counted(int(s.Count), "file"), sizeText(s.Bytes), sizeText(s.New))
		if len(s.Lost) > 0 {
			text += fmt.Sprintf("; without %s whose bytes were lost", counted(len(s.Lost), "file"))
		}
	}

	for _, addr := range b.Missing {
		text += fmt.Sprintf("; without what the dead silo %s alone had", addr)
	}

	return text
}

// localCommand is a command that asks no silo.
type localCommand struct {
	name, argument, about, more string
	arguments                   int
	run                         func(args []string) (orderResult, error)
}

var localCommands = []localCommand{
	{"verify", "DIR", "check the integrity of a backup, and describe it", verifyHelp, 1, func(args []string) (orderResult, error) {
		b, err := cluster.VerifyBackup(args[0])
		if err != nil {
			return orderResult{}, err
		}
		return orderResult{cluster: b.Cluster, message: args[0] + " is whole: " + described(b)}, nil
	}},
	{"restore", "DIR DATADIR", "create the data directory of a new cluster's first silo from a backup",
		restoreHelp, 2, func(args []string) (orderResult, error) {
			b, err := cluster.RestoreBackup(args[0], args[1])
			if err != nil {
				return orderResult{}, err
			}

			return orderResult{
				cluster: b.Cluster,
				message: fmt.Sprintf("%s is made from %s. Start one silo with it as Config.DataDir: it founds a new cluster. "+
					"Then start the others with empty directories", args[1], described(b)),
			}, nil
		}},
}

// local runs a command that asks no silo. It accepts the flags of those that do, so that one alias or script with the
// certificates serves for all.
func (p program) local(c localCommand, args []string) int {
	var o orderOptions
	f := newOrderFlags(c.name, &o)
	var names []string
	for len(args) > 0 {
		switch err := f.Parse(args); {
		case errors.Is(err, flag.ErrHelp):
			fmt.Fprintf(p.stdout, "siloctl %s %s: %s.\n\n%s%s", c.name, c.argument, c.about, c.more, exitCodesHelp)
			return exitHealthy
		case err != nil:
			return p.misused("%v", err)
		}

		args = f.Args()
		if len(args) > 0 {
			names = append(names, args[0])
			args = args[1:]
		}
	}

	if len(names) != c.arguments {
		return p.misused("%s takes %s, and was given %s", c.name, c.argument, counted(len(names), "argument"))
	}

	o.argument = names[0]
	result, err := c.run(names)
	return p.reportOrder(order{name: c.name}, o, result, nil, err)
}

// sizeText never shows a small backup as empty.
func sizeText(bytes int64) string {
	if bytes < 100_000 {
		return fmt.Sprintf("%d bytes", bytes)
	}
	return fmt.Sprintf("%.1f MB", float64(bytes)/1e6)
}
