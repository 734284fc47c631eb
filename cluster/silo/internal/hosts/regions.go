package hosts

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/regions"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// CommandRegion submits a command about regions to ledger 0, which applies it.
func (s *Hosts) CommandRegion(ctx context.Context, c commit.Command) error {
	return regions.Command(ctx, s.Leaders.Link, c)
}
