//go:build unix

package queries

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/query"
)

// This file draws rows and queries, each for Go and in SQL.

func one[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

var (
	texts  = []string{"", "a", "A", "ab", "a b", "a'b", "a\x01", "b", "B", "é", "e\u0301", "z", "東", "\uff5e", "😀"}
	cents  = []int64{math.MinInt64, -1<<53 - 1, -256, -1, 0, 1, 127, 128, 1<<53 + 1, math.MaxInt64}
	counts = []uint64{0, 1, 255, 256, 1 << 63, math.MaxUint64}
	floors = []int8{-128, -1, 0, 1, 127}
	rates  = []float64{math.Inf(-1), -1e300, -0.1, math.Copysign(0, -1), 0, 1e-300, 0.1, 2, math.Inf(1)}
	times  = []time.Time{{}, time.Unix(-1, 999_999_000), time.Unix(0, 0), time.Unix(0, 1000), time.Unix(1e9, 0).In(time.FixedZone("", 3600))}
	dues   = []*int32{nil, new(int32(-1)), new(int32(0)), new(int32(5))}
	places = []Place{{}, {"a", 1}, {"a", -1}, {"ab", 0}}
	ids    = strings.Fields("a b c d e f g h i j k l B é")
)

func sql(v any) string {
	switch v := v.(type) {
	case string:
		return "'" + strings.ReplaceAll(v, "'", "''") + "'"
	case float64:
		return fmt.Sprintf("'%v'::float8", v)
	case time.Time:
		return sql(v.Format(time.RFC3339Nano)) + "::timestamptz"
	case Place:
		return fmt.Sprintf("(%s, %d)", sql(v.City), v.Floor)
	case *int32:
		if v == nil {
			return "NULL::int"
		}
		return fmt.Sprint(*v)
	}

	return fmt.Sprint(v)
}

const createTable = `SET TIME ZONE 'UTC';
CREATE TEMPORARY TABLE items (id text PRIMARY KEY, title text, cents bigint, count numeric, done bool, city text, floor int, secret text,
	at timestamptz, rate float8, tags text[], due int);
`

// wholeRow is a row of that table as the JSON of a Record.
const wholeRow = `jsonb_build_object('item', jsonb_build_object('id', id, 'name', title, 'cents', cents, 'count', count, 'done', done,
	'place', jsonb_build_object('city', city, 'floor', floor), 'secret', secret), 'at', at, 'rate', rate, 'tags', tags, 'due', due)`

// change sets a row, or removes it.
type change struct {
	Record
	removes bool
}

func drawChange(r *rand.Rand) change {
	item := Item{
		one(r, ids...), one(r, texts...), one(r, cents...), one(r, counts...), one(r,
			true, false), Place{one(r, texts[:4]...), one(r, floors...)}, one(r, texts...),
	}

	tags := []string{one(r, texts[:4]...), one(r, texts[:4]...)}[:r.IntN(3)]
	return change{Record{Item: item, At: one(r, times...), Rate: one(r, rates...), Tags: tags, Due: one(r, dues...)}, r.IntN(5) == 0}
}

func (c change) sql() string {
	i := c.Item
	statement := "DELETE FROM items WHERE id = " + sql(i.ID) + ";\n"
	if c.removes {
		return statement
	}

	var tags []string
	for _, tag := range c.Tags {
		tags = append(tags, sql(tag))
	}

	return statement + fmt.Sprintf("INSERT INTO items VALUES (%s, %s, %d, %d, %t, %s, %d, %s, %s, %s, ARRAY[%s]::text[], %s);\n",
		sql(i.ID), sql(i.Title), i.Cents, i.Count, i.Done, sql(i.Place.City), i.Place.Floor, sql(i.Secret),
		sql(c.At), sql(c.Rate), strings.Join(tags, ","), sql(c.Due))
}

// column is a field of rows of type E.
type column[E any] struct {
	name      string // in SQL; "" if it has no order
	isText    bool
	asc, desc query.Order[E]
	condition func(*rand.Rand) (query.Condition[E], string)
}

func columnOf[E, T any](name string, pick func(*E) *T, values ...T) column[E] {
	f := query.FieldOf(pick)
	_, isText := any(values[0]).(string)
	return column[E]{name, isText, f.Asc(), f.Desc(), func(r *rand.Rand) (query.Condition[E], string) {
		v := one(r, values...)
		other := one(r, values...)
		n := r.IntN(7)
		if strings.HasPrefix(sql(v), "NULL") {
			n %= 3
		}

		equals := func(v T) string { return name + " IS NOT DISTINCT FROM " + sql(v) }
		switch n {
		case 0:
			return f.Eq(v), equals(v)
		case 1:
			return f.Ne(v), name + " IS DISTINCT FROM " + sql(v)
		case 2:
			return f.In(v, other), equals(v) + " OR " + equals(other)
		}

		compare := []func(T) query.Condition[E]{f.Lt, f.Le, f.Gt, f.Ge}[n-3]
		return compare(v), fmt.Sprintf("(%s %s %s) IS TRUE", name, []string{"<", "<=", ">", ">="}[n-3], sql(v))
	}}
}

var itemColumns = []column[Item]{
	columnOf("id", func(i *Item) *string { return &i.ID }, ids...),
	columnOf("title", func(i *Item) *string { return &i.Title }, texts...),
	columnOf("cents", func(i *Item) *int64 { return &i.Cents }, cents...),
	columnOf("count", func(i *Item) *uint64 { return &i.Count }, counts...),
	columnOf("done", func(i *Item) *bool { return &i.Done }, true, false),
	columnOf("city", func(i *Item) *string { return &i.Place.City }, texts[:4]...),
	columnOf("floor", func(i *Item) *int8 { return &i.Place.Floor }, floors...),
	columnOf("(city, floor)", func(i *Item) *Place { return &i.Place }, places...),
}

func recordColumns[E any](id func(*E) *string, record func(*E) *Record) []column[E] {
	tags := query.FieldOf(func(e *E) *[]string { return &record(e).Tags })
	return []column[E]{
		columnOf("id", id, ids...),
		columnOf("title", func(e *E) *string { return &record(e).Item.Title }, texts...),
		columnOf("at", func(e *E) *time.Time { return &record(e).At }, times...),
		columnOf("rate", func(e *E) *float64 { return &record(e).Rate }, append(rates, math.NaN())...), // Only a query can have a NaN.
		columnOf("due", func(e *E) **int32 { return &record(e).Due }, dues...),
		{condition: func(r *rand.Rand) (query.Condition[E], string) {
			tag := one(r, texts[:4]...)
			return query.Contains(tags, tag), sql(tag) + " = ANY(tags)"
		}},
	}
}

type recordEntry = flow.Entry[string, Record]

var (
	viewColumns = recordColumns(func(r *Record) *string { return &r.Item.ID }, func(r *Record) *Record { return r })
	mapColumns  = recordColumns(func(e *recordEntry) *string { return &e.Key }, func(e *recordEntry) *Record { return &e.Value })
)

func drawCondition[E any](r *rand.Rand, columns []column[E], depth int) (query.Condition[E], string) {
	n := r.IntN(5)
	if depth == 0 || n < 2 {
		return one(r, columns...).condition(r)
	}

	a, inSQL := drawCondition(r, columns, depth-1)
	b, other := drawCondition(r, columns, depth-1)
	switch n {
	case 2:
		return query.And(a, b), "(" + inSQL + ") AND (" + other + ")"
	case 3:
		return query.Or(a, b), "(" + inSQL + ") OR (" + other + ")"
	}

	return query.Not(a), "NOT (" + inSQL + ")"
}

// rootCollation is the order of ICU for no particular language.
const rootCollation = ` COLLATE "und-x-icu"`

// drawOrder returns an order by the column, with some of its options.
func (c column[E]) drawOrder(descending bool, r *rand.Rand) (query.Order[E], string) {
	order := c.asc
	name := c.name
	direction := " ASC"
	nulls := " NULLS FIRST"
	if descending {
		order = c.desc
		direction = " DESC"
		nulls = " NULLS LAST"
	}

	if c.isText && r.IntN(2) == 0 {
		order = order.Alphabetical()
		name = name + rootCollation
	}

	switch r.IntN(3) {
	case 0:
		order = order.NullsFirst()
		nulls = " NULLS FIRST"
	case 1:
		order = order.NullsLast()
		nulls = " NULLS LAST"
	}

	return order, name + direction + nulls
}

// drawQuery returns the query of a seed, and a statement that prints all its rows on one line.
func drawQuery[E any](seed int, columns []column[E]) (q query.Query[E], statement string) {
	r := rand.New(rand.NewPCG(uint64(seed), 1))
	options := rand.New(rand.NewPCG(uint64(seed), 3))
	condition, where := drawCondition(r, columns, 3)
	var order []query.Order[E]
	orderBy := ""
	for range r.IntN(4) {
		if c := one(r, columns...); c.name != "" {
			o, inSQL := c.drawOrder(r.IntN(2) != 0, options)
			order = append(order, o)
			orderBy = orderBy + inSQL + ", "
		}
	}

	statement = "SELECT coalesce(jsonb_agg(" + wholeRow + " ORDER BY " + orderBy + "id), '[]') FROM items WHERE " + where + ";\n"
	return query.Where(condition).OrderBy(order...).Size(sizeOf(seed)), statement
}

func sizeOf(seed int) int { return 2 + seed%6 }
