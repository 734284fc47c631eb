package shop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// This file has a map whose records merge by field, and the readers that share a node's copy of it.

// Ticket is a record. The first round at a key sets it, and all rounds update it, so it outlives each event.
type Ticket struct {
	Opened int64 // only its Set writes it
	Rounds []int64
	Last   int64
}

// Tickets has that record under the key 0. Each round also leaves an updated record under its number, and removes the one before.
var Tickets = variable.By[string](variable.Map[int64, Ticket]("tickets", variable.MergeFields))

type ticketRow = flow.Entry[int64, Ticket]

var (
	ticketKey  = query.FieldOf(func(r *ticketRow) *int64 { return &r.Key })
	allTickets = query.Where(ticketKey.Ge(0)).OrderBy(ticketKey.Asc())
)

func writeTickets(ctx context.Context, u probe.Use) error {
	m := Tickets.At(u, u.Key)
	round := u.Round()
	if u.Before() == 0 {
		if err := m.Set(ctx, 0, Ticket{Opened: round}); err != nil {
			return err
		}
	} else if err := m.Remove(ctx, u.Before()); err != nil {
		return err
	}

	return errors.Join(
		m.Update(ctx, 0, func(t *Ticket) { t.Rounds = probe.With(t.Rounds, round) }),
		m.Update(ctx, 0, func(t *Ticket) { t.Last = round }),
		m.Set(ctx, round, Ticket{Opened: round}),
		m.Update(ctx, round, func(t *Ticket) { t.Last = -round }))
}

func wantTickets(rounds []int64) []int64 {
	last := rounds[len(rounds)-1]
	return slices.Concat(rounds[:1], rounds, []int64{last, last, -last})
}

func ticketNumbers(rows []ticketRow) (all []int64) {
	for _, row := range rows {
		all = slices.Concat(all, []int64{row.Value.Opened}, row.Value.Rounds, []int64{row.Value.Last})
	}
	return all
}

func queryTickets(ctx context.Context, p variable.Place, key string) ([]int64, error) {
	page, err := query.At(p, Tickets, key).Page(ctx, allTickets)
	return ticketNumbers(page.Items), err
}

// watchTickets reads one row from each of two live queries that are open together.
func watchTickets(ctx context.Context, u probe.Use) ([]int64, error) {
	var rows []ticketRow
	for _, order := range []query.Order[ticketRow]{ticketKey.Asc(), ticketKey.Desc()} {
		next, stop := iter.Pull2(query.At(u, Tickets, u.Key).Watch(ctx, allTickets.OrderBy(order).Size(1)))
		defer stop()

		page, err, _ := next()
		if err != nil {
			return nil, err
		}

		rows = append(rows, page.Items...)
	}

	return ticketNumbers(rows), nil
}

func queryTicketsByHTTP(ctx context.Context, u probe.Use) ([]int64, error) {
	status, answer, err := u.Post(ctx, "/queries/tickets/"+url.PathEscape(u.Key), "", string(allTickets))
	if err != nil {
		return nil, err
	}

	var page struct{ Items []ticketRow }
	if status != http.StatusOK || json.Unmarshal([]byte(answer), &page) != nil {
		return nil, fmt.Errorf("status %d: %s", status, answer)
	}

	return ticketNumbers(page.Items), nil
}

func records() []probe.Feature {
	const merging = "Map that merges by field"
	return append(surely(probe.Feature{
		Name: merging, Want: wantTickets, Write: writeTickets,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return queryTickets(ctx, u, u.Key) },
	}), probe.Feature{
		Name: "live queries that share a copy", Of: merging, Want: wantTickets, Lags: true, Read: watchTickets,
	}, probe.Feature{
		Name: "query of a silo's shared copy", Of: merging, Want: wantTickets, Lags: true, Single: true, Read: queryTicketsByHTTP,
	}, probe.Feature{
		Name: "merged records on a device", Of: merging, Want: wantTickets, Lags: true, Single: true,
		Read: onPhone(func(ctx context.Context, n *edge.Node, u probe.Use) ([]int64, error) {
			return queryTickets(ctx, n, u.Key)
		}),
	})
}
