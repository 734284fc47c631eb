// Package table reads tables as people save them: exports, downloads, and what spreadsheets write.
//
//	t, err := table.Open(dir, "wines", "WineID", "WineName")
//	for row, err := range t.Rows() {
//		id, name := row.Key("WineID"), row.Text("WineName")
//		abv, err := row.Number("ABV")
//		…
//	}
//
// The file is NAME.csv or NAME.csv.gz, in any usual encoding, with any line endings, and with commas, semicolons, tabs or
// vertical bars between the columns. Names of columns may differ in case, spaces and punctuation, and their order does not
// matter. Lines above the header, blank rows and a row of totals at the end are skipped. How numbers and dates are written is
// decided for a column as a whole.
//
// Ambiguous input is rejected with an [Error] that says where the problem is and what to do.
//
// [Open] reads and decompresses the file (file.go), decodes it (encoding.go, codepage.go), and finds the header (table.go).
// value.go reads the cells.
package table
