//go:build !linux

package main

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func (b *bench) realNetwork(context.Context, *report.Report, txnPlan) error {
	return errors.New("delays are injected only on Linux")
}
