package workflows

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Batch is the data of a parent.
type Batch struct {
	ID   int64
	Jobs []Job

	Started int      // how many of the jobs
	Results []Result // in the order in which they were collected
}

// Job is the data of a child.
type Job struct {
	Batch     int64
	Number    int
	Declines  bool      // its last step fails
	NotBefore time.Time // when its last step is due
}

// Result is what a parent has learned of a child.
type Result struct {
	Number    int // as the parent was told
	Job       Job
	Completed bool
}

// JobsAtOnce bounds the children of one parent, and Workers the Calls of all children.
const JobsAtOnce, Workers = 3, 2

var (
	// RunBatch has no timeout, which would hide that a parent was never woken.
	RunBatch = txn.Saga("run-batch",
		txn.Step(openBatch, closeBatch), txn.Children(RunJob, JobsAtOnce, nextJob, noteResult), txn.Step(finishBatch, nil))
	// RunTimedBatch has the same steps, and often times out.
	RunTimedBatch = txn.Saga("run-timed-batch",
		txn.Step(openBatch, closeBatch), txn.Children(RunJob, JobsAtOnce, nextJob, noteResult), txn.Step(finishBatch, nil),
	).Timeout(3 * time.Second)
	// RunJob is the child of both.
	RunJob = txn.Saga("run-job",
		txn.Step(beginJob, undoJob),
		txn.Call(work, work).Retry(0, 100*time.Millisecond).ConcurrencyLimit(Workers),
		txn.Step(endJob, nil).At(notBefore))
)

func openBatch(ctx context.Context, c grains.Caller, b *Batch) error {
	return GetLog(c, b.ID).Append(ctx, Opened, 0)
}

func closeBatch(ctx context.Context, c grains.Caller, b *Batch) error {
	return GetLog(c, b.ID).Append(ctx, Closed, 0)
}

func finishBatch(ctx context.Context, c grains.Caller, b *Batch) error {
	return GetLog(c, b.ID).Append(ctx, Finished, 0)
}

func nextJob(b *Batch, i int) (Job, bool) {
	if i >= len(b.Jobs) {
		return Job{}, false
	}
	b.Started++
	return b.Jobs[i], true
}

func noteResult(b *Batch, i int, job Job, err error) {
	b.Results = append(b.Results, Result{i, job, err == nil})
}

func beginJob(ctx context.Context, c grains.Caller, j *Job) error {
	return GetLog(c, j.Batch).Append(ctx, Begun, j.Number)
}

func undoJob(ctx context.Context, c grains.Caller, j *Job) error {
	return GetLog(c, j.Batch).Append(ctx, Undone, j.Number)
}

func work(ctx context.Context, _ grains.Caller, _ *Job) error { return request(ctx, "") }

func notBefore(j *Job) time.Time { return j.NotBefore }

func endJob(ctx context.Context, c grains.Caller, j *Job) error {
	if j.Declines {
		return ErrDeclined
	}
	return GetLog(c, j.Batch).Append(ctx, Done, j.Number)
}
