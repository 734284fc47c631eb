package files

import (
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
)

// People add sums and notes to a table, and an import must not store such rows as grains. tableReader.fill calls
// classifyNonRecord for each row.

// totalsLabel matches the labels that people and spreadsheets give to a row of totals.
var totalsLabel = regexp.MustCompile(`(?i)^((grand |sub-?)?totals?|total result|sum|summe|gesamt(summe|ergebnis)?|somme|suma|totale|totaal|итого|合計|合计) ?:?$`)

// tally summarizes one column over the rows read so far.
type tally struct {
	sum    float64
	filled int
}

// classifyNonRecord describes what a row seems to be if it is not a record, and otherwise returns "". Call it once for each row,
// in order. label is the index of the key's cell.
//
// A row of totals is recognized by its key, or else by its cells: each number is the sum of the numbers above it, and a text
// column that is filled in all rows above is empty. A row that contained Options.Null comes from a database, so its empty cells
// prove nothing.
func (r *tableReader) classifyNonRecord(key string, label int, cells []string, hasNull bool) string {
	var columns, filled, sums int
	var lacksText bool
	for i, c := range r.columns {
		if r.cellIndexes[i] < 0 || r.cellIndexes[i] == label {
			continue
		}

		columns++
		cell := cells[r.cellIndexes[i]]
		above := &r.tallies[i]
		isNumber := c.Type == records.Integer || c.Type == records.Number
		if isBlank(cell) {
			lacksText = lacksText || !isNumber && above.filled == r.rowsRead
			continue
		}

		filled++
		above.filled++
		if isNumber {
			value, _ := r.valueOf(c.Type, cell) // an invalid cell is reported later
			x, _ := strconv.ParseFloat(string(value), 64)
			if x != 0 && math.Abs(x-above.sum) <= 0.005 { // it may be rounded to cents
				sums++
			}

			above.sum += x
		}
	}

	r.rowsRead++
	switch {
	case totalsLabel.MatchString(strings.TrimSpace(key)), !hasNull && r.rowsRead > 2 && lacksText && sums > 0 && sums == filled:
		return "the label of a row of totals"
	case !hasNull && columns > 1 && filled == 0:
		return "a note or a heading, because all other cells are empty"
	}

	return ""
}
