package lock

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file has a lock file in memory, and gives out its numbers. The caller asks for each section that the source declares
// (File.Section), and takes each of its entries by name (Section.Take). Both leave marks. What has no mark afterwards was
// removed from the source: Unused and Missing list it. File.String (text.go) writes unmarked entries of a marked section as
// retired, and unmarked sections as they were.

// Name is the name of the file.
const Name = "grain_gen.lock"

// Format is the format version of the files that are written.
const Format = 2

// TransparentLine is the line that turns on location transparency: local calls to the grains whose interfaces the package
// declares behave like remote calls.
const TransparentLine = "location transparent"

// Entry is one numbered line of a section: a method, a field, a state or an error, for example.
type Entry struct {
	Number  uint32
	Name    string
	Shape   string // of what is encoded: a rename of a Go type leaves it as it is
	Retired bool
	// Traits are the directives of a method, as they stand in the file.
	Traits string
	// Stored says that a method was durable or a reminder once, so stored calls of it may still wait.
	Stored bool
	// Arguments are the names of the parameters of a method whose calls are stored.
	Arguments []string
	// Bits are the widths of the integers in Shape, in order; nil if all have 64.
	Bits []int
	// JSON are names in JSON: of an error, of a method's parameters, or of a field if its name there is not the default.
	JSON []string
	// Params are the names of the parameters in Go, in lower camel case; nil while they are those in JSON.
	Params []string
	// Was are the earlier names, the first one first.
	Was   []string
	taken bool // Take was called for it
	// was is the entry as Parse read it, nil for a new one. refused is the shape that Take was given, if that is not the
	// locked one.
	was     *Entry
	refused string
}

// Section holds the numbers of one thing.
type Section struct {
	Title   string
	Entries []*Entry
	// First is the first number that is given, 0 for 1.
	First uint32
	// Lineage and Version are those of an interface, 0 for none.
	Lineage uint64
	Version uint32
	// Kind is that of an interface's grains, "" for none.
	Kind string
	// Key is the form of the keys, "" for none. KeyFields are the names of the fields of a struct key.
	Key       string
	KeyFields []string
	// Global says that a variable is declared with variable.Global.
	Global bool
	// Dropped says that the package has declared this as dropped. Its data may still be stored.
	Dropped bool
	// KeepEmpty says that the section is written even if it has no line.
	KeepEmpty bool
	// File.Section sets both. asked says that the package declares the section. used says that its entries that are not
	// taken count as removed; a failed Rename clears it.
	asked, used bool
	was         *Section // what the file said of it, without entries; nil for a new one
}

// File is a lock file.
type File struct {
	// Format is the format version of the text that was read. An empty text counts as the present version.
	Format int
	// Transparent reports whether the file has the line TransparentLine.
	Transparent bool
	// Offered reports whether the file has TransparentLine as a comment, which grainc adds when it tells the user of the setting.
	Offered bool

	sections map[string]*Section
	removed  []string // titles
}

// Section returns the section of that title, which it makes if there is none. It marks the section as declared, and as no
// longer dropped.
func (f *File) Section(title string) *Section {
	s := f.sections[title]
	if s == nil {
		s = &Section{Title: title}
		f.sections[title] = s
	}

	s.asked = true
	s.used = true
	s.Dropped = false

	return s
}

// Peek returns the section of that title without marking it; nil if there is none.
func (f *File) Peek(title string) *Section { return f.sections[title] }

// Unused returns the sections with that prefix that nothing has asked for, sorted.
func (f *File) Unused(prefix string) (unused []*Section) {
	for _, s := range f.sorted() {
		if !s.asked && strings.HasPrefix(s.Title, prefix) {
			unused = append(unused, s)
		}
	}

	return unused
}

// Remove takes a section out of the file.
func (f *File) Remove(s *Section) {
	delete(f.sections, s.Title)
	f.removed = append(f.removed, s.Title)
}

// IsNew says that the text that was read had no section.
func (f *File) IsNew() bool {
	return len(f.removed) == 0 && !slices.ContainsFunc(f.sorted(), func(s *Section) bool { return s.was != nil })
}

// Has says whether there is a section of that title.
func (f *File) Has(title string) bool { return f.sections[title] != nil }

// Live returns the names and shapes of a section's numbers that are not retired, sorted; nil without the section.
func (f *File) Live(title string) (lines []string) {
	if s := f.sections[title]; s != nil {
		for _, e := range s.Entries {
			if !e.Retired {
				lines = append(lines, strings.TrimSpace(e.Name+" "+e.Shape))
			}
		}
	}

	slices.Sort(lines)
	return lines
}

// Titles returns the titles with that prefix of sections that hold something, sorted.
func (f *File) Titles(prefix string) (titles []string) {
	for _, s := range f.sorted() {
		if !s.empty() && strings.HasPrefix(s.Title, prefix) {
			titles = append(titles, s.Title)
		}
	}

	return titles
}

// RenameWords replaces words in all shapes, and in the type arguments of titles, all at once: the names of structs and
// interfaces, old to new.
func (f *File) RenameWords(words map[string]string) {
	var instances []*Section
	for _, s := range f.sorted() {
		for _, e := range s.Entries {
			e.Shape = RenameWords(e.Shape, words)
		}

		if at := strings.IndexByte(s.Title, '['); at >= 0 && strings.HasPrefix(s.Title, "struct ") {
			delete(f.sections, s.Title)
			s.Title = s.Title[:at] + RenameWords(s.Title[at:], words)
			instances = append(instances, s)
		}
	}

	for _, s := range instances {
		if f.sections[s.Title] == nil || s.was != nil && s.was.Title != s.Title { // if two get one title, the renamed one has the data and wins
			f.sections[s.Title] = s
		}
	}
}

// RenameWords replaces words in a shape.
func RenameWords(text string, words map[string]string) string {
	var b strings.Builder
	for i := 0; i < len(text); {
		j := i
		for j < len(text) && wordByte(text[j]) {
			j++
		}

		if j == i {
			b.WriteByte(text[i])
			i++
			continue
		}

		word := text[i:j]
		if to, ok := words[word]; ok {
			word = to
		}

		b.WriteString(word)
		i = j
	}

	return b.String()
}

// wordByte says whether c may be a part of a type's name. That includes its package path, so a type of another package is
// not taken for one of this package with the same name.
func wordByte(c byte) bool {
	return c == '_' || c == '.' || c == '/' || c == '-' || c == '~' || c >= 0x80 ||
		'0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}

// Changed is the error of Take for a shape that is not the locked one.
type Changed struct {
	Section, Name    string
	Number           uint32
	Locked, Declared string
}

func (e *Changed) Error() string {
	return fmt.Sprintf("%s of %q was %s and is now %s, under the same number %d", e.Name, e.Section, e.Locked, e.Declared, e.Number)
}

// Take marks the entry of that name as declared, and returns its number. An unknown name gets a new number. The error is a
// *Changed.
func (s *Section) Take(name, shape string) (uint32, error) {
	e := s.Entry(name)
	if e == nil {
		e = &Entry{Number: s.next(), Name: name, Shape: shape}
		s.Entries = append(s.Entries, e)
	}

	e.taken = true
	if e.Shape != shape {
		e.refused = shape
		return e.Number, &Changed{s.Title, name, e.Number, e.Shape, shape}
	}

	return e.Number, nil
}

// Entry returns the entry that has that name and is not retired; nil if there is none.
func (s *Section) Entry(name string) *Entry {
	for _, e := range s.Entries {
		if e.Name == name && !e.Retired {
			return e
		}
	}

	return nil
}

func (s *Section) next() uint32 {
	var last uint32
	for _, e := range s.Entries {
		last = max(last, e.Number)
	}

	if last >= 19000-1 && last < 20000 {
		return 20000 // 19000 to 19999 are protobuf's own
	}

	return max(last+1, s.First)
}

// Retired returns the numbers of the section of that title that were removed.
func (f *File) Retired(title string) (numbers []uint32) {
	s := f.sections[title]
	if s == nil {
		return nil
	}

	for _, e := range s.byNumber() {
		if e.Retired || s.used && !e.taken {
			numbers = append(numbers, e.Number)
		}
	}

	return numbers
}

// RetiredAs returns the retired numbers that have had a name.
func (s *Section) RetiredAs(name string) (numbers []uint32) {
	for _, e := range s.byNumber() {
		if (e.Retired || !e.taken) && (e.Name == name || slices.Contains(e.Was, name)) {
			numbers = append(numbers, e.Number)
		}
	}

	return numbers
}

// Missing returns the numbers that were not taken and are not retired yet.
func (s *Section) Missing() (missing []*Entry) {
	for _, e := range s.Entries {
		if !e.taken && !e.Retired {
			missing = append(missing, e)
		}
	}

	return missing
}

// IsNew says that the text that was read did not have the number.
func (e *Entry) IsNew() bool { return e.was == nil }

func (e *Entry) text() string {
	return strings.TrimSpace(fmt.Sprintf("%d %s %s", e.Number, e.Name, e.Shape))
}

func (f *File) sorted() []*Section {
	return slices.SortedFunc(maps.Values(f.sections), func(a, b *Section) int { return cmp.Compare(a.Title, b.Title) })
}

func (s *Section) empty() bool {
	return len(s.Entries) == 0 && s.Lineage == 0 && s.Key == "" && !s.KeepEmpty
}

// Empty says whether the file holds no number.
func (f *File) Empty() bool {
	for _, s := range f.sections {
		if !s.empty() {
			return false
		}
	}

	return true
}

// Narrowed returns the first integer that has fewer bits now than the entry has locked.
func (e *Entry) Narrowed(bits []int) (was, now int, narrows bool) {
	for i, now := range bits {
		was := 64
		if i < len(e.Bits) {
			was = e.Bits[i]
		}

		if now < was {
			return was, now, true
		}
	}

	return 0, 0, false
}

// Widths returns the locked widths of the first n integers.
func (e *Entry) Widths(n int) []int {
	all := slices.Repeat([]int{64}, n)
	copy(all, e.Bits)
	return all
}

// SetBits locks the widths of the integers.
func (e *Entry) SetBits(bits []int) {
	e.Bits = bits
	if !slices.ContainsFunc(bits, func(n int) bool { return n != 64 }) {
		e.Bits = nil
	}
}
