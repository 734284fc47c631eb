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

// This file keeps one SQL view over the table "records" for each state of a grain and for each saga. The view has a typed column
// for each field of the JSON value. After each update the feeder calls updateViews, which does nothing unless the schemas have
// changed. A view never loses a column, because users' own views may depend on it.

// sqlView shows one state of a kind, or the runs of a saga.
type sqlView struct {
	where   string
	columns []column
}

type column struct{ name, typ, expression string }

// maxColumns is below PostgreSQL's limit. Further fields are only in the table of records.
const maxColumns = 1500

var sqlTypes = map[string]string{"text": "text", "integer": "numeric", "number": "float8", "boolean": "bool", "time": "timestamptz"}

// viewsOf returns the views for some kinds, by name. If two states of a kind have the same name, the state with the higher field
// number gets it, so a new state takes the name over from a dropped one.
func viewsOf(kinds []cluster.StoredKind) map[string]sqlView {
	all := map[string]sqlView{}
	for _, k := range kinds {
		kindFilter := "kind = " + literal(shortKey(k.Name))
		baseColumns := []column{{"key", "text", "key"}, {"version", "int8", "version"}}
		if k.Is == "saga" {
			v := sqlView{kindFilter, baseColumns}
			for _, c := range [][2]string{{"phase", "text"}, {"step", "text"}, {"started", "time"}, {"ended", "time"}, {"data", "json"}} {
				v.add(cluster.Column{Path: c[:1], Type: c[1]}, "true")
			}
			all[shortName(k.Name)] = v
		}

		for _, s := range slices.SortedFunc(slices.Values(k.States), func(a, b cluster.StoredState) int { return cmp.Compare(a.Number, b.Number) }) {
			v := sqlView{fmt.Sprint(kindFilter, " AND field = ", s.Number), slices.Clone(baseColumns)}
			if s.Is == "grains.Journal" {
				v.columns = append(v.columns, column{"event", "int8", "event"})
			}

			for _, c := range s.Columns {
				v.add(c, fmt.Sprint("version = ", s.Version)) // a field may have had a different meaning in another version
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
func (v *sqlView) add(c cluster.Column, condition string) {
	name := cmp.Or(strings.Join(c.Path, "."), "value")
	typ := cmp.Or(sqlTypes[c.Type], "jsonb")
	expr := "value"

	for indexOf(v.columns, shortName(name)) >= 0 {
		name = "value." + name
	}

	for _, member := range c.Path {
		expr += " -> " + literal(storable(member))
	}

	if typ == "jsonb" {
		expr = "nullif(" + expr + ", 'null')" // IS NULL finds a nil pointer
	} else {
		expr += " #>> '{}'"
	}

	if c.Type == "time" {
		condition += " AND (" + expr + ") ~ '^(?!0000)[0-9]{4}-'"
	}

	v.columns = append(v.columns, column{shortName(name), typ, fmt.Sprintf("CASE WHEN %s THEN (%s)::%s END", condition, expr, typ)})
}

// selectList returns the SELECT list for a view that already has the existing columns. These keep their positions and types,
// because users' own views may depend on them. A column whose field was removed becomes null. A field whose type has changed gets a
// new column, NAME:TYPE.
func (v sqlView) selectList(existing []column) string {
	for _, c := range v.columns {
		i := indexOf(existing, c.name)
		for i >= 0 && (existing[i].typ != c.typ || existing[i].expression != "") {
			c.name = shortName(c.name + ":" + c.typ)
			i = indexOf(existing, c.name)
		}

		if i >= 0 {
			existing[i] = c
		} else if len(existing) < maxColumns {
			existing = append(existing, c)
		}
	}

	var all []string
	for _, c := range existing {
		all = append(all, cmp.Or(c.expression, "NULL::"+quoted(c.typ))+" AS "+quoted(c.name))
	}

	return strings.Join(all, ", ")
}

// updateViews brings the views up to date. Each view is changed in its own short transaction, because a change blocks reports.
func (t *tables) updateViews(ctx context.Context, kinds []cluster.StoredKind) (errs error) {
	if reflect.DeepEqual(kinds, t.viewKinds) {
		return nil
	}

	for name, v := range viewsOf(kinds) {
		if err := t.transactDDL(ctx, func() error { return t.replace(ctx, t.name(name), v) }); err != nil {
			errs = errors.Join(errs, fmt.Errorf("the rows are up to date, but the columns of view %s are not: %w", t.name(name), err))
		}
	}

	if errs == nil {
		t.viewKinds = kinds
	}

	return errs
}

// replace creates or replaces a view. The view's comment has a hash of its query, so a view that is up to date is left
// alone.
func (t *tables) replace(ctx context.Context, name string, v sqlView) error {
	var existing []column
	var c column
	var comment string
	rows, _ := t.conn.Query(ctx, `SELECT attname::text, typname::text, coalesce(obj_description(attrelid, 'pg_class'), '')
		FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid WHERE attrelid = to_regclass($1) AND attnum > 0 ORDER BY attnum`, name)
	_, err := pgx.ForEachRow(rows, []any{&c.name, &c.typ, &comment}, func() error {
		existing = append(existing, c)
		return nil
	})

	// Without security_barrier, a WHERE condition in a user's query could see the rows of other views.
	query := fmt.Sprintf("WITH (security_barrier) AS SELECT %s FROM %s WHERE %s", v.selectList(existing), t.name("records"), v.where)
	wantComment := fmt.Sprintf("kept by sqlfeed (%.8x)", sha256.Sum256([]byte(query)))
	if err != nil || comment == wantComment {
		return err
	}

	return t.exec(ctx, fmt.Sprintf("SET LOCAL lock_timeout = '1s'; CREATE OR REPLACE VIEW %[1]s %[2]s; COMMENT ON VIEW %[1]s IS '%[3]s'",
		name, query, wantComment))
}
