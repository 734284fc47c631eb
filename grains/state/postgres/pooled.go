package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

// A pooler such as PgBouncer gives each transaction any of its connections, whatever was prepared there. The pool is the
// application's, and pgx has no mode for a single batch. So this file sends a batch without prepared statements.

// Codes of the server's errors: invalid_sql_statement_name and duplicate_prepared_statement.
const notPrepared, preparedTwice = "26000", "42P05"

// unprepared is the first argument of a statement that leaves nothing in its connection.
const unprepared = pgx.QueryExecModeExec

// send runs a batch in one round trip. If it is pooled, the server parses and plans each statement anew.
func (p provider) send(ctx context.Context, b *pgx.Batch, pooled bool) error {
	if !pooled {
		return p.pool.SendBatch(ctx, b).Close()
	}

	return p.pool.AcquireFunc(ctx, func(c *pgxpool.Conn) (err error) {
		types := c.Conn().TypeMap()
		var all pgconn.Batch
		var args pgx.ExtendedQueryBuilder
		for _, q := range b.QueuedQueries {
			if err := args.Build(types, nil, q.Arguments); err != nil {
				return err
			}
			all.ExecParams(q.SQL, args.ParamValues, nil, args.ParamFormats, []int16{pgx.BinaryFormatCode})
		}

		results := c.Conn().PgConn().ExecBatch(ctx, &all)
		for i := 0; err == nil && i < len(b.QueuedQueries) && results.NextResult(); i++ {
			r := result{rows: pgx.RowsFromResultReader(types, results.ResultReader())}
			if read := b.QueuedQueries[i].Fn; read != nil {
				err = read(r)
			}
			r.rows.Close()
		}

		if failed := results.Close(); failed != nil {
			return failed
		}

		return err
	})
}

// result is what the callback of a statement reads. Those of this package use Query and QueryRow.
type result struct {
	pgx.BatchResults // nil. Releases of pgx add methods to it
	rows             pgx.Rows
}

func (r result) Query() (pgx.Rows, error) { return r.rows, nil }
func (r result) QueryRow() pgx.Row        { return r }

func (r result) Scan(into ...any) error {
	_, err := pgx.CollectOneRow(r.rows, func(row pgx.CollectableRow) (struct{}, error) { return struct{}{}, row.Scan(into...) })
	return err
}
