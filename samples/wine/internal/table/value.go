package table

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"golang.org/x/text/unicode/norm"
	"golang.org/x/text/width"
)

// This file reads cells as texts, keys, numbers and dates. A cell such as 1,500 or 2/3/2021 is ambiguous by itself. So the
// first use of a column scans its rows for the notation that fits them all, and the Table remembers it.

// cell returns what the row has in that column, or "" if the table has no such column.
func (r Row) cell(column string) string {
	i, known := r.t.columnIndex[column]
	if !known {
		i, _ = findColumn(r.t.header, column)
		r.t.columnIndex[column] = i
	}

	if i < 0 {
		return ""
	}

	return strings.TrimFunc(r.cells[i], isBlank)
}

// Text returns the cell without surrounding spaces. It composes accented letters (NFC), and replaces non-breaking spaces with
// plain ones.
func (r Row) Text(column string) string {
	text := r.cell(column)
	if isASCII(text) {
		return text
	}
	return norm.NFC.String(strings.ReplaceAll(text, "\u00a0", " "))
}

func isASCII(text string) bool {
	for i := range len(text) {
		if text[i] >= 0x80 {
			return false
		}
	}

	return true
}

// Key returns the cell of a column of ids. Some programs treat ids as numbers and write 7 as 7.0. If all ids of the column are
// like that, they are returned without the .0.
func (r Row) Key(column string) string {
	key := r.Text(column)
	if whole, ok := strings.CutSuffix(key, ".0"); ok && r.t.keysAreFloats(column) {
		return whole
	}
	return key
}

func (t *Table) keysAreFloats(column string) bool {
	all, known := t.floatKeys[column]
	if known {
		return all
	}

	all = true
	for row, err := range t.Rows() {
		if err != nil {
			break // the caller gets this error when it reaches the row
		}

		if key := row.cell(column); key != "" {
			whole, ok := strings.CutSuffix(key, ".0")
			all = ok && strings.Trim(whole, "0123456789") == ""
		}

		if !all {
			break
		}
	}

	t.floatKeys[column] = all
	return all
}

// Number returns the cell as a number. It may have a decimal comma, and thousands separators. Errors: [*Error], which wraps
// [ErrValue] for an empty cell too, and [ErrAmbiguous].
func (r Row) Number(column string) (float64, error) {
	n, err := detectNotation(r.t, column, r.t.numbers, numberNotations)
	if err != nil {
		return 0, err
	}

	v, ok := n.parse(r.cell(column))
	if !ok {
		return 0, r.Fault(column, ErrValue, "write a number, such as 4.5")
	}

	return v, nil
}

// Time returns the cell as a date in UTC, with the time of day if it has one. All cells of the column must be in the same format.
// Errors: the same as for [Row.Number].
func (r Row) Time(column string) (time.Time, error) {
	n, err := detectNotation(r.t, column, r.t.times, timeNotations)
	if err != nil {
		return time.Time{}, err
	}

	cell := r.cell(column)
	v, ok := n.parse(cell)
	if ok {
		return v, nil
	}

	advice := "write a date like 2021-03-31, or 2021-03-31 17:45:00"
	if days, err := strconv.ParseFloat(cell, 64); err == nil && days > 10_000 && days < 100_000 {
		advice = "a spreadsheet wrote its own number of the day: format the column as a date, and save the file again"
	} else if n.example != "" {
		advice = "write it like the first of the column, " + n.example
	}

	return time.Time{}, r.Fault(column, ErrValue, advice)
}

// A notation is a way to write values.
type notation[T comparable] struct {
	parse   func(string) (T, bool)
	format  func(T) string // formats a value unambiguously
	example string         // the first value of the column
}

// detectNotation finds the notation in all that fits every value of a column. If several fit, they must parse each value to the
// same result.
func detectNotation[T comparable](t *Table, column string, cache map[string]notation[T], all []notation[T]) (notation[T], error) {
	if n, ok := cache[column]; ok {
		return n, nil
	}

	example := ""
	for row, err := range t.Rows() {
		cell := row.cellOr(column, err)
		if cell == "" {
			continue
		}

		var fit []notation[T]
		for _, n := range all {
			if _, ok := n.parse(cell); ok {
				fit = append(fit, n)
			}
		}

		if len(fit) == 0 {
			all = all[:1] // the caller rejects this row when it reaches it
			break
		}

		all = fit
		if example == "" {
			example = cell
		}

		if len(all) == 1 {
			break
		}
	}

	if len(all) > 1 {
		for row, err := range t.Rows() {
			cell := row.cellOr(column, err)
			first, _ := all[0].parse(cell)
			for _, n := range all[1:] {
				if v, _ := n.parse(cell); v != first {
					return n, row.Fault(column, ErrAmbiguous, fmt.Sprintf("write %s or %s", n.format(first), n.format(v)))
				}
			}
		}
	}

	n := all[0]
	n.example = example
	cache[column] = n

	return n, nil
}

// cellOr returns the cell, or "" for a row that could not be read. The caller gets that error when it reaches the row.
func (r Row) cellOr(column string, err error) string {
	if err != nil {
		return ""
	}
	return r.cell(column)
}

var numberNotations = []notation[float64]{
	{parse: func(s string) (float64, bool) { return parseNumber(s, ".", ",") }, format: formatNumber},
	{parse: func(s string) (float64, bool) { return parseNumber(s, ",", ".") }, format: formatNumber},
}

func formatNumber(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

// parseNumber parses a number with the given decimal mark. Thousands may be separated by the other mark, spaces or apostrophes.
func parseNumber(s, mark, other string) (float64, bool) {
	if !isASCII(s) {
		s = width.Narrow.String(s)
	}

	whole, fraction, _ := strings.Cut(s, mark)
	digits := whole
	for _, separator := range []string{other, " ", "\u00a0", "\u202f", "'", "’"} {
		if !strings.Contains(whole, separator) {
			continue
		}

		groups := strings.Split(whole, separator)
		if n := len(strings.TrimLeft(groups[0], "+-")); n == 0 || n > 3 {
			return 0, false
		}

		for _, group := range groups[1:] {
			if len(group) != 3 {
				return 0, false
			}
		}

		digits = strings.Join(groups, "")
		break
	}

	if strings.Trim(digits, "0123456789eE+-") != "" || strings.Trim(fraction, "0123456789eE+-") != "" {
		return 0, false
	}

	if digits != whole || mark != "." {
		s = digits + "." + fraction
	}

	v, err := strconv.ParseFloat(s, 64)
	return v, err == nil
}

// timeNotations are the usual ways to write a date and, after it, a time of day.
var timeNotations = func() (all []notation[time.Time]) {
	for _, date := range []string{
		"2006-1-2", "2006/1/2", "2006.1.2", "2.1.2006", "2/1/2006", "1/2/2006", "2-1-2006", "1-2-2006",
		"2 Jan 2006", "2-Jan-2006", "Jan 2, 2006", "2 January 2006", "January 2, 2006",
	} {
		for _, clock := range []string{"", " 15:04:05", " 15:04", " 15:04:05Z07:00", " 3:04:05 PM", " 3:04 PM"} {
			all = append(all, notation[time.Time]{parse: timeReader(date + clock), format: formatTime})
		}
	}

	return all
}()

func timeReader(layout string) func(string) (time.Time, bool) {
	return func(s string) (time.Time, bool) {
		if len(s) > 10 && s[10] == 'T' {
			s = s[:10] + " " + s[11:]
		}

		v, err := time.Parse(layout, s)
		if err != nil {
			v, err = time.Parse(layout, strings.ToUpper(s)) // am and pm
		}

		return v.UTC(), err == nil
	}
}

func formatTime(v time.Time) string {
	if v.Equal(v.Truncate(24 * time.Hour)) {
		return v.Format(time.DateOnly)
	}
	return v.Format(time.DateTime)
}
