// Package files writes and reads the files of exports and imports: JSON Lines, and tables in CSV as spreadsheets save them.
//
// An export writes records through [NewLinesWriter] or [NewTableWriter]. An import decodes its file with decode.Text, asks
// [IsLines] for the format, and reads it with [ReadLines] or [ReadTable]. table.go maps records to rows, header.go finds the
// columns, cell.go maps values to cells, and totals.go detects rows that are not records. The section "CSV" in siloctl's comment
// has the rules for users.
//
// # Terms
//
//   - A record (cluster.Record) is one stored value as JSON, with its kind and key.
//   - A kind is a type of grain, a variable or a saga. A state is one stored field of a grain.
//   - A tag identifies the stored value that was exported, so that an import can tell whether the value has changed since.
//   - A table is a CSV file. It has a row for each record, and a column for each field of the value.
//   - A table of entries has a map or a set, with a row for each entry. The columns that identify an entry are those of a map's
//     key, or all columns of a set.
//   - The quote prefix is an apostrophe at the start of a cell. It keeps a spreadsheet from evaluating or reformatting the cell.
package files
