package wire

import (
	"strconv"
	"strings"
)

// Grouping is what the directive //grain:group says: which part of a grain's key names its group, such as a tenant. From 1
// on, it is the position of a field in a struct key. The grains of one group share a slot, whatever their kinds.
type Grouping int

const (
	// Ungrouped grains get their slots by kind and key.
	Ungrouped Grouping = 0
	// ByWholeKey is for a key that is no struct.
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
	begin := 0
	escaped := false
	for at := 0; at <= len(key); at++ {
		switch {
		case at < len(key)-1 && key[at] == '\\':
			at = at + 1
			escaped = true
		case at < len(key) && key[at] != ',': // inside a field; the cases below are at the end of one
		case field < g:
			field = field + 1
			begin = at + 1
			escaped = false
		case escaped:
			return unescapeKey(key[begin:at])
		default:
			return key[begin:at]
		}
	}

	return key
}

func unescapeKey(field string) string {
	var b strings.Builder
	for at := 0; at < len(field); at++ {
		if field[at] == '\\' && at < len(field)-1 {
			at++
		}
		b.WriteByte(field[at])
	}

	return b.String()
}

// String ends a sentence such as "the grains are placed".
func (g Grouping) String() string {
	switch g {
	case Ungrouped:
		return "without groups"
	case ByWholeKey:
		return "in groups by their whole key"
	}

	return "in groups by field " + strconv.Itoa(int(g)) + " of their key"
}
