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
// names of fields. So it also skips a key of a map that is the name of one of the kind's fields. It is not safe for concurrent
// use.
type Matcher struct {
	phrases    eval.Phrases
	fieldNames map[string]bool
	normalized []byte // a reusable buffer
}

// Excerpt is a piece of a value's text that contains a search phrase.
type Excerpt struct {
	Path string `json:"path"` // such as "addresses.0.city"
	Text string `json:"text"`
}

const (
	maxExcerpts     = 5
	maxExcerptBytes = 240 // bytes
)

// NewMatcher returns nil if the search has only spaces and punctuation.
func NewMatcher(k *Kind, search string) *Matcher {
	phrases := eval.NewPhrases(search)
	if len(phrases) == 0 {
		return nil
	}

	names := map[string]bool{"key": true, "value": true, "a": true, "b": true} // the fields of entries and pairs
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

// Matches reports whether every search phrase occurs in the key or somewhere in its value.
func (m *Matcher) Matches(key string, value []byte) bool {
	m.normalized = eval.AppendNormalized(m.normalized[:0], key)
	m.eachText(nil, value, func(_ []string, text string) { m.normalized = eval.AppendNormalized(m.normalized, text) })

	return m.phrases.AllIn(m.normalized)
}

// Excerpts returns the first texts of a value that contain a search phrase.
func (m *Matcher) Excerpts(value []byte) (all []Excerpt) {
	m.eachText(nil, value, func(path []string, text string) {
		if len(all) < maxExcerpts && m.hasPhrase(text) {
			all = append(all, Excerpt{Path: wire.Cut(strings.Join(path, "."), maxExcerptBytes), Text: m.excerpt(text)})
		}
	})

	return all
}

func (m *Matcher) hasPhrase(text string) bool {
	m.normalized = eval.AppendNormalized(m.normalized[:0], text)
	return m.phrases.AnyIn(m.normalized)
}

// excerpt shortens a long text to a window that contains a phrase. If no window contains one, it returns the first window.
func (m *Matcher) excerpt(text string) string {
	for start := 0; start < len(text); start += maxExcerptBytes / 2 {
		if rendered := window(text, start); m.hasPhrase(rendered) {
			return rendered
		}
	}

	return window(text, 0)
}

// window returns whole characters from about start on, with an ellipsis for each end that is cut off.
func window(text string, start int) string {
	boundary := func(offset int) int {
		for offset < len(text) && !utf8.RuneStart(text[offset]) {
			offset++
		}

		return min(offset, len(text))
	}

	end := boundary(start + maxExcerptBytes)
	rendered := text[boundary(start):end]
	if start > 0 {
		rendered = "…" + rendered
	}
	if end < len(text) {
		rendered += "…"
	}

	return rendered
}

// eachText calls visit with each text in value, which must be valid JSON. The path is valid only during the call.
func (m *Matcher) eachText(path []string, value []byte, visit func(path []string, text string)) {
	switch value[0] {
	case '{':
		_ = transcode.Members(value, func(name string, member []byte) error {
			if !m.fieldNames[name] { // It is the key of a map.
				visit(path, name)
			}
			m.eachText(append(path, name), member, visit)

			return nil
		})
	case '[':
		n := 0
		_ = transcode.Elements(value, func(element []byte) error {
			m.eachText(append(path, strconv.Itoa(n)), element, visit)
			n++

			return nil
		})
	case '"':
		text, _ := transcode.Text(value)
		visit(path, text)
	case 'n': // null has no text.
	default:
		visit(path, string(value))
	}
}
