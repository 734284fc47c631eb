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
	text, err := Text(strings.NewReader(file), encoding)
	if err != nil {
		return nil, err
	}
	rows := ReadLines(text)
	if s.Zone == nil {
		s.Zone = time.UTC
	}
	if !IsLines(text) {
		rows = ReadTable(text, t, s)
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
	require.Equal(t, mark+header+row, clean)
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
		`line 4: joined: "01/02/2026" may begin with the day`:      with("2026-02-13T00:00:00Z", "01/02/2026"),
		`line 4: joined: "13.02.26" is no date`:                    with("2026-02-13T00:00:00Z", "13.02.26"),
		`line 4: home.zip.code: "1.23457E+17" is no plain integer`: with("-5", "1.23457E+17"),
		`line 4: home.zip.code: "1.000" is no plain integer`:       with("-5", "1.000"),
		`line 4: weight: "1,500" may have decimals or thousands`:   with("1.5", `"1,500"`),
		`line 2: weight: "1.500" may have decimals or thousands`:   "key\tweight\na\t1.500\n",
		`line 4: name: "'t Hooft" begins with an apostrophe`:       with("'=Zoë", "'t Hooft"),
		`line 4: active: "maybe"`:                                  with("true", "maybe"),
		`line 4: it is not UTF-8`:                                  with("ö", "\xf6"),
		`line 4: the key is empty`:                                 with("'007", ""),
		`line 4: cell 11, "t1", has no name`:                       with("Köln", "Köln, Dom"),
		`line 4: it has 8 cells`:                                   with("Köln,-5,", ""),
		`line 4: bare "`:                                           with("Köln", `K"ln`),
		`line 1: profile of a.Member has no field "nick"`:          "key,nick\n",
		`line 1: the column "Name" is there twice`:                 "key,name,Name\n",
		`no line is a header`:                                      row,
		`is a workbook`:                                            "PK\x03\x04 and so on",
		`line 3: JSON Lines has one whole object in each line`:     "{\"key\":\"a\"}\n\n{\n",
		`line 1: the record has no "key"`:                          `{"value":1}`,
		`line 1: json: unknown field "valeu"`:                      `{"key":"a","valeu":1}`,
	} {
		_, err := read(file, members, Spelling{}, "")
		require.ErrorContains(t, err, want)
	}
}

func TestAnyTextComesBackAndIsNoFormula(t *testing.T) {
	t.Parallel()
	texts := tableOf(" text")
	pieces := rapid.SliceOfN(rapid.SampledFrom([]string{"'", `"`, "=", "+", "-", "@", "\t", "\r", "\n", " ", ",", ";", "1", "a", "true", "Mar", "€", "\xff", "\x00", `\`}), 0, 5)
	rapid.Check(t, func(t *rapid.T) {
		key, text := strings.Join(pieces.Draw(t, "key"), ""), strings.Join(pieces.Draw(t, "text"), "")
		require.NotRegexp(t, `^(\s|[-+=@€\d]|Mar ?1|true$)`, textCell(text))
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
		{"integer", `-999999999999999`, `-999999999999999`},
		{"integer", `1000000000000001`, `'1000000000000001`},
		{"integer", `"-9223372036854775808"`, `'-9223372036854775808`},
		{"number", `0.30000000000000004`, `'0.30000000000000004`},
		{"number", `"-Infinity"`, `'-Infinity`},
		{"time", `"+012345-01-01T00:00:00Z"`, `'+012345-01-01T00:00:00Z`},
	} {
		require.Equal(t, c.cell, cellOf(c.typ, []byte(c.value)))
		back, err := Spelling{}.valueOf(c.typ, c.cell)
		require.NoError(t, err)
		require.Equal(t, strings.Trim(c.value, `"`), strings.Trim(string(back), `"`))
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
