package regions

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Command submits a command about regions to ledger 0, which applies it. It is a plain function, because a silo without global
// variables has no Regions.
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

// AskRegions makes an erasure due in all regions: each must purge deleted data from its storage, and then confirm that it has. A
// region confirms only once it has the earlier writes of this region.
func (s *Regions) AskRegions(ctx context.Context) error {
	return Command(ctx, s.Blocks.Leader, commit.Purge{Ask: true})
}

// ErasureStep is a part of the work for the erasures that are due.
type ErasureStep func(ctx context.Context, due commit.Vector) error

// ConfirmErasures carries out the erasures that are due, and then confirms them. An erasure that arrives in the meantime stays
// due. ConfirmErasures does nothing unless this silo leads ledger 0.
//
// The prepare step may call AskRegions. The confirmation then includes that request, so that no region mistakes the confirmation
// for the end of the erasure.
func (s *Regions) ConfirmErasures(ctx context.Context, prepare, purge ErasureStep) error {
	r := s.Ledger.Region()
	due := r.Erasures() // a version vector of the requests for erasures; Purged is the vector of the completed ones

	// Founded is false in a restored cluster that is not a region yet. Scrubbing means that the log still contains keys or deltas
	// of deleted variables, which a purge would leave behind.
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

	own := slices.DeleteFunc(r.Erasures(), func(serial commit.Serial) bool { return serial.Origin != r.ID.Origin() })
	due = due.With(own...)

	err = purge(ctx, due)
	if err != nil {
		return err
	}

	return Command(ctx, s.Blocks.Leader, commit.Purge{Done: due})
}
