package table

import (
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/cluster/charset"
)

const saveUTF8 = "save the file as UTF-8, which spreadsheets call CSV UTF-8"

// decode returns the text of a file. Bytes that no encoding explains stay in it, and unclear says why: who meets one
// in a row can say where it is.
func decode(file, saved string) (text, unclear string, err error) {
	if strings.HasPrefix(saved, "PK\x03\x04") || strings.HasPrefix(saved, "\xd0\xcf\x11\xe0") {
		return "", "", &Error{File: file, What: "a workbook or an archive", Err: ErrNoText, Next: "open it, and save the table as CSV"}
	}

	text, _, err = charset.Decode(saved)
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

	page, ok := findPage(accented(text))
	if !ok {
		return text, "it is not UTF-8, and too little like any other encoding: " + saveUTF8, nil
	}

	text, err = page.NewDecoder().String(text)
	if strings.ContainsFunc(text, unreadable) {
		unclear = "the encoding is " + page.name + ", which has no such byte: correct it, or " + saveUTF8
	}

	return text, unclear, err
}

// mostlyUTF8 tells a stray byte in UTF-8 from another encoding, in which sequences of UTF-8 are rare accidents.
func mostlyUTF8(text string) bool {
	stray, right := 0, 0
	for _, r := range text {
		switch {
		case r == utf8.RuneError:
			stray++
		case r >= utf8.RuneSelf:
			right++
		}
	}

	return right >= stray
}

// unreadable is what stands for bytes that an encoding does not have.
func unreadable(r rune) bool { return r == utf8.RuneError || '\x80' <= r && r < '\u00a0' }

// enough is how many bytes of words are looked at to find an encoding.
const enough = 1 << 16

// accented returns the cells that are not plain ASCII, a line each.
func accented(text string) string {
	var b strings.Builder
	for from := 0; from < len(text) && b.Len() < enough; {
		cell := text[from:]
		if end := strings.IndexAny(cell, ",;\t|\"\r\n"); end >= 0 {
			cell = cell[:end]
		}

		from += len(cell) + 1
		if !ascii(cell) {
			b.WriteString(shown(cell, enough) + "\n")
		}
	}

	return b.String()
}
