package workflows

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Batch converts the items of a job, eight at a time, and reports how many have succeeded.
var Batch = txn.Saga("batch",
	txn.Children(Part, 8, nextItem, countItem),
	txn.Call(report, nil))

// Part converts one item, in up to three attempts.
var Part = txn.Saga("part", txn.Call(convert, nil).Retry(3, time.Second))

// Job has the number of items, and counts those that were converted.
type Job struct{ Items, Good int }

func nextItem(j *Job, i int) (item int, ok bool) { return i, i < j.Items }

func countItem(j *Job, _, _ int, err error) {
	if err == nil {
		j.Good++
	}
}

func convert(ctx context.Context, _ grains.Caller, item *int) error {
	return servicesOf(ctx).Convert(ctx, grains.CallKey(ctx), *item)
}

func report(ctx context.Context, _ grains.Caller, j *Job) error {
	return servicesOf(ctx).Report(ctx, grains.CallKey(ctx), j.Good)
}
