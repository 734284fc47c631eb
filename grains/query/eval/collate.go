package eval

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file builds the sort keys of an alphabetical order. They have the three levels of the Unicode Collation Algorithm (UTS
// #10): letters, accents and case. Its table is too large for a WebAssembly bundle, so the letters are those that a search
// compares (words.go), in the order of their code points. The strings below correct that order where it differs from the
// alphabet.

// Each string lists characters in their sort order. Punctuation comes before all other characters.
const (
	punctuation = " _-–—,;:!¡?¿.'‘’\"“”«»()[]{}@*/\\&#%`^+<=>|~"
	cyrillic    = "аәбвгґғдђеєжзѕиіїйјкқлљмнңњоөпрстћуүұфхһцчџшщъыьэюя"
	arabic      = "ءابپتٹثجچحخدڈذرڑزژسشصضطظعغفڤقكگلمنںهوي"
)

// The weight of a character begins with one of these bytes, or else is its UTF-8 encoding. A zero byte ends the first level.
const punctuationWeight, symbolWeight, currencyWeight = 1, 2, 3

// appendAlphabetical appends the sort key of a text. No key is a prefix of another.
func appendAlphabetical(key, text []byte) []byte {
	for _, r := range string(text) {
		r = unicode.ToLower(r)
		if r < utf8.RuneSelf || r == 'й' || r == 'ї' { // A search folds these two to и and і, but the order must not.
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

// withoutCase maps a character for the second level. A letter without an accent has a lower code point than one with it.
func withoutCase(r rune) rune {
	if isInvisible(r) {
		return -1
	}
	return unicode.ToLower(r)
}

// lowerFirst maps a character for the third level. It swaps the cases, because uppercase letters have the lower code points.
func lowerFirst(r rune) rune {
	if lower := unicode.ToLower(r); lower != r {
		return lower
	}
	return unicode.ToUpper(r)
}

func isInvisible(r rune) bool {
	return unicode.IsControl(r) && !unicode.IsSpace(r) || r >= utf8.RuneSelf && isIgnored(r)
}

// appendWeight appends the first-level weight of a folded character.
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
	case isSeparator(r):
		if index := strings.IndexRune(punctuation, r); index >= 0 {
			return append(key, punctuationWeight, byte(index))
		}
		return utf8.AppendRune(append(key, symbolWeight), r)
	}

	// The weights of an alphabet's letters begin with the first code point of its Unicode block, which no folded text contains.
	if index := strings.IndexRune(cyrillic, r); index >= 0 {
		return append(utf8.AppendRune(key, 0x0400), byte(index))
	}
	if index := strings.IndexRune(arabic, r); index >= 0 {
		return append(utf8.AppendRune(key, 0x0600), byte(index))
	}

	return utf8.AppendRune(key, r)
}
