package eval

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Compile turns the JSON of a query into a Query: a condition, an order, a size and a cursor. The order determines the sort key
// of each row. A cursor is such a key, so it is valid only for the same order and fields, which its signature checks. result.go
// applies a Query to rows.

// The limits of a query.
const (
	// MaxBytes limits the JSON of a query's conditions, and separately the JSON of its order.
	MaxBytes = 64 << 10
	// MaxConditions also counts "and", "or" and "not", and each field of a search. So it also bounds the depth.
	MaxConditions = 64
	MaxValues     = 1000
	// MaxWords counts the words of all searches together.
	MaxWords = 100
	MaxOrder = 8
	// MaxSize bounds the rows of a page, and UsualSize is the default.
	MaxSize, UsualSize = 10_000, 50
)

// Query is a query that fits the rows of a source. One goroutine at a time may use it and its results.
type Query struct {
	filter filter
	where  condition
	order  []sortField // ends with the tie-breaker
	isMap  bool
	// lattice is the CRDT of the source, if the source is a variable.
	lattice string
	// byKey is true if the key of a map breaks ties. Otherwise the whole row does.
	byKey bool
	size  int
	after cursor
	// declared is the view's own order, if the query keeps it. It then breaks ties: see declared.go.
	declared *declaredOrder
	// signature is a hash of how sort keys are built. A cursor includes it, so that a cursor of another order is refused.
	signature uint32
}

// sortField is one field of an order.
type sortField struct {
	*path
	descending   bool
	alphabetical bool // see collate.go
	// nullIsGreatest is true if null is greater than all values. Otherwise it is less.
	nullIsGreatest bool
}

// cursor is the end of a page. The zero value is before all rows.
type cursor struct {
	key  string
	rows uint32 // how many rows with that key come before it
}

// Compile checks the JSON of a query against a set, a map or a view. grouped is true if the rows are those of one key of the
// view. The error is a *transcode.Error, which matches wire.ErrTooLarge beyond a limit. Compile refuses a query that keeps a
// view's declared order: see [CompileHosted].
func Compile(k *transcode.Kind, grouped bool, json []byte) (*Query, error) {
	return CompileHosted(k, wire.Kind{}, grouped, json)
}

// CompileHosted is [Compile] for a node that hosts the source, and so has the code of a declared order. hosted is the source's
// kind.
func CompileHosted(k *transcode.Kind, hosted wire.Kind, grouped bool, json []byte) (*Query, error) {
	q := &Query{where: func(value) bool { return true }, size: UsualSize, lattice: k.Value.Lattice}
	if err := q.setRows(k, grouped); err != nil {
		return nil, err
	}

	if len(json) == 0 || string(json) == null {
		json = []byte("{}")
	}

	byName, err := members("query", json, []string{"where", "order", "declaredOrder", "size", "after"})
	if err != nil {
		return nil, err
	}

	parts := []struct {
		name string
		set  func(json []byte) error
	}{{"where", q.setWhere}, {"order", q.setOrder}, {"size", q.setSize}}

	for _, part := range parts {
		switch json := byName[part.name]; {
		case len(json) > MaxBytes:
			return nil, tooLarge(part.name, "this part of a query", MaxBytes, "bytes")
		case json != nil && string(json) != null:
			if err := part.set(json); err != nil {
				return nil, err
			}
		}
	}

	if err := q.setDeclared(hosted, grouped, byName["declaredOrder"]); err != nil {
		return nil, err
	}

	q.finishOrder()
	return q, q.setAfter(byName["after"])
}

// setRows finds the type of the rows: the elements of a view or a set, the values under one key of a view, or the entries of
// a map. A map's key breaks ties only if JSON shows all of it, because a sort key leaves out the fields with the tag json:"-".
func (q *Query) setRows(k *transcode.Kind, grouped bool) error {
	switch t := k.Value; {
	case k.Is == wire.IsView && !grouped:
		q.filter.row = t
	case k.Is == wire.IsView && t.Class == transcode.Entry:
		q.filter.row = t.Of[1]
	case t.Lattice == "Set" || t.Lattice == "RWSet" || t.Lattice == "GSet":
		q.filter.row = t.Of[0]
	case t.Lattice == "Map":
		entryFields := []transcode.Field{{Number: 1, Name: "key", Type: t.Of[0]}, {Number: 2, Name: "value", Type: t.Of[1]}}
		q.filter.row = &transcode.Type{Name: "an entry of " + k.Name, Class: transcode.Entry, Of: t.Of, Fields: entryFields}
		q.isMap, q.byKey = true, !t.Of[0].HidesFields()
	default:
		return invalidQuery("name", "a query reads a set, a map or a view. Declare a view of %s, and query that", k.Name)
	}

	return nil
}

func (q *Query) setWhere(json []byte) (err error) {
	q.where, err = q.filter.condition("where", json)
	return err
}

func (q *Query) setOrder(json []byte) error {
	return elements("order", json, func(loc string, json []byte) error {
		if len(q.order) == MaxOrder {
			return tooLarge(loc, "an order", MaxOrder, "fields")
		}

		byName, err := members(loc, json, []string{"field", "descending", "alphabetical", "nulls"})
		if err != nil {
			return err
		}

		p, err := parsePath(loc+".field", byName["field"], q.filter.row)
		if err != nil {
			return err
		}

		s := sortField{path: p}
		s.descending, err = boolean(loc+".descending", byName["descending"])
		if err != nil {
			return err
		}

		s.alphabetical, err = boolean(loc+".alphabetical", byName["alphabetical"])
		if err != nil {
			return err
		}
		if s.alphabetical && p.typ.Class != transcode.String {
			return invalidQuery(loc+".alphabetical", "%s has no alphabetical order. Name a string", p.typ.Name)
		}

		if nulls := byName["nulls"]; nulls != nil && string(nulls) != null {
			placement, _ := transcode.Text(nulls) // A value that is not a string fails the next check.
			if placement != "first" && placement != "last" {
				return invalidQuery(loc+".nulls", `give "first" or "last"`)
			}
			s.nullIsGreatest = (placement == "last") != s.descending
		}

		q.order = append(q.order, s)
		return checkOrdered(loc+".field", p.typ)
	})
}

// boolean reads an optional member, which is false by default.
func boolean(loc string, json []byte) (bool, error) {
	if text := string(json); text != "" && text != null && text != "true" && text != "false" {
		return false, invalidQuery(loc, "give true or false")
	}
	return string(json) == "true", nil
}

func (q *Query) setSize(json []byte) error {
	size, err := transcode.Integer(json)
	if err != nil || size < 1 || size > MaxSize {
		return invalidQuery("size", "ask for 1 to %d rows", MaxSize)
	}

	q.size = int(size)
	return nil
}

// finishOrder adds the tie-breaker: the key of a map, or the whole row. It then computes the signature from the numbers,
// directions and types of the order's fields. So a cursor is refused if it comes from another order, or from a build with other
// fields. Options add to the signature only where they are set, so that earlier releases accept the cursors of queries without
// them.
func (q *Query) finishOrder() {
	tieBreaker := &path{typ: q.filter.row}
	if q.byKey {
		key := &q.filter.row.Fields[0]
		tieBreaker = &path{steps: []*transcode.Field{key}, typ: key.Type}
	}

	q.order = append(q.order, sortField{path: tieBreaker})
	var text []byte
	for _, s := range q.order {
		for _, f := range s.steps {
			text = fmt.Appendf(text, "%d.", f.Number)
		}

		text, _ = s.typ.ToJSON(fmt.Appendf(text, "%t %d ", s.descending, s.typ.Class), nil) // The JSON of the zero value lists the type's fields.
		if s.alphabetical || s.nullIsGreatest {
			text = fmt.Appendf(text, "%t %t ", s.alphabetical, s.nullIsGreatest)
		}
	}

	if q.declared != nil {
		text = append(text, "declared"...)
		q.order = q.order[:len(q.order)-1]
	}

	hash := fnv.New32a()
	_, _ = hash.Write(text) // It cannot fail.
	q.signature = hash.Sum32()
}

// appendKey appends the sort key of a row. encoded is the row as the source has it.
func (q *Query) appendKey(key []byte, row value, encoded []byte) []byte {
	for _, s := range q.order {
		begin := len(key)
		switch v := s.valueIn(row); {
		case v.typ == nil && s.nullIsGreatest:
			key = append(key, present+1)
		case v.typ != nil && s.alphabetical:
			key = appendAlphabetical(append(key, present), v.bytes)
		default:
			key = v.appendNullable(key)
		}

		for i := begin; s.descending && i < len(key); i++ {
			key[i] = ^key[i] // no key is a prefix of another, so this reverses their order
		}
	}

	if q.declared != nil {
		key = q.declared.appendRow(key, encoded)
	}

	return key
}

// A cursor's text is cursorPrefix and Base64 of the signature, the count of rows, and the key.
const cursorPrefix, cursorHeaderLen = "q", 8

func (q *Query) encodeCursor(c cursor) string {
	header := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, q.signature), c.rows)
	return cursorPrefix + base64.RawURLEncoding.EncodeToString(append(header, c.key...))
}

func (q *Query) setAfter(json []byte) error {
	if json == nil || string(json) == null || string(json) == `""` {
		return nil
	}

	text, _ := transcode.Text(json) // A value that is not a string fails the prefix check.
	text, hasPrefix := strings.CutPrefix(text, cursorPrefix)
	b, err := base64.RawURLEncoding.DecodeString(text)
	if !hasPrefix || err != nil || len(b) < cursorHeaderLen || binary.BigEndian.Uint32(b) != q.signature || !q.declared.accepts(string(b[cursorHeaderLen:])) {
		return invalidQuery("after", "this is not the next-page cursor of a query with this order and these fields. Start again with the first page")
	}

	q.after = cursor{string(b[cursorHeaderLen:]), binary.BigEndian.Uint32(b[4:])}
	return nil
}

func tooLarge(loc, subject string, limit int, unit string) error {
	reason := fmt.Sprintf("%s has at most %d %s. Declare a view that does the work, and query the rows of one of its keys", subject, limit, unit)
	return &transcode.Error{Field: loc, Reason: reason, Cause: wire.ErrTooLarge}
}
