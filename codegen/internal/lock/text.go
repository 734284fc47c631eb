package lock

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// This file parses and prints the text of a lock file; doc.go shows the format. grainc calls Parse before it numbers a package,
// and String afterwards. People merge and edit the file, so Parse checks for conflict markers and for duplicate numbers, and its
// errors say how to repair the line. String sorts sections by title and entries by number, so its output is stable.

const (
	header = `# Numbers that travel between silos and are stored. Written by grainc: keep this file under version
# control. A number is never used again: what was removed stays as a retired line.
`
	// transparencyHint is written instead of TransparentLine in a file that does not have the setting. commentedTransparentLine
	// is its last line.
	transparencyHint         = "# To make local calls behave like remote calls, uncomment the next line.\n" + commentedTransparentLine
	commentedTransparentLine = "# " + TransparentLine
	retiredSuffix            = " // retired"
	// notesSeparator separates a shape, the text that describes an encoding, from its notes.
	notesSeparator = " // "
	// maxNumber is the largest field number that protobuf's wire format can hold.
	maxNumber = 1<<29 - 1
)

// Error describes an invalid line of a lock file.
type Error struct {
	Line   int
	Reason string
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Reason) }

// Parse reads a lock file. An empty text gives an empty File. The error is an *Error.
func Parse(text string) (*File, error) {
	f := &File{Format: 1, sections: map[string]*Section{}} // a file without a "format" line has format 1
	var section *Section
	for i, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		var err error
		switch trimmed := strings.TrimSpace(line); {
		case trimmed == TransparentLine:
			f.Transparent = true
		case trimmed == commentedTransparentLine:
			f.Offered = true
		case strings.HasPrefix(line, "location "):
			err = fmt.Errorf("%q is not a setting: write %q, or remove the line", trimmed, TransparentLine)
		case trimmed == "" || strings.HasPrefix(trimmed, "#"):
		case strings.HasPrefix(trimmed, "<<<<<<<") || strings.HasPrefix(trimmed, "=======") || strings.HasPrefix(trimmed, ">>>>>>>"):
			err = fmt.Errorf("an unresolved merge conflict: keep the lines of the branch that was deployed first, give the others fresh numbers")
		case strings.HasPrefix(line, "format "):
			f.Format, err = strconv.Atoi(strings.TrimPrefix(trimmed, "format "))
			if err != nil || f.Format > Format {
				err = fmt.Errorf("the file has %s, and this grainc reads up to format %d: use the version of the module that wrote it", trimmed, Format)
			}
		case line[0] != '\t' && line[0] != ' ':
			if f.sections[trimmed] != nil {
				err = fmt.Errorf("%q is there twice: merge the two", trimmed)
			}
			section = &Section{Title: trimmed, KeepEmpty: true}
			f.sections[trimmed] = section
		case section == nil:
			err = fmt.Errorf("a number before the first section")
		default:
			err = section.parse(trimmed)
		}

		if err != nil {
			return nil, &Error{i + 1, err.Error()}
		}
	}

	if len(f.sections) == 0 {
		f.Format = Format
	}

	// Diff compares against these copies.
	for _, s := range f.sections {
		original := *s
		s.original = &original
		original.Entries = nil

		for _, e := range s.Entries {
			original := *e
			e.original = &original
		}
	}

	return f, nil
}

// parse reads one line of a section.
func (s *Section) parse(line string) error {
	word, value, _ := strings.Cut(line, " ")
	value = strings.TrimSpace(value)
	switch word {
	case "lineage", "version":
		bits := 64
		if word == "version" {
			bits = 32
		}

		n, err := strconv.ParseUint(value, 0, bits)
		if err != nil || n == 0 {
			return fmt.Errorf("%q is not a valid %s: restore the line from version control", value, word)
		}

		if word == "version" {
			s.Version = uint32(n)
		} else {
			s.Lineage = n
		}
	case "kind":
		s.Kind = value
	case "key":
		shape, fields, _ := strings.Cut(value, notesSeparator)
		s.Key, s.KeyFields = shape, strings.Fields(fields)
	case "global":
		s.Global = true
	case "dropped":
		s.Dropped = true
	default:
		return s.parseEntry(line)
	}

	return nil
}

func (s *Section) parseEntry(line string) error {
	e := &Entry{}
	line, e.Retired = strings.CutSuffix(line, retiredSuffix)
	line, notes, _ := strings.Cut(strings.TrimSpace(line), notesSeparator)
	number, rest, _ := strings.Cut(line, " ")
	n, err := strconv.ParseUint(number, 10, 32)
	if err != nil || n == 0 || n > maxNumber {
		return fmt.Errorf("%q is not a number from 1 to %d", number, maxNumber)
	}

	e.Number = uint32(n)
	e.Name, e.Shape, _ = strings.Cut(rest, " ")
	if e.Name == "" {
		return fmt.Errorf("number %d has no name", n)
	}

	for _, other := range s.Entries {
		if other.Number == e.Number {
			return fmt.Errorf("number %d of %q is given twice, to %s and to %s (by two branches?): keep the one that was deployed first, "+
				"remove the other line", n, s.Title, other.Name, e.Name)
		}
		if other.Name == e.Name && !other.Retired && !e.Retired {
			return fmt.Errorf("%s of %q has two numbers, %d and %d: retire one", e.Name, s.Title, other.Number, n)
		}
	}

	s.Entries = append(s.Entries, e)
	return e.parseNotes(notes)
}

// parseNotes reads what follows " // " in an entry. A note without a known first word holds the directives of a method. The words
// are:
//
//	once     "once stored": the method was durable or a reminder, so calls of it may still be pending
//	takes    the parameters of a stored call, whose order must not change
//	params   the names of the parameters in Go, where they differ from those in JSON
//	was      the earlier names, oldest first
//	json     the names in JSON
//	bits     the widths of the integers in the shape
func (e *Entry) parseNotes(notes string) error {
	for note := range strings.SplitSeq(notes, "; ") {
		switch word, rest, _ := strings.Cut(note, " "); word {
		case "once":
			e.Stored = true
		case "takes":
			e.Arguments = strings.Fields(rest)
		case "params":
			e.Params = strings.Fields(rest)
		case "was":
			e.Was = strings.Fields(rest)
		case "json":
			for text := range strings.FieldsSeq(rest) {
				name, err := url.PathUnescape(text)
				if err != nil {
					return fmt.Errorf("%q is not a valid JSON name: restore the line from version control", text)
				}
				e.JSON = append(e.JSON, name)
			}
		case "bits":
			for text := range strings.FieldsSeq(rest) {
				bits, err := strconv.Atoi(text)
				if err != nil {
					return fmt.Errorf("%q is not a number of bits: restore the line from version control", text)
				}
				e.Bits = append(e.Bits, bits)
			}
		default:
			e.Traits = note
		}
	}

	return nil
}

// String returns the text of the file. In a section that File.Section was called for, the entries that Section.Take was not called
// for are written as retired: they were removed from the source, and only reserve their numbers. Other sections are written
// unchanged.
func (f *File) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\nformat %d\n", header, Format)

	switch {
	case f.Transparent:
		b.WriteString(TransparentLine + "\n")
	case f.Offered:
		b.WriteString(transparencyHint + "\n")
	}

	for _, s := range f.sorted() {
		if !s.isEmpty() {
			s.write(&b)
		}
	}
	return b.String()
}

func (s *Section) write(b *strings.Builder) {
	b.WriteString("\n" + s.Title + "\n")
	writeLine := func(present bool, format string, args ...any) {
		if present {
			fmt.Fprintf(b, "\t"+format+"\n", args...)
		}
	}

	writeLine(s.Dropped, "dropped")
	writeLine(s.Global, "global")
	writeLine(s.Lineage != 0, "lineage %#016x", s.Lineage)
	writeLine(s.Version != 0, "version %d", s.Version)
	writeLine(s.Kind != "", "kind %s", s.Kind)
	writeLine(s.Key != "", "key %s", withNotes(s.Key, strings.Join(s.KeyFields, " ")))

	for _, e := range s.byNumber() {
		if e.Retired || s.retireUndeclared && !e.isDeclared {
			writeLine(true, "%s", withNotes(e.text(), formatNote("bits", e.Bits), formatNote("was", e.Was))+retiredSuffix)
			continue
		}

		once := ""
		if e.Stored {
			once = "once stored"
		}

		writeLine(true, "%s", withNotes(e.text(), e.Traits, once, formatNote("takes", e.Arguments), formatNote("bits", e.Bits), formatNote("was", e.Was),
			formatNote("json", escapeNames(e.JSON)), formatNote("params", e.Params)))
	}
}

// escapeNames escapes names, so that no space or semicolon in them ends a note. A JSON tag may hold anything.
func escapeNames(names []string) (all []string) {
	for _, name := range names {
		all = append(all, url.PathEscape(name))
	}
	return all
}

func formatNote[T any](word string, values []T) string {
	if len(values) == 0 {
		return ""
	}

	for _, v := range values {
		word += fmt.Sprint(" ", v)
	}

	return word
}

func withNotes(text string, notes ...string) string {
	notes = slices.DeleteFunc(notes, func(note string) bool { return note == "" })
	if len(notes) == 0 {
		return text
	}
	return text + notesSeparator + strings.Join(notes, "; ")
}
