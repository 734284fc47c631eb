package after

import (
	"cmp"
	"iter"
	"math"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// This file is the second build of the expenses in before/trips.go. Expense has changed its type, and has a migration each
// way. The tests use it for migrated values in variables, and for views over values that == cannot compare.

// ExpenseV1 is the Expense of the first build.
//
//grain:was Expense
type ExpenseV1 struct {
	Payer string
	Cents int64
	Among string
}

// Expense has all that == cannot compare, and contains itself.
type Expense struct {
	grains.Unknown
	Payer        string
	Cents        int64
	Participants []string
	Day          time.Time
	Rate         float64
	Tips         map[string]int64
	Refund       *Expense
}

//grain:migrate
func splitAmong(old ExpenseV1) Expense {
	if old.Among == "?" {
		panic("unknown participants")
	}

	if old.Among == "nobody" {
		return Expense{Rate: math.NaN()}
	}

	return Expense{Payer: old.Payer, Cents: old.Cents, Participants: strings.Fields(old.Among)}
}

//grain:migrate back
func joinAmong(e Expense) ExpenseV1 {
	return ExpenseV1{Payer: e.Payer, Cents: e.Cents, Among: strings.Join(e.Participants, " ")}
}

// The variables whose values are migrated, and one that is new.
var (
	Expenses  = variable.By[string](variable.Map[string, Expense]("expenses"))
	Draft     = variable.Register[Expense]("draft")
	Proposals = variable.MVRegister[Expense]("proposals")
	History   = variable.List[Expense]("history")
	Agenda    = variable.MovableList[Expense]("agenda")
	Archive   = variable.Map[string, Expense]("archive")
)

// Row is an expense with its trip and its id.
type Row struct {
	Trip, ID string
	Expense  Expense
}

// Member is a user on a trip.
type Member struct{ Trip, User string }

type share = flow.Entry[Member, int64]

// The views over expenses.
var (
	Rows = flow.Map("rows", flow.Each(Expenses), func(e flow.Entry[string, flow.Entry[string, Expense]]) Row {
		return Row{e.Key, e.Value.Key, e.Value.Value}
	})
	ByDay = flow.OrderBy("by-day", Rows, func(r Row) string { return r.Trip }, func(a, b Row) int {
		return cmp.Or(b.Expense.Day.Compare(a.Expense.Day), cmp.Compare(a.ID, b.ID))
	})
	shares = flow.FlatMap("shares", Rows, sharesOf)
	Owed   = flow.SumBy("owed", flow.All(shares), func(s share) Member { return s.Key }, func(s share) int64 { return s.Value })
	// Ratios has a NaN if the draft's rate is 0.
	Ratios = flow.Map("ratios", flow.From(Draft), func(e Expense) []float64 { return []float64{0 / e.Rate} })
	Drafts = flow.Distinct("drafts", flow.From(Draft))
	// Namesake has a name that siloctl also takes for the variable Draft.
	Namesake = flow.Map("Draft", flow.From(Draft), func(e Expense) string { return e.Payer })
)

func sharesOf(r Row) iter.Seq[share] {
	return func(yield func(share) bool) {
		for _, user := range r.Expense.Participants {
			if !yield(share{Key: Member{r.Trip, user}, Value: r.Expense.Cents / int64(len(r.Expense.Participants))}) {
				return
			}
		}
	}
}
