package files

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file converts between the JSON of one field and the text of one CSV cell. Export calls cellOf, which guards whatever
// a spreadsheet would run or change. Import calls Spelling.valueOf, which takes numbers, booleans and times as spreadsheets
// of several languages write them. It refuses a cell that could mean two values.

// A spreadsheet runs a cell that looks like a formula, and changes one that looks like a number or a date. An apostrophe before
// it keeps it a text. A text that CSV cannot hold is an apostrophe and a string of JSON.
const guard = "'"

// emptyText is the cell of an empty text, where an empty cell means something else.
const emptyText = guard + `""`

// longestCell is how many UTF-16 code units of a cell Excel reads whole. Its limit is 32,767, and users report breaks from
// 32,759 on. It continues a longer cell in a new row, where any character may begin a cell.
const longestCell = 32_750

func isTooLong(cell string) bool {
	return len(cell) > longestCell && len(utf16.Encode([]rune(cell))) > longestCell
}

var (
	// namedMonth begins a text such as "March 1" or "SEPT2".
	namedMonth = regexp.MustCompile(`(?i)^(jan|feb|mar|mär|mrz|apr|may|mai|jun|jul|aug|sep|oct|okt|nov|dec|dez)[a-z]*[-./, ]*\d`)
	// innerFormula matches a formula after a semicolon, a tab or a line end. A spreadsheet that splits at semicolons or tabs
	// ignores quotes that follow a comma, so the formula would begin a cell there.
	innerFormula = regexp.MustCompile(`[;\t\n][\s"]*[-=+@＝＋－＠]`)
	// elision follows an apostrophe that is a part of a Dutch or Afrikaans name: 's-Hertogenbosch, 't Hooft, 'S-GRAVENHAGE.
	elision = regexp.MustCompile(`^(?:s-|[stn] )\pL|^(?:S-|[STN] )\p{Lu}{2}`)
	// jsonString matches a string in JSON.
	jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
	// formulaEscapes replaces the characters with which a formula begins, inside a string of JSON.
	formulaEscapes = strings.NewReplacer("=", `\u003d`, "+", `\u002b`, "-", `\u002d`, "@", `\u0040`,
		"＝", `\uff1d`, "＋", `\uff0b`, "－", `\uff0d`, "＠", `\uff20`)
	// truths are what spreadsheets make of a boolean, in some of their languages.
	truths = map[string]bool{"true": true, "wahr": true, "vrai": true, "verdadero": true, "false": false, "falsch": false, "faux": false, "falso": false}
)

// needsGuard says whether a text would not come back from a spreadsheet as it is, or would be taken for a guarded one.
func needsGuard(text string) bool {
	first, _ := utf8.DecodeRuneInString(text)
	_, isTruth := truths[strings.ToLower(text)]
	isValue := isTruth || unicode.In(first, unicode.Nd, unicode.Sc) || namedMonth.MatchString(text)
	return isValue || strings.ContainsRune(guard+"=+-@＝＋－＠.,(#%", first) || text != strings.TrimSpace(text)
}

// textCell returns the cell of a text, with a guard if it needs one.
func textCell(text string) string {
	switch {
	case !utf8.ValidString(text) || strings.ContainsAny(text, "\r\x00") || innerFormula.MatchString(text) || isTooLong(text):
		return guard + defused(transcode.AppendText(nil, text))
	case needsGuard(text):
		return guard + text
	}

	return text
}

// defused returns the same JSON without an [innerFormula]. If it is too long for Excel, no formula can begin anywhere in its strings.
func defused(value []byte) string {
	cell := innerFormula.ReplaceAllStringFunc(string(value), func(found string) string { return strings.Replace(found, ";", `\u003b`, 1) })
	if isTooLong(cell) {
		return jsonString.ReplaceAllStringFunc(cell, formulaEscapes.Replace)
	}
	return cell
}

// textOf is the inverse of textCell. It refuses an apostrophe that textCell would not have written, except in an [elision].
// In 'A17, the apostrophe may be a part of the text, or a guard that is left from a text that was edited.
func textOf(cell string) (string, error) {
	rest, guarded := strings.CutPrefix(cell, guard)
	if !guarded || needsGuard(rest) {
		return rest, nil
	}
	if elision.MatchString(rest) {
		return cell, nil
	}
	if text, err := transcode.Text([]byte(rest)); err == nil && rest[0] == '"' {
		return text, nil
	}

	return cell, fmt.Errorf("%.50q begins with an apostrophe: write two if it is a part of the text, or else none. "+
		"If the file is not an export, give --keep-apostrophes", cell)
}

// cellOf returns the cell of a value in JSON. typ is the type of its column.
func cellOf(typ string, value []byte) string {
	text, err := transcode.Text(value)
	switch isString := err == nil && typ != records.JSON; {
	case isString && typ == records.Time && '0' <= text[0] && text[0] <= '9':
		return text
	case isString:
		return textCell(text)
	case decimal.Match(value) && !safeNumber.Match(value):
		return guard + string(value)
	}

	return defused(value)
}

// safeNumber matches the numbers that come back from a spreadsheet unchanged. A spreadsheet saves a number as it shows it:
// Excel with 11 characters, and with few digits before an exponent. Where a comma is the decimal sign, a point before three
// digits separates thousands.
var safeNumber = regexp.MustCompile(`^(0|-?[1-9]\d{0,10}|-?\d{1,8}\.\d\d?)$`)

// Spelling says how to read what a cell alone does not tell.
type Spelling struct {
	// Dates is "dmy" or "mdy", for 01/02/2026. If it is empty, such a date is refused. Unless strict is set,
	// 01.02.2026 then begins with the day.
	Dates string
	// Zone is that of times without an offset.
	Zone *time.Location
	// Decimal is "." or ",", for 1.500. If it is empty, such a number is refused, unless it has the usual sign.
	Decimal string

	// usual is the decimal sign that goes with the separator of the cells: a point with commas, and a comma with semicolons.
	usual string
	// strict says that nothing is assumed from what is usual. Tables of entries are read so.
	strict bool
}

var (
	integer = regexp.MustCompile(`^\+?(-?)0*(\d+)(?:[.,]0+)?$`)
	decimal = regexp.MustCompile(`^[+-]?(?:\d+[.,]?\d*|[.,]\d+)(?:[eE][+-]?\d+)?$`)
	// thousands matches a number such as 1.500, whose point or comma may be the decimal sign or separate thousands.
	thousands = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}[.,]\d{3}$`)
	// grouped matches a number whose thousands may be separated. It captures the whole part, its last separator and the fraction.
	grouped = regexp.MustCompile(`^([+-]?[1-9]\d{0,2}(?:([.,'’ \x{a0}\x{202f}])\d{3})+?)([.,]\d+)?$`)
)

// ungrouped returns a number without its separators of thousands, and leaves any other cell to its caller. It refuses a number that could
// mean two values.
func (s Spelling) ungrouped(cell string) (string, error) {
	cell = strings.Replace(cell, "−", "-", 1)
	if thousands.MatchString(cell) { // Nordic spreadsheets write U+2212
		switch sign := cell[len(cell)-4 : len(cell)-3]; {
		case sign == s.Decimal, s.Decimal == "" && sign == s.usual && !s.strict:
			return cell, nil
		case s.Decimal == "":
			return "", fmt.Errorf("%q may have decimals or thousands: name the decimal sign with --decimal, or remove the separator", cell)
		}
	}

	parts := grouped.FindStringSubmatch(cell)
	if parts == nil {
		return cell, nil
	}

	whole := parts[1]
	separator := parts[2]
	fraction := parts[3]
	if len(fraction) == 4 && fraction[:1] == separator { // it is the last group
		whole = cell
		fraction = ""
	}

	whole = strings.ReplaceAll(whole, separator, "")
	isOtherSign := fraction != "" && (fraction[:1] == separator || s.Decimal != "" && fraction[:1] != s.Decimal)
	if separator == s.Decimal || isOtherSign || strings.ContainsAny(whole, ".,") {
		return cell, nil
	}

	return whole + fraction, nil
}

// valueOf returns the JSON of a cell. An empty one is the zero value.
func (s Spelling) valueOf(typ, cell string) ([]byte, error) {
	if typ == records.Text {
		text, err := textOf(cell)
		return transcode.AppendText(nil, text), err
	}

	cell, guarded := strings.CutPrefix(strings.TrimSpace(cell), guard)
	cell = strings.TrimSpace(cell)
	if cell == "" {
		return []byte(zeros[typ]), nil
	}

	if guarded && typ != records.Integer && strings.Contains(cell, ".") { // as export has written it, whatever separates the cells by now
		s.Decimal = "."
	}

	switch typ {
	case records.Integer:
		s.strict = true // 1.000 is more likely a thousand than one, whatever is usual
		plain, err := s.ungrouped(cell)
		if parts := integer.FindStringSubmatch(plain); parts != nil {
			return []byte(parts[1] + parts[2]), nil
		}

		return nil, cmp.Or(err, fmt.Errorf("%.50q is no plain integer: format the column without decimals, units and exponents", cell))
	case records.Number:
		return s.number(cell)
	case records.Boolean:
		if value, ok := booleanOf(cell); ok {
			return strconv.AppendBool(nil, value), nil
		}
		return nil, fmt.Errorf("%.50q is neither true nor false", cell)
	case records.Time:
		return s.time(cell)
	}

	if thousands.MatchString(cell) { // for a pointer or a register
		return s.number(cell)
	}
	if json.Valid([]byte(cell)) {
		return []byte(cell), nil
	}
	if value, ok := booleanOf(cell); ok { // for a pointer. The schema refuses it anywhere else
		return strconv.AppendBool(nil, value), nil
	}

	return nil, fmt.Errorf(`%.50q is no JSON. A list is ["a","b"], a map {"a":1}, and a text has quotes`, cell)
}

func booleanOf(cell string) (value, ok bool) {
	value, ok = truths[strings.ToLower(cell)]
	if !ok {
		value, ok = booleans[strings.ToLower(cell)]
	}
	return value, ok
}

var (
	zeros = map[string]string{
		records.Integer: "0",
		records.Number:  "0",
		records.Boolean: "false",
		records.Time:    `"0001-01-01T00:00:00Z"`,
		records.JSON:    "null",
	}
	booleans = map[string]bool{"t": true, "yes": true, "y": true, "on": true, "1": true, "f": false, "no": false, "n": false, "off": false, "0": false}
)

func (s Spelling) number(cell string) ([]byte, error) {
	if cell == "NaN" || strings.TrimPrefix(cell, "-") == "Infinity" {
		return transcode.AppendText(nil, cell), nil
	}

	plain, err := s.ungrouped(cell)
	if err != nil {
		return nil, err
	}
	if !decimal.MatchString(plain) {
		return nil, fmt.Errorf("%.50q is no plain number: format the column without units, and without separators of thousands", cell)
	}

	x, err := strconv.ParseFloat(strings.Replace(plain, ",", ".", 1), 64)
	if err != nil {
		return nil, fmt.Errorf("%.50q is too large for a number", cell)
	}

	return strconv.AppendFloat(nil, x, 'g', -1, 64), nil
}

var (
	// The layouts of time.Parse. Seconds may have a fraction.
	dates = []string{
		"2006-1-2", "2006/1/2", "2006.1.2", "2 Jan 2006", "2 January 2006", "2-Jan-2006", "Jan 2, 2006", "January 2, 2006", "Jan 2 2006", "20060102",
	}
	clocks = []string{"", "T15:04:05", "T15:04", " 15:04:05", " 15:04", " 3:04:05 PM", " 3:04 PM"}
	zones  = []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700"}
	// eitherWay is a date that begins with the day in some countries, and with the month in others.
	eitherWay = regexp.MustCompile(`^(\d\d?)[/.-](\d\d?)[/.-](\d{4})`)
	farYear   = regexp.MustCompile(`^[+-]\d{6}`)
)

// time returns the JSON of a cell with a date or a time. It first rewrites a date that ends with the year, and then tries
// each combination of dates, clocks and zones.
func (s Spelling) time(cell string) ([]byte, error) {
	if farYear.MatchString(cell) { // as export writes it
		return transcode.AppendText(nil, cell), nil
	}

	text := strings.Replace(strings.ToUpper(strings.Join(strings.Fields(cell), " ")), " UTC", "Z", 1)
	if parts := eitherWay.FindStringSubmatch(text); parts != nil {
		day, _ := strconv.Atoi(parts[1])
		month, _ := strconv.Atoi(parts[2])
		switch {
		case s.Dates == "mdy", s.Dates == "" && month > 12:
			day, month = month, day
		case s.Dates == "" && day <= 12 && day != month && (s.strict || !strings.Contains(parts[0], ".")):
			return nil, fmt.Errorf("%.50q may begin with the day or with the month: give --dates dmy or --dates mdy", cell)
		}

		if month > 12 && day <= 12 {
			return nil, fmt.Errorf("%.50q has the month %d with --dates %s: give the other order, or write 2026-12-31", cell, month, s.Dates)
		}

		text = fmt.Sprintf("%s-%d-%d%s", parts[3], month, day, text[len(parts[0]):])
	}

	t, err := time.Parse(time.RFC3339, text)
	for i := 0; err != nil && i < len(dates)*len(clocks)*len(zones); i++ {
		zone := zones[i/len(dates)/len(clocks)]
		t, err = time.Parse(dates[i%len(dates)]+clocks[i/len(dates)%len(clocks)]+zone, text)
		if err == nil && zone == "" {
			moments := s.moments(t)
			if len(moments) != 1 {
				return nil, fmt.Errorf("%.50q is skipped or repeated in %v, because the clocks change: add its offset, such as +01:00", cell, s.Zone)
			}
			t = moments[0]
		}
	}

	if err != nil {
		return nil, fmt.Errorf("%.50q is not a valid date: check that the day and the time exist, and that the year has four digits. "+
			"Write 2026-12-31 or 2026-12-31 23:59:59+01:00", cell)
	}

	return transcode.AppendText(nil, t.UTC().Format(time.RFC3339Nano)), nil
}

// moments returns the instants at which the clocks of s.Zone show a time, which is given as if it were UTC. There are none
// or two where the clocks change.
func (s Spelling) moments(shown time.Time) (all []time.Time) {
	offsetAt := func(t time.Time) time.Duration {
		_, seconds := t.In(s.Zone).Zone()
		return time.Duration(seconds) * time.Second
	}

	for _, offset := range slices.Compact([]time.Duration{offsetAt(shown.AddDate(0, 0, -1)), offsetAt(shown.AddDate(0, 0, 1))}) {
		if t := shown.Add(-offset); offsetAt(t) == offset {
			all = append(all, t)
		}
	}

	return all
}
