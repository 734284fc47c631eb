package wire

import (
	"strconv"
	"strings"
)

// Grouping is the setting of the directive //grain:group: which part of a grain's key names its co-location group, such as a
// tenant. A value of 1 or more is the position of a field in a struct key. The grains of one group share a slot, whatever their
// kinds.
type Grouping int

const (
	// Ungrouped grains get their slots by kind and key.
	Ungrouped Grouping = 0
	// ByWholeKey is for a key that is not a struct.
	ByWholeKey Grouping = -1
)

// MaxGrouping is the last field of a key that can name a group.
const MaxGrouping Grouping = 26

// Of returns the group that the text of a key names. In that text, commas join the fields and a backslash escapes (key.go).
// Of unescapes the field, so that it names the same group as a whole key with that value. A text that lacks the field is its
// own group.
func (g Grouping) Of(key string) string {
	if g <= Ungrouped {
		return key
	}

	field := Grouping(1)
	start := 0
	escaped := false
	for i := 0; i <= len(key); i++ {
		switch {
		case i < len(key)-1 && key[i] == '\\':
			i = i + 1
			escaped = true
		case i < len(key) && key[i] != ',': // inside a field; the cases below are at the end of one
		case field < g:
			field = field + 1
			start = i + 1
			escaped = false
		case escaped:
			return unescapeKey(key[start:i])
		default:
			return key[start:i]
		}
	}

	return key
}

func unescapeKey(field string) string {
	var b strings.Builder
	for i := 0; i < len(field); i++ {
		if field[i] == '\\' && i < len(field)-1 {
			i++
		}
		b.WriteByte(field[i])
	}

	return b.String()
}

// String returns a phrase that completes a sentence such as "the grains are placed".
func (g Grouping) String() string {
	switch g {
	case Ungrouped:
		return "without groups"
	case ByWholeKey:
		return "in groups by their whole key"
	}

	return "in groups by field " + strconv.Itoa(int(g)) + " of their key"
}
