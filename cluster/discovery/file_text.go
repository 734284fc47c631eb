package discovery

import (
	"slices"
	"strings"
	"unicode"

	"github.com/martinelli-go/martinelli/cluster/charset"
)

// This file handles the text of a File source (file.go): it reads the addresses of a line, and adds or removes one address.
// People edit the same file, so an edit preserves the other lines, their comments and their line endings.

// isSeparator reports whether r separates addresses.
func isSeparator(r rune) bool { return r == ',' || r == ';' || r == '\ufeff' || unicode.IsSpace(r) }

// addresses returns the addresses in a line, ignoring its comment.
func addresses(line string) []string {
	line, _, _ = strings.Cut(line, "#")
	return strings.FieldsFunc(line, isSeparator)
}

// addAddress returns text with a new line for addr, unless it already contains addr.
func addAddress(text, addr string) string {
	lineEnding := ""
	for line := range charset.Lines(text) {
		if slices.Contains(addresses(line), addr) {
			return text
		}

		if lineEnding == "" {
			lineEnding = line[len(strings.TrimRight(line, "\r\n")):]
		}
	}

	if lineEnding == "" {
		lineEnding = "\n"
	}
	if text != "" && !strings.HasSuffix(text, "\n") && !strings.HasSuffix(text, "\r") {
		text += lineEnding
	}

	return text + addr + lineEnding
}

// removeAddress returns text without addr. It drops the lines that contained no other address.
func removeAddress(text, addr string) string {
	var b strings.Builder
	for line := range charset.Lines(text) {
		if addrs := addresses(line); slices.Contains(addrs, addr) {
			if !slices.ContainsFunc(addrs, func(other string) bool { return other != addr }) {
				continue
			}
			line = cutAddress(line, addr)
		}

		b.WriteString(line)
	}

	return b.String()
}

// cutAddress removes addr from a line that contains other addresses too. It also removes the separator after addr, or the one
// before it if addr comes last.
func cutAddress(line, addr string) string {
	list, comment := line, ""
	if i := strings.IndexByte(line, '#'); i >= 0 {
		list = line[:i]
		comment = line[i:]
	}

	for pos := 0; pos < len(list); {
		rest := strings.TrimLeftFunc(list[pos:], isSeparator)
		start := len(list) - len(rest)
		end := len(list)
		if n := strings.IndexFunc(rest, isSeparator); n >= 0 {
			end = start + n
		}

		pos = end
		if list[start:end] != addr {
			continue
		}

		if next := strings.TrimLeftFunc(list[end:], isSeparator); next != "" {
			list = list[:start] + next
			pos = start
		} else {
			list = strings.TrimRightFunc(list[:start], isSeparator) + list[end:]
			break
		}
	}

	return list + comment
}
