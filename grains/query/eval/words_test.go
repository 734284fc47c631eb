package eval

import (
	"bytes"
	"flag"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

var rewrite = flag.Bool("rewrite", false, "write folds.txt")

// spelled has the letters that Unicode does not decompose.
var spelled = strings.NewReplacer("ø", "o", "ł", "l", "đ", "d", "ð", "d", "ħ", "h", "ŧ", "t", "ı", "i", "æ", "ae", "œ", "oe", "þ", "th")

func foldedByText(text string) string {
	return spelled.Replace(norm.NFKD.String(cases.Fold().String(norm.NFKD.String(text))))
}

func TestFolds(t *testing.T) {
	var lines strings.Builder
	for r := rune(0x80); r < 0xFFF0; r++ {
		if covered := r < 0x3100 || 0xFB00 <= r && r <= 0xFB06 || r >= 0xFF00; !covered || separates(r) {
			continue
		}
		folded := strings.Map(func(r rune) rune {
			if separates(r) || unicode.IsMark(r) && isAccent(r) {
				return -1
			}
			return r
		}, foldedByText(string(r)))
		if isDropped := unicode.IsMark(r) && isAccent(r); !isDropped && folded != string(unicode.ToLower(r)) {
			lines.WriteString(string(r) + folded + "\n")
		}
	}
	if *rewrite {
		require.NoError(t, os.WriteFile("folds.txt", []byte(lines.String()), 0o644))
		return
	}
	require.True(t, lines.String() == foldLines, "run go test -run TestFolds -rewrite")
}

func finds(search, text string) bool {
	form := appendWords(nil, []byte(text))
	return !slices.ContainsFunc(searchTerms(search), func(term []byte) bool { return !bytes.Contains(form, term) })
}

func TestWords(t *testing.T) {
	for text, searches := range map[string]struct{ found, missed []string }{
		"Café in Rome":       {[]string{"", " ,", "CAFE", "ro caf", "cafe\u0301", "ｃａｆ"}, []string{"afe", "cafes", "cafe paris", "cafein"}},
		"Straße, l'été 2026": {[]string{"strasse", "STRAẞ", "ete", "20"}, []string{"26", "lete"}},
		"Łódź Ærø İstanbul":  {[]string{"lodz", "aero", "istanbul", "ıstanbul"}, []string{"odz"}},
		"ΟΔΥΣΣΕΎΣ Ёлка":      {[]string{"οδυσσευς", "елк"}, []string{"лка"}},
		"東京都のiPhoneケース":      {[]string{"京都", "iph", "ケース", "ｹｰｽ", "のiphoneケ"}, []string{"京東", "phone", "東都"}},
		"ร้านกาแฟ":           {[]string{"กาแฟ", "ร้าน"}, []string{"ราน"}},
		"한국어 사전":             {[]string{"한구", "사", norm.NFD.String("한국")}, []string{"국어"}},
		"مُحَمَّد שָׁלוֹם":   {[]string{"محمد", "שלום"}, []string{"حمد"}},
		"किताब":              {[]string{"कित"}, []string{"कत", "ताब"}},
		"bad\xffbyte":        {[]string{"byte"}, []string{"badb"}},
	} {
		for _, search := range searches.found {
			require.True(t, finds(search, text), "%q in %q", search, text)
		}
		for _, search := range searches.missed {
			require.False(t, finds(search, text), "%q in %q", search, text)
		}
	}
}

// The oracle normalizes whole texts with x/text, knows scripts by their tables, and tries each position.
func TestWordsAgainstXText(t *testing.T) {
	words := func(text string) (all [][]rune) {
		for _, word := range strings.FieldsFunc(foldedByText(text), func(r rune) bool { return !unicode.In(r, unicode.L, unicode.Nd, unicode.M) }) {
			all = append(all, slices.DeleteFunc([]rune(word), func(r rune) bool { return 0x300 <= r && r <= 0x36F }))
		}
		return all
	}
	unspaced := func(r rune) bool { return unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai) }
	oracle := func(search, text string) bool {
		return !slices.ContainsFunc(words(search), func(term []rune) bool {
			return len(term) > 0 && !slices.ContainsFunc(words(text), func(word []rune) bool {
				for i := range word {
					if (i == 0 || unspaced(word[i]) || unspaced(word[i-1])) && strings.HasPrefix(string(word[i:]), string(term)) {
						return true
					}
				}
				return false
			})
		})
	}
	alphabet := []rune("   -'aAáÅǺeÉẽsSßſfﬁiİıoØǿ1１σΣςάйИ한하ᄒ東京カｶกา\u0301")
	r, found := rand.New(rand.NewPCG(1, 2)), 0
	draw := func(most int) string {
		text := make([]rune, 1+r.IntN(most))
		for i := range text {
			text[i] = alphabet[r.IntN(len(alphabet))]
		}
		return string(text)
	}
	const tries = 20_000
	for range tries {
		search, text := draw(3), draw(16)
		want := oracle(search, text)
		require.Equal(t, want, finds(search, text), "%q in %q", search, text)
		if want {
			found++
		}
	}
	require.Greater(t, found, tries/20)
}
