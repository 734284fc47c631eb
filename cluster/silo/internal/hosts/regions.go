package hosts

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// CommandRegion has ledger 0 apply a command for regions.
func (s *Hosts) CommandRegion(ctx context.Context, c commit.Command) error {
	ctx, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
	defer cancel()

	reply, err := s.Leaders.Link.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(c)})
	if err != nil {
		return err
	}

	results, err := commit.DecodeResults(reply.Result)
	if err == nil && results[0].Code != commit.Done {
		err = errors.New(results[0].Reason)
	}

	return err
}
