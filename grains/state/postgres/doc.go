// Package postgres stores the states of grains in a PostgreSQL table. It is a separate module, so a program that does
// not use it does not compile a PostgreSQL client.
//
//	pool, err := pgxpool.New(ctx, "postgres://shop@db/shop")
//	states, err := postgres.New(ctx, pool)
//	s, err := silo.Start(ctx, silo.Config{States: states, …})
//
// A save is as durable as a commit on the server, so leave synchronous_commit on. The connection pool limits the number
// of concurrent saves. The database may have any default isolation level.
//
// PgBouncer's transaction pooling is supported. If prepared statements are lost, the provider continues without them.
// PgBouncer refuses a search_path in the URL, so set that with ALTER ROLE.
//
// If a transaction fails because of a stricter isolation level, the provider retries it at READ COMMITTED, and keeps
// that level. The pool replaces its connections by itself.
//
// Keys may have any length that the silos accept. Above 2,000 bytes, each load and save of a field takes one more round
// trip. A key that does not fit PostgreSQL's index, about 2,700 bytes after compression, is stored under its hash.
package postgres

// For maintainers
//
// postgres.go implements loads, saves and lists. slots.go fences fields that have no row, long_keys.go stores keys that do not
// fit the index, and pooled.go sends batches through a connection pooler such as PgBouncer. All rows are in one table. Rows with
// a negative field, or whose kind ends with slotSuffix, are bookkeeping.
//
// Terms
//
//   - owner, token: the activation that loads and saves, and its fencing token. See state.Owner.
//   - epoch: a counter of the provider that increases with each failed save. The table stores it as the fractional part of a
//     token.
//   - empty row: a row with a token and no value. Its version is 0, and it only fences earlier owners.
//   - first save: a save of a field that has no value yet.
//   - state.Owner.Forget: allows deleting empty rows.
//   - field: one stored value of a grain. It has one row.
//   - version: a number from a sequence that identifies a row's value. A save must name the current version.
//   - slot: a set of grains of one kind that all have the same token. It has a row of its own (slots.go).
//   - fence: to make the saves of owners with smaller tokens fail, with state.ErrFenced.
//   - rowRef: the kind, key and field of a row, and the caller's token. They are $1 to $4 of most statements.
