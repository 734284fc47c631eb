package dashboard

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/files"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file serves tables as CSV, in the format of siloctl export, and the contents of files.

const (
	// A table is built in memory, so that an error cannot leave half of it in the browser.
	maxCSV      = 64 << 20
	csvTimeout  = 2 * time.Minute
	csvPageSize = 2000
)

var errTooLarge = badRequestf("the table has more than %d MiB, or takes more than %v. Use siloctl export", maxCSV>>20, csvTimeout)

// boundedBuffer refuses more than maxCSV bytes.
type boundedBuffer struct{ buf bytes.Buffer }

func (b *boundedBuffer) Write(p []byte) (int, error) {
	if b.buf.Len()+len(p) > maxCSV {
		return 0, errTooLarge
	}
	return b.buf.Write(p)
}

// csv serves GET /csv?kind=KIND&key=KEY for all entries of a map, a set or a view, and GET /csv?kind=KIND&state=STATE&prefix=PREFIX
// for all pages of rows.
func (q *request) csv() (any, error) {
	ctx, cancel := context.WithTimeout(q.r.Context(), csvTimeout)
	defer cancel()

	name := q.query.Get("kind")
	write := q.writeRows
	if h := records.HostedAt(q.Engine, name); h != nil && (h.Schema.Is == wire.IsView || hasEntries(h.Kind)) {
		write = func(ctx context.Context, dest *boundedBuffer) error { return q.writeEntries(ctx, dest, h) }
	}

	var table boundedBuffer
	if err := write(ctx, &table); errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, errTooLarge
	} else if err != nil {
		return nil, err
	}

	q.w.Header().Set("Content-Type", "text/csv; charset=utf-8")
	q.w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": strings.ReplaceAll(name, ":", "-") + ".csv"}))
	_, _ = table.buf.WriteTo(q.w) // It fails only if the browser has gone.

	return alreadyWritten{}, nil
}

func (q *request) writeRows(ctx context.Context, dest *boundedBuffer) error {
	reader, k, err := q.kind(q.query.Get("kind"))
	if err != nil {
		return err
	}

	table := files.Table{Kind: k.Schema.Name}
	switch p, err := k.State(q.query.Get("state")); {
	case k.Schema.Is == wire.IsVariable && err == nil:
		table.State.Is = records.IsVariable
	case k.Schema.Is == wire.IsVariable: // A variable that cannot be edited is exported without tags (the hashes of its values).
	case err != nil:
		return badRequest(err)
	case p.Is == wire.IsJournal:
		return badRequestf("%s is a journal. Use siloctl export", p.Name)
	default:
		table.State = cluster.StoredState{Name: p.Name, Is: string(p.Is), Version: p.Version(), Columns: p.Columns()}
		q.query.Set("state", p.Name)
	}

	w, err := files.NewTableWriter(dest, table)
	for page, more := (rowPage{}), true; more && err == nil; more = page.Next != "" {
		page, err = q.loadRows(ctx, reader, k, string(page.Next), csvPageSize)
		if err == nil {
			err = writeAll(w, page.Rows)
		}
	}

	return err
}

func (q *request) writeEntries(ctx context.Context, dest *boundedBuffer, h *records.Hosted) (err error) {
	key := q.query.Get("key")
	table := files.Table{Kind: h.Schema.Name, Family: h.Schema.Key != ""}
	record := records.Record{Kind: h.Schema.Name, Key: key, Value: []byte("[]")}
	if h.Schema.Is == wire.IsView {
		for _, c := range rowDescriptor(h, key).Columns {
			table.Entries = append(table.Entries, c.EntryColumn)
		}
		record.Value, err = h.Rows(ctx, follow.BuildOf(q.Kinds, record.Kind), key, nil)
	} else {
		table.State.Is = records.IsVariable
		table.Entries, _ = h.EntryColumns() // csv has checked that the kind has entries.
		err = q.loadRecord(ctx, &record)
	}

	if err != nil {
		return err
	}

	rows, err := splitIntoRows(h, record)
	if err != nil {
		return err
	}

	w, err := files.NewTableWriter(dest, table)
	if err != nil {
		return err
	}

	return writeAll(w, rows)
}

// loadRecord replaces a record by what is stored under its key, if anything is.
func (q *request) loadRecord(ctx context.Context, record *records.Record) error {
	reader, err := q.admin.Reader()
	if err != nil {
		return err
	}

	for r, err := range reader.Get(ctx, record.Kind, record.Key) {
		if err != nil {
			return err
		}
		*record = r
	}

	return nil
}

// writeAll writes rows and flushes w. It leaves out the rows that have nothing stored.
func writeAll(w files.Writer, rows []records.Record) error {
	for _, r := range rows {
		if r.Tag == records.Absent {
			continue
		}
		if err := w.Write(r); err != nil {
			return badRequest(err)
		}
	}

	return w.Flush()
}

// file serves GET /file?kind=KIND&key=KEY, as the API serves a file.
func (q *request) file() (any, error) {
	id := wire.NewID(q.query.Get("kind"), q.query.Get("key"))
	server, ok := q.admin.Files.Host.(interface {
		ServeFile(http.ResponseWriter, *http.Request, seam.Request) error
	})
	if !ok || q.Kinds[id.Kind()].Files() == nil {
		return nil, badRequestf("this silo's build has no store %.100q", id.Kind())
	}

	err := server.ServeFile(q.w, q.r, seam.Request{ID: id, Allowed: func() error { return nil }, Pace: func(int) {}})
	if errors.Is(err, seam.ErrNotFound) {
		err = httpError{fmt.Errorf("%.300v: %w", id, err), http.StatusNotFound}
	}

	return alreadyWritten{}, err
}
