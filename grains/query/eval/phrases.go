package eval

import (
	"bytes"
	"slices"
	"strings"
)

// Phrases is a search for parts of texts, as the dashboard uses it. Texts are normalized as for the operator "words". But a
// search is split only at spaces, and each part may begin inside a word. So the words of an e-mail address must follow each
// other, and a search for the end of an id finds that id.
type Phrases []phrase

// phrase is one part of a search, normalized in two ways: as one word across each optional boundary (see isOptionalBoundary), and
// split there. The two differ only if it has such a boundary.
type phrase struct{ joined, split []byte }

// NewPhrases splits a search into phrases. It leaves out the parts that have only punctuation.
func NewPhrases(search string) (phrases Phrases) {
	for part := range strings.FieldsSeq(search) {
		p := phrase{joined: normalizePhrase(part, false), split: normalizePhrase(part, true)}
		if len(p.joined) > 0 {
			phrases = append(phrases, p)
		}
	}

	return phrases
}

func normalizePhrase(text string, splits bool) []byte {
	w := wordWriter{splits: splits}
	w.writeText([]byte(text))

	return bytes.TrimSpace(w.normalized)
}

// AppendNormalized appends a text in the form that Phrases searches. No phrase matches across two texts.
func AppendNormalized(normalized []byte, text string) []byte {
	return append(appendWords(normalized, []byte(text)), endOfWord, endOfWord)
}

// AllIn reports whether normalized texts have each phrase.
func (all Phrases) AllIn(normalized []byte) bool {
	return !slices.ContainsFunc(all, func(p phrase) bool { return !p.isIn(normalized) })
}

// AnyIn reports whether normalized texts have some phrase.
func (all Phrases) AnyIn(normalized []byte) bool {
	return slices.ContainsFunc(all, func(p phrase) bool { return p.isIn(normalized) })
}

func (p phrase) isIn(normalized []byte) bool {
	return bytes.Contains(normalized, p.joined) || bytes.Contains(normalized, p.split)
}
