// Package query filters, sorts and paginates a set, a map or a view, with a query that is built at run time. For sums
// and joins, declare a view: see package flow.
//
// A [Field] names a field of the rows, and builds conditions and sort orders, which a [Query] combines. A [Source]
// evaluates the query once with Page, or after each change with Watch:
//
//	var cents = query.FieldOf(func(e *Expense) *int64 { return &e.Cents })
//
//	page, err := query.At(c, Expenses, "rome").Page(ctx, query.Where(cents.Ge(1000)).OrderBy(cents.Desc()))
//
// A query runs on the node that issues it, over the result of reading the source there. So it needs permission to read the
// source, it includes a device's pending changes, and a client fetches the whole source. For callers of Silo.API, the silo
// evaluates the query.
//
// That node must know the schema of the source. The generated function Grains of the source's package always has it. The
// generated function Shared has it only if that package imports this one, which keeps the schema out of WebAssembly bundles that
// use no queries. So declare the fields in the package of their source, or import this package there with a blank name. Without
// the schema, a query fails with txn.ErrUnsupported, even in package graintest.
//
// # Shared copies
//
// On each node, the queries of a variable share one copy of its rows. The node keeps that copy for five seconds after
// its last reader. However, a query loads its own copy of the whole source, which costs memory and network traffic,
// if it:
//
//   - uses a consistency level or a session token
//   - runs in a grain
//   - runs on a mesh node
//   - runs in a Go client that connects over WebSocket
//
// # A query is data
//
// A [Query] is a string that contains its JSON form, which docs/queries.md describes. So a variable or an argument can
// carry it. A node whose build lacks one of its fields or operators returns [ErrInvalid], and never ignores that part.
// A field that was renamed with //grain:was is still found.
//
// # Comparisons
//
// Strings are compared byte by byte, except in an order with [Order.Alphabetical]. False is less than true. NaN equals
// itself, and is greater than all numbers. Structs and arrays compare field by field. Slices and maps do not compare:
// see [Contains] and [HasKey].
//
// A field behind a nil pointer is null. Null equals only null, is neither less nor greater than anything, and comes
// first in an ascending order, unless that has [Order.NullsLast]. [Not] matches exactly the rows that its condition
// does not match.
//
// A query cannot use a field with the tag json:"-", and ignores such fields inside a struct that it compares. But it
// cannot compare a whole element of a set, or a whole key of a map, that has one: name the other fields instead.
package query

// For maintainers: query.go, field.go and reflect.go only build the JSON of a query. source.go and origin.go read the source,
// encode its rows, and pass them to package eval, which does the filtering and ordering. An operator here is the operator of a
// condition, such as "eq".
