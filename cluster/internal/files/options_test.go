package files

import (
	"bufio"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// transcript returns a line for each skipped line, record and error of a table.
func transcript(file string, t Table, o Options) []string {
	var lines []string
	o.Skipped = func(line int, text string) { lines = append(lines, fmt.Sprintf("skipped %d: %s", line, text)) }

	for row, err := range ReadTable(bufio.NewReaderSize(strings.NewReader(file), sampleSize), t, o) {
		if err != nil {
			lines = append(lines, err.Error())
		} else {
			lines = append(lines, row.Key+"="+string(row.Value))
		}
	}
	return lines
}

func TestTablesFromOtherPrograms(t *testing.T) {
	t.Parallel()
	towns := tableOf("name text", "n integer")
	prices := entriesOf(false, "key text", "value.name text", "value.n integer?")
	registers := Table{Kind: "customers", State: cluster.StoredState{Is: "variable"}}
	structs := registers
	structs.Fields = tableOf("name text", "value integer").State.Columns

	for name, c := range map[string]struct {
		table   Table
		options Options
		file    string
		want    []string // the beginning of each line of the transcript
	}{
		"rows above the header": {towns, Options{}, "a,A,1\n,,\n\nb,B,2\nkey,name,n\nc,C,3",
			[]string{"skipped 1: a,A,1", "skipped 4: b,B,2", `c={"name":"C","n":3}`}},
		"a row is not taken for the header": {prices, Options{}, "symbol,name,n\nACM,Acme,1\nKEY,Keystone,2",
			[]string{"line 1: the header lacks the column key", `line 1: sales has no field "symbol"`}},
		"all errors of the header": {towns, Options{Key: "id", Ignore: []string{"nots"}}, "name,a,b",
			[]string{`line 1: the header lacks the column "id"`, `line 1: profile of a.Member has no field "a"`,
				`line 1: profile of a.Member has no field "b"`, `line 1: the header lacks the column "nots"`}},
		"all errors of the rows": {towns, Options{}, "key,name,n\na,'A,x\nb,B\nc,C\"c,1\nd,D,4\ne,\"E,5\nf,F,6",
			[]string{"line 2: name: ", "line 2: n: ", "line 3: it has 2 cells", `line 4: bare "`, "d=", "line 6: extraneous"}},

		"another key":           {towns, Options{Key: "town id"}, "Town_ID,name,n\n7,A,1\nKEY,B,2", []string{`7={"name":"A","n":1}`, "KEY="}},
		"a key that is a field": {towns, Options{Key: "name"}, "name,n\n A ,1", []string{`A={"name":"A","n":1}`}},
		"a key named key":       {towns, Options{Key: "key"}, "key,n\na,1", []string{`a={"n":1}`}},
		"a key named tag":       {towns, Options{Key: "tag"}, "tag,n\nTotal,1", []string{`line 2: "Total" looks like`}},
		"a field named key":     {tableOf("key text"), Options{Key: "id"}, "id,key\n7,C major", []string{`7={"key":"C major"}`}},
		"two keys":              {towns, Options{Key: "id"}, "id,key,n\n7,a,1", []string{`line 1: profile of a.Member has no field "key"`}},
		"the key of an entry":   {prices, Options{Key: "name"}, "name,n\nA,1", []string{`={"key":"A","value":{"name":"A","n":1}}`}},
		"a set has no key":      {entriesOf(false, "value text"), Options{Key: "id"}, "id\n7", []string{"--key-column cannot be used"}},

		"a variable by fields": {registers, Options{Key: "id"}, "id,name,town\n7,Ada,London",
			[]string{"line 1: the header lacks the column value. customers is a variable"}},
		"a variable and a field": {registers, Options{}, "key,value,town\n7,{},London", []string{`line 1: the column "town" is unknown`}},
		"a variable as JSON":     {registers, Options{Key: "id"}, "id,value\n" + `7,"{""name"":""Ada""}"`, []string{`7={"name":"Ada"}`}},

		"a register by fields": {structs, Options{Key: "id"}, "Title\nid,value,name\n7,1,Ada", []string{"skipped 1", `7={"name":"Ada","value":1}`}},
		"a register as JSON":   {structs, Options{}, "Title\nkey,value,tag\n7,{},t1", []string{"skipped 1", "7={}"}},

		"ignored columns": {towns, Options{Ignore: []string{"Notes", "n"}}, "notes,key,n,name,notes\n'x,a,?,A,y\nx,b,1,B",
			[]string{`a={"name":"A"}`, "line 3: it has 4 cells"}},
		"NULL": {prices, Options{Null: "NULL"}, "key,name,n\na,NULL,NULL\nb,'NULL,1\nc,Null,2\nNULL,D,3",
			[]string{`={"key":"a","value":{"name":"","n":null}}`, `={"key":"b","value":{"name":"NULL"`, `={"key":"c","value":{"name":"Null"`, "line 5: key: "}},
		"NULL is a text by default": {towns, Options{}, "key,name\nNULL,NULL", []string{`NULL={"name":"NULL"}`}},

		"Dutch names": {towns, Options{}, "key,name,n\n's-Hertogenbosch,'t Hooft,1\n'S-GRAVENHAGE,''s-Heerenberg,2\n's-Gravendeel,,\n'S-Bahn,,",
			[]string{`'s-Hertogenbosch={"name":"'t Hooft"`, `'S-GRAVENHAGE={"name":"'s-Heerenberg"`, "'s-Gravendeel=", "S-Bahn="}},
		"a file without guards": {towns, Options{KeepApostrophes: true}, "key,name,n\n'Ali,'90s,1",
			[]string{`'Ali={"name":"'90s","n":1}`}},
	} {
		got := transcript(c.file, c.table, c.options)
		require.Len(t, got, len(c.want), name)
		for i, want := range c.want {
			require.True(t, strings.HasPrefix(got[i], want), "%s: %s", name, got[i])
		}
	}
}

func TestNoFormulaBeginsInACellThatExcelBreaks(t *testing.T) {
	t.Parallel()
	for _, padding := range []string{strings.Repeat("x", 32_759), strings.Repeat("🍷", 16_380)} {
		text := string(transcode.AppendText(nil, padding+`=1,+2,"-3",\,@4,＝5`))
		for typ, value := range map[string]string{"text": text, "json": `[1,` + text + `]`} {
			table := tableOf(" " + typ)
			file := written(t, table, cluster.Record{Key: "k", Version: 1, Tag: "t1", Value: []byte(value)})
			require.False(t, strings.ContainsAny(file, "=+-@＝"), typ)
			require.JSONEq(t, value, strings.TrimPrefix(values(file, table, Spelling{}), "k="))

			broken := strings.ToValidUTF8(file[:len(padding)], "") + "\",t1\n"
			require.Contains(t, values(broken, table, Spelling{}), "line 2: value: ")
		}
	}

	fits := strings.Repeat("é-", 16_000)
	require.Equal(t, fits, textCell(fits))
}
