package table

import (
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/cluster/charset"
)

const saveUTF8 = "save the file as UTF-8, which spreadsheets call CSV UTF-8"

// decode returns the text of a file. Bytes that cannot be decoded stay in the text, and encodingHint explains them. The error is
// reported later, for the row that contains such a byte, so that it can name the position.
func decode(file, raw string) (text, encodingHint string, err error) {
	if strings.HasPrefix(raw, "PK\x03\x04") || strings.HasPrefix(raw, "\xd0\xcf\x11\xe0") {
		return "", "", &Error{File: file, What: "a workbook or an archive", Err: ErrNoText, Next: "open it, and save the table as CSV"}
	}

	text, _, err = charset.Decode(raw)
	if err != nil {
		e := &Error{File: file, Line: strings.Count(charset.Newlines(text), "\n") + 1, What: err.Error(), Err: ErrByte, Next: saveUTF8}
		if errors.Is(err, charset.ErrHalf) {
			e.Err = ErrTorn
			e.Next = fetchAgain
		}

		return "", "", e
	}

	if utf8.ValidString(text) {
		return text, "", nil
	}
	if mostlyUTF8(text) {
		return text, "it is not UTF-8, as the rest of the file is: correct it, and " + saveUTF8, nil
	}

	page, ok := findPage(nonASCIICells(text))
	if !ok {
		return text, "it is not UTF-8, and too little like any other encoding: " + saveUTF8, nil
	}

	text, err = page.NewDecoder().String(text)
	if strings.ContainsFunc(text, isUnreadable) {
		encodingHint = "the encoding is " + page.name + ", which has no such byte: correct it, or " + saveUTF8
	}

	return text, encodingHint, err
}

// mostlyUTF8 distinguishes UTF-8 with a few stray bytes from another encoding, in which valid UTF-8 sequences occur only by
// accident.
func mostlyUTF8(text string) bool {
	stray, valid := 0, 0
	for _, r := range text {
		switch {
		case r == utf8.RuneError:
			stray++
		case r >= utf8.RuneSelf:
			valid++
		}
	}

	return valid >= stray
}

// isUnreadable reports whether r stands for a byte that the encoding does not define.
func isUnreadable(r rune) bool { return r == utf8.RuneError || '\x80' <= r && r < '\u00a0' }

// maxSampleBytes is how many bytes of text are examined to detect an encoding.
const maxSampleBytes = 1 << 16

// nonASCIICells returns the cells that are not plain ASCII, one per line.
func nonASCIICells(text string) string {
	var b strings.Builder
	for start := 0; start < len(text) && b.Len() < maxSampleBytes; {
		cell := text[start:]
		if end := strings.IndexAny(cell, ",;\t|\"\r\n"); end >= 0 {
			cell = cell[:end]
		}

		start += len(cell) + 1
		if !isASCII(cell) {
			b.WriteString(truncate(cell, maxSampleBytes) + "\n")
		}
	}

	return b.String()
}
