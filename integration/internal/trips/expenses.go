// Package trips shares the expenses of a trip among its members. Its page, in cluster/web/test/browser/trips, tests that lists,
// searches and totals work offline.
package trips

import (
	"cmp"
	"iter"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc -ts grain_gen.ts .

// Expense is what one member has paid for several.
type Expense struct {
	Payer, Title, Place string
	Cents               int64
	Day                 time.Time
	Participants        []string
}

// Payment settles a debt between two members.
type Payment struct {
	From, To string
	Cents    int64
}

// The key of these variables is the id of a trip.
var (
	// Members changes only by the grain Trip.
	Members = variable.By[string](variable.Set[string]("members"))
	// Expenses has each expense by its id. Members write them, also offline.
	Expenses = variable.By[string](variable.Map[string, Expense]("expenses"))
	// Payments changes only by the grain Trip.
	Payments = variable.By[string](variable.Map[string, Payment]("payments"))
	// SavedSearch is a query of Expenses that all members see.
	SavedSearch = variable.By[string](variable.Register[query.Query[flow.Entry[string, Expense]]]("saved-search"))
)

// Row is an expense with its trip and its id.
type Row struct {
	Trip, ID string
	Expense  Expense
}

// Balance is what a member gets back. It is negative if the member owes.
type Balance struct {
	User  string
	Cents int64
}

// Member is a user on a trip.
type Member struct{ Trip, User string }

// Share is what an expense or a payment does to the balance of a member.
type Share struct {
	Member Member
	Cents  int64
}

var (
	rows = flow.Map("rows", flow.Each(Expenses), func(e flow.Entry[string, flow.Entry[string, Expense]]) Row {
		return Row{e.Key, e.Value.Key, e.Value.Value}
	})
	// ByDate has the expenses of each trip, newest first.
	ByDate = flow.OrderBy("by-date", rows, func(r Row) string { return r.Trip }, func(a, b Row) int {
		return cmp.Or(b.Expense.Day.Compare(a.Expense.Day), cmp.Compare(a.ID, b.ID))
	})

	spent  = flow.FlatMap("spent", rows, sharesOfExpense)
	repaid = flow.FlatMap("repaid", flow.Each(Payments), sharesOfPayment)
	shares = flow.Union("shares", spent, repaid)
	sums   = flow.SumBy("sums", flow.All(shares), func(s Share) Member { return s.Member }, func(s Share) int64 { return s.Cents })
	// Balances has the balances of each trip.
	Balances = flow.Map("balances", sums, func(e flow.Entry[Member, int64]) flow.Entry[string, Balance] {
		return flow.Entry[string, Balance]{Key: e.Key.Trip, Value: Balance{e.Key.User, e.Value}}
	})
)

// sharesOfExpense leaves the odd cents to the payer.
func sharesOfExpense(r Row) iter.Seq[Share] {
	return func(yield func(Share) bool) {
		e := r.Expense
		lent := int64(0)
		for _, user := range e.Participants {
			each := e.Cents / int64(len(e.Participants))
			lent += each
			if !yield(Share{Member{r.Trip, user}, -each}) {
				return
			}
		}

		yield(Share{Member{r.Trip, e.Payer}, lent})
	}
}

func sharesOfPayment(e flow.Entry[string, flow.Entry[string, Payment]]) iter.Seq[Share] {
	return func(yield func(Share) bool) {
		trip := e.Key
		p := e.Value.Value
		if yield(Share{Member{trip, p.From}, p.Cents}) {
			yield(Share{Member{trip, p.To}, -p.Cents})
		}
	}
}
