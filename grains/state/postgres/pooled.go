package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// A pooler such as PgBouncer runs each transaction on any of its connections, regardless of which statements were prepared there.
// The pgx pool belongs to the application, and pgx cannot set the execution mode for a single batch. So this file sends a batch
// without prepared statements.

// Server error codes: invalid_sql_statement_name and duplicate_prepared_statement.
const codeNotPrepared, codePreparedTwice = "26000", "42P05"

// unprepared, passed as the first argument of a query, makes pgx leave no prepared statement on the connection.
const unprepared = pgx.QueryExecModeExec

// send runs a batch in one round trip. If pooled is set, the server parses and plans each statement from scratch.
func (p provider) send(ctx context.Context, b *pgx.Batch, pooled bool) error {
	if !pooled {
		return p.pool.SendBatch(ctx, b).Close()
	}

	return p.pool.AcquireFunc(ctx, func(c *pgxpool.Conn) (err error) {
		types := c.Conn().TypeMap()
		var rawBatch pgconn.Batch
		var args pgx.ExtendedQueryBuilder
		for _, q := range b.QueuedQueries {
			if err := args.Build(types, nil, q.Arguments); err != nil {
				return err
			}
			rawBatch.ExecParams(q.SQL, args.ParamValues, nil, args.ParamFormats, []int16{pgx.BinaryFormatCode})
		}

		results := c.Conn().PgConn().ExecBatch(ctx, &rawBatch)
		for i := 0; err == nil && i < len(b.QueuedQueries) && results.NextResult(); i++ {
			r := result{rows: pgx.RowsFromResultReader(types, results.ResultReader())}
			if read := b.QueuedQueries[i].Fn; read != nil {
				err = read(r)
			}
			r.rows.Close()
		}

		if closeErr := results.Close(); closeErr != nil {
			return closeErr
		}

		return err
	})
}

// result is what the callback of a queued statement reads. The callbacks in this package use only Query and QueryRow.
type result struct {
	pgx.BatchResults // always nil. It is embedded because new releases of pgx add methods to the interface
	rows             pgx.Rows
}

func (r result) Query() (pgx.Rows, error) { return r.rows, nil }
func (r result) QueryRow() pgx.Row        { return r }

func (r result) Scan(dest ...any) error {
	_, err := pgx.CollectOneRow(r.rows, func(row pgx.CollectableRow) (struct{}, error) { return struct{}{}, row.Scan(dest...) })
	return err
}
