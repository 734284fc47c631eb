package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// changeRegion removes another region, undoes such a removal, or drops a global variable.
func (s *Admin) changeRegion(ctx context.Context, from actor.Peer, o records.RegionOrder) error {
	if err := s.Hosts.Leaders.CatchUp(ctx); err != nil {
		return err
	}

	r := s.Ledgers.Ledger.Region()
	var c commit.Command
	switch {
	case s.Hosts.Regions == nil || r.ID.Cluster == "":
		return permanentError{errors.New("the cluster is not a region. Its silos need Config.Region, and must have had a global variable")}
	case !r.Founded: // the ledger comes from a backup, and has not bootstrapped its own identity as a region yet
		return errors.New("the restored cluster is not a region yet")
	case o.Op == records.RemoveRegion || o.Op == records.RelinkRegion:
		if r.Other(o.Name) == nil {
			return permanentError{fmt.Errorf("region %q knows no other region of that name. The command siloctl status lists them", r.ID.Name)}
		}
		c = commit.SetOther{Name: o.Name, Removed: o.Op == records.RemoveRegion}
	case o.Op != records.DropGlobal:
		return permanentError{errors.New("the silo is older than this command: upgrade it")}
	case !r.IsGlobal(o.Name):
		return permanentError{errors.New("this region has had no global variable of that name. Check the spelling, or drop it in a region that has had it")}
	case !r.IsDropped(o.Name) && s.Hosts.Policy.Builds.Anywhere(o.Name):
		return permanentError{errors.New("the build of a silo still declares it. Remove it from the builds of all regions first")}
	default:
		c = commit.SetRegion{Cluster: r.ID.Cluster, Drop: []string{o.Name}}
	}

	s.Self.Log.InfoContext(sparse.Always(ctx), "an administrator changes the region",
		"order", string(o.Op), "name", o.Name, "from", from.Addr, "principal", from.Principal)
	return s.Hosts.CommandRegion(ctx, c)
}
