package eval

import (
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// A Result holds all rows of the source that match a query, sorted by their keys (sorted.go). The caller calls Apply with the
// source's rows and then with each change, and Page or JSON for the page that the query asks for. A Result also estimates
// its memory and its work, so that a caller can limit them.
//
// The result of a Live has a window: it keeps only a limited number of matches from the cursor on, and counts the others. That
// requires distinct rows, which enter and leave with the weights +1 and -1.

// The limits of a source, and of the encoded rows of a page.
const (
	MaxRows        = 200_000
	MaxSourceBytes = 64 << 20
	maxPageBytes   = 1 << 20
)

// Row is an encoded row. Its weight is positive if the row enters the source, and negative if it leaves.
type Row = flow.Weighted[string]

// Result is the result of a query, which is kept up to date with the changes of its source.
type Result struct {
	query           *Query
	mergesEqualKeys bool // rows with equal sort keys count as one
	matches         sortedMatches

	sourceRows, sourceBytes int64
	matchBytes              int

	window        int    // how many matches are kept; 0 means all
	before, after int    // how many matches it has not kept: before the cursor, and from bound on
	bound         *match // all kept matches come before it; it is valid while after is not 0
}

// NewResult returns the result over an empty source.
func (q *Query) NewResult() *Result {
	return &Result{query: q, matches: sortedMatches{declared: q.declared}}
}

// NewJSONResult is NewResult for a reader of JSON. Rows that differ only in what JSON leaves out count as one, as they do when
// the whole source is read as JSON.
func (q *Query) NewJSONResult() *Result {
	r := q.NewResult()
	r.mergesEqualKeys = !q.byKey
	return r
}

// reserveIntervalBytes is how many bytes a result may grow before Apply reserves more memory.
const reserveIntervalBytes = 1 << 20

// Apply applies a change of the source, and reports whether it affects a row that matches. If the source has become too large, it
// looks at no row, and the error is a wire.ErrTooLarge. After any error, the result is of no further use.
//
// Sort keys can be many times as large as their rows. So Apply periodically calls reserve with the number of bytes by which the
// result has grown in this call, and stops if that returns an error. reserve may be nil.
func (r *Result) Apply(change []Row, reserve func(grown int) error) (affected bool, err error) {
	for _, row := range change {
		r.sourceRows += row.Weight
		r.sourceBytes += row.Weight * int64(len(row.Elem))
	}

	if err := CheckSource(r.sourceRows, r.sourceBytes); err != nil {
		return false, err
	}

	return r.match(change, reserve)
}

// match is Apply without the limits of the source.
func (r *Result) match(change []Row, reserve func(grown int) error) (affected bool, err error) {
	var encoded, key []byte
	before, reserved := r.matchBytes, 0
	for _, row := range change {
		encoded = append(encoded[:0], row.Elem...)
		if v := standalone(r.query.filter.row, encoded); r.query.where(v) {
			key = r.query.appendKey(key[:0], v, encoded)
			affected = true
			if r.window == 0 {
				r.addWeight(string(key), row)
			} else {
				r.addToWindow(key, row)
			}
		}

		if grown := r.matchBytes - before; reserve != nil && grown >= reserved+reserveIntervalBytes {
			if err := reserve(grown); err != nil {
				return false, err
			}
			reserved = grown
		}
	}

	if affected && r.query.declared != nil {
		r.matches.search(&match{key: r.query.after.key}) // Page repeats this search, and could not report a panic in the declared order.
	}

	return affected, r.matches.failure
}

// CheckSource refuses a source that has too many rows or bytes.
func CheckSource(rows, bytes int64) error {
	switch {
	case rows > MaxRows:
		return tooLarge("", "the source of a query", MaxRows, "rows")
	case bytes > MaxSourceBytes:
		return tooLarge("", "the source of a query", MaxSourceBytes, "bytes")
	}

	return nil
}

// These are the approximate memory overheads of a row, in bytes: in the copy of a variable, and as a match.
const rowOverhead, matchOverhead = 128, 96

// addToWindow keeps a match if it falls into the window, and else counts it.
func (r *Result) addToWindow(key []byte, row Row) {
	switch {
	case string(key) < r.query.after.key:
		r.before += int(row.Weight)
	case r.after > 0 && (string(key) > r.bound.key || string(key) == r.bound.key && (r.mergesEqualKeys || row.Elem >= r.bound.tieBreakKey)):
		r.after += int(row.Weight)
	default:
		r.addWeight(string(key), row)
		if r.matches.len > r.window {
			block := len(r.matches.blocks) - 1
			last := position{block, len(r.matches.blocks[block]) - 1}
			r.bound = r.matches.blocks[block][last.index]
			r.remove(last, r.bound)
			r.after++
		}
	}
}

// hasPage reports whether the window has the whole page, and is large enough to show whether another follows.
func (r *Result) hasPage() bool {
	return r.after == 0 || r.matches.len > r.query.size+int(r.query.after.rows) || r.Page().Next != ""
}

// addWeight adds the weight of a row to its match. It inserts the match if that is new, and removes it if no weight is left.
func (r *Result) addWeight(key string, row Row) {
	m := &match{key: key, tieBreakKey: row.Elem, row: row.Elem, weight: row.Weight}
	if r.mergesEqualKeys {
		m.tieBreakKey = ""
	}

	pos, found := r.matches.search(m)
	switch {
	case found == nil && m.weight > 0:
		r.matches.insert(pos, m)
		r.matchBytes += r.sizeOf(m)
	case found == nil: // a row that is not among the matches leaves the source
	case found.weight+m.weight > 0:
		found.weight += m.weight
	default:
		r.remove(pos, found)
	}
}

func (r *Result) remove(pos position, m *match) {
	r.matches.remove(pos)
	r.matchBytes -= r.sizeOf(m)
}

// sizeOf returns about how much memory a match takes. In a window, its row belongs to the shared copy.
func (r *Result) sizeOf(m *match) int {
	if r.window > 0 {
		return matchOverhead + len(m.key)
	}
	return matchOverhead + len(m.key) + len(m.row)
}

// Bytes returns about how much memory the result and its query take.
func (r *Result) Bytes() int { return r.matchBytes + r.query.filter.bytes + len(r.query.after.key) }

// SourceBytes returns about how much memory a copy of the source takes.
func (r *Result) SourceBytes() int { return int(r.sourceBytes + rowOverhead*r.sourceRows) }

// Work estimates the cost of Apply and of the next page. The unit is the cost of sending one byte.
func (q *Query) Work(change []Row) (work int) {
	bytes := 0
	for _, row := range change {
		bytes += len(row.Elem)
	}
	return q.work(len(change), bytes)
}

func (q *Query) work(rows, bytes int) int {
	return rowOverhead*(rows+q.size) + bytes*(len(q.order)+q.filter.conditions+q.declared.work())
}

// Page is a part of a result.
type Page struct {
	Rows  []string
	Total int    // the number of rows on all pages
	Next  string // "" on the last page
}

// Equal reports whether a reader could not tell two pages apart.
func (p Page) Equal(other Page) bool {
	return p.Total == other.Total && p.Next == other.Next && slices.Equal(p.Rows, other.Rows)
}

// Page returns the page that the query asks for. Several rows may have the cursor's key, if they differ only in fields that JSON
// leaves out. So Page begins at the first of them, and skips as many as the cursor has counted. A page ends at the query's size or
// at maxPageBytes, but has at least one row.
func (r *Result) Page() Page {
	page := Page{Total: r.before + r.matches.len + r.after}
	after := r.query.after
	start, _ := r.matches.search(&match{key: after.key})
	var last cursor
	bytes := 0
	for m := range r.matches.from(start) {
		if len(page.Rows) == r.query.size || len(page.Rows) > 0 && bytes+len(m.row) > maxPageBytes {
			page.Next = r.query.encodeCursor(last)
			break
		}

		if m.key != last.key {
			last = cursor{key: m.key}
		}

		last.rows++
		if m.key != after.key || last.rows > after.rows {
			page.Rows = append(page.Rows, m.row)
			bytes = bytes + len(m.row)
		}
	}

	return page
}

// JSON returns the page that the query asks for, as an object with items, total and next.
func (r *Result) JSON() (json []byte, err error) {
	page := r.Page()
	json = append(json, `{"items":[`...)
	for i, row := range page.Rows {
		if i > 0 {
			json = append(json, ',')
		}

		json, err = r.query.appendJSON(json, []byte(row))
		if err != nil {
			return nil, fmt.Errorf("a row of the query: %v", err) // The request is not at fault.
		}
	}

	json = transcode.AppendInteger(append(json, `],"total":`...), int64(page.Total))
	return append(transcode.AppendText(append(json, `,"next":`...), page.Next), '}'), nil
}

// appendJSON appends the JSON of a row. The value of a map may be wrapped with its version, for migrations. ToJSON removes that
// wrapper only from the outermost type.
func (q *Query) appendJSON(json, row []byte) ([]byte, error) {
	t := q.filter.row
	if !q.isMap {
		return t.ToJSON(json, row)
	}

	_, key := lastField(row, 1)
	json, err := t.Of[0].ToJSON(append(json, `{"key":`...), key)
	if err != nil {
		return nil, err
	}

	_, value := lastField(row, 2)
	json, err = t.Of[1].ToJSON(append(json, `,"value":`...), value)
	return append(json, '}'), err
}
