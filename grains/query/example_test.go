package query_test

import (
	"fmt"

	"github.com/martinelli-go/martinelli/grains/query"
)

type Expense struct {
	Title string `json:"title"`
	Cents int64  `json:"cents"`
}

var (
	title = query.FieldOf(func(e *Expense) *string { return &e.Title })
	cents = query.FieldOf(func(e *Expense) *int64 { return &e.Cents })
)

// A query is its JSON form. Give it to the Page or the Watch of a source, or store it in a variable.
func Example() {
	q := query.Where(query.Words("cafe", title), cents.Ge(1000)).OrderBy(cents.Desc()).Size(20)
	fmt.Println(q)
	// Output:
	// {"where":{"and":[{"field":["title"],"words":"cafe"},{"field":"cents","ge":1000}]},"order":[{"field":"cents","descending":true}],"size":20}
}
