package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/cluster"
)

const eraseHelp = `Deletes the states, journals, reminders and dead letters of grains, and finished runs of sagas. Each silo then
rewrites the logs, snapshots and tables that contained them. First stop whatever calls these grains, and then pass
all keys of one person in one command, up to 256. The silos log the command with your name, but without the keys.

It also deletes variables in families. Their keys can never be used again, so check the spelling.
Given a file store and a key, it deletes that file, and all earlier contents of that key.
Given a stream and a key, it deletes the events of that key. List streams before the grains that subscribe to them.

Global variables are erased in all linked regions. The grains and other variables of those regions are not touched.

It refuses to erase a grain whose durable calls are pending or are dead letters, because others may depend on them.

The exit code is 0 only if all silos have finished. Otherwise the command says what remains, and you can repeat it.

` + notErased + "\n"

const notErased = "Not erased: devices that stay offline, the keys and events of streams in the files of NATS, copies in other grains, " +
	"older backups and exports, files that a bucket's soft delete retains, and directories of removed silos."

func eraseFlags(f *flag.FlagSet, o *dataOptions) {
	f.BoolVar(&o.yes, "yes", false, "confirm that this cannot be undone")
	f.BoolVar(&o.dropCalls, "drop-calls", false, "discard durable calls that are pending or are dead letters, so that they never run")
	f.DurationVar(&o.wait, "wait", time.Minute, "how long to wait for other regions to confirm, as a `duration`")
}

// erase is the command erase, a dataCommand. cluster.Data.Erase does the work. The command prints what was deleted and what
// remains, also after an error.
func erase(ctx context.Context, r *dataInvocation) error {
	switch {
	case len(r.args)%2 != 0:
		return usageError("erase takes a kind before each key")
	case !r.yes:
		return usageError("erase cannot be undone: look at the keys with siloctl get, and add --yes")
	}

	var keys []cluster.EraseKey
	for pair := range slices.Chunk(r.args, 2) {
		keys = append(keys, cluster.EraseKey{Kind: pair[0], Key: pair[1]})
	}

	d, err := r.open(ctx)
	if err != nil {
		return err
	}

	result, err := d.Erase(ctx, keys, cluster.EraseOptions{
		DropCalls: r.dropCalls,
		Wait:      max(r.wait, time.Nanosecond),
		Progress:  func(step string) { r.showProgress("%s", printable(step)) },
	})

	for _, remainder := range result.Remains {
		fmt.Fprintln(r.stderr, "siloctl:", printable(remainder))
	}

	if errors.Is(err, cluster.ErrNotErased) {
		err = cluster.ErrNotErased
	}

	if r.json {
		return cmp.Or(err, printJSON(r.stdout, result))
	}

	if len(result.Deleted) > 0 {
		t := newTable("kind", "key", "deleted records")
		for i, n := range result.Deleted {
			t.AppendRow(table.Row{printable(keys[i].Kind), printable(keys[i].Key), n})
		}
		render(r.stdout, t)
	}

	if result.Letters > 0 {
		fmt.Fprintln(r.stdout, "Dead letters dropped:", result.Letters)
	}

	if result.Erased {
		fmt.Fprintf(r.stdout, "Erased from the logs, snapshots and tables of %s.\n%s\n", printable(strings.Join(result.Silos, ", ")), notErased)
	} else if len(result.Silos) > 0 {
		fmt.Fprintf(r.stdout, "These silos have replaced the files of their ledgers and variables: %s.\n", printable(strings.Join(result.Silos, ", ")))
	}

	if result.Regions != nil {
		printRegionErasure(r.stdout, result.Regions)
	}

	return err
}
