package world

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/causes"
)

// causedWork commits transactions that cause background work, and checks that the work sees their writes.
type causedWork struct {
	*world
	jobs list[startedJob]
}

type startedJob struct {
	*causes.Job
	start *operation
}

func startCauses(w *world) workload {
	l := &causedWork{world: w}
	w.repeat(3, 600*time.Millisecond, l.start)

	// The work that a backup holds runs in the restored cluster, and must see its transactions there.
	checkRestored := func(_ context.Context, _ grains.Caller, readAt int64) error {
		time.Sleep(3 * time.Second)
		return l.firstMiss(readAt)
	}

	return workload{l.check, checkRestored}
}

func (l *causedWork) start() {
	work := pick(causes.Works...)
	probe := pick(causes.Probes...)
	if !work.CanMake(probe) {
		return
	}

	start := l.begin("cause %s, which %s", work, probe)
	job := causes.NewJob(start.id, work, probe)
	l.jobs.add(startedJob{job, start})

	l.do(start, job.Start)
	l.verify("causes", l.firstMiss(never))
}

// firstMiss returns an error if any work has read a variable without the write of its transaction. readAt is the tick
// at which a restored backup began, or never.
func (l *causedWork) firstMiss(readAt int64) error {
	for _, job := range l.jobs.all() {
		// The streams are outside of the cluster. They keep the events of transactions that the backup lacks.
		mayBeDropped := readAt != never && job.Work == causes.Subscriber && !job.start.succeededBefore(readAt)

		if job.Outcome().Missed && !mayBeDropped {
			return fmt.Errorf("%v has missed the write of its transaction, after %v", job.Job, job.start)
		}
	}

	return nil
}

func (l *causedWork) check() {
	pending := l.jobs.all()
	l.eventually("causes", func(ctx context.Context) error {
		l.verify("causes", l.firstMiss(never))

		for ; len(pending) > 0; pending = pending[1:] {
			if err := l.checkFinished(ctx, pending[0]); err != nil {
				return fmt.Errorf("%w, after %v", err, pending[0].start)
			}
		}

		return nil
	})
	l.verify("causes", l.firstMiss(never))
}

// checkFinished returns an error until the work of an acknowledged job has made its probe, and the probe's write has converged.
func (l *causedWork) checkFinished(ctx context.Context, job startedJob) error {
	if !job.Outcome().Probed {
		// A subscription ends with its activation, and a one-way call may be lost.
		if job.start.outcome() != succeeded || job.Work == causes.Subscription || job.Probe == causes.CallsOneWay {
			return nil
		}

		return fmt.Errorf("%v has not run", job.Job)
	}

	l.count("caused work: " + string(job.Work))
	if l.mayBeLost(job.start) {
		return nil
	}

	return job.CheckWrite(ctx, l.main.client)
}
