// Package second has what the second build of package workflows changes.
package second

import (
	"github.com/martinelli-go/martinelli/integration/simulate/internal/workflows"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// RunContract moves the runs of workflows.RunContract to version 2.
var RunContract = txn.Saga("run-contract", workflows.SecondContractSteps()...).Version(2).Moves(1, noteMove)

func noteMove(c *workflows.Contract) error {
	c.Moved = true
	return nil
}
