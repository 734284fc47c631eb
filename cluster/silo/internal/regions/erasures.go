package regions

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Command has ledger 0 apply a command for regions. It needs no Regions, which a silo without global variables lacks.
func Command(ctx context.Context, leader *link.Leader, c commit.Command) error {
	ctx, cancel := context.WithTimeout(ctx, link.DefaultTimeout)
	defer cancel()

	reply, err := leader.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(c)})
	if err != nil {
		return err
	}

	results, err := commit.DecodeResults(reply.Result)
	if err == nil && results[0].Code != commit.Done {
		err = errors.New(results[0].Reason)
	}

	return err
}

// AskRegions makes an erasure due in all regions. Each confirms it only when it has the earlier writes of this one.
func (s *Regions) AskRegions(ctx context.Context) error {
	return Command(ctx, s.Blocks.Leader, commit.Purge{Ask: true})
}

// ErasureStep is a part of the work for the erasures that are due.
type ErasureStep func(ctx context.Context, due commit.Vector) error

// ConfirmErasures carries out the erasures that are due, and then confirms those. One that arrives meanwhile stays due. It does
// nothing unless this silo leads.
//
// The step prepare may call AskRegions. The confirmation includes that request, so that no region takes it for the last word.
func (s *Regions) ConfirmErasures(ctx context.Context, prepare, purge ErasureStep) error {
	r := s.Ledger.Region()
	due := r.Erasures()

	// Founded is false in a restored cluster that is no region yet. A purge during scrubbing would leave deleted deltas
	// behind.
	if !s.Log.IsLeader() || !r.Founded || r.Scrubbing() || r.Purged.Covers(due) {
		return nil
	}

	err := prepare(ctx, due)
	if err == nil {
		_, err = s.CatchUp(ctx)
	}
	if err != nil {
		return err
	}

	r = s.Ledger.Region()
	if r.Scrubbing() {
		return nil
	}

	own := slices.DeleteFunc(r.Erasures(), func(one commit.Serial) bool { return one.Origin != r.ID.Origin() })
	due = due.With(own...)

	err = purge(ctx, due)
	if err != nil {
		return err
	}

	return Command(ctx, s.Blocks.Leader, commit.Purge{Done: due})
}
