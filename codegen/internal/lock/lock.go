package lock

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file holds the in-memory form of a lock file, and assigns its numbers. The caller requests each section that the source
// declares (File.Section), and the number of each of its entries by name (Section.Take). Both calls mark the section or entry as
// declared. Anything that is undeclared afterwards was removed from the source, and is listed by Unused and Missing. File.String
// (text.go) writes undeclared entries of a declared section as retired, and undeclared sections unchanged. A retired entry only
// reserves its number, so that the number is never reused.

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
	Shape   string // describes the encoding, so renaming a Go type does not change it
	Retired bool
	// Traits are the directives of a method, as they appear in the file.
	Traits string
	// Stored is set if a method has ever been durable or a reminder, so stored calls of it may still be pending.
	Stored bool
	// Arguments are the names of the parameters of a method whose calls are stored.
	Arguments []string
	// Bits are the widths of the integers in Shape, in order; nil if all have 64 bits.
	Bits []int
	// JSON holds the JSON names: of an error, of a method's parameters, or of a field if its JSON name is not the default.
	JSON []string
	// Params are the Go names of the parameters, in lower camel case. It is nil while they equal the JSON names.
	Params []string
	// Was holds the earlier names, oldest first.
	Was        []string
	isDeclared bool // Take was called for it
	// original is the entry as Parse read it, or nil for a new entry. refusedShape is the shape that was passed to Take, if it
	// differs from the locked shape.
	original     *Entry
	refusedShape string
}

// Section holds the numbers of one declaration.
type Section struct {
	Title   string
	Entries []*Entry
	// First is the first number to assign. Zero means 1.
	First uint32
	// Lineage and Version are set for an interface, and are otherwise 0. The lineage is the hash that the interface had when it
	// got its first numbers. Builds with the same lineage can call each other.
	Lineage uint64
	Version uint32
	// Kind is the kind of an interface's grains, or "".
	Kind string
	// Key is the shape of the keys, or "". KeyFields are the names of the fields of a struct key.
	Key       string
	KeyFields []string
	// Global is set if a variable is declared with variable.Global.
	Global bool
	// Dropped is set if the package has declared this section as dropped. Its data may still be stored.
	Dropped bool
	// KeepEmpty is set if the section is written even if it has no lines.
	KeepEmpty bool
	// File.Section sets both flags. isDeclared means that the package declares the section. retireUndeclared means that its
	// undeclared entries count as removed; a failed Rename clears it.
	isDeclared, retireUndeclared bool
	original                     *Section // the section as Parse read it, without entries; nil for a new section
}

// File is a lock file.
type File struct {
	// Format is the format version of the text that was read. An empty text counts as the current version.
	Format int
	// Transparent reports whether the file has the line TransparentLine.
	Transparent bool
	// Offered reports whether the file has TransparentLine as a comment, which grainc adds when it tells the user about the
	// setting.
	Offered bool

	sections map[string]*Section
	removed  []string // the titles of the removed sections
}

// Section returns the section with the given title, and creates it if there is none. It marks the section as declared, and as no
// longer dropped.
func (f *File) Section(title string) *Section {
	s := f.sections[title]
	if s == nil {
		s = &Section{Title: title}
		f.sections[title] = s
	}

	s.isDeclared = true
	s.retireUndeclared = true
	s.Dropped = false

	return s
}

// Peek returns the section with the given title without marking it as declared, or nil if there is none.
func (f *File) Peek(title string) *Section { return f.sections[title] }

// Unused returns the sections whose titles have the prefix and that File.Section was not called for, sorted by title.
func (f *File) Unused(prefix string) (unused []*Section) {
	for _, s := range f.sorted() {
		if !s.isDeclared && strings.HasPrefix(s.Title, prefix) {
			unused = append(unused, s)
		}
	}

	return unused
}

// Remove deletes a section from the file.
func (f *File) Remove(s *Section) {
	delete(f.sections, s.Title)
	f.removed = append(f.removed, s.Title)
}

// IsNew reports whether the parsed text had no sections.
func (f *File) IsNew() bool {
	return len(f.removed) == 0 && !slices.ContainsFunc(f.sorted(), func(s *Section) bool { return s.original != nil })
}

// Has reports whether there is a section with the given title.
func (f *File) Has(title string) bool { return f.sections[title] != nil }

// Live returns the names and shapes of a section's entries that are not retired, sorted. It returns nil if there is no such
// section.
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

// Titles returns the sorted titles of the non-empty sections whose titles have the prefix.
func (f *File) Titles(prefix string) (titles []string) {
	for _, s := range f.sorted() {
		if !s.isEmpty() && strings.HasPrefix(s.Title, prefix) {
			titles = append(titles, s.Title)
		}
	}

	return titles
}

// RenameWords renames types in all shapes, and in the type arguments of titles, all at once. newNames maps the old names of structs
// and interfaces to their new names.
func (f *File) RenameWords(newNames map[string]string) {
	var instances []*Section
	for _, s := range f.sorted() {
		for _, e := range s.Entries {
			e.Shape = RenameWords(e.Shape, newNames)
		}

		if bracket := strings.IndexByte(s.Title, '['); bracket >= 0 && strings.HasPrefix(s.Title, "struct ") {
			delete(f.sections, s.Title)
			s.Title = s.Title[:bracket] + RenameWords(s.Title[bracket:], newNames)
			instances = append(instances, s)
		}
	}

	for _, s := range instances {
		if f.sections[s.Title] == nil || s.original != nil && s.original.Title != s.Title { // on a title collision, the renamed section has the data and wins
			f.sections[s.Title] = s
		}
	}
}

// RenameWords replaces the type names in a shape according to newNames, which maps old names to new ones.
func RenameWords(text string, newNames map[string]string) string {
	var b strings.Builder
	for i := 0; i < len(text); {
		j := i
		for j < len(text) && isTypeNameByte(text[j]) {
			j++
		}

		if j == i {
			b.WriteByte(text[i])
			i++
			continue
		}

		typeName := text[i:j]
		if renamed, ok := newNames[typeName]; ok {
			typeName = renamed
		}

		b.WriteString(typeName)
		i = j
	}

	return b.String()
}

// isTypeNameByte reports whether c may be a part of a type's name. That includes its package path, so a type of another package is
// not mistaken for one of this package with the same name.
func isTypeNameByte(c byte) bool {
	return c == '_' || c == '.' || c == '/' || c == '-' || c == '~' || c >= 0x80 ||
		'0' <= c && c <= '9' || 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
}

// Changed is the error that Take returns if a shape differs from the locked one.
type Changed struct {
	Section, Name    string
	Number           uint32
	Locked, Declared string
}

func (e *Changed) Error() string {
	return fmt.Sprintf("%s of %q was %s and is now %s, under the same number %d", e.Name, e.Section, e.Locked, e.Declared, e.Number)
}

// Take marks the entry with the given name as declared, and returns its number. An unknown name gets a new number. The error is a
// *Changed.
func (s *Section) Take(name, shape string) (uint32, error) {
	e := s.Entry(name)
	if e == nil {
		e = &Entry{Number: s.nextNumber(), Name: name, Shape: shape}
		s.Entries = append(s.Entries, e)
	}

	e.isDeclared = true
	if e.Shape != shape {
		e.refusedShape = shape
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

func (s *Section) nextNumber() uint32 {
	var last uint32
	for _, e := range s.Entries {
		last = max(last, e.Number)
	}

	if last >= 19000-1 && last < 20000 {
		return 20000 // protobuf reserves 19000 to 19999
	}

	return max(last+1, s.First)
}

// Retired returns the numbers of the removed entries in the section with the given title.
func (f *File) Retired(title string) (numbers []uint32) {
	s := f.sections[title]
	if s == nil {
		return nil
	}

	for _, e := range s.byNumber() {
		if e.Retired || s.retireUndeclared && !e.isDeclared {
			numbers = append(numbers, e.Number)
		}
	}

	return numbers
}

// RetiredAs returns the numbers of the retired entries that have ever had the given name.
func (s *Section) RetiredAs(name string) (numbers []uint32) {
	for _, e := range s.byNumber() {
		if (e.Retired || !e.isDeclared) && (e.Name == name || slices.Contains(e.Was, name)) {
			numbers = append(numbers, e.Number)
		}
	}

	return numbers
}

// Missing returns the entries for which Take was not called, and that are not retired yet.
func (s *Section) Missing() (missing []*Entry) {
	for _, e := range s.Entries {
		if !e.isDeclared && !e.Retired {
			missing = append(missing, e)
		}
	}

	return missing
}

// IsNew reports whether the entry was absent from the parsed text.
func (e *Entry) IsNew() bool { return e.original == nil }

func (e *Entry) text() string {
	return strings.TrimSpace(fmt.Sprintf("%d %s %s", e.Number, e.Name, e.Shape))
}

func (f *File) sorted() []*Section {
	return slices.SortedFunc(maps.Values(f.sections), func(a, b *Section) int { return cmp.Compare(a.Title, b.Title) })
}

func (s *Section) isEmpty() bool {
	return len(s.Entries) == 0 && s.Lineage == 0 && s.Key == "" && !s.KeepEmpty
}

// Empty reports whether the file holds no number.
func (f *File) Empty() bool {
	for _, s := range f.sections {
		if !s.isEmpty() {
			return false
		}
	}

	return true
}

// Narrowed compares bits with the locked integer widths, and returns the old and the new width of the first integer that has
// become narrower.
func (e *Entry) Narrowed(bits []int) (oldBits, newBits int, narrows bool) {
	for i, newBits := range bits {
		oldBits := 64
		if i < len(e.Bits) {
			oldBits = e.Bits[i]
		}

		if newBits < oldBits {
			return oldBits, newBits, true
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
