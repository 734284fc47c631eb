package eval

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file makes the sort keys of an alphabetical order. They have the three levels of the Unicode Collation Algorithm (UTS #10):
// letters, accents and case. Its table is too large for a page, so the letters are those that a search compares (words.go), in the
// order of their code points. The strings below correct that order where it differs from the alphabet.

// Each string has characters in their order. Punctuation comes before all others.
const (
	punctuation = " _-–—,;:!¡?¿.'‘’\"“”«»()[]{}@*/\\&#%`^+<=>|~"
	cyrillic    = "аәбвгґғдђеєжзѕиіїйјкқлљмнңњоөпрстћуүұфхһцчџшщъыьэюя"
	arabic      = "ءابپتٹثجچحخدڈذرڑزژسشصضطظعغفڤقكگلمنںهوي"
)

// The weight of a character begins with one of these bytes, or else is its UTF-8. Zero ends the letters.
const punctuationWeight, symbolWeight, currencyWeight = 1, 2, 3

// appendAlphabetical appends the sort key of a text. No key begins with another.
func appendAlphabetical(key, text []byte) []byte {
	for _, r := range string(text) {
		r = unicode.ToLower(r)
		if r < utf8.RuneSelf || r == 'й' || r == 'ї' { // A search takes these two for и and і.
			key = appendWeight(key, r)
		} else if folded, listed := folds()[r]; listed {
			for _, r := range folded {
				key = appendWeight(key, r)
			}
		} else {
			key = appendWeight(key, r)
		}
	}

	key = append(key, 0)
	key = appendEscaped(key, bytes.Map(withoutCase, text))
	return appendEscaped(key, bytes.Map(lowerFirst, text))
}

// withoutCase makes the second level. A letter without an accent has a lower code point than one with it.
func withoutCase(r rune) rune {
	if isInvisible(r) {
		return -1
	}
	return unicode.ToLower(r)
}

// lowerFirst makes the third level. It swaps the cases, because capitals have the lower code points.
func lowerFirst(r rune) rune {
	if lower := unicode.ToLower(r); lower != r {
		return lower
	}
	return unicode.ToUpper(r)
}

func isInvisible(r rune) bool {
	return unicode.IsControl(r) && !unicode.IsSpace(r) || r >= utf8.RuneSelf && isIgnored(r)
}

// appendWeight appends what a folded character counts for at the first level.
func appendWeight(key []byte, r rune) []byte {
	const voiced, semiVoiced = 0x3099, 0x309A // the accents of kana
	r = plainLetter(r)
	switch {
	case 'a' <= r && r <= 'z' || '0' <= r && r <= '9':
		return append(key, byte(r))
	case isInvisible(r), unicode.IsMark(r) && isAccent(r), r == voiced, r == semiVoiced:
		return key
	case unicode.IsSpace(r) && r != ' ':
		return appendWeight(key, ' ')
	case unicode.Is(unicode.Sc, r):
		return utf8.AppendRune(append(key, currencyWeight), r)
	case firstSyllable <= r && r <= lastSyllable: // Korean comes before Japanese and Chinese.
		return utf8.AppendRune(utf8.AppendRune(key, firstLead), r)
	case separates(r):
		if at := strings.IndexRune(punctuation, r); at >= 0 {
			return append(key, punctuationWeight, byte(at))
		}
		return utf8.AppendRune(append(key, symbolWeight), r)
	}

	// The letters of an alphabet stand at the first code point of their block, which no folded text has.
	if at := strings.IndexRune(cyrillic, r); at >= 0 {
		return append(utf8.AppendRune(key, 0x0400), byte(at))
	}
	if at := strings.IndexRune(arabic, r); at >= 0 {
		return append(utf8.AppendRune(key, 0x0600), byte(at))
	}

	return utf8.AppendRune(key, r)
}
