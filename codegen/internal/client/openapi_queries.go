package client

import (
	"net/url"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
)

// This file describes the routes /queries/NAME, which filter, sort and paginate the rows of a set, a map or a view.
// document.addPackage calls it for each variable and view. It describes only the POST method, because generated clients can give
// its body a type.

func (r resource) addVariableQuery(v *check.Variable) {
	l := writableLattice(v)
	if l == nil {
		return
	}

	switch v.Class() { // not the class of l, because a query cannot read a variable that variable.Of declares
	case "Set", "RWSet", "GSet", "Map":
		rows, _ := r.latticeSchemas(l)
		r.path = "/queries/" + url.PathEscape(v.DeclaredName)
		r.withKey(v.Key).addQueryRoute(rows)
	}
}

func (r resource) addViewQuery(n *check.Node) {
	r.path = "/queries/" + url.PathEscape(n.DeclaredName)
	rows := array(r.schema(n.Elem))
	if n.Elem.Class != check.Entry {
		r.addQueryRoute(rows)
		return
	}

	r.addQueryRoute(anyOf(rows, array(r.schema(n.Elem.Elem))), queryParam("group", ofType("string"), groupDoc+" With it the rows are the values."))
}

func (r resource) addQueryRoute(rows object, params ...object) {
	r.addRoute("post", "", "Query", operation{doc: watchableDoc, params: params, body: component("schemas", "RowQuery"), result: pageOf(rows)})
}
