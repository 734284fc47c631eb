package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

// This file uses the dashboard's API as its page does.

// editedKey is that of the states which only the dashboard writes.
const editedKey = "edited on the dashboard"

// edits are features whose rounds go through the dashboard of any silo. The dashboard and the grain must both show them.
func (p *processes) edits() []probe.Feature {
	edited := func(name, kind string, read func(context.Context, probe.Use) ([]int64, error)) probe.Feature {
		return probe.Feature{
			Name: name, Want: probe.Both(probe.Each, probe.Each), Single: true,
			Write: func(ctx context.Context, u probe.Use) error { return p.anySilo().edit(ctx, kind, u.Round()) },
			Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
				_, shown, err := p.anySilo().editedRow(ctx, kind)
				seen, errSeen := read(ctx, u)
				return slices.Concat(shown, seen), errors.Join(err, errSeen)
			},
		}
	}

	return []probe.Feature{
		edited("txn.State that is edited on the dashboard", "shop.Account", func(ctx context.Context, u probe.Use) ([]int64, error) {
			return shop.GetAccount(u, editedKey).Rounds(ctx)
		}),
		edited("grains.State that is edited on the dashboard", shop.Moved, func(ctx context.Context, u probe.Use) ([]int64, error) {
			return shop.GetTrunk(u, editedKey).Rounds(ctx)
		}),
	}
}

// rows returns the first page of the states of a kind whose keys have a prefix.
func (m *member) rows(ctx context.Context, kind, prefix string) (string, error) {
	return m.get(ctx, "/live/api/rows?state=rounds&kind="+kind+"&prefix="+url.QueryEscape(prefix))
}

func (m *member) editedRow(ctx context.Context, kind string) (row cluster.Record, rounds []int64, _ error) {
	var page struct{ Rows []cluster.Record }
	text, err := m.rows(ctx, kind, editedKey)
	if err == nil {
		err = json.Unmarshal([]byte(text), &page)
	}

	if err != nil || len(page.Rows) == 0 || page.Rows[0].Value == nil {
		return cluster.Record{Kind: kind, Key: editedKey, State: "rounds", Tag: cluster.Absent}, nil, err
	}

	err = json.Unmarshal(page.Rows[0].Value, &rounds)
	return page.Rows[0], rounds, err
}

// edit adds a round to the row. A second edit from the same reading must be refused.
func (m *member) edit(ctx context.Context, kind string, round int64) error {
	row, rounds, err := m.editedRow(ctx, kind)
	if err != nil || slices.Contains(rounds, round) {
		return err
	}

	put := func(rounds ...int64) error {
		row.Value, _ = json.Marshal(rounds) // numbers
		body, err := json.Marshal(row)
		if err == nil {
			_, err = fetch(ctx, http.MethodPost, m.Monitor+"/live/api/put", string(body))
		}

		return err
	}

	if err := put(append(rounds, round)...); err != nil {
		return err
	}
	if put(-round) == nil {
		return final{errors.New("a stale edit was saved")}
	}

	return nil
}

// dashboardsAgree expects that all silos show the same page of states, and that each has the activity of all.
func (t *trial) dashboardsAgree(ctx context.Context, _ grains.Caller) error {
	var pages []string
	for _, m := range t.silos.up() {
		page, err := m.rows(ctx, shop.Moved, "")
		history, errHistory := m.get(ctx, "/live/api/history")
		err = errors.Join(err, errHistory)
		if err != nil {
			return err
		}
		if _, gaps, _ := strings.Cut(history, `"gaps":`); gaps != "[]}" {
			return fmt.Errorf("the plots of silo %s have the gaps %s", m.Addr, gaps)
		}

		pages = append(pages, page)
	}

	pages = slices.Compact(pages)
	if len(pages) != 1 || !strings.Contains(pages[0], editedKey) {
		return fmt.Errorf("they show %q", pages)
	}

	return nil
}

// logsThePerson makes a request about the person at each silo.
func (t *trial) logsThePerson(ctx context.Context, _ grains.Caller) error {
	for _, m := range t.silos.up() {
		// A request is logged whether it succeeds or not.
		_, _ = fetch(ctx, http.MethodPost, m.Web+"/api/grains/shop.Account/"+url.PathEscape(erasedKey)+"/Rounds", "{}")
	}

	log, err := t.requestsAboutThePerson(ctx)
	if err == nil && strings.Count(log, `"key":"`+erasedKey) < len(t.silos.up()) {
		err = fmt.Errorf("it shows %s", log)
	}

	return err
}

func (t *trial) hasForgottenThePerson(ctx context.Context, _ grains.Caller) error {
	log, err := t.requestsAboutThePerson(ctx)
	if err == nil && log != `{"requests":[],"gaps":[]}` {
		err = fmt.Errorf("it shows %s", log)
	}
	return err
}

func (t *trial) requestsAboutThePerson(ctx context.Context) (string, error) {
	return t.silos.anySilo().get(ctx, "/live/api/requests?search="+url.QueryEscape(erasedKey))
}
