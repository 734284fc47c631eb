package discovery

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/charset"
)

// A file of addresses says the same in whatever form people and their programs save it, and silos that come and go
// leave it as it was.
func TestFormsOfAFile(t *testing.T) {
	t.Parallel()

	clean := "# the silos of the cellar in Köln\n10.0.0.1:7000\nsilo-2:7000 # the second\n[2001:db8::1]:7000\n"
	list := func(between string) string {
		return strings.Join([]string{"10.0.0.1:7000", "silo-2:7000", "[2001:db8::1]:7000"}, between) + " # Köln\n"
	}
	for name, saved := range map[string]string{
		"clean":               clean,
		"Windows line ends":   strings.ReplaceAll(clean, "\n", "\r\n"),
		"old Mac line ends":   strings.ReplaceAll(clean, "\n", "\r"),
		"mixed line ends":     strings.Replace(clean, "\n", "\r\n", 2),
		"blank lines":         " \n\t\n" + clean + "\n \n",
		"spaces around":       strings.TrimSuffix(strings.ReplaceAll(clean, "\n", "\u00a0 \n "), " "),
		"commas":              list(","),
		"commas and spaces":   list(", "),
		"semicolons":          list(";"),
		"spaces":              list(" "),
		"tabs":                list("\t"),
		"commas at line ends": strings.ReplaceAll(clean, "7000\n", "7000,\n"),
		"a mark":              charset.Encoding{Mark: true}.Encode(clean),
		"a mark in the midst": "\ufeff# two files\n\ufeff" + clean,
		"UTF-16LE":            charset.Encoding{UTF16: binary.LittleEndian}.Encode(clean),
		"UTF-16LE, mark":      charset.Encoding{UTF16: binary.LittleEndian, Mark: true}.Encode(clean),
		"UTF-16BE":            charset.Encoding{UTF16: binary.BigEndian}.Encode(clean),
		"UTF-16BE, mark":      charset.Encoding{UTF16: binary.BigEndian, Mark: true}.Encode(clean),
		"Windows-1252":        strings.ReplaceAll(clean, "ö", "\xf6"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			f := File{Path: filepath.Join(t.TempDir(), "silos")}
			write(t, f.Path, saved)
			seeds, err := f.Seeds(t.Context())
			require.NoError(t, err)
			require.Equal(t, []string{"10.0.0.1:7000", "[2001:db8::1]:7000", "silo-2:7000"}, seeds)

			withdraw, err := f.Announce(t.Context(), "silo-4:7000")
			require.NoError(t, err)
			seeds, err = f.Seeds(t.Context())
			require.NoError(t, err)
			require.Equal(t, []string{"10.0.0.1:7000", "[2001:db8::1]:7000", "silo-2:7000", "silo-4:7000"}, seeds)
			require.NoError(t, withdraw(t.Context()))

			after, err := os.ReadFile(f.Path)
			require.NoError(t, err)
			require.Equal(t, saved, string(after))
		})
	}
}

func TestLinesOfAFile(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ text, added, removed string }{
		{"", "a:1\n", ""},
		{"b:2", "b:2\na:1\n", "b:2"},
		{"b:2\r\nc:3", "b:2\r\nc:3\r\na:1\r\n", "b:2\r\nc:3"},
		{"b:2\rc:3\r", "b:2\rc:3\ra:1\r", "b:2\rc:3\r"},
		{"a:1 # ours\nb:2\n", "a:1 # ours\nb:2\n", "b:2\n"},
		{"# a:1\n", "# a:1\na:1\n", "# a:1\n"},
		{"a:1, b:2 # a:1\n", "a:1, b:2 # a:1\n", "b:2 # a:1\n"},
		{"b:2, a:1 # x\n", "b:2, a:1 # x\n", "b:2 # x\n"},
		{"b:2; a:1; a:1; c:3\r\n", "b:2; a:1; a:1; c:3\r\n", "b:2; c:3\r\n"},
		{"b:2 a:1", "b:2 a:1", "b:2"},
		{"aa:1 a:11 a:1\n", "aa:1 a:11 a:1\n", "aa:1 a:11\n"},
	} {
		require.Equal(t, c.added, addAddress(c.text, "a:1"))
		require.Equal(t, c.removed, removeAddress(c.text, "a:1"))
	}
}

func FuzzLines(f *testing.F) {
	f.Add("b:2, a:1 # a:1\r\na:1\r;a:1;")
	f.Fuzz(func(t *testing.T, text string) {
		all := func(text string) (all []string) {
			for line := range charset.Lines(text) {
				all = append(all, addresses(line)...)
			}
			return all
		}
		require.Contains(t, all(addAddress(text, "a:1")), "a:1")

		left := all(removeAddress(text, "a:1"))
		require.NotContains(t, left, "a:1")
		var want []string
		for _, addr := range all(text) {
			if addr != "a:1" {
				want = append(want, addr)
			}
		}

		require.Equal(t, want, left)
	})
}
