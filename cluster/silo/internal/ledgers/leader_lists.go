package ledgers

import (
	"context"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/reminder"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Each ledger keeps some states in sorted lists, so that they can be read in pages without a scan. Lister determines which state
// is on which list: for a key, it returns the function that computes the list entries from the state's value, or nil. A list
// entry (commit.Mark) has the name of a list, a sort key within it, and a short summary that is returned with it.
// The rest of this file reads a page from the leaders of all ledgers, and answers such a request on a leader. A page also has the
// names and lengths of all lists.

// Lister lists reminders, the copies of indexed states (copies.go), and saga runs. It does not depend on the application's build.
// Increment its version when it computes different list entries for any state. The stored views of package indexes are then rebuilt too.
var Lister = commit.Lister{Version: "6", Of: func(k commit.StateKey) func([]byte) []commit.Mark {
	switch {
	case k.State == wire.ReminderState:
		return reminder.Marks
	case k.State == records.RunState && strings.HasPrefix(k.Grain.Kind(), txn.SagaPrefix):
		return listEntriesOfRun
	case commit.IsCopy(k.State):
		return listEntriesOfCopy
	}

	return nil
}}

func listEntriesOfRun(record []byte) []commit.Mark {
	if list, order, summary := txn.ListOfRun(record); list != "" {
		return []commit.Mark{{List: list, Order: order, Brief: summary}}
	}
	return nil
}

// List returns a page of the wanted lists of a txn.State, and their total length. Each ledger's part is a consistent snapshot.
func (s *Leaders) List(ctx context.Context, q commit.ListQuery, wanted func(list string) bool) (page commit.ListPage, total int, _ error) {
	parts := make([]commit.ListPage, max(s.Ledgers.Layout.Count, 1))
	group, ctx := errgroup.WithContext(ctx)
	for i := range parts {
		group.Go(func() (err error) {
			// The states are in ledgers 1 and up, or in ledger 0 if that is the only ledger.
			parts[i], err = s.listWanted(ctx, min(i+1, s.Ledgers.Layout.Count), q, wanted)
			return err
		})
	}

	if err := group.Wait(); err != nil {
		return page, 0, err
	}

	for _, part := range parts {
		page.Merge(part, q.Size)
		for _, l := range part.Lengths {
			if wanted(l.List) {
				total += int(l.Length)
			}
		}
	}

	return page, total, nil
}

// listWanted returns one ledger's page of the wanted lists. Only the reply reveals which lists exist. So listWanted asks again
// until its query has named every wanted list.
func (s *Leaders) listWanted(ctx context.Context, ledger int, q commit.ListQuery, wanted func(string) bool) (commit.ListPage, error) {
	named := map[string]bool{}
	for q.Lists = nil; ; {
		page, err := s.listAt(ctx, ledger, q)
		before := len(q.Lists)

		for _, l := range page.Lengths {
			if !named[l.List] && wanted(l.List) {
				q.Lists = append(q.Lists, l.List)
				named[l.List] = true
			}
		}

		if err != nil || len(q.Lists) == before || q.Size == 0 {
			return page, err
		}
	}
}

// listAt reads a page of one ledger: ledger 0 from this silo's replica, and any other at its leader.
func (s *Leaders) listAt(ctx context.Context, ledger int, q commit.ListQuery) (commit.ListPage, error) {
	if ledger == 0 {
		return s.Ledgers.Ledger.List(q)
	}

	reply, err := s.askLedger(ctx, ledger, &link.LeaderRequest{Op: link.OpList, Entry: q.Append(nil)})
	if err != nil {
		return commit.ListPage{}, err
	}

	return commit.DecodeListPage(reply.Result)
}

// list answers link.OpList on the leader.
func (s *Leaders) list(r *Replica, request []byte) *link.LeaderReply {
	q, err := commit.DecodeListQuery(request)
	if err != nil {
		return &link.LeaderReply{Status: link.LeaderDenied, Detail: err.Error()}
	}

	r.feeds.dropIdle(field{q.Kind, q.State}) // an index polled this feed until all silos supported lists
	page, err := r.Ledger.List(q)
	if err != nil {
		return &link.LeaderReply{Status: link.LeaderRefused, Detail: err.Error()}
	}

	page.Fit(s.MaxMessage / 2)
	encoded := page.Append(nil)
	if len(encoded) > s.MaxMessage {
		return &link.LeaderReply{Status: link.LeaderTooLarge, Detail: fmt.Sprintf(
			"a page of the %d lists of %s has %d bytes: raise Config.MaxMessage", len(page.Lengths), q.Kind, len(encoded))}
	}

	return &link.LeaderReply{Status: link.LeaderOK, Result: encoded}
}
