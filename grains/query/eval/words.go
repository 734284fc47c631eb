package eval

import (
	_ "embed"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// This file puts texts and searches into one form, in which a space comes before each word. A word of a search then begins a
// word of a text if the text contains it. doc.go has the rules.

// foldLines has a line for each character that lower case alone does not fold: the character, and what stands for it.
//
//go:embed folds.txt
var foldLines string

var folds = sync.OnceValue(func() map[rune]string {
	all := map[rune]string{}
	for _, line := range strings.Fields(foldLines) {
		r, size := utf8.DecodeRuneInString(line)
		all[r] = line[size:]
	}
	return all
})

// endOfWord keeps a word of a search from matching across a separator, or across two texts.
const endOfWord = '\n'

func separates(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !unicode.IsMark(r) }

// searchTerms returns the form of each word of a search.
func searchTerms(search string) (terms [][]byte) {
	for _, word := range strings.FieldsFunc(search, separates) {
		if term := appendWords(nil, []byte(word)); len(term) > 0 {
			terms = append(terms, term)
		}
	}
	return terms
}

// The Hangul syllables are numbered by their first consonant, their vowel and their last consonant: see chapter 3.12 of the
// Unicode Standard.
const (
	firstSyllable, lastSyllable = 0xAC00, 0xD7A3
	firstLead, firstVowel       = 0x1100, 0x1161
	noTail, vowels, tails       = 0x11A7, 21, 28
)

// appendWords appends the form of a text.
func appendWords(form, text []byte) []byte {
	w := wordWriter{form: form}
	for _, r := range string(text) {
		if r < utf8.RuneSelf {
			w.write(unicode.ToLower(r))
		} else if firstSyllable <= r && r <= lastSyllable {
			w.writeSyllable(r - firstSyllable)
		} else if folded, listed := folds()[r]; listed {
			for _, r := range folded {
				w.write(r)
			}
		} else {
			w.write(unicode.ToLower(r))
		}
	}
	return w.form
}

type wordWriter struct {
	form     []byte
	inWord   bool
	unspaced bool // the last letter is of a script without spaces
}

func (w *wordWriter) writeSyllable(n rune) {
	w.write(firstLead + n/(vowels*tails))
	w.write(firstVowel + n/tails%vowels)
	if n%tails != 0 {
		w.write(noTail + n%tails)
	}
}

func (w *wordWriter) write(r rune) {
	switch {
	case separates(r):
		w.form, w.inWord = append(w.form, endOfWord), false
	case r >= utf8.RuneSelf && unicode.IsMark(r):
		if w.inWord && !isAccent(r) {
			w.form = utf8.AppendRune(w.form, r)
		}
	default:
		unspaced := isUnspaced(r)
		if !w.inWord || unspaced || w.unspaced {
			w.form = append(w.form, ' ')
		}
		w.form, w.inWord, w.unspaced = utf8.AppendRune(w.form, r), true, unspaced
	}
}

// isAccent says whether people leave a mark out when they search. The marks of other scripts are vowels that they type.
func isAccent(mark rune) bool {
	return mark < 0x0700 || // Latin, Greek, Cyrillic, Hebrew and Arabic
		0x1AB0 <= mark && mark <= 0x1AFF || 0x1DC0 <= mark && mark <= 0x20FF || // more diacritical marks
		0xFE00 <= mark && mark <= 0xFE2F || mark >= 0xE0100 // variation selectors and half marks
}

func isUnspaced(r rune) bool {
	return 0x0E00 <= r && r <= 0x0EFF || 0x1000 <= r && r <= 0x109F || 0x1780 <= r && r <= 0x17FF || // Thai, Lao, Burmese, Khmer
		0x3005 <= r && r <= 0x30FF || // kana
		0x3400 <= r && r <= 0x9FFF || 0xF900 <= r && r <= 0xFAFF || 0x20000 <= r && r <= 0x3FFFF // Han
}
