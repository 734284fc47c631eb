package workflows

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// ManagerVerdict is the manager's "yes" or "no".
var ManagerVerdict = txn.Signal[string]("manager-verdict")

// DirectorVerdict is the director's "yes" or "no".
var DirectorVerdict = txn.Signal[string]("director-verdict")

// Expense pays a small claim at once. A larger one goes to the manager, after two days to the director, and expires after five
// more days.
var Expense = txn.Saga("expense",
	txn.Call(askManager, nil).If(isOpen),
	txn.Await(ManagerVerdict, decide, nil).If(isOpen).Timeout(2*day).
		Else(func(*Claim, error) {}), // the claim stays open
	txn.Call(askDirector, nil).If(isOpen),
	txn.Await(DirectorVerdict, decide, nil).If(isOpen).Timeout(5*day).
		Else(func(c *Claim, _ error) { c.Verdict = "expired" }),
	txn.Call(payOut, nil).If(isPayable).Pivot(),
	txn.Call(notify, nil))

// Claim is an expense. A small one never gets a verdict.
type Claim struct {
	Cents   int
	Verdict string
}

func isSmall(c *Claim) bool   { return c.Cents <= 100_00 }
func isOpen(c *Claim) bool    { return !isSmall(c) && c.Verdict == "" }
func isPayable(c *Claim) bool { return isSmall(c) || c.Verdict == "yes" }

func askManager(ctx context.Context, _ grains.Caller, _ *Claim) error {
	return mail(ctx, "manager")
}

func askDirector(ctx context.Context, _ grains.Caller, _ *Claim) error {
	return mail(ctx, "director")
}

func decide(_ context.Context, _ grains.Caller, c *Claim, verdict string) error {
	c.Verdict = verdict
	return nil
}

func payOut(ctx context.Context, _ grains.Caller, _ *Claim) error {
	return servicesOf(ctx).PayOut(ctx, grains.CallKey(ctx), txn.TryOf(ctx).Run)
}

func notify(ctx context.Context, _ grains.Caller, c *Claim) error {
	return servicesOf(ctx).Notify(ctx, grains.CallKey(ctx), txn.TryOf(ctx).Run, c.Verdict)
}
