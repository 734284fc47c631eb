package eval

import (
	"bytes"
	_ "embed"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// This file normalizes texts and searches in the same way, so that a space comes before each
// word. A word of a search then begins a word of a text if the text contains it. To fold a character is to replace it by the
// characters that a search compares, such as its lowercase form. doc.go has the rules.

// foldLines has a line for each character that lowercasing alone does not fold: the character, and its replacement.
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

func isSeparator(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !unicode.IsMark(r)
}

// terms has the normalized form of each word of a search. If the search has an optional boundary (see isOptionalBoundary), split
// has the words that result from ending a word there.
type terms struct{ joined, split [][]byte }

func searchTerms(search string) (t terms) {
	joined := wordWriter{}
	joined.writeText([]byte(search))
	t.joined = termsOf(joined.normalized)

	if joined.hasOptional {
		split := wordWriter{splits: true}
		split.writeText([]byte(search))
		t.split = termsOf(split.normalized)
	}

	return t
}

// termsOf returns the words of a normalized text. It leaves out symbols, unless there is nothing else.
func termsOf(normalized []byte) [][]byte {
	var words, symbols [][]byte
	for word := range bytes.SplitSeq(normalized, []byte{endOfWord}) {
		if len(word) == 0 {
			continue
		}

		if first, _ := utf8.DecodeRune(word[1:]); classOf(first) == symbol {
			symbols = append(symbols, word)
		} else {
			words = append(words, word)
		}
	}

	if words == nil {
		return symbols
	}

	return words
}

func (t terms) len() int { return max(len(t.joined), len(t.split)) }

// match reports whether a normalized text has all words of the search.
func (t terms) match(normalized []byte) bool {
	return containsAll(normalized, t.joined) || t.split != nil && containsAll(normalized, t.split)
}

func containsAll(normalized []byte, words [][]byte) bool {
	for _, word := range words {
		if !bytes.Contains(normalized, word) {
			return false
		}
	}

	return true
}

// The Hangul syllables are numbered by their first consonant, their vowel and their last consonant: see chapter 3.12 of the
// Unicode Standard.
const (
	firstSyllable, lastSyllable = 0xAC00, 0xD7A3
	firstLead, firstVowel       = 0x1100, 0x1161
	noTail, vowels, tails       = 0x11A7, 21, 28
)

// appendWords appends the normalized form of a text. A text with an optional boundary is appended twice: joined, and split.
func appendWords(normalized, text []byte) []byte {
	w := wordWriter{normalized: normalized}
	w.writeText(text)
	if w.hasOptional {
		w = wordWriter{normalized: append(w.normalized, endOfWord), splits: true}
		w.writeText(text)
	}

	return w.normalized
}

// class is the role of a character in a text.
type class uint8

const (
	separator class = iota
	letter          // or a digit
	unspaced        // a letter of a script without spaces
	emoji
	symbol
)

type wordWriter struct {
	normalized  []byte
	last        class
	halfFlag    bool // the last character is the first of the two that make a flag
	splits      bool // an optional boundary ends a word
	hasOptional bool // the text has such a boundary
}

func (w *wordWriter) writeText(text []byte) {
	for _, r := range string(text) {
		if 'A' <= r && r <= 'Z' {
			r += 'a' - 'A'
		}

		if w.last == letter && 'a' <= r && r <= 'z' { // the usual case
			w.normalized = append(w.normalized, byte(r))
		} else if r < utf8.RuneSelf {
			w.write(r)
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
}

func (w *wordWriter) writeSyllable(n rune) {
	w.write(firstLead + n/(vowels*tails))
	w.write(firstVowel + n/tails%vowels)
	if n%tails != 0 {
		w.write(noTail + n%tails)
	}
}

// write appends a character that is already folded.
func (w *wordWriter) write(r rune) {
	switch {
	case r < utf8.RuneSelf:
	case isOptionalBoundary(r):
		w.hasOptional = true
		if w.splits {
			w.write(' ')
		}
		return
	case isIgnored(r), w.last == emoji && isSkinTone(r):
		return
	case unicode.IsMark(r), isFlagTag(r):
		if w.last != separator && !(unicode.IsMark(r) && isAccent(r)) {
			w.normalized = utf8.AppendRune(w.normalized, r)
		}
		return
	default:
		r = plainLetter(r)
	}

	c := classOf(r)
	endsFlag := w.halfFlag && isRegionalIndicator(r)
	if w.last != separator && c != w.last && (c == separator || c >= emoji || w.last >= emoji) {
		w.normalized = append(w.normalized, endOfWord)
	}

	if c != separator {
		if !endsFlag && (c != letter || w.last != letter) {
			w.normalized = append(w.normalized, ' ')
		}
		w.normalized = utf8.AppendRune(w.normalized, r)
	}

	w.last, w.halfFlag = c, isRegionalIndicator(r) && !endsFlag
}

func classOf(r rune) class {
	switch {
	case !isSeparator(r) && isUnspaced(r):
		return unspaced
	case !isSeparator(r):
		return letter
	case 0x1F000 <= r && r <= 0x1FAFF, // with the emoji that are newer than Go's tables
		0x2300 <= r && r <= 0x2BFF && unicode.IsSymbol(r),
		r == '‼', r == '⁉', r == '〰', r == '〽':
		return emoji
	case r != utf8.RuneError && unicode.IsSymbol(r), unicode.IsNumber(r):
		return symbol
	}

	return separator
}

// plainLetter maps the digits of all scripts to those of ASCII, katakana to hiragana, and the bold and italic letters of
// mathematics to plain ones. These follow patterns, and so need no lines in folds.txt.
func plainLetter(r rune) rune {
	switch {
	case r < utf8.RuneSelf:
	case 'ァ' <= r && r <= 'ヶ':
		return r - 'ァ' + 'ぁ'
	case 0x1D400 <= r && r <= 0x1D6A3:
		return 'a' + (r-0x1D400)%26
	case unicode.IsDigit(r): // Unicode has digits in runs from 0 to 9.
		first := r
		for unicode.IsDigit(first - 1) {
			first--
		}
		return '0' + (r-first)%10
	}

	return r
}

const zeroWidthSpace, nonJoiner = 0x200B, 0x200C

// isOptionalBoundary reports whether people type a space, an apostrophe or nothing in place of a character. Persian has the
// non-joiner inside words, Catalan the middle dot, and Ukrainian, Uzbek and Hawaiian have modifier apostrophes.
func isOptionalBoundary(r rune) bool {
	return r == zeroWidthSpace || r == nonJoiner || r == '·' || 0x02B9 <= r && r <= 0x02BF
}

// isIgnored reports whether a character only changes how a word is laid out: it is invisible, or the tatweel that stretches Arabic.
func isIgnored(r rune) bool { return r == 0x0640 || unicode.Is(unicode.Cf, r) && !isFlagTag(r) }

func isSkinTone(r rune) bool { return 0x1F3FB <= r && r <= 0x1F3FF }

// Two regional indicators are the flag of a country. Tags after a black flag make the flag of a region, such as Scotland.
func isRegionalIndicator(r rune) bool { return 0x1F1E6 <= r && r <= 0x1F1FF }
func isFlagTag(r rune) bool           { return 0xE0020 <= r && r <= 0xE007F }

// isAccent reports whether people leave a mark out when they search. The marks of other scripts are vowels that they type.
func isAccent(mark rune) bool {
	return mark < 0x0700 || // Latin, Greek, Cyrillic, Hebrew and Arabic
		0x0898 <= mark && mark <= 0x08FF || 0x180B <= mark && mark <= 0x180F || // more of Arabic; Mongolian variation selectors
		0x1AB0 <= mark && mark <= 0x1AFF || 0x1DC0 <= mark && mark <= 0x20FF || // more diacritical marks
		0xFE00 <= mark && mark <= 0xFE2F || mark >= 0xE0100 // variation selectors and half marks
}

func isUnspaced(r rune) bool {
	return 0x0E00 <= r && r <= 0x0EFF || 0x1000 <= r && r <= 0x109F || 0x1780 <= r && r <= 0x17FF || // Thai, Lao, Burmese, Khmer
		0x3005 <= r && r <= 0x30FF || // kana
		0x3400 <= r && r <= 0x9FFF || 0xF900 <= r && r <= 0xFAFF || 0x20000 <= r && r <= 0x3FFFF // Han
}
