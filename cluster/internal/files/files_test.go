package files

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/charset"
	"github.com/martinelli-go/martinelli/cluster/internal/files/decode"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

func tableOf(columns ...string) Table {
	t := Table{Kind: "a.Member", State: cluster.StoredState{Name: "profile", Is: "grains.State", Version: 1}}
	for _, c := range columns {
		path, typ, _ := strings.Cut(c, " ")
		t.State.Columns = append(t.State.Columns, cluster.Column{Path: strings.FieldsFunc(path, func(r rune) bool { return r == '.' }), Type: typ})
	}

	return t
}

var members = tableOf("name text", "home.town text", "home.zip.code integer", "tag text", "weight number", "active boolean", "joined time", "likes json")

// read returns the records of a file, up to its first error.
func read(file string, t Table, s Spelling, encoding string) (all []cluster.Record, err error) {
	text, err := decode.Text(strings.NewReader(file), encoding)
	if err != nil {
		return nil, err
	}

	rows := ReadLines(text)
	if s.Zone == nil {
		s.Zone = time.UTC
	}
	if !IsLines(text) {
		rows = ReadTable(text, t, Options{Spelling: s})
	}

	for row, err := range rows {
		if err != nil {
			return all, err
		}
		all = append(all, row.Record)
	}

	return all, nil
}

func written(t require.TestingT, table Table, all ...cluster.Record) string {
	var file bytes.Buffer
	w, err := NewTableWriter(&file, table)
	require.NoError(t, err)

	for _, r := range all {
		require.NoError(t, w.Write(r))
	}

	require.NoError(t, w.Flush())
	return file.String()
}

var zoe = cluster.Record{Kind: "a.Member", Key: "007", State: "profile", Version: 1, Tag: "t1",
	Value: []byte(`{"name":"=Zoë","home":{"town":"Köln","zip":{"code":-5}},"tag":"","weight":1.5,"active":true,"joined":"2026-02-13T00:00:00Z","likes":["a"]}`)}

const (
	header = "key,name,home.town,home.zip.code,value.tag,weight,active,joined,likes,tag\n"
	row    = `'007,'=Zoë,Köln,-5,,1.5,true,2026-02-13T00:00:00Z,"[""a""]",t1` + "\n"
)

func TestATableAsPeopleSaveIt(t *testing.T) {
	t.Parallel()

	clean := written(t, members, zoe)
	require.Equal(t, byteOrderMark+header+row, clean)
	with := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(header + row) }
	const date = "2026-02-13T00:00:00Z"
	for name, file := range map[string]string{
		"clean":                  clean,
		"UTF-16":                 charset.Encoding{UTF16: binary.LittleEndian, Mark: true}.Encode(with(",", "\t", "\n", "\r\n")),
		"UTF-16 without a mark":  charset.Encoding{UTF16: binary.BigEndian}.Encode(header + row),
		"old Mac":                with("\n", "\r"),
		"semicolons":             "sep=;\n" + with(",", ";", "1.5", "1,5", date, "13.02.2026"),
		"spaces":                 with(",", ", "),
		"a title with key":       "Sorted by,key,,\n" + header + row,
		"a title and empty rows": "Members, \"as of today\n,,\n\n" + header + ",,,\n" + row + " ,\n",
		"other names":            with("key", "KEY ", "home.town", "Home.Town", "active", "Value.Active", "\n", ",,\n"),
		"other spellings":        with("true", "YES", "-5", "-5.0", "1.5", "15E-1", date, "2/13/2026 12:00 am"),
		"a month's name":         with(date, `"Feb 13, 2026 01:00 +01:00"`),
		"PostgreSQL":             with("true", "t", date, "2026-02-13 01:00:00+01"),
		"German":                 with("true", "WAHR"),
		"comments":               "# Members\n// of today\n" + header + row,
		"no guards":              with("'", ""),
	} {
		got, err := read(file, members, Spelling{}, "")
		require.NoError(t, err, name)
		require.Equal(t, []cluster.Record{zoe}, got, name)
	}

	got, err := read(with("ë", "\xeb", "ö", "\xf6", date, "13/02/2026 01:00"), members, Spelling{Dates: "dmy", Zone: time.FixedZone("", 3600)}, "windows-1252")
	require.NoError(t, err)
	require.Equal(t, []cluster.Record{zoe}, got)
}

func TestAnErrorNamesItsLineAndCause(t *testing.T) {
	t.Parallel()
	with := func(old, now string) string { return "Members\n" + header + row + strings.Replace(row, old, now, 1) }
	for want, file := range map[string]string{
		`line 4: joined: "01/02/2026" may begin with the day`:         with("2026-02-13T00:00:00Z", "01/02/2026"),
		`line 4: joined: "13.02.26" is not a valid date`:              with("2026-02-13T00:00:00Z", "13.02.26"),
		`line 4: home.zip.code: "1.23457E+17" is not a plain integer`: with("-5", "1.23457E+17"),
		`line 4: home.zip.code: "1.000" may have decimals or`:         with("-5", "1.000"),
		`line 4: weight: "1,500" may have decimals or thousands`:      with("1.5", `"1,500"`),
		`line 2: weight: "1.500" may have decimals or thousands`:      "key\tweight\na\t1.500\n",
		`line 4: name: "'A17" begins with an apostrophe`:              with("'=Zoë", "'A17"),
		`line 4: active: "maybe"`:                                     with("true", "maybe"),
		`line 4: it is not UTF-8`:                                     with("ö", "\xf6"),
		`line 4: the key is empty`:                                    with("'007", ""),
		`line 4: cell 11, "t1", has no name`:                          with("Köln", "Köln, Dom"),
		`line 4: it has 8 cells`:                                      with("Köln,-5,", ""),
		`line 4: bare "`:                                              with("Köln", `K"ln`),
		`line 1: profile of a.Member has no field "nick"`:             "key,nick\n",
		`line 1: the column "Name" is there twice`:                    "key,name,Name\n",
		`line 4: it repeats the header`:                               with(row, header),
		`line 1: JSON Lines has no comments`:                          "# March\n\n// all\n{\"key\":\"a\"}\n",
		`no line is a header`:                                         row,
		`is a workbook`:                                               "PK\x03\x04 and so on",
		`line 3: JSON Lines has one whole object in each line`:        "{\"key\":\"a\"}\n\n{\n",
		`line 1: the record has no "key"`:                             `{"value":1}`,
		`line 1: json: unknown field "valeu"`:                         `{"key":"a","valeu":1}`,
	} {
		_, err := read(file, members, Spelling{}, "")
		require.ErrorContains(t, err, want)
	}
}

func TestAnyTextComesBackAndIsNoFormula(t *testing.T) {
	t.Parallel()

	texts := tableOf(" text")
	pieces := rapid.SliceOfN(rapid.SampledFrom([]string{
		"'", `"`, "=", "+", "-", "@", "\t", "|", "Total", "\r", "\n", " ", ",", ";", "1", "a", "true", "s-", "t ", "Mar", "€", "\xff", "\x00", `\`,
	}), 0, 5)
	rapid.Check(t, func(t *rapid.T) {
		key := strings.Join(pieces.Draw(t, "key"), "")
		text := strings.Join(pieces.Draw(t, "text"), "")
		require.NotRegexp(t, `^(\s|[-+=@€\d]|Mar ?1|true$)`, textCell(text))
		require.NotRegexp(t, `[;\t\n]"*[-+=@]`, textCell(text))

		want := cluster.Record{Kind: texts.Kind, Key: key, State: "profile", Version: 1, Tag: "t1", Value: transcode.AppendText(nil, text)}
		var lines bytes.Buffer
		w := NewLinesWriter(&lines)
		require.NoError(t, w.Write(want))
		require.NoError(t, w.Flush())

		for _, file := range []string{written(t, texts, want), lines.String()} {
			got, err := read(file, texts, Spelling{}, "")
			require.NoError(t, err)
			require.Equal(t, []cluster.Record{want}, got)
		}
	})
}

func TestASpreadsheetRoundsNoNumber(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ typ, value, cell string }{
		{"integer", `-99999999999`, `-99999999999`},
		{"integer", `-999999999999999`, `'-999999999999999`},
		{"number", `-1250.25`, `-1250.25`},
		{"number", `1.234`, `'1.234`},
		{"number", `0.125`, `'0.125`},
		{"number", `1.2345678e-07`, `'1.2345678e-07`},
		{"json", `1.234`, `'1.234`},
		{"integer", `1000000000000001`, `'1000000000000001`},
		{"integer", `"-9223372036854775808"`, `'-9223372036854775808`},
		{"number", `0.30000000000000004`, `'0.30000000000000004`},
		{"number", `"-Infinity"`, `'-Infinity`},
		{"time", `"+012345-01-01T00:00:00Z"`, `'+012345-01-01T00:00:00Z`},
	} {
		require.Equal(t, c.cell, cellOf(c.typ, []byte(c.value)))
		for _, sign := range []string{"", ".", ","} {
			back, err := Spelling{Decimal: sign}.valueOf(c.typ, c.cell)
			require.NoError(t, err)
			require.Equal(t, strings.Trim(c.value, `"`), strings.Trim(string(back), `"`))
		}
	}
}

// values returns the keys and values of a file, or its error.
func values(file string, t Table, s Spelling) string {
	all, err := read(file, t, s, "")
	if err != nil {
		return err.Error()
	}

	var found []string
	for _, r := range all {
		found = append(found, r.Key+"="+string(r.Value))
	}

	return strings.Join(found, " ")
}

func TestASpreadsheetSplitsNoCell(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ typ, value, cell string }{
		{"text", `"tea; green"`, `"tea; green"`},
		{"text", `"a\tb"`, "\"a\tb\""},
		{"text", `"x;=1+1"`, `"'""x\u003b=1+1"""`},
		{"json", `["a;b","x; @y"]`, `"[""a;b"",""x\u003b @y""]"`},
	} {
		table := tableOf(" " + c.typ)
		file := written(t, table, cluster.Record{Key: "k", Version: 1, Tag: "t1", Value: []byte(c.value)})
		require.Equal(t, byteOrderMark+"key,value,tag\nk,"+c.cell+",t1\n", file)
		require.JSONEq(t, c.value, strings.TrimPrefix(values(file, table, Spelling{}), "k="))
	}
}

func TestAnExportOfAnEarlierReleaseIsRead(t *testing.T) {
	t.Parallel()
	file := byteOrderMark + "key,name,n,tag\ntotal,x;=1+1,1.234,t1\nMai 1,wahr,1e-7,t2\nlong,'true,'0.30000000000000004,t3\n"
	require.Equal(t, `total={"name":"x;=1+1","n":1.234} Mai 1={"name":"wahr","n":1e-07} long={"name":"true","n":0.30000000000000004}`,
		values(file, tableOf("name text", "n number"), Spelling{}))
}

func TestCellsInOtherSpellings(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ typ, dateLayouts, cell, want string }{
		{"boolean", "", "f", `=false`},
		{"json", "", "TRUE", `=true`},
		{"json", "", "f", `=false`},
		{"json", "", "1", `=1`},
		{"time", "", "03.04.2026", `="2026-04-03T00:00:00Z"`},
		{"time", "", "03.04.2026T10:00", `="2026-04-03T10:00:00Z"`},
		{"time", "dmy", "03.04.2026", `="2026-04-03T00:00:00Z"`},
		{"time", "mdy", "03.04.2026", `="2026-03-04T00:00:00Z"`},
		{"time", "mdy", "31.12.2026", `has the month 31 with --dates mdy`},
		{"time", "dmy", "12/31/2026", `has the month 31 with --dates dmy`},
		{"time", "", "03.04.20261", `is not a valid date`},
	} {
		require.Contains(t, values("key,value\nk,"+c.cell, tableOf(" "+c.typ), Spelling{Dates: c.dateLayouts}), c.want, c.cell)
	}
}

func TestTotalsAndNotesAreNoRecords(t *testing.T) {
	t.Parallel()
	for last, want := range map[string]string{
		"Total,,3,0.3":      `line 4: "Total" looks like the label of a row of totals`,
		"Summe:,2 rows,,":   `line 4: "Summe:" looks like the label of a row of totals`,
		"Yhteensä,,3,0.30":  `line 4: "Yhteensä" looks like the label of a row of totals`,
		"Source: a list,,,": `line 4: "Source: a list" looks like a note`,
		"'Total,,3,0.3":     ` Total={"name":"","n":3,"kilos":0.3}`,
		"Total,,3,0.3,t1":   ` Total={"name":"","n":3,"kilos":0.3}`,
		"'cy,,,":            ` cy={"name":"","n":0,"kilos":0}`,
		"cy,Cy,3,0.3":       ` cy={"name":"Cy","n":3,"kilos":0.3}`,
		"cy,,3,0.4":         ` cy={"name":"","n":3,"kilos":0.4}`,
	} {
		file := "key,name,n,kilos,tag\nada,Ada,1,0.1\nbob,Bob,2,0.2\n" + last
		require.Contains(t, values(file, tableOf("name text", "n integer", "kilos number"), Spelling{}), want)
	}
}

func TestATimeThatTheClocksSkipOrRepeatIsRefused(t *testing.T) {
	t.Parallel()

	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)

	for cell, want := range map[string]string{
		"2026-03-29 02:30": "", "2026-10-25 02:30": "",
		"2026-03-29 03:00": `"2026-03-29T01:00:00Z"`, "2026-10-25 01:59": `"2026-10-24T23:59:00Z"`, "2026-10-25 02:30+01:00": `"2026-10-25T01:30:00Z"`,
	} {
		got, err := Spelling{Zone: berlin}.valueOf("time", cell)
		require.Equal(t, want, string(got))
		require.Equal(t, want == "", err != nil)
	}
}
