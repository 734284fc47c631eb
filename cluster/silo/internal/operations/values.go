package operations

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// This file shows stored values on the dashboard (package live). It uses the same records.Reader as siloctl, and asks this silo
// first.

// Values implements live.Values. It returns the Admin of the silo's current incarnation.
type Values func() (*Admin, error)

// A reply has at most maxShown keys or records. No further record is added once it has maxShownBytes.
const maxShown, maxShownBytes = 100, 1 << 20

func (v Values) reader() (records.Reader, error) {
	s, err := v()
	if err != nil {
		return records.Reader{}, err
	}
	return s.Reader()
}

// Reader returns a reader of the kinds that the cluster has now.
func (s *Admin) Reader() (records.Reader, error) {
	known, err := builds.Read(s.Ledgers.Ledger.Get)
	return records.Reader{Catalog: records.NewCatalog(known), Ledgers: s.Ledgers.Layout.Count, Ask: s.askSilos}, err
}

// CatalogWithConstants returns the kinds that the cluster has now. Stored schemas lack the named constants of types, so this
// build's schemas replace the stored schemas with the same id.
func (s *Admin) CatalogWithConstants() (*records.Catalog, error) {
	known, err := builds.Read(s.Ledgers.Ledger.Get)
	if err != nil {
		return nil, err
	}

	for _, kind := range s.Hosts.Kinds {
		own, isDescribed := schema.Of(kind)
		if _, isStored := known.Schemas[own.ID()]; isDescribed && isStored {
			known.Schemas[own.ID()] = own
		}
	}

	return records.NewCatalog(known), nil
}

// Kinds implements live.Values.
func (v Values) Kinds(context.Context) ([]live.Kind, error) {
	r, err := v.reader()
	if err != nil {
		return nil, err
	}

	all := []live.Kind{}
	for _, k := range r.Catalog.Kinds() {
		all = append(all, live.Kind{Name: k.Schema.Name, Is: string(k.Schema.Is)})
	}

	return all, nil
}

// Keys implements live.Values.
func (v Values) Keys(ctx context.Context, kind, prefix, from string) (live.KeyPage, error) {
	r, err := v.reader()
	if err != nil {
		return live.KeyPage{}, err
	}

	keys, next, err := r.Keys(ctx, kind, prefix, from, maxShown)
	page := live.KeyPage{Keys: []string{}, Next: url.QueryEscape(next)}
	for _, key := range keys {
		page.Keys = append(page.Keys, url.QueryEscape(key))
	}

	return page, asBadQuery(err)
}

// Records implements live.Values.
func (v Values) Records(ctx context.Context, kind, key string, skip int) (live.RecordPage, error) {
	page := live.RecordPage{Records: []json.RawMessage{}}
	bytesLeft := maxShownBytes
	r, err := v.reader()
	if err != nil {
		return page, err
	}

	for record, err := range r.Get(ctx, kind, key) {
		page.More = len(page.Records) == maxShown || bytesLeft <= 0
		if page.More || err != nil {
			return page, asBadQuery(err)
		}

		skip--
		if skip >= 0 {
			continue
		}

		text, err := record.MarshalJSON()
		if err != nil {
			return page, err
		}

		page.Records = append(page.Records, text)
		bytesLeft = bytesLeft - len(text)
	}

	return page, nil
}

var errUnanswered = errors.New("no silo can answer: see whether a majority is up")

// asBadQuery wraps the errors that the same query would always get in a live.BadQuery.
func asBadQuery(err error) error {
	if err == nil || errors.Is(err, errUnanswered) {
		return err
	}
	return live.BadQuery{Cause: err}
}

// askSilos is a records.Ask that tries this silo, and then each of the others. If this silo names the silo that has the grain,
// that silo is asked next. A permanent error (Refusal in a reply) ends the search, because each silo would return it.
func (s *Admin) askSilos(ctx context.Context, _, _, _ string, r records.Request) (records.Reply, error) {
	reply, err := s.answerRecords(ctx, actor.Peer{}, r)
	if err == nil || failure(err).Refusal != "" {
		return reply, err
	}

	reasons, holder := []string{s.Self.Addr + ": " + err.Error()}, failure(err).Elsewhere
	others := s.Self.Views.Current().Living()
	if m, ok := s.Self.Views.Current().At(holder); ok {
		others = append([]view.Member{m}, others...)
	}

	for _, m := range others {
		if m.ID == s.Self.ID {
			continue
		}

		reply, err := s.AskSilo(ctx, m.ID, r)
		switch {
		case err != nil:
			reply.Detail = err.Error()
		case reply.Status == link.AdminOK:
			return reply, nil
		case reply.Refusal != "":
			return reply, errors.New(reply.Refusal)
		}

		reasons = append(reasons, m.Addr+": "+reply.Detail)
	}

	return reply, fmt.Errorf("%w (%s)", errUnanswered, strings.Join(reasons, "; "))
}

// AskSilo sends a request to one silo, which may be this one. Only the status of the reply shows that another silo has refused it.
func (s *Admin) AskSilo(ctx context.Context, id view.SiloID, r records.Request) (reply records.Reply, err error) {
	if id == s.Self.ID {
		reply, err = s.answerRecords(ctx, actor.Peer{}, r)
		reply.Status = link.AdminOK
		return reply, err
	}

	request, err := json.Marshal(r)
	if err != nil {
		return reply, err
	}

	b, err := s.Self.Peers.With(link.ServiceRecords).Request(ctx, id, request)
	if err == nil {
		err = json.Unmarshal(b, &reply)
	}

	return reply, err
}
