package client

import (
	"net/url"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
)

// This file describes the routes /queries/NAME, which filter, order and page the rows of a set, a map or a view.
// document.add calls it for each variable and view. It describes only their POST, because generated clients can give its
// body a type.

func (r resource) variableQuery(v *check.Variable) {
	l := writable(v)
	if l == nil {
		return
	}

	switch v.Class() { // not that of l: a query cannot read a variable.Of
	case "Set", "RWSet", "GSet", "Map":
		rows, _ := r.latticeSchemas(l)
		r.path = "/queries/" + url.PathEscape(v.DeclaredName)
		r.keyed(v.Key).queryOf(rows)
	}
}

func (r resource) viewQuery(n *check.Node) {
	r.path = "/queries/" + url.PathEscape(n.DeclaredName)
	rows := array(r.schema(n.Elem))
	if n.Elem.Class != check.Entry {
		r.queryOf(rows)
		return
	}

	r.queryOf(anyOf(rows, array(r.schema(n.Elem.Elem))), query("group", typed("string"), groupDoc+" With it the rows are the values."))
}

func (r resource) queryOf(rows object, params ...object) {
	r.route("post", "", "Query", operation{doc: watchable, params: params, body: component("schemas", "RowQuery"), result: pageOf(rows)})
}
