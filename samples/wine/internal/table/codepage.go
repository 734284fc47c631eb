package table

import (
	"strings"
	"unicode"

	"github.com/wlynxg/chardet"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
)

// This file guesses the code page of a file that is not Unicode, for decode. It decodes the cells with accents with each
// candidate, and counts the characters that are implausible in their context. The page with the lowest share wins. If none fits
// well, or a page other than Windows-1252 wins only narrowly, it makes no guess.

// A codePage is a legacy encoding that predates Unicode.
type codePage struct {
	encoding.Encoding
	name string
	// penalty is how much better this page must fit than the first one. rareLetters holds letters that are rare in the page's
	// languages.
	penalty     float64
	rareLetters string
}

// latinPages lists the code pages in which spreadsheets save Latin letters: CSV, CSV (Macintosh) and CSV (MS-DOS), for Western
// and Central Europe, and for Turkey.
var latinPages = []codePage{
	{charmap.Windows1252, "Windows-1252", 0, "šžŠŽþðÞÐýÝ"},
	{charmap.Windows1250, "Windows-1250", .01, "ŕĺŔĹçÇ"},
	{charmap.Windows1254, "Windows-1254", .02, "šžŠŽ"},
	{charmap.Macintosh, "Mac Roman", .05, "ıÙÊ"},
	{charmap.CodePage850, "IBM 850", .08, "þðÞÐ"},
	{charmap.CodePage852, "IBM 852", .1, "ŕĺŔĹçÇ"},
}

// unixPages maps Windows code pages to their counterparts on old Unix systems, which differ in only a few letters.
var unixPages = map[encoding.Encoding]codePage{
	charmap.Windows1252: {Encoding: charmap.ISO8859_15, name: "ISO 8859-15"},
	charmap.Windows1250: {Encoding: charmap.ISO8859_2, name: "ISO 8859-2"},
}

// findPage returns the code page in which words, which all contain non-ASCII bytes, decode to plausible words. Package chardet is
// good at telling scripts apart, but reports nearly all Latin text as Windows-1252. So Latin text is scored here: in the wrong
// page, Château becomes Ch‰teau, Chƒteau or Châteŕu, which is implausible in any language.
func findPage(words string) (codePage, bool) {
	found := chardet.Detect([]byte(words))
	if enc, err := htmlindex.Get(found.Charset); err == nil && found.Confidence > .5 {
		text, _ := enc.NewDecoder().String(words)
		implausible, total := countImplausible(text, "")
		if letters := count(text, func(r rune) bool {
			return unicode.IsLetter(r) && !unicode.Is(unicode.Latin, r)
		}); letters >= 6 && 2*letters > total && 20*implausible <= total {
			return codePage{Encoding: enc, name: found.Charset}, true
		}
	}

	texts := make([]string, len(latinPages))
	costs := make([]float64, len(latinPages))
	best, letters := 0, 0
	for i, p := range latinPages {
		texts[i], _ = p.NewDecoder().String(words)
		implausible, total := countImplausible(texts[i], p.rareLetters)
		costs[i] = float64(implausible)/float64(max(total, 1)) + p.penalty
		letters = total

		if costs[i] < costs[best] {
			best = i
		}
	}

	if costs[best] > .25 {
		return codePage{}, false
	}

	for i := range latinPages {
		isClearWin := letters >= 3 && costs[i] >= 1.5*costs[best]+.05
		if best > 0 && texts[i] != texts[best] && !isClearWin {
			return codePage{}, false
		}
	}

	if unixPage, ok := unixPages[latinPages[best].Encoding]; ok {
		text, _ := unixPage.NewDecoder().String(words)
		implausible, _ := countImplausible(texts[best], "")
		if unixImplausible, _ := countImplausible(text, ""); unixImplausible < implausible {
			return unixPage, true
		}
	}

	return latinPages[best], true
}

func count(text string, matches func(rune) bool) (n int) {
	for _, r := range text {
		if matches(r) {
			n++
		}
	}

	return n
}

// countImplausible returns the number of non-ASCII characters that are implausible in their context, and the total number of
// non-ASCII characters.
func countImplausible(text, rareLetters string) (implausible, total int) {
	before, current := ' ', ' '
	for _, after := range text + "\n" {
		if current >= 0x80 {
			total++
			if isImplausible(before, current, after, rareLetters) {
				implausible++
			}
		}

		before = current
		current = after
	}

	return implausible, total
}

func isImplausible(before, r, after rune, rareLetters string) bool {
	letterBefore := unicode.IsLetter(before)
	letterAfter := unicode.IsLetter(after)
	switch {
	case isUnreadable(r):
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
			return letterBefore
		case '”', '»', '…', '™', '®', '°', '´':
			return letterAfter
		}

		return letterBefore || letterAfter
	case unicode.In(r, unicode.Cyrillic, unicode.Greek, unicode.Hebrew, unicode.Arabic):
		return unicode.Is(unicode.Latin, before) || unicode.Is(unicode.Latin, after)
	case !unicode.Is(unicode.Latin, r): // such as ˆ, which Unicode classifies as a letter
		return true
	case unicode.IsUpper(r) && unicode.IsLower(before), letterBefore && letterAfter && before >= 0x80 && after >= 0x80, strings.ContainsRune(rareLetters, r):
		return true
	}

	switch r {
	case 'ª', 'º':
		return letterAfter
	case 'ƒ', 'ÿ', 'Ÿ', 'ħ':
		return true
	case 'œ', 'Œ': // cœur, œil
		return after != 'u' && after != 'i'
	case 'õ': // Camões
		return after != 'e'
	case 'ã': // Dão, Magalhães
		return letterAfter && !strings.ContainsRune("oes", after)
	case 'ă': // the same, read as Romanian
		return after == 'o' || after == 'e'
	case 'ì', 'ù': // these usually end a word
		return letterAfter
	case 'ń': // España, read as Polish
		return isVowel(after)
	case 'č', 'ć': // Crème, read as Czech
		return letterBefore && !isVowel(before) && letterAfter && !isVowel(after)
	case 'è', 'È':
		return !letterBefore || before == 'a' || before == 'e'
	case 'ï': // Moïse
		return !isVowel(before)
	case 'ď':
		return isVowel(before) && !isVowel(after)
	}

	return false
}

func isVowel(r rune) bool {
	return strings.ContainsRune("aeiouyáéíóúýàèìòùâêîôûäëïöüãõåæøąęěăőűů", unicode.ToLower(r))
}
