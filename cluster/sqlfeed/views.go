package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/martinelli-go/martinelli/cluster"
)

// This file keeps one SQL view over the table records for each state of a grain and for each saga. The view has a typed
// column for each field of the JSON value. After each update the feeder calls updateViews, which does nothing unless the
// schemas have changed. A view never loses a column, because users' own views may depend on it.

// sqlView shows one state of a kind, or the runs of a saga.
type sqlView struct {
	where   string
	columns []column
}

type column struct{ name, typ, expression string }

// mostColumns is below PostgreSQL's limit. Further fields are only in the table of records.
const mostColumns = 1500

var sqlTypes = map[string]string{"text": "text", "integer": "numeric", "number": "float8", "boolean": "bool", "time": "timestamptz"}

// viewsOf returns the views for some kinds, by name. If two states of a kind have one name, the one with the higher number
// gets it. So a new state takes the name from a dropped one.
func viewsOf(kinds []cluster.StoredKind) map[string]sqlView {
	all := map[string]sqlView{}
	for _, k := range kinds {
		ofKind := "kind = " + literal(shortKey(k.Name))
		first := []column{{"key", "text", "key"}, {"version", "int8", "version"}}
		if k.Is == "saga" {
			v := sqlView{ofKind, first}
			for _, c := range [][2]string{{"phase", "text"}, {"step", "text"}, {"started", "time"}, {"ended", "time"}, {"data", "json"}} {
				v.add(cluster.Column{Path: c[:1], Type: c[1]}, "true")
			}
			all[shortName(k.Name)] = v
		}

		for _, s := range slices.SortedFunc(slices.Values(k.States), func(a, b cluster.StoredState) int { return cmp.Compare(a.Number, b.Number) }) {
			v := sqlView{fmt.Sprint(ofKind, " AND field = ", s.Number), slices.Clone(first)}
			if s.Is == "grains.Journal" {
				v.columns = append(v.columns, column{"event", "int8", "event"})
			}

			for _, c := range s.Columns {
				v.add(c, fmt.Sprint("version = ", s.Version)) // a field may have meant something else before
			}

			all[shortName(k.Name+"."+s.Name)] = v
		}
	}

	return all
}

func indexOf(columns []column, name string) int {
	return slices.IndexFunc(columns, func(c column) bool { return c.name == name })
}

// add adds a column that is null unless a condition holds.
func (v *sqlView) add(c cluster.Column, when string) {
	name := cmp.Or(strings.Join(c.Path, "."), "value")
	typ := cmp.Or(sqlTypes[c.Type], "jsonb")
	part := "value"

	for indexOf(v.columns, shortName(name)) >= 0 {
		name = "value." + name
	}

	for _, member := range c.Path {
		part += " -> " + literal(storable(member))
	}

	if typ == "jsonb" {
		part = "nullif(" + part + ", 'null')" // IS NULL finds a nil pointer
	} else {
		part += " #>> '{}'"
	}

	if c.Type == "time" {
		when += " AND (" + part + ") ~ '^(?!0000)[0-9]{4}-'"
	}

	v.columns = append(v.columns, column{shortName(name), typ, fmt.Sprintf("CASE WHEN %s THEN (%s)::%s END", when, part, typ)})
}

// selection returns the SELECT list of a view that has had some columns so far. Those keep their positions and types,
// because people's own views may depend on them. A column whose field is gone becomes null. A field whose type has changed
// gets a new column, NAME:TYPE.
func (v sqlView) selection(had []column) string {
	for _, c := range v.columns {
		at := indexOf(had, c.name)
		for at >= 0 && (had[at].typ != c.typ || had[at].expression != "") {
			c.name = shortName(c.name + ":" + c.typ)
			at = indexOf(had, c.name)
		}

		if at >= 0 {
			had[at] = c
		} else if len(had) < mostColumns {
			had = append(had, c)
		}
	}

	var all []string
	for _, c := range had {
		all = append(all, cmp.Or(c.expression, "NULL::"+quoted(c.typ))+" AS "+quoted(c.name))
	}

	return strings.Join(all, ", ")
}

// updateViews brings the views up to date. Each has a short transaction of its own, because a change locks reports out.
func (t *tables) updateViews(ctx context.Context, kinds []cluster.StoredKind) (failed error) {
	if reflect.DeepEqual(kinds, t.described) {
		return nil
	}

	for name, v := range viewsOf(kinds) {
		if err := t.transactDDL(ctx, func() error { return t.replace(ctx, t.name(name), v) }); err != nil {
			failed = errors.Join(failed, fmt.Errorf("the rows are up to date, but the columns of view %s are not: %w", t.name(name), err))
		}
	}

	if failed == nil {
		t.described = kinds
	}

	return failed
}

// replace creates or replaces a view. The view's comment has a hash of its query, so a view that is up to date is left
// alone.
func (t *tables) replace(ctx context.Context, name string, v sqlView) error {
	var had []column
	var c column
	var comment string
	rows, _ := t.conn.Query(ctx, `SELECT attname::text, typname::text, coalesce(obj_description(attrelid, 'pg_class'), '')
		FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid WHERE attrelid = to_regclass($1) AND attnum > 0 ORDER BY attnum`, name)
	_, err := pgx.ForEachRow(rows, []any{&c.name, &c.typ, &comment}, func() error {
		had = append(had, c)
		return nil
	})

	// Without the barrier, a condition of a report could see the rows of other views.
	query := fmt.Sprintf("WITH (security_barrier) AS SELECT %s FROM %s WHERE %s", v.selection(had), t.name("records"), v.where)
	stamp := fmt.Sprintf("kept by sqlfeed (%.8x)", sha256.Sum256([]byte(query)))
	if err != nil || comment == stamp {
		return err
	}

	return t.exec(ctx, fmt.Sprintf("SET LOCAL lock_timeout = '1s'; CREATE OR REPLACE VIEW %[1]s %[2]s; COMMENT ON VIEW %[1]s IS '%[3]s'", name, query, stamp))
}
