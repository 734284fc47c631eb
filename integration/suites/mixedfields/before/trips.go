package before

import (
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// Expense has its participants in a string, with spaces between them.
type Expense struct {
	grains.Unknown
	Payer string
	Cents int64
	Among string
}

// The variables whose values the next build migrates.
var (
	Expenses  = variable.By[string](variable.Map[string, Expense]("expenses"))
	Draft     = variable.Register[Expense]("draft")
	Proposals = variable.MVRegister[Expense]("proposals")
	History   = variable.List[Expense]("history")
	Agenda    = variable.MovableList[Expense]("agenda")
)
