package discovery

import (
	"slices"
	"strings"
	"unicode"

	"github.com/martinelli-go/martinelli/cluster/charset"
)

// The text of a File source (file.go): reading the addresses of a line, and adding or removing one address. People write the
// same file, so an edit keeps the other lines, their comments and their line ends.

// between says whether r stands between addresses.
func between(r rune) bool { return r == ',' || r == ';' || r == '\ufeff' || unicode.IsSpace(r) }

// addresses returns what a line has besides its comment.
func addresses(line string) []string {
	line, _, _ = strings.Cut(line, "#")
	return strings.FieldsFunc(line, between)
}

// with returns the text with a line for addr, unless it has addr.
func with(text, addr string) string {
	end := ""
	for line := range charset.Lines(text) {
		if slices.Contains(addresses(line), addr) {
			return text
		}

		if end == "" {
			end = line[len(strings.TrimRight(line, "\r\n")):]
		}
	}

	if end == "" {
		end = "\n"
	}
	if text != "" && !strings.HasSuffix(text, "\n") && !strings.HasSuffix(text, "\r") {
		text += end
	}

	return text + addr + end
}

// without returns the text without addr, and without the lines that had no other address.
func without(text, addr string) string {
	var b strings.Builder
	for line := range charset.Lines(text) {
		if has := addresses(line); slices.Contains(has, addr) {
			if !slices.ContainsFunc(has, func(other string) bool { return other != addr }) {
				continue
			}
			line = cut(line, addr)
		}

		b.WriteString(line)
	}

	return b.String()
}

// cut removes addr from a line that has others, with what stood between it and the next, or the one before.
func cut(line, addr string) string {
	list, comment := line, ""
	if i := strings.IndexByte(line, '#'); i >= 0 {
		list = line[:i]
		comment = line[i:]
	}

	for at := 0; at < len(list); {
		rest := strings.TrimLeftFunc(list[at:], between)
		from := len(list) - len(rest)
		to := len(list)
		if n := strings.IndexFunc(rest, between); n >= 0 {
			to = from + n
		}

		at = to
		if list[from:to] != addr {
			continue
		}

		if next := strings.TrimLeftFunc(list[to:], between); next != "" {
			list = list[:from] + next
			at = from
		} else {
			list = strings.TrimRightFunc(list[:from], between) + list[to:]
			break
		}
	}

	return list + comment
}
