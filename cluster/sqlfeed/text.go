package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file makes keys, values and names fit PostgreSQL, which refuses zero bytes and invalid UTF-8, and limits the sizes of
// names and index entries. Different inputs stay different, through escapes or a hash. doc.go has the rules for users.

// escapePrefix starts the escape sequence for one byte.
const escapePrefix = "\uFFFD"

var (
	looksEscaped = regexp.MustCompile(`^[0-9a-f]{2}`)
	jsonString   = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
)

// storable replaces each byte that PostgreSQL's text type cannot hold with escapePrefix and two hex digits. If the text itself
// contains escapePrefix followed by two hex digits, the bytes of that prefix are escaped too, so that different texts stay
// different.
func storable(text string) string {
	if !strings.ContainsAny(text, "\x00"+escapePrefix) { // the prefix also matches bytes that are not UTF-8
		return text
	}

	var b []byte
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		if r == 0 || r == utf8.RuneError && (size == 1 || looksEscaped.MatchString(text[size:])) {
			b = fmt.Appendf(b, escapePrefix+"%02x", text[0])
			size = 1
		} else {
			b = append(b, text[:size]...)
		}

		text = text[size:]
	}

	return string(b)
}

// storableJSON makes the strings of valid JSON storable.
func storableJSON(value []byte) string {
	if !bytes.Contains(value, []byte(`\u`)) && !bytes.Contains(value, []byte(escapePrefix)) {
		return string(value)
	}

	return string(jsonString.ReplaceAllFunc(value, func(literal []byte) []byte {
		text, _ := transcode.Text(literal) // cannot fail: the literal is valid JSON
		return transcode.AppendText(nil, storable(text))
	}))
}

// PostgreSQL truncates longer names, and its indexes refuse entries of a few thousand bytes.
const maxNameBytes, maxKeyBytes = 63, 1000

// shortKey returns a form of text that fits into an index. A truncated key is always longer than any key that was not truncated.
func shortKey(text string) string {
	text = storable(text)
	if len(text) <= maxKeyBytes {
		return text
	}
	return fmt.Sprintf("%s~%x", strings.ToValidUTF8(text[:maxKeyBytes], ""), sha256.Sum256([]byte(text)))
}

// shortName returns a name for a view or a column.
func shortName(name string) string {
	name = storable(name)
	if len(name) <= maxNameBytes {
		return name
	}
	return fmt.Sprintf("%s~%.6x", strings.ToValidUTF8(name[:maxNameBytes-13], ""), sha256.Sum256([]byte(name)))
}

func quoted(names ...string) string { return pgx.Identifier(names).Sanitize() }

// literal quotes a storable text, for statements that take no parameters.
func literal(text string) string {
	return "E'" + strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(text) + "'"
}
