package workflows

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Export is the data of a run of RunExport or RunTimedExport.
type Export struct{ Tenant string }

// exportStep has one permit for each tenant, whose lease outlasts the simulation. So a permit that is not returned blocks its
// tenant. The step has no compensation, so a run that fails never asks for another permit.
var exportStep = txn.Call(export, nil).Retry(0, 100*time.Millisecond).Timeout(6 * time.Hour).ConcurrencyLimit(1).LimitBy(tenantOf)

var (
	// RunExport is one Call with a long lease.
	RunExport = txn.Saga("run-export", exportStep)
	// RunTimedExport has the same step, and often times out while it waits for a permit or has one.
	RunTimedExport = txn.Saga("run-timed-export", exportStep).Timeout(2 * time.Second)
)

func tenantOf(e *Export) string { return e.Tenant }

func export(ctx context.Context, _ grains.Caller, e *Export) error { return request(ctx, e.Tenant) }
