package causes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// The variables that the transaction of a job writes.
var (
	Orders = variable.By[int64](variable.Register[string]("cause-orders"))
	Labels = variable.By[int64](variable.Set[string]("cause-labels"))
	Notes  = variable.By[int64](variable.List[string]("cause-notes"))
)

// What the transaction writes, and what the work writes over it.
const ordered, shipped = "ordered", "shipped"

// Work is a kind of background work.
type Work string

// The kinds of work. In a saga, the cause is the transaction that the constant's value names.
const (
	DurableCall  Work = "durable call"
	Reminder     Work = "reminder"
	Subscriber   Work = "subscribed method"
	Subscription Work = "subscription"
	Trigger      Work = "trigger"
	Invariant    Work = "invariant"
	FirstStep    Work = "step after the start"
	LaterCall    Work = "call after a step"
	Compensation Work = "compensation after a step"
	Signalled    Work = "await after a signal"
	Child        Work = "child after its parent's step"
	Parent       Work = "parent after its child's step"
)

// Works lists all kinds of work.
var Works = []Work{DurableCall, Reminder, Subscriber, Subscription, Trigger, Invariant, FirstStep, LaterCall, Compensation, Signalled, Child, Parent}

// Probe is a way in which work looks at its cause.
type Probe string

// The probes. Those that write are judged by the state that they leave.
const (
	Reads              Probe = "reads"
	ReadsInTransaction Probe = "reads in a transaction"
	ListsKeys          Probe = "lists keys"
	CallsGrains        Probe = "calls a grain, which calls another"
	CallsOneWay        Probe = "makes a one-way call"
	Removes            Probe = "removes"
	Replaces           Probe = "replaces"
	Appends            Probe = "appends"
)

// Probes lists all probes.
var Probes = []Probe{Reads, ReadsInTransaction, ListsKeys, CallsGrains, CallsOneWay, Removes, Replaces, Appends}

// Job is one transaction and the work that it causes. Its ID is the key of its variables, grains, events and runs.
type Job struct {
	ID    int64
	Work  Work
	Probe Probe

	mu      sync.Mutex
	outcome Outcome
}

// Outcome is what the work of a job has found so far.
type Outcome struct {
	Probed bool // an attempt has made its probe
	Missed bool // an attempt has read a variable without the transaction's write
}

// jobs has each *Job of this process by its ID. It stands for a system outside of the cluster.
var jobs sync.Map

// NewJob returns a job. No other job of this process may have its id.
func NewJob(id int64, work Work, probe Probe) *Job {
	job := &Job{ID: id, Work: work, Probe: probe}
	jobs.Store(id, job)

	return job
}

func jobOf(id int64) *Job {
	job, _ := jobs.Load(id)
	return job.(*Job)
}

func (j *Job) String() string { return fmt.Sprintf("job %d, whose %s %s", j.ID, j.Work, j.Probe) }

// Outcome returns what the work has found so far.
func (j *Job) Outcome() Outcome {
	j.mu.Lock()
	defer j.mu.Unlock()

	return j.outcome
}

// record notes the result of a probe, unless that has failed. It returns err.
func (j *Job) record(found bool, err error) error {
	if err != nil {
		return err
	}

	j.mu.Lock()
	defer j.mu.Unlock()

	j.outcome.Probed = true
	j.outcome.Missed = j.outcome.Missed || !found

	return nil
}

// write is the job's part of the causing transaction.
func (j *Job) write(ctx context.Context, c grains.Caller) error {
	return errors.Join(
		Orders.At(c, j.ID).Set(ctx, ordered),
		Labels.At(c, j.ID).Add(ctx, ordered),
		Notes.At(c, j.ID).Append(ctx, ordered),
	)
}

// probe is the job's work.
func (j *Job) probe(ctx context.Context, c grains.Caller) error {
	switch j.Probe {
	case ReadsInTransaction:
		return txn.Atomic(ctx, c, func(ctx context.Context) error { return j.read(ctx, c) })
	case ListsKeys:
		return j.listKeys(ctx, c)
	case CallsGrains:
		return GetWitness(c, j.ID).Ask(ctx, j.ID)
	case CallsOneWay:
		return GetWitness(c, j.ID).Tell(ctx, j.ID)
	case Removes:
		return j.record(true, Labels.At(c, j.ID).Remove(ctx, ordered))
	case Replaces:
		return j.record(true, Orders.At(c, j.ID).Set(ctx, shipped))
	case Appends:
		return j.record(true, Notes.At(c, j.ID).Append(ctx, shipped))
	}

	return j.read(ctx, c)
}

func (j *Job) read(ctx context.Context, c grains.Caller) error {
	_, found, err := Orders.At(c, j.ID).Value(ctx)
	return j.record(found, err)
}

func (j *Job) listKeys(ctx context.Context, c grains.Caller) error {
	for key, err := range Orders.Keys(ctx, c) {
		if err != nil || key == j.ID {
			return j.record(true, err)
		}
	}

	return j.record(false, nil)
}

// CheckWrite returns an error unless the write of the job's probe has taken effect after that of its transaction. Call it when
// the probe was made, and the replicas have converged.
func (j *Job) CheckWrite(ctx context.Context, c grains.Caller) error {
	var isStale bool
	var err error

	switch j.Probe {
	case Removes:
		isStale, err = Labels.At(c, j.ID).Contains(ctx, ordered)
	case Replaces:
		var order string
		order, _, err = Orders.At(c, j.ID).Value(ctx)
		isStale = order != shipped
	case Appends:
		notes, err := Notes.At(c, j.ID).All(ctx)
		if err != nil {
			return err
		}

		all := slices.Collect(notes)
		isStale = len(all) < 2 || all[0] != ordered
	}

	if err == nil && isStale {
		return fmt.Errorf("%v has not observed the write of its transaction", j)
	}

	return err
}

// Witness is a grain that background work calls.
type Witness interface {
	grains.Keyed[int64]
	// Ask has another witness read the order of a job.
	Ask(ctx context.Context, job int64) error
	Read(ctx context.Context, job int64) error
	//grain:oneway
	Tell(ctx context.Context, job int64) error
}

type witness struct{ grains.Implements[Witness] }

func (w *witness) Ask(ctx context.Context, job int64) error {
	return GetWitness(w, -job).Read(ctx, job)
}

func (w *witness) Read(ctx context.Context, job int64) error { return jobOf(job).read(ctx, w) }

func (w *witness) Tell(ctx context.Context, job int64) error { return jobOf(job).read(ctx, w) }
