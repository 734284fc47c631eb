package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/cluster"
)

// This file implements the three admin commands for linked regions, which program.runAdminCommand runs. It also prints the
// information about regions for the commands status and erase.

// regionAdmin is the part of [cluster.Operator] that these commands need.
type regionAdmin interface {
	RemoveRegion(ctx context.Context, name string) error
	RelinkRegion(ctx context.Context, name string) error
	DropGlobal(ctx context.Context, name string) error
}

const (
	removeRegionHelp = `This region stops replicating with the removed one, and no longer keeps a log for it. Writes that no other region has
fetched remain only in the removed region. Erasures no longer reach it, so destroy its directories and backups. Run
the command in each remaining region, and then rotate the regions' secret: with the old one, the removed region can
impersonate any other. The command relink-region undoes the removal.
`
	relinkRegionHelp = `The region's name is assigned to the first cluster that answers at its address, which may be a new cluster. Both
regions then catch up. Run the command in each region that has removed it.
`
	dropGlobalHelp = `Stop writing to the variable in all regions, and replace its declaration with //grain:dropped in all builds. Then run
this command in one region that had the variable. All its data is deleted in all regions, and its name cannot be used
again. The command is refused while a silo of this region still declares it. A later siloctl erase in each region
purges its data from the disks.
`
)

func removeRegion(ctx context.Context, operator admin, o adminOptions, _ func(cluster.Progress)) (adminResult, error) {
	return adminResult{message: "this region has removed region " + o.argument + ": do the same in all others"},
		operator.(regionAdmin).RemoveRegion(ctx, o.argument)
}

func relinkRegion(ctx context.Context, operator admin, o adminOptions, _ func(cluster.Progress)) (adminResult, error) {
	return adminResult{message: "this region links region " + o.argument + " again: see siloctl status"}, operator.(regionAdmin).RelinkRegion(ctx, o.argument)
}

func dropGlobal(ctx context.Context, operator admin, o adminOptions, _ func(cluster.Progress)) (adminResult, error) {
	return adminResult{message: o.argument + " is dropped: each region deletes its data when it hears of that"},
		operator.(regionAdmin).DropGlobal(ctx, o.argument)
}

func printRegion(w io.Writer, r *cluster.RegionReport) {
	fmt.Fprintf(w, "region %s keeps %.1f of at most %.1f MB for the others\n", printable(r.Name), float64(r.LogBytes)/1e6, float64(r.LogLimit)/1e6)
	t := newTable("from region", "link", "lag", "behind", "ahead", "erasure")
	for _, l := range r.Links {
		erasure := noValue
		switch {
		case l.ErasureUnknown:
			erasure = "unknown"
		case l.ErasureDue:
			erasure = "due"
		}

		row := table.Row{
			printable(l.Region),
			printable(l.State),
			time.Duration(l.Lag * float64(time.Second)).Round(time.Millisecond),
			l.Behind,
			l.Ahead,
			erasure,
		}

		if l.State == "removed" || l.State == "unknown" {
			row = table.Row{printable(l.Region), l.State, noValue, noValue, noValue, erasure}
		}

		t.AppendRow(row)
	}

	render(w, t)
}

func printRegionErasure(w io.Writer, r *cluster.RegionErasure) {
	list := func(text string, names []string) {
		if len(names) > 0 {
			fmt.Fprintf(w, "%s: %s.\n", text, printable(strings.Join(names, ", ")))
		}
	}

	if r.Global {
		list("The global variables are also erased in these regions",
			slices.DeleteFunc(slices.Clone(r.Linked), func(name string) bool { return slices.Contains(r.Unconfirmed, name) }))
		list("These regions have not confirmed, and siloctl status shows when they have", r.Unconfirmed)
	}

	list("Grains and variables that are not global were NOT touched in other regions. Erase those in each", r.Linked)
	list("Removed regions were not reached. Destroy their directories and backups", r.Removed)
}
