package files

import (
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
)

// People add sums and notes to a table, and an import must not store those as grains. tableReader.fill asks looksLike about
// each row.

// totalsLabel is what people and spreadsheets write before a row of totals.
var totalsLabel = regexp.MustCompile(`(?i)^((grand |sub-?)?totals?|total result|sum|summe|gesamt(summe|ergebnis)?|somme|suma|totale|totaal|итого|合計|合计) ?:?$`)

// tally is what the rows so far have in one column.
type tally struct {
	sum    float64
	filled int
}

// looksLike says what a row seems to be if it is no record, or returns "". Call it once for each row, in their order. A row
// of totals is known by its key. Under any other key it is known by its cells: each number is the sum of the numbers above
// it, and a column of texts that all rows above have filled is empty. label is the index of the key's cell. A row that had
// an Options.Null comes from a database, so its empty cells prove nothing.
func (r *tableReader) looksLike(key string, label int, cells []string, hasNull bool) string {
	var columns, filled, sums int
	var lacks bool
	for i, c := range r.all {
		if r.cells[i] < 0 || r.cells[i] == label {
			continue
		}

		columns++
		cell := cells[r.cells[i]]
		above := &r.tallies[i]
		isNumber := c.Type == records.Integer || c.Type == records.Number
		if isBlank(cell) {
			lacks = lacks || !isNumber && above.filled == r.rows
			continue
		}

		filled++
		above.filled++
		if isNumber {
			value, _ := r.valueOf(c.Type, cell) // a cell that is wrong gets its error later
			x, _ := strconv.ParseFloat(string(value), 64)
			if x != 0 && math.Abs(x-above.sum) <= 0.005 { // it may be rounded to cents
				sums++
			}

			above.sum += x
		}
	}

	r.rows++
	switch {
	case totalsLabel.MatchString(strings.TrimSpace(key)), !hasNull && r.rows > 2 && lacks && sums > 0 && sums == filled:
		return "the label of a row of totals"
	case !hasNull && columns > 1 && filled == 0:
		return "a note or a heading, because all other cells are empty"
	}

	return ""
}
