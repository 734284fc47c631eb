// Command sqlfeed keeps a copy of what a cluster stores in PostgreSQL, for reports in SQL. It does not need the application's
// binary.
//
//	sqlfeed --silos 10.0.0.1:7000,10.0.0.2:7000 --postgres postgres://feeder@db/reports
//
// docs/data.md describes the tables, and what happens after failures. Name several silos: one of them must be up.
//
// # Tables and views
//
// The table records has one row for each cluster.Record, including reminders and durable calls. Its columns are kind, key, sort
// (the type of record: cluster.Record.Is), state, event, version, value and problem. The columns field, place and item are for
// the feeder's own use.
//
// Each SQL view is a security_barrier, so it reveals nothing about the rows of other views. A condition on its key can use an
// index. A field whose name is taken gets "value." before it. A time is rounded to microseconds, and is null outside the years 1
// to 9999. A nil pointer is null, so IS NULL finds it; inside a jsonb it is JSON's null.
//
// When a kind's schema changes, the feeder alters its views. If a report is using one of them, the feeder retries later.
//
// # What PostgreSQL cannot hold
//
//   - A zero byte, or a byte that is not UTF-8, becomes U+FFFD and two hex digits, in keys and values. If a text has such a
//     sequence itself, the three bytes of its U+FFFD are written that way. So different texts stay different.
//   - A key of more than 1,000 bytes is truncated, and ends with a hash. The column records.long_key has the full key.
//   - A name of more than 63 bytes is truncated, and ends with a hash.
//   - A view has the first 1,500 columns. The column records.value has all fields.
//
// # Your own indexes
//
// An index can refuse a value: a B-tree accepts about 2,700 bytes, a cast can fail, and a unique index can meet a duplicate. A
// hash index accepts any text, and so does this B-tree:
//
//	CREATE INDEX ON martinelli.records (left(value ->> 'name', 500)) WHERE kind = 'club.Member';
//
// The feeder stores a refused row with a null value and PostgreSQL's reason in problem, warns, and continues. The row gets its
// value with its next change that fits. A B-tree on long_key can refuse the row even without its value, which stops the feed
// until you drop the index.
//
// # Transactions
//
// Each update is one SQL transaction, and so is a full copy. PgBouncer may pool sessions or transactions. If one update would
// copy a kind for the third time, the feeder rolls it back, warns, and starts again. With --once it exits with code 1.
package main

// For maintainers.
//
// main.go turns the command line into a feeder, which runs updates in a loop (feeder.go). tables.go writes the rows, views.go
// keeps an SQL view for each state, and text.go escapes what PostgreSQL cannot hold.
//
// # Terms
//
//   - The feed (cluster.Feed) yields batches of the changes that the cluster has committed. A feeder is one process of sqlfeed.
//   - A position records how far a feed has been read. The table feed stores it in the same transaction as the rows.
//   - An update applies batches until a batch has a position. A full copy reads all data of a kind again, instead of its changes.
//   - A kind is a grain type or a saga. A state is one stored field of a grain.
//   - Each change replaces one part of a grain: a state, some consecutive events of a journal, or all its reminders and durable
//     calls. The column "place" (cluster.Change.Place) has the number of that part, and "item" the index of a record within it.
//   - A view, in this command, is an SQL view. A report is a user's query of the tables or views.
