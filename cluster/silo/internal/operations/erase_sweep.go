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

// This file contains the sweep step of an erasure. Besides the application's states, the ledgers contain the silos' own records,
// which may name a key or quote its data: dead letters, cached replies and so on. commit.AllStored lists all types of records,
// and each type that must be swept has a function here. e.Remains describes the data that could not be erased. The later purge
// step rewrites each silo's files.

// sweeps has a function for each type of record that commit.AllStored marks as Swept.
var sweeps = map[string]func(*erasure, context.Context) error{
	commit.TickProgress: func(e *erasure, ctx context.Context) error {
		return reminder.Erase(ctx, e.Backfill.States.Directory, e.grains)
	},
	commit.Answers: func(e *erasure, ctx context.Context) error {
		return idempotency.Erase(ctx, e.Backfill.States.Directory, e.grains)
	},
	commit.BackfillProgress: func(e *erasure, ctx context.Context) error { return e.Backfill.DropStoredFailures(ctx) },
	commit.DeadLetters:      (*erasure).sweepDeadLetters,
	commit.ChosenSlots:      (*erasure).sweepSlots,
	commit.Replies:          (*erasure).sweepReplies,
	commit.Receipts:         (*erasure).sweepReceipts,
}

// sweep removes the grains from the records that silos keep for themselves.
func (e *erasure) sweep(ctx context.Context) error {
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
			return permanentError{fmt.Errorf("this build cannot erase %s", s.Name)}
		}
		if err := sweeps[s.Name](e, ctx); err != nil {
			return fmt.Errorf("%s: %w", s.Name, err)
		}
	}

	return nil
}

// sweepDeadLetters drops the dead letters of the grains' ticks and events. Dead letters of durable calls may be meant for other grains,
// and are dropped only with DropCalls.
func (e *erasure) sweepDeadLetters(ctx context.Context) error {
	calls, deadLetters := e.Letters.Of(e.grains)
	if e.request.DropCalls { // Otherwise they have appeared since the check step, and the purge reports them.
		deadLetters = append(deadLetters, calls...)
	}

	_, err := e.Letters.Drop(ctx, deadLetters)
	e.Deleted += len(deadLetters)
	return err
}

// sweepSlots rekeys the record of the slot that a grain with //grain:place has chosen, by a hash of the grain's name. If the
// record were deleted instead, a lagging silo could serve the grain at the same time as another silo.
func (e *erasure) sweepSlots(ctx context.Context) error {
	for _, id := range e.grains {
		if _, err := e.propose(ctx, 0, commit.Erase{Grain: id}); err != nil {
			return err
		}
	}

	return nil
}

// sweepReplies drops all replies that the ledgers keep for repeated calls, because nobody knows whose data they contain.
func (e *erasure) sweepReplies(ctx context.Context) error {
	for ledger := range 1 + e.Ledgers.Layout.Count {
		if _, err := e.propose(ctx, ledger, commit.Erase{Replies: true}); err != nil {
			return err
		}
	}

	return nil
}

// sweepReceipts removes the reason texts from the receipts of denied changes, because nobody knows whom they name. A receipt is
// the ledger's record of which changes of a device it has applied or refused. Each log entry processes a batch of receipts. Its
// reply, if it has one, tells where the next entry continues.
func (e *erasure) sweepReceipts(ctx context.Context) error {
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

// checkDeclared reports the records of silos that commit.AllStored does not list. This build cannot sweep them. The purge step
// calls it.
func (e *erasure) checkDeclared(replicas []*ledgers.Replica) {
	for _, r := range replicas {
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
