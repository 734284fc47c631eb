package hosts

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/regions"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// CommandRegion has ledger 0 apply a command for regions.
func (s *Hosts) CommandRegion(ctx context.Context, c commit.Command) error {
	return regions.Command(ctx, s.Leaders.Link, c)
}
