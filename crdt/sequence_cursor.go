package crdt

import (
	"fmt"
	"strconv"
	"strings"
)

// Cursor is a position in a [Text] or a list that stays attached to its character while others edit. It has the same meaning at
// every replica, even after the character is deleted. The zero Cursor is the start, and Cursor{Before: true} is the end.
type Cursor struct {
	// ID identifies the character, or in a list the id at which an element is visible.
	ID Dot
	// Before reports whether the cursor is before the character. Otherwise it is after the character.
	Before bool
}

// String returns ">7.12" for the cursor after the character with the id 7.12 (actor 7, counter 12), and "<7.12" for the one
// before it.
func (c Cursor) String() string {
	if c.Before {
		return "<" + c.ID.String()
	}
	return ">" + c.ID.String()
}

// MarshalText writes what String returns.
func (c Cursor) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalText reads what MarshalText writes.
func (c *Cursor) UnmarshalText(b []byte) error {
	text := string(b)
	writer, counter, _ := strings.Cut(strings.TrimLeft(text, "<>"), ".")
	a, _ := strconv.ParseUint(writer, 10, 64) // errors are ignored, because comparing parsed.String() with text detects them
	n, _ := strconv.ParseUint(counter, 10, 64)
	parsed := Cursor{Dot{Actor(a), n}, strings.HasPrefix(text, "<")}
	if parsed.String() != text {
		return fmt.Errorf("crdt: %.50q is not a cursor: pass what Cursor.String returns", text)
	}

	*c = parsed
	return nil
}

// cursor returns the cursor at a position, which is clamped to the valid range.
func (o *positionIndex) cursor(pos int, before bool) Cursor {
	c := Cursor{Before: before}
	pos = min(max(pos, 0), o.len()) - boolInt(!before)
	if pos >= 0 && pos < o.len() {
		_, c.ID = o.find(pos, false)
	}

	return c
}

func (o *positionIndex) position(c Cursor) (int, bool) {
	leaf := o.cursorLeaf(c)
	if leaf == nil {
		return 0, false
	}
	return o.offsetOf(leaf, c.ID.Counter+uint64(boolInt(!c.Before))).pos, true
}
