package query

import (
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Query specifies which rows of type E are wanted, in which order, and which page of them. It is the text of its JSON form. The
// zero Query asks for the first 50 of all rows. Its methods return a changed copy. They do not validate it: a [Source] reports
// any error.
type Query[E any] string

// Where returns the query for the rows that meet all conditions.
func Where[E any](all ...Condition[E]) Query[E] {
	if len(all) == 1 {
		return Query[E](withMember("", "where", all[0].text()))
	}
	return Query[E](withMember("", "where", And(all...).json))
}

// OrderBy replaces the order. Later fields decide between rows that are equal in earlier ones. Remaining ties are broken by the
// key of a map, or else by the whole row.
func (q Query[E]) OrderBy(fields ...Order[E]) Query[E] {
	texts := make([]string, len(fields))
	for i, f := range fields {
		texts[i] = f.json
	}
	return Query[E](withMember(string(q), "order", array(texts)))
}

// InDeclaredOrder keeps the order of a view that flow.OrderBy or flow.StoreBy has declared. That order decides between the rows
// that the fields of [Query.OrderBy] leave equal, or between all rows if there are no such fields. A query of the whole view has
// the groups in the order of their keys.
//
// The cursor [Page.Next] then contains the whole last row. So a view whose rows have a field with the tag json:"-" refuses the
// query with [ErrInvalid], as does any source without a declared order. A query that is sent as JSON, for example over HTTP, is
// also rejected if the rows embed grains.Unknown.
//
// A row that enters or leaves the result costs O(log n) decodings.
func (q Query[E]) InDeclaredOrder() Query[E] {
	return Query[E](withMember(string(q), "declaredOrder", "true"))
}

// Size sets the maximum number of rows per page, from 1 to 10,000. A page has fewer if they would take more than 1 MiB.
func (q Query[E]) Size(rows int) Query[E] {
	return Query[E](withMember(string(q), "size", strconv.Itoa(rows)))
}

// After asks for the page that follows the page with the given Next, or for the first page if next is "". The order must be the
// same as for the earlier page.
func (q Query[E]) After(next string) Query[E] {
	return Query[E](withMember(string(q), "after", quoted(next)))
}

// withMember sets a JSON member of a query, or of one field of its order. A text that is not a JSON object stays as it is, so
// that a source refuses it.
func withMember(query, name, json string) string {
	var members []string
	err := transcode.Members([]byte(query), func(other string, value []byte) error {
		if other != name {
			members = append(members, member(other, string(value)))
		}
		return nil
	})
	if err != nil && query != "" && query != "null" {
		return query
	}

	return object(append(members, member(name, json))...)
}

// Order is a field and a direction: see [Field.Asc] and [Field.Desc].
type Order[E any] struct{ json string }

// Alphabetical orders a string as a dictionary does: adam, Émile, Zoe. Letters decide first, then accents, and then case.
// Spaces and punctuation come before digits, and digits before letters. The order is the same for all languages, so Ö sorts with
// O, also in a Swedish name. Conditions such as [Field.Lt] still compare bytes.
//
// A source refuses a field that is not a string, or a pointer to one, with [ErrInvalid].
func (o Order[E]) Alphabetical() Order[E] {
	return Order[E]{withMember(o.json, "alphabetical", "true")}
}

// NullsLast puts the rows whose field is null after all others. That is the default only in a descending order.
func (o Order[E]) NullsLast() Order[E] { return Order[E]{withMember(o.json, "nulls", `"last"`)} }

// NullsFirst puts the rows whose field is null before all others. That is the default only in an ascending order.
func (o Order[E]) NullsFirst() Order[E] { return Order[E]{withMember(o.json, "nulls", `"first"`)} }

// Condition is a predicate on rows of type E. All rows meet the zero Condition.
type Condition[E any] struct{ json string }

func (c Condition[E]) text() string {
	if c.json == "" {
		return `{"and":[]}`
	}
	return c.json
}

// And matches the rows that meet all conditions.
func And[E any](all ...Condition[E]) Condition[E] { return joined("and", all) }

// Or matches the rows that meet at least one of the conditions.
func Or[E any](some ...Condition[E]) Condition[E] { return joined("or", some) }

// Not matches the rows that do not meet the condition.
func Not[E any](c Condition[E]) Condition[E] { return Condition[E]{object(member("not", c.text()))} }

func joined[E any](operator string, conditions []Condition[E]) Condition[E] {
	texts := make([]string, len(conditions))
	for i, c := range conditions {
		texts[i] = c.text()
	}
	return Condition[E]{object(member(operator, array(texts)))}
}

func quoted(text string) string       { return string(transcode.AppendText(nil, text)) }
func member(name, json string) string { return quoted(name) + ":" + json }
func object(members ...string) string { return "{" + strings.Join(members, ",") + "}" }
func array(elements []string) string  { return "[" + strings.Join(elements, ",") + "]" }
