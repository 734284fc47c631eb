package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file reads the two types of tables: rows, which are paged by key, and the entries of a map, a set or a view. The tag of a
// record is a hash of its value, like an ETag.

// maxConcurrentLoads limits the concurrent loads of one page.
const maxConcurrentLoads = 8

type rowPage struct {
	// Rows has a record for each key. If a key has nothing stored in the state, its record has the tag "none" and no value. The
	// same holds for each key of a family of maps or sets, and of a journal.
	Rows []records.Record `json:"rows"`
	Next rawString        `json:"next,omitempty"` // the parameter "from" of the next page
}

// rows serves GET /rows?kind=KIND&state=STATE&prefix=PREFIX&from=KEY.
func (q *request) rows() (any, error) {
	reader, k, err := q.kind(q.query.Get("kind"))
	if err != nil {
		return nil, err
	}
	return q.loadRows(q.ctx, reader, k, q.query.Get("from"), pageSize)
}

func (q *request) loadRows(ctx context.Context, reader records.Reader, k *records.Kind, from string, size int) (page rowPage, err error) {
	keys := []string{""}
	next := ""
	if k.Schema.Is != wire.IsVariable || k.Schema.Key != "" {
		keys, next, err = reader.Keys(ctx, k.Schema.Name, q.query.Get("prefix"), from, size)
		if err != nil {
			return page, err
		}
	}

	page = rowPage{Rows: make([]records.Record, len(keys)), Next: rawString(next)}
	var group errgroup.Group
	group.SetLimit(maxConcurrentLoads)

	for i, key := range keys {
		page.Rows[i] = records.Record{Kind: k.Schema.Name, Key: key, State: q.query.Get("state"), Tag: records.Absent}
		group.Go(func() error { return q.load(ctx, reader, k, &page.Rows[i]) })
	}

	return page, group.Wait()
}

// load replaces a row by what is stored for its key and state, if anything is.
func (q *request) load(ctx context.Context, reader records.Reader, k *records.Kind, row *records.Record) error {
	if k.Schema.Is == wire.IsVariable && !q.showsEntries(k) {
		for r, err := range reader.Get(ctx, row.Kind, row.Key) {
			if errors.Is(err, wire.ErrDeleted) { // the variable was deleted after it was listed
				return nil
			} else if err != nil {
				return err
			}

			*row = r
		}
	}

	for _, p := range k.States() {
		if p.Name != row.State || p.Is == wire.IsJournal {
			continue
		}

		found, err := reader.State(ctx, k, row.Key, p.Number)
		if err != nil {
			return err
		}

		if len(found) > 0 {
			*row = found[0]
		}
	}

	return nil
}

type entryPage struct {
	records.Form
	// Rows are records whose value is {"key": …, "value": …} for a map, and otherwise {"value": …}. The rows of a view have no
	// tag.
	Rows  []records.Record `json:"rows"`
	Total int64            `json:"total"`
	Next  string           `json:"next,omitempty"` // the "after" of the query for the next page
	// Position identifies this page, for the parameter after.
	Position string `json:"position"`
}

// maxWait is how long GET /entries waits for a change, and how long a call waits for further elements of an iterator.
const maxWait = 20 * time.Second

var errChanged = errors.New("the page has changed")

// entries serves GET /entries?kind=KIND&key=KEY&q=QUERY&after=POSITION. It answers once the page of the query differs from the
// page with that position, or with the same page after maxWait (long polling). The key of a view selects a group.
func (q *request) entries() (any, error) {
	name, key := q.query.Get("kind"), q.query.Get("key")
	h := records.HostedAt(q.Engine, name)
	if h == nil || h.Schema.Is != wire.IsView && !hasEntries(h.Kind) {
		return nil, badRequestf("this silo's build has no map, set or view %.100q", name)
	}

	ctx, cancel := context.WithCancel(q.ctx)
	defer cancel()

	var latest front.Update
	err := h.Watch(ctx, follow.BuildOf(q.Kinds, name), key, []byte(cmp.Or(q.query.Get("q"), "{}")), func(u front.Update) error {
		latest = u
		if u.Position != q.query.Get("after") {
			return errChanged
		}

		time.AfterFunc(maxWait, cancel)
		return nil
	})

	switch {
	case errors.Is(err, errChanged) || latest.JSON != nil && ctx.Err() != nil:
		return entriesOf(h, key, latest)
	case front.Explain(err).Fate == front.NotRun: // the query was not executed
		return nil, withStatus(err)
	}

	return nil, err
}

func entriesOf(h *records.Hosted, key string, u front.Update) (page entryPage, err error) {
	var update struct {
		Value struct {
			Items json.RawMessage
			Total int64
			Next  string
		}
	}

	if err := json.Unmarshal(u.JSON, &update); err != nil {
		return page, err
	}

	page = entryPage{Form: rowDescriptor(h, key), Total: update.Value.Total, Next: update.Value.Next, Position: u.Position}
	rows, err := splitIntoRows(h, records.Record{Kind: h.Schema.Name, Key: key, Value: update.Value.Items})
	page.Rows = append([]records.Record{}, rows...)

	return page, err
}

// rowDescriptor returns the type descriptor for the rows of a map, a set, a view, or one group of a view.
func rowDescriptor(h *records.Hosted, key string) records.Form {
	switch t := h.Value().Type(); {
	case h.Schema.Is != wire.IsView:
		return records.RowOf(t.Of...).WithConstants(h.Value().Constants, "value")
	case key != "" && t.Class == transcode.Entry:
		return records.RowOf(t.Of[1])
	default:
		return records.RowOf(t)
	}
}

// splitIntoRows returns a record for each element of a map, a set or a view.
func splitIntoRows(h *records.Hosted, record records.Record) (all []records.Record, err error) {
	if h.Schema.Is != wire.IsView {
		return h.Entries(record)
	}

	err = transcode.Elements(record.Value, func(element []byte) error {
		all = append(all, records.Record{Kind: record.Kind, Key: record.Key, Is: records.IsView, Value: fmt.Appendf(nil, `{"value":%s}`, element)})
		return nil
	})

	return all, err
}
