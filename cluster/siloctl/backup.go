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

const backupHelp = `A backup holds the transactional state of all grains, all variables, what grains save in a grains.State (unless
Config.States keeps it elsewhere), reminders, and durable calls that wait, as they are at one moment. So it does
with the events and states in the silos' own NATS servers. Each atomic block is in it whole or not at all. It does
not hold what other servers keep, what grains keep only in memory, nor which silos there are.
It does hold the files of all stores, also those in a bucket. If the bytes of some are lost, the command saves
everything else, names them, and exits with 1, or with 0 if --partial is given.
The cluster goes on meanwhile; atomic blocks wait for some milliseconds. All silos must be up, unless --partial is
given. DIR holds all data of the cluster: protect it like the silos' data directories.

With --base the backup is incremental. It needs its base, and the bases of that, whenever it is read. Keep them, and
move them only together.

Check a backup with siloctl verify, and restore it with siloctl restore.
`

const restoreHelp = `DIR is a backup. DATADIR is a new directory. Then start the new cluster:

  1. Start one silo with DATADIR as its Config.DataDir. It founds a cluster with a new id.
  2. Start the others with empty directories, and a Config.Join that names the first. They join it.
     Do not restore the backup for them too: such silos refuse to start.
  3. Start clients again, or have them connect anew.

The silos must host the grains and variables of the old cluster, and their build must not be older. The old cluster
may go on, because silos of the two refuse each other. DIR is not changed. This command asks no silo.
`

const verifyHelp = `Reads all files of the backup in DIR, compares them with their checksums, and prints the cluster, the position and
the time of the backup. It reads the bases of an incremental backup too. This command asks no silo.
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
	text := fmt.Sprintf("a backup of cluster %s at position %d of its ledger, taken %s, %s", b.Cluster, b.Position, b.Taken.Format(time.RFC3339), sizeText(size))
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
	{"verify", "DIR", "read a whole backup, and describe it", verifyHelp, 1, func(args []string) (orderResult, error) {
		b, err := cluster.VerifyBackup(args[0])
		if err != nil {
			return orderResult{}, err
		}
		return orderResult{cluster: b.Cluster, message: args[0] + " is whole: " + described(b)}, nil
	}},
	{"restore", "DIR DATADIR", "make the data directory of a new cluster's first silo from a backup", restoreHelp, 2, func(args []string) (orderResult, error) {
		b, err := cluster.RestoreBackup(args[0], args[1])
		if err != nil {
			return orderResult{}, err
		}
		return orderResult{cluster: b.Cluster, message: fmt.Sprintf("%s is made from %s. Start one silo with it as Config.DataDir: it founds a new cluster. Then start the others with empty directories", args[1], described(b))}, nil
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
		if args = f.Args(); len(args) > 0 {
			names, args = append(names, args[0]), args[1:]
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
