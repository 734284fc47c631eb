// Package billing has steps that another package declares a saga with.
package billing

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Bill is the data of Invoice.
type Bill struct{ To string }

// Invoice is a child of the other package's saga.
var Invoice = txn.Saga("invoice", txn.Step(func(context.Context, grains.Caller, *Bill) error { return errors.New("SILO-child") }, nil).Named("send"))

// Charge is the function of a step.
func Charge(context.Context, grains.Caller, *string) error { return errors.New("SILO-other-package") }

// Patient makes a step of any saga.
func Patient[T any](do txn.Action[T]) txn.StepOf[T] { return txn.Call(do, nil).Retry(9, 1) }
