package derive

import (
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A job is the instance of a process for one key. This file records what each job has read, and turns a change of a variable or a
// view into runs of the jobs that depend on it. A changed variable queues its readers. A changed view marks its readers dirty,
// and they run in the next round, the rate-limited batch of reruns that dataflow.Round configures. The Host's callbacks call this
// code from any goroutine, and scheduler.mu guards all its state. scheduler.go executes the runs.
//
// The node (the device) is synced while it is online and has no pending changes. While it is not, a run writes to overlays:
// in-memory layers over variables, which are never pushed to the silos.

// ErrRestless is passed to Config.Failed when the writes of processes keep triggering more runs. The process then waits for a
// change that was not made by a process.
var ErrRestless = errors.New("its writes keep starting more runs. Make each process write the same when it runs again")

// maxDepth is how many runs may follow from one change, each triggered by the writes of the previous run.
const maxDepth = 100

// process is one process on this device.
type process struct {
	name string
	kind *wire.ProcessKind
	jobs map[string]*job

	dirty           map[*job]struct{} // the jobs that wait for a round
	lastRound       time.Time         // when the last run of a round ended
	shared          map[string]*sharedValue
	sharedDroppedAt time.Time // when shared values were last dropped
}

// job is one key of a process. scheduler.mu guards it.
type job struct {
	p   *process
	key string

	queued  bool
	inRound bool
	depth   int  // of the next run: the length of the chain of runs that triggered it; 0 if something else did
	stale   bool // the overlays may lack what a run would write now

	missingInput bool      // the last run failed because something was not held or was denied
	failures     int       // consecutive failures
	retryAt      time.Time // no run begins before this time

	reads       map[dependency]bool         // true if a change triggers a run even while the node is synced
	writeHashes map[wire.ID]uint64          // for each variable, a hash of the last run's operations
	output      map[wire.ID]map[string]bool // the job's additions to package record's family: true if written, false if uncertain (see runEngine.Outputs)
}

// dependency is something that a run has read: a variable, a view, or the keys of a family. For the last two, id has only a kind.
type dependency struct {
	id   wire.ID
	kind uint8
}

const (
	onVariable = iota
	onKeys
	onView
)

func viewDependency(viewName string) dependency { return dependency{wire.NewID(viewName, ""), onView} }

// sharedValue is a value that the runs of a process share.
type sharedValue struct {
	done    chan struct{} // closed when value and err are set
	value   any
	err     error
	views   map[string]struct{}
	changed bool // one of the views has changed since it was read
}

// addTo adds the job to a set of jobs that are waiting to run.
func (j *job) addTo(set map[*job]struct{}, depth int) {
	j.noteTrigger(depth)
	set[j] = struct{}{}
}

// noteTrigger records the depth of a trigger for the next run. The first trigger sets the depth. Among several triggers, depth 0
// wins, because the run is then not caused only by other runs. Otherwise the greatest depth wins.
func (j *job) noteTrigger(depth int) {
	if _, dirty := j.p.dirty[j]; !j.queued && !dirty || depth == 0 {
		j.depth = depth
	} else if j.depth > 0 {
		j.depth = max(j.depth, depth)
	}
}

// dropStaleShared drops the shared values that are out of date.
func (p *process) dropStaleShared(now time.Time) {
	for name, v := range p.shared {
		if v.changed {
			delete(p.shared, name)
			p.sharedDroppedAt = now
		}
	}
}

// depend records that j reads d. always has the same meaning as the values of job.reads.
func (s *scheduler) depend(j *job, d dependency, always bool) {
	j.reads[d] = j.reads[d] || always
	if s.readers[d] == nil {
		s.readers[d] = map[*job]struct{}{}
	}
	s.readers[d][j] = struct{}{}
}

func (s *scheduler) forgetReads(j *job) {
	for d := range j.reads {
		delete(s.readers[d], j)
		if len(s.readers[d]) == 0 {
			delete(s.readers, d)
		}
	}

	clear(j.reads)
}

func (s *scheduler) needs(id wire.ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	for j := range s.readers[dependency{id, onVariable}] {
		if j.p.kind.Of != id.Kind() || j.key != id.Key() {
			return true
		}
	}

	return false
}

// variableChanged handles a change of a variable, which may also change the given views. A change that the current run is making
// is deferred until the run ends: see propagateWrites.
func (s *scheduler) variableChanged(id wire.ID, views []string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	t := s.running
	// t.currentWrite is the variable that the current run is writing. t.writeReported is true if the node has already reported
	// that write.
	if t == nil || t.currentWrite != id {
		s.triggerReaders(id, views, 0)
	} else if t.writeReported {
		// Only one of the changes is the run's own, and there is no way to tell which.
		s.triggerReaders(id, views, t.depth+1)
	} else {
		t.writeReported = true
		t.changedVariables[id] = views
		s.invalidateShared(views)
	}
}

// triggerReaders schedules the runs that a change of a variable requires.
func (s *scheduler) triggerReaders(id wire.ID, views []string, depth int) {
	if _, hasProcesses := s.byFamily[id.Kind()]; hasProcesses {
		s.keysToCheck[id] = struct{}{}
		s.wake()
	}

	for _, d := range []dependency{{id, onVariable}, {wire.NewID(id.Kind(), ""), onKeys}} {
		for j := range s.readers[d] {
			// The job runs again even while the node is synced if the variable is an input, and does not only matter to the
			// job's writes, if the job may have waited for it, or if the job is running and may have read the old state.
			if j.reads[d] || j.missingInput || s.running != nil && s.running.job == j {
				s.enqueue(j, depth)
			} else {
				j.addTo(s.runIfUnsynced, depth)
				s.wake()
			}
		}
	}

	for _, viewName := range views {
		s.triggerViewReaders(viewName, depth)
	}
}

func (s *scheduler) viewChanged(viewName string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.triggerViewReaders(viewName, 0)
}

// triggerViewReaders schedules the readers of a view for the next round. A job with missing input is queued immediately, because
// it may have been waiting for this view.
func (s *scheduler) triggerViewReaders(viewName string, depth int) {
	s.invalidateShared([]string{viewName})
	for j := range s.readers[viewDependency(viewName)] {
		if j.missingInput {
			s.enqueue(j, depth)
			continue
		}

		if len(j.p.dirty) == 0 {
			s.wake()
		}

		j.addTo(j.p.dirty, depth)
	}
}

// invalidateShared marks the shared values that were computed from these views as out of date.
func (s *scheduler) invalidateShared(views []string) {
	for _, viewName := range views {
		for _, p := range s.processes {
			for _, v := range p.shared {
				if _, read := v.views[viewName]; read {
					v.changed = true
				}
			}
		}
	}
}
