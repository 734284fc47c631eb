package table

import (
	"strings"
	"unicode"

	"github.com/wlynxg/chardet"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
)

// This file guesses the code page of a file that is not Unicode, for decode. It decodes the cells with accents in each
// candidate, and counts the characters that are implausible where they stand. The page with the lowest share wins. If none
// fits well, or a page other than Windows-1252 wins only narrowly, there is no answer.

// A page is an encoding from the time before Unicode.
type page struct {
	encoding.Encoding
	name string
	// cost is how much better the page must fit than the first, and foreign has letters that are rare in the languages
	// that it is for.
	cost    float64
	foreign string
}

// latin has the pages that spreadsheets save Latin letters in: CSV, CSV (Macintosh) and CSV (MS-DOS), in the west and
// the middle of Europe, and in Turkey.
var latin = []page{
	{charmap.Windows1252, "Windows-1252", 0, "šžŠŽþðÞÐýÝ"},
	{charmap.Windows1250, "Windows-1250", .01, "ŕĺŔĹçÇ"},
	{charmap.Windows1254, "Windows-1254", .02, "šžŠŽ"},
	{charmap.Macintosh, "Mac Roman", .05, "ıÙÊ"},
	{charmap.CodePage850, "IBM 850", .08, "þðÞÐ"},
	{charmap.CodePage852, "IBM 852", .1, "ŕĺŔĹçÇ"},
}

// unix has the pages of old Unix systems, which are those of Windows but for a few letters.
var unix = map[encoding.Encoding]page{
	charmap.Windows1252: {Encoding: charmap.ISO8859_15, name: "ISO 8859-15"},
	charmap.Windows1250: {Encoding: charmap.ISO8859_2, name: "ISO 8859-2"},
}

// findPage returns the page in which words, all with bytes outside of ASCII, are words. The detector is good at
// scripts, and takes nearly all Latin letters for Windows-1252. So those are judged here: read in the wrong page,
// Château is Ch‰teau, Chƒteau or Châteŕu, which no language spells like that.
func findPage(words string) (page, bool) {
	found := chardet.Detect([]byte(words))
	if enc, err := htmlindex.Get(found.Charset); err == nil && found.Confidence > .5 {
		text, _ := enc.NewDecoder().String(words)
		odd, all := oddities(text, "")
		if letters := count(text, func(r rune) bool {
			return unicode.IsLetter(r) && !unicode.Is(unicode.Latin, r)
		}); letters >= 6 && 2*letters > all && 20*odd <= all {
			return page{Encoding: enc, name: found.Charset}, true
		}
	}

	texts := make([]string, len(latin))
	costs := make([]float64, len(latin))
	best, letters := 0, 0
	for i, p := range latin {
		texts[i], _ = p.NewDecoder().String(words)
		odd, all := oddities(texts[i], p.foreign)
		costs[i] = float64(odd)/float64(max(all, 1)) + p.cost
		letters = all

		if costs[i] < costs[best] {
			best = i
		}
	}

	if costs[best] > .25 {
		return page{}, false
	}

	for i := range latin {
		clear := letters >= 3 && costs[i] >= 1.5*costs[best]+.05
		if best > 0 && texts[i] != texts[best] && !clear {
			return page{}, false
		}
	}

	if old, ok := unix[latin[best].Encoding]; ok {
		text, _ := old.NewDecoder().String(words)
		odd, _ := oddities(texts[best], "")
		if less, _ := oddities(text, ""); less < odd {
			return old, true
		}
	}

	return latin[best], true
}

func count(text string, is func(rune) bool) (n int) {
	for _, r := range text {
		if is(r) {
			n++
		}
	}

	return n
}

// oddities counts the characters outside of ASCII, and those of them that words hardly have in their place.
func oddities(text, foreign string) (odd, all int) {
	before, here := ' ', ' '
	for _, after := range text + "\n" {
		if here >= 0x80 {
			all++
			if isOdd(before, here, after, foreign) {
				odd++
			}
		}

		before = here
		here = after
	}

	return odd, all
}

func isOdd(before, r, after rune, foreign string) bool {
	inner := unicode.IsLetter(before)
	more := unicode.IsLetter(after)
	switch {
	case unreadable(r):
		return true
	case r >= 0x3000: // Chinese and the like may stand beside Latin letters, but not inside of a word
		return unicode.Is(unicode.Latin, before) && unicode.Is(unicode.Latin, after)
	case !unicode.IsLetter(r):
		if before >= 0x80 || after >= 0x80 {
			return true
		}

		switch r {
		case '’':
			return before == 'i' || before == 'u' // Garc’a was García on a Mac
		case '‘', '“', '«', '„':
			return inner
		case '”', '»', '…', '™', '®', '°', '´':
			return more
		}

		return inner || more
	case unicode.In(r, unicode.Cyrillic, unicode.Greek, unicode.Hebrew, unicode.Arabic):
		return unicode.Is(unicode.Latin, before) || unicode.Is(unicode.Latin, after)
	case !unicode.Is(unicode.Latin, r): // such as ˆ, which Unicode takes for a letter
		return true
	case unicode.IsUpper(r) && unicode.IsLower(before), inner && more && before >= 0x80 && after >= 0x80, strings.ContainsRune(foreign, r):
		return true
	}

	switch r {
	case 'ª', 'º':
		return more
	case 'ƒ', 'ÿ', 'Ÿ', 'ħ':
		return true
	case 'œ', 'Œ': // cœur, œil
		return after != 'u' && after != 'i'
	case 'õ': // Camões
		return after != 'e'
	case 'ã': // Dão, Magalhães
		return more && !strings.ContainsRune("oes", after)
	case 'ă': // the same, read as Romanian
		return after == 'o' || after == 'e'
	case 'ì', 'ù': // Niccolò and the like end with them
		return more
	case 'ń': // España, read as Polish
		return vowel(after)
	case 'č', 'ć': // Crème, read as Czech
		return inner && !vowel(before) && more && !vowel(after)
	case 'è', 'È':
		return !inner || before == 'a' || before == 'e'
	case 'ï': // Moïse
		return !vowel(before)
	case 'ď':
		return vowel(before) && !vowel(after)
	}

	return false
}

func vowel(r rune) bool {
	return strings.ContainsRune("aeiouyáéíóúýàèìòùâêîôûäëïöüãõåæøąęěăőűů", unicode.ToLower(r))
}
