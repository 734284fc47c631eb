package eval

import (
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
var spelled = strings.NewReplacer(
	"ø", "o", "ł", "l", "đ", "d", "ð", "d", "ħ", "h", "ŧ", "t", "ı", "i", "æ", "ae", "œ", "oe", "þ", "th",
	// Arabic, Persian, Urdu, Pashto, Sindhi and Kurdish keyboards have different characters for alef, kaf, yeh and heh.
	"\u0671", "\u0627",
	"\u06a9", "\u0643", "\u06aa", "\u0643",
	"\u06cc", "\u064a", "\u0649", "\u064a", "\u06d2", "\u064a", "\u06d0", "\u064a", "\u06cd", "\u064a",
	"\u0629", "\u0647", "\u06c3", "\u0647", "\u06c1", "\u0647", "\u06be", "\u0647", "\u06d5", "\u0647",
	// Before Unicode had the chillus of Malayalam and the khanda ta of Bengali, they were a consonant, a virama and a joiner.
	"\u0d7a", "\u0d23\u0d4d", "\u0d7b", "\u0d28\u0d4d", "\u0d7c", "\u0d30\u0d4d", "\u0d7d", "\u0d32\u0d4d", "\u0d7e", "\u0d33\u0d4d",
	"\u0d7f", "\u0d15\u0d4d", "\u09ce", "\u09a4\u09cd",
)

func foldedByText(text string) string {
	return spelled.Replace(norm.NFKD.String(cases.Fold().String(norm.NFKD.String(text))))
}

func TestFolds(t *testing.T) {
	var lines strings.Builder
	for r := rune(0x80); r < 0xFFF0; r++ {
		if covered := r < 0x3190 || 0xFB00 <= r && r <= 0xFBFF || r == 0xFDF2 || r >= 0xFE70; !covered || isSeparator(r) {
			continue
		}

		folded := strings.Map(func(r rune) rune {
			if isSeparator(r) || unicode.IsMark(r) && isAccent(r) {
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
	return searchTerms(search).match(appendWords(nil, []byte(text)))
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

// Each text is spelled as some keyboard, word processor or PDF file has it, and each search as another person would type it.
func TestSpellings(t *testing.T) {
	t.Parallel()
	const scotland, wales = "🏴\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f", "🏴\U000e0067\U000e0062\U000e0077\U000e006c\U000e0073\U000e007f"
	for name, c := range map[string]struct {
		same   []string // each finds all the others
		found  []string // in all of same
		missed []string
	}{
		"German with soft hyphens": {
			[]string{"Kran\u00adken\u00adhaus", "Krankenhaus", "\ufeffKranken\u2060haus"},
			[]string{"krank"},
			[]string{"ken", "kranz"},
		},
		"Hebrew with direction marks":  {[]string{"\u200fתל\u200f אביב", "תל אביב", "\u2067תל אב\u200eיב\u2069"}, []string{"אבי"}, []string{"יב"}},
		"Tabriz in Persian and Arabic": {[]string{"تبر\u06ccز", "تبر\u064aز"}, nil, []string{"تبرز"}},
		"Kuwait, also from a PDF": {
			[]string{"ال\u0643و\u064aت", "ال\u06a9و\u06ccت", "\ufe8d\ufedf\ufedc\ufeee\ufef3\ufe96"},
			nil,
			[]string{"القويت"},
		},
		"mercy in Arabic and Urdu":             {[]string{"رحم\u0629", "رحم\u06c3", "رحم\u0647", "رح\u0640\u0640\u0640مة"}, nil, []string{"مة"}},
		"coffee in Persian and Kurdish":        {[]string{"قهوه", "ق\u06d5و\u06d5"}, nil, []string{"قوه"}},
		"Mustafa":                              {[]string{"مصطف\u0649", "مصطف\u064a", "مصطف\u06cc"}, nil, nil},
		"Persian with a non-joiner or nothing": {[]string{"کتاب\u200cها", "کتابها"}, []string{"کتاب"}, []string{"کتابخانه"}},
		"Persian with a non-joiner or a space": {[]string{"می\u200cخواهم", "می خواهم"}, []string{"خواهم"}, []string{"میروم"}},
		"years in four scripts":                {[]string{"1403", "۱۴۰۳", "١٤٠٣", "१४०३", "๑๔๐๓"}, []string{"14"}, []string{"1404", "403"}},
		"Sri Lanka in Sinhala":                 {[]string{"ශ්\u200dරී ලංකා", "ශ්රී ලංකා"}, nil, []string{"රී"}},
		"he in Malayalam":                      {[]string{"അവ\u0d7b", "അവന്\u200d"}, nil, []string{"അവൾ"}},
		"Thai with zero-width spaces":          {[]string{"ร้าน\u200bกาแฟ", "ร้านกาแฟ"}, []string{"กาแฟ"}, []string{"ร้านชา"}},
		"meat in Ukrainian":                    {[]string{"м\u02bcясо", "м'ясо", "м’ясо"}, nil, []string{"масло"}},
		"Hawaii":                               {[]string{"Hawai\u02bbi", "Hawaii"}, nil, []string{"waii"}},
		"Catalan":                              {[]string{"col·lecció", "co\u0140lecció", "colleccio"}, nil, []string{"colec"}},
		"ramen in both kana":                   {[]string{"ラーメン", "らーめん", "ﾗｰﾒﾝ"}, []string{"めん"}, []string{"らん"}},
		"Korean while it is typed":             {[]string{"서울"}, []string{"ㅅ", "서ㅇ"}, []string{"ㅂ"}},
		"styled letters":                       {[]string{"𝐒𝐚𝐥𝐞", "𝘚𝘢𝘭𝘦", "Sale"}, nil, []string{"ale"}},
		"emoji": {
			[]string{"Lunch 🌮🍺", "lunch🌮🍺"},
			[]string{"🌮", "🍺", "🍺 lun"},
			[]string{"🍣", "lunch 🍣", "☕", "\U0001faea", "🏽", "‼️"},
		},
		"emoji as text or picture": {[]string{"⚓", "⚓\ufe0f", "⚓\ufe0e"}, nil, []string{"⛄"}},
		"skin tones":               {[]string{"👍", "👍🏽", "👍🏿"}, nil, []string{"👎🏽"}},
		"joined emoji":             {[]string{"👩\u200d🚀", "👩🏾\u200d🚀"}, []string{"🚀"}, []string{"👩\u200d🍳"}},
		"Sweden and Spain":         {[]string{"🇸🇪🇪🇸"}, []string{"🇸🇪", "🇪🇸"}, []string{"🇪🇪", "🇸🇸"}},
		"Scotland":                 {[]string{scotland}, nil, []string{wales}},
		"symbols beside words":     {[]string{"Nike® 50 €", "Nike 50€", "nike™ € 50"}, []string{"€", "$50", "?"}, []string{"$", "©", "½", "+"}},
	} {
		for _, text := range c.same {
			for _, search := range slices.Concat(c.same, c.found) {
				require.True(t, finds(search, text), "%s: %+q in %+q", name, search, text)
			}

			for _, search := range c.missed {
				require.False(t, finds(search, text), "%s: %+q in %+q", name, search, text)
			}

			require.False(t, finds(text, "Taxi"), name)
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
	r := rand.New(rand.NewPCG(1, 2))
	found := 0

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
