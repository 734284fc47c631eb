package transcode

import (
	"bytes"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// This file has the JSON syntax, without regard to types: the scanner that the encoder and envelope.go read with, and
// appendString. Errors get their path on the way up: each level that returns an error prepends its own step, with inField or
// atIndex.

// Error describes what is wrong with JSON or with an encoding, and where.
type Error struct {
	Field  string // "order.lines[2].price"; "" for the whole value
	Offset int    // in the JSON, in bytes
	Reason string
	Cause  error // nil, wire.ErrTooLarge, wire.ErrDecode for an encoding, or the error of a callback
}

func (e *Error) Error() string {
	if e.Field == "" {
		return e.Reason
	}
	return e.Field + ": " + e.Reason
}

func (e *Error) Unwrap() error { return e.Cause }

// maxPath bounds the path of an error, in bytes. Each level of the input copies it.
const maxPath = 256

// inField prepends a step to the path. It returns nil if e is nil.
func (e *Error) inField(step string) *Error {
	if e == nil || step == "" {
		return e
	}

	if e.Field != "" && e.Field[0] != '[' {
		step += "."
	}

	e.Field = step + e.Field
	if len(e.Field) > maxPath {
		e.Field = strings.ToValidUTF8(e.Field[:maxPath], "") + "…"
	}

	return e
}

// atIndex is like inField, for an element of an array.
func (e *Error) atIndex(index int) *Error {
	if e == nil {
		return nil
	}
	return e.inField("[" + strconv.Itoa(index) + "]")
}

func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}

// truncateInput returns input for the text of an error, truncated to 64 bytes.
func truncateInput(input []byte) string {
	const maxBytes = 64
	if len(input) > maxBytes {
		return string([]rune(string(input[:maxBytes]))) + "…"
	}
	return string(input)
}

// scanner reads the syntax of RFC 8259.
type scanner struct {
	json            []byte
	pos             int
	depth, maxDepth int
}

func newScanner(json []byte, maxDepth int) scanner {
	return scanner{json: json, pos: len(json) - len(bytes.TrimPrefix(json, []byte("\ufeff"))), maxDepth: maxDepth}
}

func (s *scanner) fail(reason string) *Error { return &Error{Offset: s.pos, Reason: reason} }

// wrap converts the error of a callback to an *Error at the current position.
func (s *scanner) wrap(err error) *Error {
	if err == nil {
		return nil
	}
	return &Error{Offset: s.pos, Reason: err.Error(), Cause: err}
}

func (s *scanner) expected(what string) *Error {
	var found string
	switch c := s.peek(); {
	case s.pos == len(s.json):
		found = "the end"
	case c == '{':
		found = "an object"
	case c == '[':
		found = "an array"
	case c == '"':
		found = "a string"
	default:
		found = strconv.Quote(truncateInput(s.json[s.pos:max(s.pos+1, s.endOfToken())]))
	}

	return s.fail("expected " + what + ", found " + found)
}

// peek skips white space, and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	for ; s.pos < len(s.json); s.pos++ {
		if c := s.json[s.pos]; c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
	}

	return 0
}

func (s *scanner) consume(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.pos++
	return true
}

func (s *scanner) atEnd() bool { return s.peek() == 0 && s.pos == len(s.json) }

// finish returns err, or an error if any input remains after the value.
func (s *scanner) finish(err *Error) *Error {
	if err == nil && !s.atEnd() {
		return s.expected("the end")
	}
	return err
}

// endOfToken returns where the current number or literal ends.
func (s *scanner) endOfToken() int {
	for i, c := range s.json[s.pos:] {
		isLetter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
		if !isDigit(c) && !isLetter && c != '-' && c != '+' && c != '.' {
			return s.pos + i
		}
	}

	return len(s.json)
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// literal reads true, false or null, if it is next.
func (s *scanner) literal(word string) bool {
	if s.peek() != word[0] || string(s.json[s.pos:s.endOfToken()]) != word {
		return false
	}
	s.pos += len(word)
	return true
}

// sequence reads an object or an array. visit reads one member or element.
func (s *scanner) sequence(what string, opening, closing byte, visit func(index int) *Error) *Error {
	if !s.consume(opening) {
		return s.expected(what)
	}

	s.depth++
	if s.depth > s.maxDepth {
		return s.fail("the value is nested more than " + strconv.Itoa(s.maxDepth) + " levels deep")
	}

	for n := 0; !s.consume(closing); n++ {
		if n > 0 && !s.consume(',') {
			return s.expected("a comma or " + string(rune(closing)))
		}
		if err := visit(n); err != nil {
			return err
		}
	}

	s.depth--
	return nil
}

func (s *scanner) array(visit func(index int) *Error) *Error {
	return s.sequence("an array", '[', ']', visit)
}

// object reads an object. visit reads the value of one member.
func (s *scanner) object(visit func(name []byte) *Error) *Error {
	return s.sequence("an object", '{', '}', func(int) *Error {
		name, err := s.text("a name in double quotes")
		if err != nil {
			return err
		}
		if !s.consume(':') {
			return s.expected("a colon").inField(truncateInput(name))
		}
		if err := visit(name); err != nil {
			return err.inField(truncateInput(name))
		}

		return nil
	})
}

// skip reads any value, and returns its text.
func (s *scanner) skip() (value []byte, err *Error) {
	skipValue := func() *Error {
		_, err := s.skip()
		return err
	}

	first := s.peek()
	start := s.pos

	switch {
	case first == '{':
		err = s.object(func([]byte) *Error { return skipValue() })
	case first == '[':
		err = s.array(func(n int) *Error { return skipValue().atIndex(n) })
	case !s.literal("null") && !s.literal("true") && !s.literal("false"):
		_, err = s.numberOrString("a value")
	}

	return s.json[start:s.pos], err
}

// numberOrString reads a number, or a string that may hold one.
func (s *scanner) numberOrString(what string) ([]byte, *Error) {
	if s.peek() == '"' {
		return s.text(what)
	}

	word := s.json[s.pos:s.endOfToken()]
	if _, ok := parseDecimal(word); !ok {
		return nil, s.expected(what)
	}

	s.pos += len(word)
	return word, nil
}

// text reads a string. The result is part of the input unless it has escapes.
func (s *scanner) text(what string) ([]byte, *Error) {
	if !s.consume('"') {
		return nil, s.expected(what)
	}

	var unescaped []byte
	for start := s.pos; s.pos < len(s.json); {
		switch c := s.json[s.pos]; {
		case c == '"':
			rest := s.json[start:s.pos]
			s.pos++
			if unescaped == nil {
				return rest, nil
			}

			return append(unescaped, rest...), nil
		case c == '\\':
			unescaped = s.escape(append(unescaped, s.json[start:s.pos]...))
			if unescaped == nil {
				return nil, s.fail(`the string has a bad escape. Write a backslash as \\`)
			}
			start = s.pos
		case c < ' ':
			return nil, s.fail(`the string has a control character. Write a line break as \n`)
		case c < utf8.RuneSelf:
			s.pos++
		default:
			_, size := utf8.DecodeRune(s.json[s.pos:])
			if size == 1 {
				return nil, s.fail("the string is not UTF-8")
			}
			s.pos += size
		}
	}

	return nil, s.fail("the string has no end")
}

// The short escapes, and what they stand for.
const escapeLetters, escapedChars = `"\/bfnrt`, "\"\\/\b\f\n\r\t"

// surrogateBase is added to a byte of a Go string that is not UTF-8, which makes it a lone surrogate (Python's PEP 383).
const surrogateBase = 0xdc00

// escape appends the character that the current escape sequence stands for. It returns nil if the sequence is invalid.
func (s *scanner) escape(dst []byte) []byte {
	if s.pos+1 < len(s.json) {
		if n := bytes.IndexByte([]byte(escapeLetters), s.json[s.pos+1]); n >= 0 {
			s.pos += 2
			return append(dst, escapedChars[n])
		}
	}

	r := s.codeUnit()
	if r < 0 {
		return nil
	}

	s.pos += len(`\u0000`)
	if surrogateBase+0x80 <= r && r <= surrogateBase+0xff {
		return append(dst, byte(r))
	}

	if pair := utf16.DecodeRune(r, s.codeUnit()); pair != utf8.RuneError {
		r = pair
		s.pos = s.pos + len(`\u0000`)
	}

	return utf8.AppendRune(dst, r)
}

// codeUnit returns the value of the current \u escape, or -1.
func (s *scanner) codeUnit() rune {
	if digits, ok := bytes.CutPrefix(s.json[s.pos:], []byte(`\u`)); ok && len(digits) >= 4 {
		if n, err := strconv.ParseUint(string(digits[:4]), 16, 16); err == nil {
			return rune(n)
		}
	}

	return -1
}

func appendString(dst, text []byte) []byte {
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	start := 0
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c >= utf8.RuneSelf {
			if _, size := utf8.DecodeRune(text[i:]); size > 1 {
				i += size - 1
				continue
			}
		} else if c >= ' ' && c != '"' && c != '\\' {
			continue
		}

		dst = append(dst, text[start:i]...)
		start = i + 1

		switch n := bytes.IndexByte([]byte(escapedChars), c); {
		case n >= 0:
			dst = append(dst, '\\', escapeLetters[n])
		case c < ' ':
			dst = append(append(dst, `\u00`...), hex[c>>4], hex[c&15])
		default:
			dst = append(append(dst, `\udc`...), hex[c>>4], hex[c&15])
		}
	}

	return append(append(dst, text[start:]...), '"')
}
