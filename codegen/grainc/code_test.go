package main

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const coded = `package p

import (
	"encoding/json"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

type Person string

func (p Person) String() string { return "dear " + string(p) }

func (p Person) unused() int { return 1 }

type Card struct {
	Owner Person
	Due   int64
	Size  int64
}

type sizer interface{ size() int64 }

func (c Card) size() int64 { return c.Size * 2 }

type cents int64

type span struct{ from, to cents }

const least = 3

var cards = variable.Set[Card]("cards")

var shown = flow.Map("shown", flow.From(cards), func(c Card) string {
	var s sizer = c
	text, other := fmt.Sprintf("%v", c.Owner), "x"
	if late(c.Due, s.size()) {
		return text[1:]
	}
	return other + text
})

func late(due, grace int64) bool {
	s := span{from: cents(due), to: cents(grace)}
	switch v := any(s.from).(type) {
	case cents:
		return v > least
	}
	return false
}

var _, _ = json.Marshal, fmt.Sprint
`

// The code of a node changes with what it does, and not with what things are called.
func TestCodes(t *testing.T) {
	t.Parallel()
	// A rename of all that there is, and some ways to see names.
	rename := []string{
		"Person", "User", "\tOwner ", "\t//grain:was Owner\n\tHolder ", "c.Owner", "c.Holder", "type Card", "//grain:was Card\ntype Task", "Card", "Task",
		"late", "overdue", "least", "floor", "text", "line", "grace", "slack", "cents", "money", "from", "start", "span", "stretch",
		"v := any", "w := any", "v > ", "w > ", "package p", "package q",
	}
	verb := []string{`"%v", c.Owner`, `"%+v", c`}
	encoder := []string{`fmt.Sprintf("%v", c.Owner)`, `func() string { b, _ := json.Marshal(c); return string(b) }()`}
	value := []string{`fmt.Sprintf("%v", c.Owner)`, `func() string { f := fmt.Sprintf; return f("%v", c.Owner) }()`}
	// A literal whose key is a promoted field, and a generic method.
	promoted := func(literal string) []string {
		return []string{"return false", "return " + literal + ".from > 0", "const least", `type limit struct{ most cents }

type ranged struct {
	span
	limit
}

type led struct {
	first cents
	span
}

func like[T ~struct{ span; limit }](T) ranged { return ranged(T{from: 1}) }

func (s span) wider[T ~int64](by T) span { return span{s.from - cents(by), s.to} }

const least`}
	}
	cases := []struct {
		name       string
		base, edit []string
		same       bool
	}{
		{"another path", nil, nil, true},
		{"renames", nil, rename, true},
		{"a constant in place", nil, []string{"v > least", "v > (1 + 2)"}, true},
		{"a method that nothing calls", nil, []string{"return 1", "return 2"}, true},
		{"a constant's value", nil, []string{"= 3", "= 4"}, false},
		{"an operator", nil, []string{"v > ", "v >= "}, false},
		{"another field", nil, []string{"late(c.Due", "late(c.Size"}, false},
		{"another field of a helper", nil, []string{"any(s.from)", "any(s.to)"}, false},
		{"the keys of a literal", nil, []string{"{from:", "{to:", ", to:", ", from:"}, false},
		{"a key of another embedded struct", promoted("ranged{from: 1}"), []string{"ranged{from:", "ranged{most:"}, false},
		{"a key that is no longer promoted", promoted("led{from: 1}"), []string{"led{from:", "led{first:"}, false},
		{"a promoted key of a pointer", promoted("[]*ranged{{from: 1}}[0]"), []string{"{{from:", "{{most:"}, false},
		{"a promoted key of a type parameter", promoted("like(ranged{})"), []string{"T{from:", "T{most:"}, false},
		{"a renamed promoted key", promoted("ranged{most: 1}"), []string{"most", "highest"}, true},
		{"a generic method", promoted("s.wider(due)"), []string{"s.from - ", "s.from + "}, false},
		{"fields that change places", nil, []string{"Due   int64\n\tSize ", "Size   int64\n\tDue ", "c.Due", "c.Size", "c.Size", "c.Due"}, false},
		{"a new field", nil, []string{"Size  int64", "Size  int64\n\tDone bool"}, false},
		{"another variable", nil, []string{"other + text", "text + other"}, false},
		{"the order of parameters", nil, []string{"due, grace int64", "grace, due int64"}, false},
		{"the other bound of a slice", nil, []string{"[1:]", "[:1]"}, false},
		{"a narrower type", nil, []string{"cents int64", "cents int8"}, false},
		{"another type of one structure", nil, []string{"case cents", "case int64"}, false},
		{"a method behind an interface", nil, []string{"* 2", "* 3"}, false},
		{"a method that fmt calls", nil, []string{"dear ", "my "}, false},
		{"names that a verb prints", verb, rename, false},
		{"names that an encoder reads", encoder, rename, false},
		{"names that a function value may print", value, rename, false},
		{"a tag that an encoder reads", encoder, []string{"Due   int64", "Due int64 `json:\"d\"`"}, false},
	}
	dir, _ := scratch(t)
	generate := func() {
		code, _, errs := command(t, dir, "./...")
		require.Zero(t, code, errs)
	}
	generated := func(pkg string) []string {
		found := regexp.MustCompile(`NewNode\(shown, .*(0x\w+)\)\.WithCode\((0x\w+)\)`).FindStringSubmatch(read(t, filepath.Join(dir, pkg), "grain_gen.go"))
		require.Len(t, found, 3)
		return found[1:]
	}
	for i, c := range cases {
		write(t, strings.NewReplacer(c.base...).Replace(coded), dir, fmt.Sprint("before", i), "p.go")
	}
	write(t, released, dir, "released", "p.go")
	write(t, rawJSON, dir, "raw", "p.go")
	generate()
	for i, c := range cases {
		before := fmt.Sprint("before", i)
		after := fmt.Sprint("after", i)
		write(t, strings.NewReplacer(c.edit...).Replace(read(t, filepath.Join(dir, before), "p.go")), dir, after, "p.go")
		write(t, read(t, filepath.Join(dir, before), "grain_gen.lock"), dir, after, "grain_gen.lock")
	}
	generate()
	for i, c := range cases {
		require.Equal(t, c.same, generated(fmt.Sprint("before", i))[1] == generated(fmt.Sprint("after", i))[1], c.name)
	}
	require.Equal(t, "0x031574757b1e2601", generated("released")[0], "silos and devices of releases without codes compare this")
	require.Equal(t, "0xff50bfde94d29a43", generated("raw")[1], "Go 1.26 has generated this")
}

// rawJSON uses types that Go 1.27 has moved to other packages.
const rawJSON = `package p

import (
	"encoding/json"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

type Card struct{ Text string }

var (
	cards = variable.Set[Card]("cards")
	shown = flow.Filter("open", flow.From(cards), func(c Card) bool {
		raw := json.RawMessage(c.Text)
		var m json.Marshaler = raw
		var u json.Unmarshaler = new(json.RawMessage)
		a, _ := m.MarshalJSON()
		b, _ := raw.MarshalJSON()
		return len(a) == len(b) && u.UnmarshalJSON(a) == nil
	})
)
`

// released has a node whose fingerprint a release has generated.
const released = `package p

import (
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

type Card struct {
	Assignee string
	Due      int64
}

var (
	cards = variable.Set[Card]("cards")
	shown = flow.Filter("open", flow.From(cards), func(c Card) bool { return c.Assignee != "" })
)
`
