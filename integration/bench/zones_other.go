//go:build !linux

package main

import (
	"context"
	"errors"
	"time"
)

func (z *zones) openRegions(context.Context, time.Duration) (*store, func() time.Duration, error) {
	return nil, nil, errors.New("delays are injected only on Linux")
}
