package operations

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/idempotency"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/reminder"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the step sweep of an erasure. Beside the application's states, the ledgers have records of the silos that
// may name a key or quote its data: dead letters, kept replies and so on. commit.AllStored lists all sorts of records, and
// each that must be swept has a function here.

// sweeps has a step for each name that commit.AllStored calls Swept.
var sweeps = map[string]func(*erasing, context.Context) error{
	commit.TickProgress: func(e *erasing, ctx context.Context) error {
		return reminder.Erase(ctx, e.Backfill.States.Directory, e.grains)
	},
	commit.Answers: func(e *erasing, ctx context.Context) error {
		return idempotency.Erase(ctx, e.Backfill.States.Directory, e.grains)
	},
	commit.BackfillProgress: func(e *erasing, ctx context.Context) error { return e.Backfill.DropStoredFailures(ctx) },
	commit.DeadLetters:      (*erasing).sweepLetters,
	commit.ChosenSlots:      (*erasing).sweepSlots,
	commit.Replies:          (*erasing).sweepReplies,
	commit.Receipts:         (*erasing).sweepReceipts,
}

// sweep removes the grains from what silos keep for themselves.
func (e *erasing) sweep(ctx context.Context) error {
	if err := e.Backfill.States.CatchUp(ctx); err != nil {
		return err
	}

	done := map[string]bool{}
	for _, s := range commit.AllStored {
		if s.Erasure != commit.Swept || done[s.Name] {
			continue
		}

		done[s.Name] = true
		if sweeps[s.Name] == nil {
			return refusal{fmt.Errorf("this build cannot erase %s", s.Name)}
		}
		if err := sweeps[s.Name](e, ctx); err != nil {
			return fmt.Errorf("%s: %w", s.Name, err)
		}
	}

	return nil
}

// sweepLetters drops the dead letters of the grains' ticks and events. Those of durable calls may be owed to others, and go
// only with DropCalls.
func (e *erasing) sweepLetters(ctx context.Context) error {
	calls, letters := e.Letters.Of(e.grains)
	if e.order.DropCalls { // otherwise they are new, and the purge reports them
		letters = append(letters, calls...)
	}

	_, err := e.Letters.Drop(ctx, letters)
	e.Deleted += len(letters)
	return err
}

// sweepSlots moves the record of the slot that was chosen for each grain under a hash of its name. If the record were
// deleted, a silo that is behind could serve the grain beside another.
func (e *erasing) sweepSlots(ctx context.Context) error {
	for _, id := range e.grains {
		if _, err := e.propose(ctx, 0, commit.Erase{Grain: id}); err != nil {
			return err
		}
	}

	return nil
}

// sweepReplies drops all replies that the ledgers keep for repeated calls, because nobody knows whose data they have.
func (e *erasing) sweepReplies(ctx context.Context) error {
	for ledger := range 1 + e.Ledgers.Layout.Count {
		if _, err := e.propose(ctx, ledger, commit.Erase{Replies: true}); err != nil {
			return err
		}
	}

	return nil
}

// sweepReceipts takes the texts out of the receipts of denied changes, because nobody knows whom they name. One entry does
// some receipts. Its reply, if it has one, says where the next goes on.
func (e *erasing) sweepReceipts(ctx context.Context) error {
	if e.Membership.Format() < commit.ReasonsFormat {
		e.Remains = append(e.Remains, "the reasons of changes that were denied may name the person: finish the upgrade, and erase again")
		return nil
	}

	for from, more := "", true; more; {
		reply, err := e.Hosts.Leaders.Link.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commit.Erase{Reasons: true, From: from})})
		if err != nil {
			return err
		}

		results, err := commit.DecodeResults(reply.Result)
		if err != nil {
			return err
		}

		from = string(results[0].Reply)
		more = results[0].HasReply
	}

	return nil
}

// checkDeclared reports the records of silos that commit.AllStored does not list. This build cannot sweep those. The step
// purge calls it.
func (e *erasing) checkDeclared(all []*ledgers.Replica) {
	for _, r := range all {
		r.Ledger.Records(func(w commit.Write) {
			if kind := w.Key.Grain.Kind(); !commit.IsDeclared(w.Key, !ledgers.IsOwnKind(e.Hosts.Kinds, kind)) {
				text := fmt.Sprintf("the ledger has records of %.100s, which this build does not know: erase again with the build that wrote them", kind)
				if !slices.Contains(e.Remains, text) {
					e.Remains = append(e.Remains, text)
				}
			}
		})
	}
}
