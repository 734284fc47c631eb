package workflows

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Contract is the data of a run of RunContract.
type Contract struct {
	ID            int64
	Years, Months int // how many rounds the outer loop has, and the inner one in each of them

	Year, Month int // the present ones, from 1
	Moved       bool
}

// RunContract is a loop over years, around a loop over months. A run sleeps before the last step of each loop. Version 2 drops both
// of those steps. This build finishes the runs of version 2, so that it can run beside that of package second.
var RunContract = txn.Saga("run-contract",
	txn.Step(openYear, nil),
	txn.Step(billMonth, nil),
	txn.Step(rest, nil).Named("survey").After(time.Second).BackTo("billMonth", hasMonthsLeft),
	txn.Step(closeYear, nil),
	txn.Step(rest, nil).Named("report").After(time.Second).BackTo("openYear", hasYearsLeft),
).Finishes(2, SecondContractSteps()...)

// SecondContractSteps returns the steps of version 2.
func SecondContractSteps() []txn.StepOf[Contract] {
	return []txn.StepOf[Contract]{
		txn.Step(openYear, nil),
		txn.Step(billMonth, nil).After(300*time.Millisecond).BackTo("billMonth", hasMonthsLeft),
		txn.Step(closeYear, nil).BackTo("openYear", hasYearsLeft),
	}
}

func openYear(ctx context.Context, caller grains.Caller, c *Contract) error {
	c.Year++
	c.Month = 0

	return GetLog(caller, c.ID).Append(ctx, YearOpened, c.Year)
}

func billMonth(ctx context.Context, caller grains.Caller, c *Contract) error {
	c.Month++
	return GetLog(caller, c.ID).Append(ctx, MonthBilled, c.Month)
}

func closeYear(ctx context.Context, caller grains.Caller, c *Contract) error {
	return GetLog(caller, c.ID).Append(ctx, YearClosed, c.Year)
}

func rest(context.Context, grains.Caller, *Contract) error { return nil }

func hasMonthsLeft(c *Contract) bool { return c.Month < c.Months }

func hasYearsLeft(c *Contract) bool { return c.Year < c.Years }
