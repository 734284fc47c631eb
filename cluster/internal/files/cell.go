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

// This file converts between the JSON of one field and the text of one CSV cell. Export calls cellOf, which puts a quote prefix
// before any cell that a spreadsheet would evaluate or reformat. Import calls Spelling.valueOf, which accepts numbers, booleans
// and times as spreadsheets in several languages write them. It refuses an ambiguous cell.

// quotePrefix is the apostrophe that keeps a cell as text. Without it, a spreadsheet evaluates a cell that looks like a formula, and
// reformats a cell that looks like a number or a date. A text that CSV cannot hold is written as the quote prefix followed by a JSON
// string.
const quotePrefix = "'"

// emptyText is the cell for an empty string, in places where an empty cell means something else.
const emptyText = quotePrefix + `""`

// maxCellLength is the length, in UTF-16 code units, up to which Excel reads a cell intact. Its limit is 32,767, and users report
// breaks from 32,759 on. Excel continues a longer cell in a new row, so any character of it may end up at the start of a cell.
const maxCellLength = 32_750

func isTooLong(cell string) bool {
	return len(cell) > maxCellLength && len(utf16.Encode([]rune(cell))) > maxCellLength
}

var (
	// namedMonth matches the start of a text such as "March 1" or "SEPT2".
	namedMonth = regexp.MustCompile(`(?i)^(jan|feb|mar|mär|mrz|apr|may|mai|jun|jul|aug|sep|oct|okt|nov|dec|dez)[a-z]*[-./, ]*\d`)
	// innerFormula matches a formula after a semicolon, a tab or a line end. A spreadsheet that splits at semicolons or tabs
	// ignores quotes that follow a comma, so the formula would begin a cell there.
	innerFormula = regexp.MustCompile(`[;\t\n][\s"]*[-=+@＝＋－＠]`)
	// elision matches what follows an apostrophe that is part of a Dutch or Afrikaans name: 's-Hertogenbosch, 't Hooft,
	// 'S-GRAVENHAGE.
	elision = regexp.MustCompile(`^(?:s-|[stn] )\pL|^(?:S-|[STN] )\p{Lu}{2}`)
	// jsonString matches a string in JSON.
	jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
	// formulaEscapes escapes the characters that can start a formula, inside a JSON string.
	formulaEscapes = strings.NewReplacer("=", `\u003d`, "+", `\u002b`, "-", `\u002d`, "@", `\u0040`,
		"＝", `\uff1d`, "＋", `\uff0b`, "－", `\uff0d`, "＠", `\uff20`)
	// spreadsheetBooleans are the words that spreadsheets write for booleans, in some of their languages.
	spreadsheetBooleans = map[string]bool{
		"true":      true,
		"wahr":      true,
		"vrai":      true,
		"verdadero": true,
		"false":     false,
		"falsch":    false,
		"faux":      false,
		"falso":     false,
	}
)

// needsQuotePrefix reports whether a text would not survive a round trip through a spreadsheet, or would be mistaken for a text
// with a quote prefix.
func needsQuotePrefix(text string) bool {
	first, _ := utf8.DecodeRuneInString(text)
	_, isBoolean := spreadsheetBooleans[strings.ToLower(text)]
	isValue := isBoolean || unicode.In(first, unicode.Nd, unicode.Sc) || namedMonth.MatchString(text)
	return isValue || strings.ContainsRune(quotePrefix+"=+-@＝＋－＠.,(#%", first) || text != strings.TrimSpace(text)
}

// textCell returns the cell of a text, with a quote prefix if it needs one.
func textCell(text string) string {
	switch {
	case !utf8.ValidString(text) || strings.ContainsAny(text, "\r\x00") || innerFormula.MatchString(text) || isTooLong(text):
		return quotePrefix + escapeFormulas(transcode.AppendText(nil, text))
	case needsQuotePrefix(text):
		return quotePrefix + text
	}

	return text
}

// escapeFormulas returns equivalent JSON that contains no [innerFormula]. If the JSON is too long for Excel, it also escapes
// every character in its strings that could start a formula.
func escapeFormulas(value []byte) string {
	cell := innerFormula.ReplaceAllStringFunc(string(value), func(found string) string { return strings.Replace(found, ";", `\u003b`, 1) })
	if isTooLong(cell) {
		return jsonString.ReplaceAllStringFunc(cell, formulaEscapes.Replace)
	}
	return cell
}

// textOf is the inverse of textCell. It refuses an apostrophe that textCell would not have written, except in an [elision].
// In 'A17, for example, the apostrophe may be part of the text, or a quote prefix that was left over when the text was edited.
func textOf(cell string) (string, error) {
	rest, hasQuotePrefix := strings.CutPrefix(cell, quotePrefix)
	if !hasQuotePrefix || needsQuotePrefix(rest) {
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

// cellOf returns the cell for a JSON value. typ is the type of its column.
func cellOf(typ string, value []byte) string {
	text, err := transcode.Text(value)
	switch isString := err == nil && typ != records.JSON; {
	case isString && typ == records.Time && '0' <= text[0] && text[0] <= '9':
		return text
	case isString:
		return textCell(text)
	case decimal.Match(value) && !safeNumber.Match(value):
		return quotePrefix + string(value)
	}

	return escapeFormulas(value)
}

// safeNumber matches the numbers that survive a round trip through a spreadsheet. A spreadsheet saves a number as it displays it:
// Excel uses 11 characters, and only a few digits before an exponent. In locales with a decimal comma, a point before three
// digits is read as a thousands separator.
var safeNumber = regexp.MustCompile(`^(0|-?[1-9]\d{0,10}|-?\d{1,8}\.\d\d?)$`)

// Spelling holds the locale settings that are needed to read ambiguous cells.
type Spelling struct {
	// Dates is "dmy" or "mdy", and decides how to read 01/02/2026. If it is empty, such a date is refused, but 01.02.2026 is read
	// with the day first, unless strict is set.
	Dates string
	// Zone is the time zone of times without an offset.
	Zone *time.Location
	// Decimal is the decimal separator, "." or ",", and decides how to read 1.500. If it is empty, such a number is refused
	// unless it uses defaultDecimal.
	Decimal string

	// defaultDecimal is the decimal separator that usually goes with the cell separator: a point with commas, and a comma with
	// semicolons.
	defaultDecimal string
	// strict disables assumptions based on common conventions. It is set for a CSV file whose rows are the entries of a map or a
	// set.
	strict bool
}

var (
	integer = regexp.MustCompile(`^\+?(-?)0*(\d+)(?:[.,]0+)?$`)
	decimal = regexp.MustCompile(`^[+-]?(?:\d+[.,]?\d*|[.,]\d+)(?:[eE][+-]?\d+)?$`)
	// thousands matches a number such as 1.500, whose point or comma may be a decimal separator or a thousands separator.
	thousands = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}[.,]\d{3}$`)
	// grouped matches a number that may have thousands separators. It captures the integer part, its last separator and the
	// fraction.
	grouped = regexp.MustCompile(`^([+-]?[1-9]\d{0,2}(?:([.,'’ \x{a0}\x{202f}])\d{3})+?)([.,]\d+)?$`)
)

// stripThousands returns a number without its thousands separators, and leaves any other cell for the caller to check. It refuses
// an ambiguous number.
func (s Spelling) stripThousands(cell string) (string, error) {
	// Nordic spreadsheets write the minus sign as U+2212.
	cell = strings.Replace(cell, "−", "-", 1)

	// In a number such as 1.500, the separator may mark decimals or thousands. Keep the cell if it is known to mark decimals, and
	// refuse the cell if its meaning is unknown.
	if thousands.MatchString(cell) {
		switch punctuation := cell[len(cell)-4 : len(cell)-3]; {
		case punctuation == s.Decimal, s.Decimal == "" && punctuation == s.defaultDecimal && !s.strict:
			return cell, nil
		case s.Decimal == "":
			return "", fmt.Errorf("%q may have decimals or thousands: name the decimal separator with --decimal, or remove the separator", cell)
		}
	}

	parts := grouped.FindStringSubmatch(cell)
	if parts == nil {
		return cell, nil
	}

	whole := parts[1]
	separator := parts[2]
	fraction := parts[3]
	if len(fraction) == 4 && fraction[:1] == separator { // the supposed fraction is the last group of thousands
		whole = cell
		fraction = ""
	}

	whole = strings.ReplaceAll(whole, separator, "")
	hasWrongDecimalSeparator := fraction != "" && (fraction[:1] == separator || s.Decimal != "" && fraction[:1] != s.Decimal)
	if separator == s.Decimal || hasWrongDecimalSeparator || strings.ContainsAny(whole, ".,") {
		return cell, nil
	}

	return whole + fraction, nil
}

// valueOf returns the JSON for a cell. An empty cell stands for the zero value.
func (s Spelling) valueOf(typ, cell string) ([]byte, error) {
	if typ == records.Text {
		text, err := textOf(cell)
		return transcode.AppendText(nil, text), err
	}

	cell, hasQuotePrefix := strings.CutPrefix(strings.TrimSpace(cell), quotePrefix)
	cell = strings.TrimSpace(cell)
	if cell == "" {
		return []byte(zeroValues[typ]), nil
	}

	// export wrote this cell with a decimal point, whichever cell separator the file has now
	if hasQuotePrefix && typ != records.Integer && strings.Contains(cell, ".") {
		s.Decimal = "."
	}

	switch typ {
	case records.Integer:
		s.strict = true // 1.000 is more likely a thousand than one, whatever defaultDecimal says
		plain, err := s.stripThousands(cell)
		if parts := integer.FindStringSubmatch(plain); parts != nil {
			return []byte(parts[1] + parts[2]), nil
		}

		return nil, cmp.Or(err, fmt.Errorf("%.50q is not a plain integer: format the column without decimals, units and exponents", cell))
	case records.Number:
		return s.parseNumber(cell)
	case records.Boolean:
		if value, ok := booleanOf(cell); ok {
			return strconv.AppendBool(nil, value), nil
		}
		return nil, fmt.Errorf("%.50q is neither true nor false", cell)
	case records.Time:
		return s.parseTime(cell)
	}

	if thousands.MatchString(cell) { // the value may be a pointer to a number, or a register of one
		return s.parseNumber(cell)
	}
	if json.Valid([]byte(cell)) {
		return []byte(cell), nil
	}
	if value, ok := booleanOf(cell); ok { // the value may be a pointer to a bool; the schema refuses it for other types
		return strconv.AppendBool(nil, value), nil
	}

	return nil, fmt.Errorf(`%.50q is not JSON. A list is ["a","b"], a map {"a":1}, and a text has quotes`, cell)
}

func booleanOf(cell string) (value, ok bool) {
	value, ok = spreadsheetBooleans[strings.ToLower(cell)]
	if !ok {
		value, ok = booleans[strings.ToLower(cell)]
	}
	return value, ok
}

var (
	zeroValues = map[string]string{
		records.Integer: "0",
		records.Number:  "0",
		records.Boolean: "false",
		records.Time:    `"0001-01-01T00:00:00Z"`,
		records.JSON:    "null",
	}
	booleans = map[string]bool{"t": true, "yes": true, "y": true, "on": true, "1": true, "f": false, "no": false, "n": false, "off": false, "0": false}
)

func (s Spelling) parseNumber(cell string) ([]byte, error) {
	if cell == "NaN" || strings.TrimPrefix(cell, "-") == "Infinity" {
		return transcode.AppendText(nil, cell), nil
	}

	plain, err := s.stripThousands(cell)
	if err != nil {
		return nil, err
	}
	if !decimal.MatchString(plain) {
		return nil, fmt.Errorf("%.50q is not a plain number: format the column without units, and without separators of thousands", cell)
	}

	x, err := strconv.ParseFloat(strings.Replace(plain, ",", ".", 1), 64)
	if err != nil {
		return nil, fmt.Errorf("%.50q is too large for a number", cell)
	}

	return strconv.AppendFloat(nil, x, 'g', -1, 64), nil
}

var (
	// Layouts for time.Parse. Seconds may have a fraction.
	dateLayouts = []string{
		"2006-1-2", "2006/1/2", "2006.1.2", "2 Jan 2006", "2 January 2006", "2-Jan-2006", "Jan 2, 2006", "January 2, 2006", "Jan 2 2006", "20060102",
	}
	clockLayouts = []string{"", "T15:04:05", "T15:04", " 15:04:05", " 15:04", " 3:04:05 PM", " 3:04 PM"}
	zoneLayouts  = []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700"}
	// ambiguousDate matches a date that begins with the day in some countries, and with the month in others.
	ambiguousDate = regexp.MustCompile(`^(\d\d?)[/.-](\d\d?)[/.-](\d{4})`)
	extendedYear  = regexp.MustCompile(`^[+-]\d{6}`)
)

// parseTime returns the JSON for a cell with a date or a time. It first rewrites a date that ends with the year, and then tries
// each combination of date, clock and zone layouts.
func (s Spelling) parseTime(cell string) ([]byte, error) {
	if extendedYear.MatchString(cell) { // as export writes it
		return transcode.AppendText(nil, cell), nil
	}

	text := strings.Replace(strings.ToUpper(strings.Join(strings.Fields(cell), " ")), " UTC", "Z", 1)
	if parts := ambiguousDate.FindStringSubmatch(text); parts != nil {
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
	for i := 0; err != nil && i < len(dateLayouts)*len(clockLayouts)*len(zoneLayouts); i++ {
		zone := zoneLayouts[i/len(dateLayouts)/len(clockLayouts)]
		t, err = time.Parse(dateLayouts[i%len(dateLayouts)]+clockLayouts[i/len(dateLayouts)%len(clockLayouts)]+zone, text)
		if err == nil && zone == "" {
			instants := s.instantsAt(t)
			if len(instants) != 1 {
				return nil, fmt.Errorf("%.50q is skipped or repeated in %v, because the clocks change: add its offset, such as +01:00", cell, s.Zone)
			}
			t = instants[0]
		}
	}

	if err != nil {
		return nil, fmt.Errorf("%.50q is not a valid date: check that the day and the time exist, and that the year has four digits. "+
			"Write 2026-12-31 or 2026-12-31 23:59:59+01:00", cell)
	}

	return transcode.AppendText(nil, t.UTC().Format(time.RFC3339Nano)), nil
}

// instantsAt returns the instants at which the clocks of s.Zone show wallTime, which is given as if it were UTC. Around a clock
// change there may be none, or two.
func (s Spelling) instantsAt(wallTime time.Time) (instants []time.Time) {
	offsetAt := func(t time.Time) time.Duration {
		_, seconds := t.In(s.Zone).Zone()
		return time.Duration(seconds) * time.Second
	}

	for _, offset := range slices.Compact([]time.Duration{offsetAt(wallTime.AddDate(0, 0, -1)), offsetAt(wallTime.AddDate(0, 0, 1))}) {
		if t := wallTime.Add(-offset); offsetAt(t) == offset {
			instants = append(instants, t)
		}
	}

	return instants
}
