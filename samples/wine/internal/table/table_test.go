package table_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/unicode/norm"

	"github.com/martinelli-go/martinelli/cluster/charset"
	"github.com/martinelli-go/martinelli/samples/wine/internal/table"
)

// clean is the table of which the tests make variants.
const clean = `WineID,WineName,WineryName,Country,ABV,Date
1001,Crème de Tête Rosé,Château Gilette,France,12.5,2021-03-11 10:11:12
1002,"Garcia, Viñas Viejas",José Pariente,España,13.0,2020-12-24 08:23:28
1003,Moscatel São João,Caves São João,Portugal,7.5,2019-04-05 00:26:16
1004,Grüner Veltliner,Weingut Bründlmayer,Österreich,12.0,2018-11-02 20:52:59
`

func save(t *testing.T, dir, name, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
}

func pack(t *testing.T, text string) string {
	t.Helper()

	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, err := z.Write([]byte(text))
	require.NoError(t, err)
	require.NoError(t, z.Close())
	return b.String()
}

// load reads wines.csv of the directory and returns all of it as text.
func load(dir string) (string, error) {
	t, err := table.Open(dir, "wines", "WineID", "WineName", "WineryName", "Country", "ABV", "Date")
	if err != nil {
		return "", err
	}

	var b strings.Builder
	for row, err := range t.Rows() {
		if err != nil {
			return "", err
		}

		abv, err := row.Number("ABV")
		if err != nil {
			return "", err
		}

		date, err := row.Time("Date")
		if err != nil {
			return "", err
		}

		fmt.Fprintln(&b, row.Key("WineID"), row.Text("WineName"), row.Text("WineryName"), row.Text("Country"), abv, date.Format(time.DateTime))
	}

	return b.String(), nil
}

// each changes every line but the header.
func each(change func(string) string) string {
	lines := strings.SplitAfter(clean, "\n")
	for i := range lines[1 : len(lines)-1] {
		lines[i+1] = change(lines[i+1])
	}
	return strings.Join(lines, "")
}

// separated has other separators than commas.
func separated(by string) string {
	text := strings.ReplaceAll(clean, "Garcia, Viñas", "Garcia\x00 Viñas")
	return strings.ReplaceAll(strings.ReplaceAll(text, ",", by), "\x00", ",")
}

func decimalCommas(text string) string {
	return strings.NewReplacer("12.5", "12,5", "13.0", "13,0", "7.5", "7,5", "12.0", "12,0").Replace(text)
}

func dates(layout string) string {
	return each(func(line string) string {
		i := strings.LastIndex(line, ",") + 1
		date, err := time.Parse(time.DateTime, strings.TrimSpace(line[i:]))
		if err != nil {
			panic(err)
		}

		return line[:i] + date.Format(layout) + "\n"
	})
}

func codePage(p *charmap.Charmap) string {
	text, err := p.NewEncoder().String(clean)
	if err != nil {
		panic(err)
	}
	return text
}

// However people save a table, it says the same.
func TestVariants(t *testing.T) {
	t.Parallel()
	for name, variant := range map[string]string{
		"clean": clean,

		"UTF-8 with a mark":    charset.Encoding{Mark: true}.Encode(clean),
		"UTF-16LE":             charset.Encoding{UTF16: binary.LittleEndian}.Encode(clean),
		"UTF-16LE with a mark": charset.Encoding{UTF16: binary.LittleEndian, Mark: true}.Encode(clean),
		"UTF-16BE":             charset.Encoding{UTF16: binary.BigEndian}.Encode(clean),
		"UTF-16BE with a mark": charset.Encoding{UTF16: binary.BigEndian, Mark: true}.Encode(clean),
		"Windows-1252":         codePage(charmap.Windows1252),
		"ISO 8859-1":           codePage(charmap.ISO8859_1),
		"ISO 8859-15":          codePage(charmap.ISO8859_15),
		"Macintosh":            codePage(charmap.Macintosh),
		"MS-DOS":               codePage(charmap.CodePage850),
		"letters and accents":  norm.NFD.String(clean),

		"Windows line ends": strings.ReplaceAll(clean, "\n", "\r\n"),
		"old Mac line ends": strings.ReplaceAll(clean, "\n", "\r"),
		"mixed line ends":   strings.Replace(clean, "\n", "\r\n", 2),
		"no last line end":  strings.TrimSuffix(clean, "\n"),

		"blank lines":          strings.ReplaceAll(clean, "\n", "\n\n"),
		"a line of spaces":     strings.Replace(clean, "\n", "\n   \n", 1),
		"separators alone":     clean + ",,,,,\n,,,,,\n",
		"an empty column":      strings.ReplaceAll(clean, "\n", ",\n"),
		"a title":              "Wines of the cellar\n\n" + clean,
		"a title in a cell":    "Wines of the cellar,,,,,\n,,,,,\n" + clean,
		"a title with a quote": "Wines of the \"cellar\n" + clean,
		"details":              "# Exported: 2024-01-31\n# Source: cellar\n" + clean,
		"groups above":         "Wine,,,,Values,\n" + clean,
		"a sep line":           "sep=,\n" + clean,
		"a row of totals":      clean + "Total,,,,45.0,\n",
		"totals in a cell":     clean + ",Gesamt:,,,45.0,\n\n",

		"names in capitals":   strings.Replace(clean, "WineID,WineName", "WINEID,winename", 1),
		"names with spaces":   strings.Replace(clean, "WineID,WineName,WineryName,Country", "Wine ID , wine_name, Winery-Name,Country ", 1),
		"names in quotes":     strings.Replace(clean, "WineID,WineName", `"WineID","WineName"`, 1),
		"columns that are no": strings.NewReplacer("WineID", "Nr,WineID", "\n10", "\n7,10").Replace(clean),

		"semicolons":           separated(";"),
		"sep and semicolons":   "sep=;\r\n" + separated(";"),
		"tabs":                 separated("\t"),
		"bars":                 separated("|"),
		"a space after commas": separated(", "),
		"decimal commas":       decimalCommas(separated(";")),
		"keys as numbers":      strings.NewReplacer("1001", "1001.0", "1002", "1002.0", "1003", "1003.0", "1004", "1004.0").Replace(clean),
		"exponents":            strings.Replace(clean, "12.5", "1.25E+01", 1),
		"full-width digits":    strings.Replace(clean, "12.5", "１２．５", 1),
		"spaces around cells":  strings.ReplaceAll(strings.ReplaceAll(clean, ",1", ", 1"), "France", " France\u00a0"),

		"T in dates":     dates("2006-01-02T15:04:05"),
		"year and bars":  dates("2006/01/02 15:04:05"),
		"dots":           dates("02.01.2006 15:04:05"),
		"day first":      dates("02/01/2006 15:04:05"),
		"month first":    dates("1/2/2006 3:04:05 PM"),
		"names of month": dates("2 Jan 2006 15:04:05"),
		"time zone":      dates("2006-01-02T15:04:05Z"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			save(t, dir, "wines.csv", clean)
			want, err := load(dir)
			require.NoError(t, err)
			require.Equal(t, 4, strings.Count(want, "\n"))
			save(t, dir, "wines.csv", variant)
			got, err := load(dir)
			require.NoError(t, err)
			require.Equal(t, want, got)
		})
	}
}

// What can be read in two ways, or in none, is refused, and the message says where it is and what to do.
func TestWhatIsNotClear(t *testing.T) {
	t.Parallel()
	short := func(text string) string { // dates of which none decides
		return strings.NewReplacer("2020-12-24 08:23:28", "04/05/2020", "2021-03-11 10:11:12", "11/03/2021",
			"2019-04-05 00:26:16", "05/04/2019", "2018-11-02 20:52:59", "02/11/2018").Replace(text)
	}

	for name, c := range map[string]struct {
		text, says string
		is         error
	}{
		"days or months": {
			short(clean),
			`wines.csv:2: Date "11/03/2021": it can be read in two ways, and no other row decides: write 2021-03-11 or 2021-11-03`,
			table.ErrAmbiguous,
		},
		"points or thousands": {strings.NewReplacer("12.5", "1.250", "13.0", "1.300", "7.5", "7", "12.0", "1.200").Replace(clean),
			`wines.csv:2: ABV "1.250": it can be read in two ways, and no other row decides: write 1.25 or 1250`, table.ErrAmbiguous},
		"a date unlike the others": {
			strings.Replace(clean, "2019-04-05 00:26:16", "5 April 2019", 1),
			`:4: Date "5 April 2019": not a valid value: write it like the first of the column, 2021-03-11 10:11:12`,
			table.ErrValue,
		},
		"the number of a day": {
			strings.Replace(clean, "2021-03-11 10:11:12", "44266.42", 1),
			`:2: Date "44266.42": not a valid value: a spreadsheet wrote its own number of the day: format the column as a date`,
			table.ErrValue,
		},
		"a stray byte": {
			strings.Replace(clean, "Moscatel", "Mosc\xe1tel", 1),
			`:4: WineName "Mosc\xe1tel São João": a byte that cannot be read: it is not UTF-8, as the rest of the file is: correct it, and save the file as UTF-8`,
			table.ErrByte,
		},
		"a stray byte in a page": {
			strings.Replace(codePage(charmap.Windows1252), "Moscatel", "Mosc\x81tel", 1),
			`:4: WineName "Mosc�tel São João": a byte that cannot be read: the encoding is Windows-1252, which has no such byte`,
			table.ErrByte,
		},
		"too little for a page": {
			"WineID,WineName,WineryName,Country,ABV,Date\n1,Ros\x8e,,,,\n",
			`:2: WineName "Ros\x8e": a byte that cannot be read: it is not UTF-8, and too little like any other encoding: save the file as UTF-8`,
			table.ErrByte,
		},
		"cut in a character": {
			charset.Encoding{UTF16: binary.LittleEndian}.Encode(clean)[:2*len("WineID,WineName,WineryName,Country,ABV,Date\n1001")+1],
			`:2: the text ends in the middle of a character: the file is cut short`,
			table.ErrTorn,
		},
		"cut in a row": {
			strings.TrimSuffix(clean, ",2018-11-02 20:52:59\n"),
			`:5: 5 of the 6 columns of the header, beginning with "1004": the file is cut short: fetch or export the file again`,
			table.ErrTorn,
		},
		"cut in a date": {
			strings.TrimSuffix(clean, ":59\n"),
			`:5: Date "2018-11-02 20:52": not a valid value: write it like the first of the column, 2021-03-11 10:11:12; or fetch or export the file again, which ends here without a line break`,
			table.ErrValue,
		},
		"cut in quotes":         {clean + `1005,"Gran`, `:6: quote without an end: the file is cut short`, table.ErrTorn},
		"a text of two columns": {strings.Replace(clean, `"Garcia, Viñas Viejas"`, "Garcia, Viñas Viejas", 1), `:3: 7 of the 6 columns`, table.ErrColumns},
		"a note below": {
			clean + "Source: cellar\n",
			`:6: 1 of the 6 columns of the header, beginning with "Source: cellar": wrong number of columns`,
			table.ErrColumns,
		},
		"a total above rows": {
			strings.Replace(clean, "\n1003", "\nTotal,,,,25.5,\n1003", 1),
			`:4: a row of totals above other rows: remove it`,
			table.ErrTotal,
		},
		"a quote in a text": {
			strings.Replace(clean, "Grüner", `Grün"er`, 1),
			`:5: misplaced quote: write a quote inside of a text twice`,
			table.ErrQuote,
		},
		"a column that is not there": {
			strings.Replace(clean, "Country", "Land", 1),
			`:1: a column is missing in the header: Country: the columns there are WineID, WineName, WineryName, Land, ABV, Date`,
			table.ErrMissingColumn,
		},
		"a column twice": {
			strings.Replace(clean, "Country,ABV", "country,COUNTRY", 1),
			`:1: two columns have the same name: Country`,
			table.ErrTwoColumns,
		},
		"no table": {"Dear Sir or Madam,\nplease find attached\n", `a column is missing in the header: WineID`, table.ErrMissingColumn},
		"nothing":  {" \r\n", `:1: empty file`, table.ErrTorn},
		"a workbook": {
			"PK\x03\x04\x14\x00",
			`wines.csv: a workbook or an archive: not a text: open it, and save the table as CSV`,
			table.ErrNoText,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			dir := t.TempDir()
			save(t, dir, "wines.csv", c.text)
			got, err := load(dir)
			require.ErrorIs(t, err, c.is, "%s", got)
			require.ErrorAs(t, err, new(*table.Error))
			require.ErrorContains(t, err, c.says)
			require.Less(t, len(err.Error()), 600)
		})
	}
}

// The files of a table: packed or not, in any case, and one of them.
func TestFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, err := load(dir)
	require.ErrorIs(t, err, os.ErrNotExist)
	save(t, dir, "wines.csv", clean)
	want, err := load(dir)
	require.NoError(t, err)

	save(t, dir, "wines.csv.gz", pack(t, clean))
	got, err := load(dir)
	require.NoError(t, err, "both say the same")
	require.Equal(t, want, got)
	save(t, dir, "wines.csv.gz", pack(t, clean+"1005,New,,,1,2021-03-11 10:11:12\n"))
	_, err = load(dir)
	require.ErrorIs(t, err, table.ErrTwoFiles)
	require.ErrorContains(t, err, "wines.csv: beside wines.csv.gz: two files of one table differ: remove the one that is out of date")

	require.NoError(t, os.Remove(filepath.Join(dir, "wines.csv")))
	got, err = load(dir)
	require.NoError(t, err)
	require.Equal(t, 5, strings.Count(got, "\n"))
	require.NoError(t, os.Remove(filepath.Join(dir, "wines.csv.gz")))
	save(t, dir, "Wines.CSV", clean)
	got, err = load(dir)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

// A table that is too long is refused before it is read, or before it unfolds.
func TestTooLong(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	save(t, dir, "wines.csv", clean)
	require.NoError(t, os.Truncate(filepath.Join(dir, "wines.csv"), table.Max+1))
	_, err := load(dir)
	require.ErrorIs(t, err, table.ErrTooLong)
	require.ErrorContains(t, err, "wines.csv: larger than a table may be: keep it under 256 MiB")
}

func FuzzOpen(f *testing.F) {
	f.Add([]byte(clean))
	f.Add([]byte(separated(";")))
	f.Add([]byte(codePage(charmap.Windows1252)))
	f.Add([]byte("sep=;\nTotal\n" + clean + "Total,,,,,\n"))

	f.Fuzz(func(t *testing.T, text []byte) {
		dir := t.TempDir()
		save(t, dir, "wines.csv", string(text))
		if _, err := load(dir); err != nil {
			require.ErrorAs(t, err, new(*table.Error))
		}
	})
}
