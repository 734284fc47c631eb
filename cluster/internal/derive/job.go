package derive

import (
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file records what each job has read, and turns a change of a variable or a view into runs of the jobs that depend on
// it. A changed variable queues its readers. A changed view marks them dirty, and they run in the next round. The Host's
// callbacks come here on any goroutine, and scheduler.mu guards all of it. scheduler.go makes the runs.

// ErrRestless is what Config.Failed is told when the writes of processes keep starting more runs. The process then waits for a
// change that no process has made.
var ErrRestless = errors.New("its writes keep starting more runs. Make each process write the same when it runs again")

// maxDepth is how many runs may follow from one change, each started by the writes of the one before.
const maxDepth = 100

// process is one process on this device.
type process struct {
	name string
	kind *wire.ProcessKind
	jobs map[string]*job

	dirty     map[*job]struct{} // wait for a round
	lastRound time.Time         // when the last run of a round has ended
	shared    map[string]*shared
	renewed   time.Time // when shared values were last dropped
}

// job is one key of a process. scheduler.mu guards it.
type job struct {
	p   *process
	key string

	queued  bool
	inRound bool
	depth   int  // of the next run: how many runs have led to it; 0 if something else has
	stale   bool // the overlays may lack what a run would write now

	lacking  bool      // its last run has failed because something was not held or was denied
	failures int       // in a row
	resting  time.Time // no run begins before

	reads  map[dependency]bool         // true: it matters also while the node is settled
	wrote  map[wire.ID]uint64          // a hash of the operations of the last run
	output map[wire.ID]map[string]bool // its additions to the silos' record: true for written, false for doubtful
}

// dependency is something that a run has read: a variable, or by its kind alone a view or the keys of a family.
type dependency struct {
	id   wire.ID
	what uint8
}

const (
	onVariable = iota
	onKeys
	onView
)

func viewDependency(node string) dependency { return dependency{wire.NewID(node, ""), onView} }

// shared is a value that the runs of a process share.
type shared struct {
	done    chan struct{} // closed when value and err are there
	value   any
	err     error
	views   map[string]struct{}
	changed bool // one of the views has changed since it was read
}

// add puts a job into a set of those that will run.
func (j *job) add(to map[*job]struct{}, depth int) {
	j.caused(depth)
	to[j] = struct{}{}
}

// caused notes a reason for the next run, with its depth. The first reason sets the depth. Among several, 0 wins, because
// then the run is no mere echo of other runs. Otherwise the greatest wins.
func (j *job) caused(depth int) {
	if _, dirty := j.p.dirty[j]; !j.queued && !dirty || depth == 0 {
		j.depth = depth
	} else if j.depth > 0 {
		j.depth = max(j.depth, depth)
	}
}

// renew drops the shared values that are out of date.
func (p *process) renew(now time.Time) {
	for name, v := range p.shared {
		if v.changed {
			delete(p.shared, name)
			p.renewed = now
		}
	}
}

// depend notes that j reads something. always is as in job.reads.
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

// variableChanged takes a change of a variable, which may change these views, too. The change that the present run is just
// making is held back until the run ends: see echo.
func (s *scheduler) variableChanged(id wire.ID, views []string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	t := s.running
	// t.writes is the variable that the present run is writing, and t.heard says that the node has reported that write.
	if t == nil || t.writes != id {
		s.changed(id, views, 0)
	} else if t.heard {
		// Only one of the changes is the run's own, and nobody knows which.
		s.changed(id, views, t.depth+1)
	} else {
		t.heard = true
		t.echoes[id] = views
		s.outdate(views)
	}
}

// changed starts the runs that a change of a variable calls for.
func (s *scheduler) changed(id wire.ID, views []string, depth int) {
	if _, ours := s.of[id.Kind()]; ours {
		s.unsure[id] = struct{}{}
		s.wake()
	}

	for _, d := range []dependency{{id, onVariable}, {wire.NewID(id.Kind(), ""), onKeys}} {
		for j := range s.readers[d] {
			// The job runs again even while the node is settled if the variable is a real input, if the job may have waited
			// for it, or if the job is running and may have read the old state.
			if j.reads[d] || j.lacking || s.running != nil && s.running.job == j {
				s.enqueue(j, depth)
			} else {
				j.add(s.optional, depth)
				s.wake()
			}
		}
	}

	for _, node := range views {
		s.viewChangedAt(node, depth)
	}
}

func (s *scheduler) viewChanged(node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.viewChangedAt(node, 0)
}

// viewChangedAt leaves the readers of a view for the next round. A lacking job is queued at once, because it may have waited
// for this view.
func (s *scheduler) viewChangedAt(node string, depth int) {
	s.outdate([]string{node})
	for j := range s.readers[viewDependency(node)] {
		if j.lacking {
			s.enqueue(j, depth)
			continue
		}

		if len(j.p.dirty) == 0 {
			s.wake()
		}

		j.add(j.p.dirty, depth)
	}
}

// outdate marks the shared values that were made of these views.
func (s *scheduler) outdate(views []string) {
	for _, node := range views {
		for _, p := range s.processes {
			for _, v := range p.shared {
				if _, read := v.views[node]; read {
					v.changed = true
				}
			}
		}
	}
}
