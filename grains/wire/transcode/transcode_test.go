package transcode_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/rich"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Random values of random types go through this package in TestRandomInterfaces of grainc.

type all = rich.Everything

var (
	kind       = transcode.New(rich.GrainSchema()).Kind("rich.Rich")
	everything = kind.Method("Echo").Result
	echo       = rich.RichMethods()[0].(*wire.Method[all, all])
	noon       = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
)

// written are members as the package writes them.
var written = map[string]all{
	`"int":9007199254740991`:                     {Int: 1<<53 - 1},
	`"int":"-9007199254740992"`:                  {Int: -1 << 53},
	`"long":"-9223372036854775808"`:              {Long: math.MinInt64},
	`"uint":"18446744073709551615"`:              {Uint: math.MaxUint64},
	`"f32":0.1,"f64":"-Infinity"`:                {F32: 0.1, F64: math.Inf(-1)},
	`"string":"ä\n\"\u0000\udcff"`:               {String: "ä\n\"\x00\xff"},
	`"bytes":"+/8="`:                             {Bytes: []byte{0xfb, 0xff}},
	`"when":"2026-03-01T12:00:00.000000001Z"`:    {When: noon.Add(1)},
	`"when":"-000044-03-01T12:00:00Z"`:           {When: noon.AddDate(-2070, 0, 0)},
	`"when":"+292277026596-12-04T15:30:07Z"`:     {When: time.Unix(math.MaxInt64, 0)},
	`"names":[]`:                                 {},
	`"mapOfMany":{"-1":["a"]}`:                   {MapOfMany: map[int8][]string{-1: {"a"}}},
	`"keyed":[{"key":{"x":1,"y":0},"value":{}}]`: {Keyed: map[rich.Point]map[string]rich.Inner{{X: 1}: nil}},
	`"pointer":null,"number":0,"deep":[null]`:    {Number: new(0), Deep: new(*string)},

	`"err":{"message":"sad","name":"rich.Sad","value":{"n":2}}`: {Err: rich.Sad{N: 2}},
}

// accepted is JSON as people send it.
var accepted = map[string]all{
	"\ufeff {\r\n\"int\" : 1 }\n":                        {Int: 1},
	`{"int":"12","f64":"1.5"}`:                           {Int: 12, F64: 1.5},
	`{"int":9007199254740993,"uint":-0}`:                 {Int: 1<<53 + 1},
	`{"levels":[1.0,1e3,-2.50E+1,1200e-2,0e999]}`:        {Levels: []rich.Level{1, 1000, -25, 12, 0}},
	`{"Small":-128,"map_of_many":{"1":null}}`:            {Small: -128, MapOfMany: map[int8][]string{1: nil}},
	`{"grid":null,"two":null,"int":null,"inner":null}`:   {},
	`{"when":"2026-03-01T17:30:00+05:30"}`:               {When: noon},
	`{"when":"2026-03-01 04:00:00.000-0800"}`:            {When: noon},
	`{"when":"2026-03-01 13:00:00+01"}`:                  {When: noon},
	`{"when":"2026-03-01t12:00z"}`:                       {When: noon},
	`{"bytes":"-_8","blob":"+/8=\n"}`:                    {Bytes: []byte{0xfb, 0xff}, Blob: []byte{0xfb, 0xff}},
	`{"\u0073tring":"\ud83d\udca9\/","name":"\ud83d\n"}`: {String: "💩/", Name: "\ufffd\n"},
}

var refused = map[string]string{
	``:                                `expected an object, found the end`,
	`{} {}`:                           `expected the end, found an object`,
	`{"int":1,}`:                      `expected a name in double quotes, found "}"`,
	`{"int":1 "uint":2}`:              `expected a comma or }, found a string`,
	`{"levels":[1,]}`:                 `levels[1]: expected a number, found "]"`,
	`{"levels":[null]}`:               `levels[0]: expected a number, found "null"`,
	`{"inners":[{},{"c":1}]}`:         `inners[1].c: unknown field. Expected: a, b`,
	`{"inner":{"b":[7]}}`:             `inner.b[0]: expected a string, found "7"`,
	`{"bool":"true"}`:                 `bool: expected true or false, found a string`,
	`{"int":1,"Int":2}`:               `Int: the field is there twice`,
	`{"int":010}`:                     `int: expected a number, found "010"`,
	`{"small":128}`:                   `small: "128" is not an integer from -128 to 127`,
	`{"small":1.0000000000000000001}`: `small: "1.0000000000000000001" is not an integer from -128 to 127`,
	`{"small":""}`:                    `small: "" is not an integer from -128 to 127`,
	`{"amount":-1}`:                   `amount: "-1" is not an integer from 0 to 65535`,
	`{"amount":18446744073709551617}`: `amount: "18446744073709551617" is not an integer from 0 to 65535`,
	`{"amount":1e64}`:                 `amount: "1e64" is not an integer from 0 to 65535`,
	`{"f32":1e39}`:                    `f32: "1e39" is not a number that a float32 can hold`,
	"{\"name\":\"\xe4\"}":             `name: the string is not UTF-8`,
	`{"name":"C:\x"}`:                 `name: the string has a bad escape. Write a backslash as \\`,
	`{"hash":"AAAA"}`:                 `hash: expected 4 bytes, found 3`,
	`{"two":[{}]}`:                    `two: expected 2 elements, found 1`,
	`{"mapOfMany":{"1":[],"1.0":[]}}`: `mapOfMany: a key is there twice`,
	`{"keyed":[{"value":{}}]}`:        `keyed[0].key: the value is missing`,
	`{"err":{"name":"rich.Glad"}}`:    `err.name: the package has no error rich.Glad`,
	`{"when":"2026-03-01T12:00:00"}`:  `when: expected a time with an offset, such as "2026-03-01T12:00:00Z", found "2026-03-01T12:00:00"`,
}

func encode(t *testing.T, typ *transcode.Type, text string) []byte {
	t.Helper()
	b, err := typ.FromJSON(nil, []byte(text), transcode.Options{})
	require.NoError(t, err, text)
	return b
}

func decode(t *testing.T, typ *transcode.Type, b []byte) string {
	t.Helper()
	text, err := typ.ToJSON(nil, b)
	require.NoError(t, err)
	return string(text)
}

func refusal(typ *transcode.Type, text string) error {
	_, err := typ.FromJSON(nil, []byte(text), transcode.Options{})
	return err
}

func TestForms(t *testing.T) {
	t.Parallel()

	for members, v := range written {
		require.Contains(t, decode(t, everything, echo.Args.Append(nil, v)), members)
		require.Equal(t, echo.Args.Append(nil, v), encode(t, everything, "{"+members+"}"), members)
	}

	for text, v := range accepted {
		require.Equal(t, echo.Args.Append(nil, v), encode(t, everything, text), text)
	}

	for text, want := range refused {
		require.EqualError(t, refusal(everything, text), want, text)
	}
}

func TestArguments(t *testing.T) {
	t.Parallel()

	many := kind.Method("many").Args
	require.Equal(t, encode(t, many, `{"when":"2026-03-01T12:00:00Z","b":[],"a":1}`), encode(t, many, `[1,[],null,null,"2026-03-01T12:00:00Z"]`))
	require.EqualError(t, refusal(many, ``), "a: the value is missing")
	require.EqualError(t, refusal(many, `{"a":null}`), `a: expected a number, found "null"`)
	require.EqualError(t, refusal(kind.Method("Scalar").Args, `[1,2]`), "there are too many arguments. Expected: n")

	for _, none := range []string{"", " \n", "{}", "[]", "null"} {
		require.Empty(t, encode(t, kind.Method("Plain").Args, none))
	}
}

// stored returns the type of a part, in a package that has some types.
func stored(is wire.Sort, types map[string]wire.TypeSchema, versions ...string) *transcode.Type {
	k := wire.KindSchema{Name: "k", Parts: []wire.PartSchema{{Is: is, Types: versions}}}
	return transcode.New(&wire.Schema{Kinds: []wire.KindSchema{k}, Types: types}).Kind("k").Value
}

func TestLimits(t *testing.T) {
	t.Parallel()

	nested := func(depth int) string {
		return `{"forest":` + strings.Repeat("[", depth-1) + strings.Repeat("]", depth-1) + "}"
	}
	encode(t, everything, nested(100))
	require.ErrorContains(t, refusal(everything, nested(101)), "nested more than 100 levels")
	require.ErrorContains(t, transcode.Members([]byte(nested(1e5)), nil), "nested more than")

	full := "{}" + strings.Repeat(" ", 1<<20-2)
	encode(t, everything, full)
	require.ErrorIs(t, refusal(everything, full+" "), wire.ErrTooLarge)
	require.Less(t, len(refusal(everything, `{"inner":{"`+strings.Repeat("x", 1e5)+`":1}}`).Error()), 200)

	boards := stored(wire.IsValue, map[string]wire.TypeSchema{
		"Boards": {Class: "slice", Of: []string{"Board"}},
		"Board":  {Class: "struct", Fields: []wire.FieldSchema{{Number: 1, Name: "Cells", Type: "Cells"}}},
		"Cells":  {Class: "array", Len: 1000, Of: []string{"float64"}},
	}, "Boards")
	require.ErrorIs(t, refusal(boards, "["+strings.Repeat("{},", 2000)+"{}]"), wire.ErrTooLarge)

	_, err := boards.ToJSONUpTo(nil, bytes.Repeat([]byte{0x0a, 0}, 2000), 10_000)
	require.ErrorIs(t, err, wire.ErrTooLarge)
}

func TestStoredForms(t *testing.T) {
	t.Parallel()
	text := wire.StringCodec[string]()
	number := wire.IntCodec[int]()
	both := func(typ *transcode.Type, json string, encoded []byte) {
		require.Equal(t, encoded, encode(t, typ, json))
		require.Equal(t, json, decode(t, typ, encoded))
	}
	both(stored(wire.IsEvent, nil, "string"), `"bare"`, []byte("bare"))
	migrated := stored(wire.IsData, nil, "int8", "int64")
	both(migrated, `7`, wire.Since(2, number).Append(nil, 7))
	_, err := migrated.ToJSON(nil, number.Append(nil, 7))
	require.ErrorIs(t, err, wire.ErrDecode, "an earlier version is not misread")

	types := map[string]wire.TypeSchema{"e": {Class: "entry", Of: []string{"p", "int64"}}, "p": {Class: "pair", Of: []string{"string", "int64"}}}
	entry := flow.Entry[flow.Pair[string, int], int]{Key: flow.Pair[string, int]{A: "x"}}
	both(stored(wire.IsValue, types, "e"), `{"key":{"a":"x","b":0},"value":0}`, flow.EntryCodec(flow.PairCodec(text, number), number).Append(nil, entry))
}

func TestNames(t *testing.T) {
	t.Parallel()

	for name, want := range map[string]string{
		"A":          "a",
		"ID":         "id",
		"IDs":        "ids",
		"URLsByID":   "urlsByID",
		"HTTPPort":   "httpPort",
		"IPAssigned": "ipAssigned",
		"SHA256":     "sha256",
		"Äpfel":      "äpfel",
	} {
		require.Equal(t, want, transcode.LowerCamel(name))
	}

	types := map[string]wire.TypeSchema{"User": {Class: "struct", Fields: []wire.FieldSchema{
		{
			Number: 1,
			Name:   "Title",
			Was:    []string{"Name"},
			Type:   "int8",
		}, {Number: 2, Name: "Mail", JSON: "e-mail", Type: "int8"}, {Number: 3, Name: "Hash", JSON: "-", Type: "int8"},
	}}}

	for _, class := range []string{"Set", "List", "MovableList"} {
		types["Users"] = wire.TypeSchema{Class: class, Of: []string{"User"}}
		require.ErrorContains(t, refusal(stored(wire.IsValue, types, "Users").Of[0], `{}`), "cannot tell its values apart")
	}

	user := stored(wire.IsValue, types, "User")
	b := wire.AppendInt(wire.AppendInt(encode(t, user, `{"title":1,"mail":2}`), 3, 3), 99, 4)
	require.Equal(t, `{"name":1,"e-mail":2}`, decode(t, user, b))

	for _, hidden := range []string{"hash", "-"} {
		require.EqualError(t, refusal(user, `{"`+hidden+`":1}`), hidden+": unknown field. Expected: name, e-mail")
	}
}

func TestErrorsOfAMethod(t *testing.T) {
	t.Parallel()
	name, value := kind.Error(wire.AppendError(nil, fmt.Errorf("pay: %w", rich.ErrRich), echo.Errors))
	require.Equal(t, `rich.Sad {"n":1}`, name+" "+string(value))
	name, _ = kind.Error(wire.AppendError(nil, errors.New("other"), echo.Errors))
	require.Empty(t, name)
}

func TestAnObserversAddressIsNeitherShownNorSet(t *testing.T) {
	t.Parallel()

	const ref = "github.com/martinelli-go/martinelli/grains/wire.ObserverRef"
	guest := transcode.New(&wire.Schema{
		Interfaces: []wire.InterfaceSchema{{
			Name:    "x.Guest",
			Is:      wire.IsObserver,
			Ref:     "GuestRef",
			Methods: []wire.MethodSchema{{Result: "GuestRef"}, {Result: ref}},
		}},
		Types: map[string]wire.TypeSchema{
			"GuestRef": {Class: "struct", Fields: []wire.FieldSchema{{Number: 1, Name: "ObserverRef", Type: ref}}},
			ref:        {Class: "struct", Fields: []wire.FieldSchema{{Number: 1, Name: "Node", Type: "string"}, {Number: 2}, {Number: 3}}},
		},
	}).Kind("x.Guest")

	typ := guest.Methods[0].Result
	require.ErrorContains(t, refusal(typ, `{"observerRef":{"node":"n"}}`), "cannot be passed here")
	require.ErrorContains(t, refusal(guest.Methods[1].Result, `{"node":"n"}`), "cannot be passed here")

	b, err := typ.FromJSON(nil, []byte(`7`), transcode.Options{Observer: func(of *transcode.Kind, id string) (wire.ObserverRef, error) {
		return wire.ObserverRef{Node: of.Name + id, Run: 1, Number: 2}, nil
	}})
	require.NoError(t, err)
	require.Equal(t, "\x0a\x0e\x0a\x08x.Guest7\x10\x01\x18\x02", string(b))
	require.Equal(t, "null", decode(t, typ, b))
}

// FuzzJSON: the syntax is that of encoding/json, and what is accepted has the one encoding that generated code gives it.
func FuzzJSON(f *testing.F) {
	for members := range written {
		f.Add([]byte("{" + members + "}"))
	}

	for text := range accepted {
		f.Add([]byte(text))
	}

	for text := range refused {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		b, err := everything.FromJSON(nil, text, transcode.Options{})
		if err != nil {
			require.ErrorAs(t, err, new(*transcode.Error))
			return
		}

		require.True(t, json.Valid(bytes.TrimPrefix(text, []byte("\ufeff"))))
		if lower := bytes.ToLower(text); bytes.Contains(lower, []byte("proto")) || bytes.Contains(lower, []byte("err")) {
			return // these may hold any bytes, which only the generated code checks
		}

		v, err := echo.Args.Decode(b)
		require.NoError(t, err)
		require.Equal(t, echo.Args.Append(nil, v), b)
		require.Equal(t, b, encode(t, everything, decode(t, everything, b)))
	})
}

// FuzzEncoding: bytes give JSON or an error, and the check of keys agrees with that of generated code.
func FuzzEncoding(f *testing.F) {
	for _, v := range written {
		f.Add(echo.Args.Append(nil, v))
	}

	for _, key := range []string{`a\,b,7`, `,7`, `a,07`, `a`, `a,7,`, `a\x,7`, `a\`} {
		f.Add([]byte(key))
	}

	keys := wire.MustKeyCodec[flow.Pair[string, int64]]()
	f.Fuzz(func(t *testing.T, b []byte) {
		text, err := everything.ToJSON(nil, b)
		require.True(t, err != nil || json.Valid(text), "%s", text)
		_, err = keys.Parse(string(b))
		require.Equal(t, err == nil, (&transcode.Kind{Key: "(string int64)"}).CheckKey(string(b)) == nil)
	})
}

func BenchmarkThereAndBack(b *testing.B) {
	text := []byte(`{"a":12,"b":[{"a":1,"b":["Barolo","Rioja"]},{"a":2,"b":[]}],"when":"2026-03-01T12:00:00Z"}`)
	b.Run("transcode", func(b *testing.B) {
		args := kind.Method("Many").Args
		var encoded []byte
		var out []byte
		for b.Loop() {
			encoded, _ = args.FromJSON(encoded[:0], text, transcode.Options{})
			out, _ = args.ToJSON(out[:0], encoded)
		}
	})

	b.Run("encoding/json", func(b *testing.B) {
		for b.Loop() {
			var args struct {
				A    int
				B    []rich.Inner
				When time.Time
			}

			_ = json.Unmarshal(text, &args)
			_, _ = json.Marshal(&args)
		}
	})
}

func TestTheErrorOfADeepMessageIsShort(t *testing.T) {
	err := transcode.Members([]byte(`{"body":`+strings.Repeat(`{"inner":`, 5000)), nil)
	require.ErrorContains(t, err, "body.inner.inner")
	require.Less(t, len(err.Error()), 400)
}
