//go:build !linux

package main

import (
	"context"
	"errors"
)

func (b *bench) realNetwork(context.Context, txnPlan) error {
	return errors.New("delays are injected only on Linux")
}
