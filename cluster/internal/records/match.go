package records

import (
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/grains/query/eval"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Matcher searches the JSON of one kind's values. It looks at strings, numbers, booleans and the keys of maps, but not at the
// names of fields. So it also skips a key of a map that is the name of one of the kind's fields. One goroutine may use it.
type Matcher struct {
	phrases    eval.Phrases
	fieldNames map[string]bool
	form       []byte // a buffer
}

// Excerpt is a text that has a part of the search.
type Excerpt struct {
	Path string `json:"path"` // such as "addresses.0.city"
	Text string `json:"text"`
}

const (
	mostExcerpts   = 5
	longestExcerpt = 240 // bytes
)

// NewMatcher returns nil if the search has only spaces and punctuation.
func NewMatcher(k *Kind, search string) *Matcher {
	phrases := eval.NewPhrases(search)
	if len(phrases) == 0 {
		return nil
	}

	names := map[string]bool{"key": true, "value": true, "a": true, "b": true} // those of entries and pairs
	for _, t := range k.Schema.Types {
		for _, f := range t.Fields {
			names[f.JSON] = true
			names[transcode.DefaultName(f.Name, f.Was)] = true
		}
	}

	switch k.Schema.Is {
	case wire.IsGrain:
		addNames(names, reflect.TypeFor[reminderJSON]())
	case wire.IsSaga:
		addNames(names, reflect.TypeFor[runJSON](), reflect.TypeFor[parentJSON](), reflect.TypeFor[childrenJSON]())
	}

	return &Matcher{phrases: phrases, fieldNames: names}
}

// addNames adds the names that the fields of some structs have in JSON.
func addNames(names map[string]bool, structs ...reflect.Type) {
	for _, t := range structs {
		for i := range t.NumField() {
			name, _, _ := strings.Cut(t.Field(i).Tag.Get("json"), ",")
			names[name] = true
		}
	}
}

// Matches reports whether each part of the search is in a key or somewhere in its value.
func (m *Matcher) Matches(key string, value []byte) bool {
	m.form = eval.AppendNormalized(m.form[:0], key)
	m.eachText(nil, value, func(_ []string, text string) { m.form = eval.AppendNormalized(m.form, text) })

	return m.phrases.AllIn(m.form)
}

// Excerpts returns the first texts of a value that have a part of the search.
func (m *Matcher) Excerpts(value []byte) (all []Excerpt) {
	m.eachText(nil, value, func(path []string, text string) {
		if len(all) < mostExcerpts && m.hasPhrase(text) {
			all = append(all, Excerpt{Path: wire.Cut(strings.Join(path, "."), longestExcerpt), Text: m.excerpt(text)})
		}
	})

	return all
}

func (m *Matcher) hasPhrase(text string) bool {
	m.form = eval.AppendNormalized(m.form[:0], text)
	return m.phrases.AnyIn(m.form)
}

// excerpt cuts a long text down to a window that has a phrase. If the phrase fits none, it returns the first window.
func (m *Matcher) excerpt(text string) string {
	for start := 0; start < len(text); start += longestExcerpt / 2 {
		if shown := window(text, start); m.hasPhrase(shown) {
			return shown
		}
	}

	return window(text, 0)
}

// window returns whole characters from about start on, with an ellipsis for each end that is cut off.
func window(text string, start int) string {
	boundary := func(at int) int {
		for at < len(text) && !utf8.RuneStart(text[at]) {
			at++
		}

		return min(at, len(text))
	}

	end := boundary(start + longestExcerpt)
	shown := text[boundary(start):end]
	if start > 0 {
		shown = "…" + shown
	}
	if end < len(text) {
		shown += "…"
	}

	return shown
}

// eachText calls do with the texts of valid JSON. The path is valid only during the call.
func (m *Matcher) eachText(path []string, value []byte, do func(path []string, text string)) {
	switch value[0] {
	case '{':
		_ = transcode.Members(value, func(name string, member []byte) error {
			if !m.fieldNames[name] { // It is the key of a map.
				do(path, name)
			}
			m.eachText(append(path, name), member, do)

			return nil
		})
	case '[':
		n := 0
		_ = transcode.Elements(value, func(element []byte) error {
			m.eachText(append(path, strconv.Itoa(n)), element, do)
			n++

			return nil
		})
	case '"':
		text, _ := transcode.Text(value)
		do(path, text)
	case 'n': // null has no text.
	default:
		do(path, string(value))
	}
}
