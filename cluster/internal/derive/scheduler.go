package derive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements the goroutine that runs a device's processes (serve). It creates the jobs for each held key of a family,
// picks the next job (next), runs it with a runEngine (run_engine.go), and handles the result (finishRun). While the node is synced, runs
// are dry runs and overlays expire. While it is not, runs write to overlays, and the jobs whose views have changed are rerun in
// rate-limited batches, the rounds of dataflow.Round. job.go queues jobs after changes.
//
// A job is the instance of a process for one key. The node (the device) is synced while it is online and has no pending changes. An
// overlay is an in-memory layer over a variable, which is never pushed to the silos. A dry run discards its writes. A shared value
// is computed from views once, for all jobs of a process. The depth of a run is the length of the chain of runs that has triggered
// it.

const (
	// overlayGracePeriod is how long an overlay outlives the changes that it was computed from. The silos' result arrives
	// meanwhile.
	overlayGracePeriod = 2 * time.Second
	// roundsDelay is how long a node must be unsynced before rounds begin. Online, each write makes it unsynced for a moment.
	roundsDelay = time.Second
	// runTimeout is the timeout of a run's context.
	runTimeout = time.Minute
	// The bounds of the exponential backoff after failures.
	initialBackoff, maxBackoff = 10 * time.Millisecond, 30 * time.Second
)

// scheduler runs the processes of a device, one run at a time.
type scheduler struct {
	host      *Host
	node      Node
	processes []*process
	byFamily  map[string][]*process // the processes that run for each key of a family
	work      sync.WaitGroup
	woken     chan struct{} // capacity 1: a single pending signal is enough
	writing   sync.Mutex    // held during Node.Overlay

	keys map[wire.ID]*wire.Tail // the keys that have jobs; used only by the serve goroutine

	mu              sync.Mutex
	synced          bool                 // Node.Settled, as the serve goroutine last saw it
	syncedChangedAt time.Time            // when setSynced was last called
	staleScheduled  bool                 // the stale jobs have been added to a round since syncedChangedAt
	syncedNotified  bool                 // SettledChanged was called
	keysToCheck     map[wire.ID]struct{} // keys that may have become held or been released
	queue           []*job
	runIfUnsynced   map[*job]struct{} // jobs that run only if the node is not synced, because only their own output has changed
	backingOff      map[*job]struct{} // jobs that run when their backoff has elapsed
	running         *runEngine
	readers         map[dependency]map[*job]struct{}
	overlays        map[wire.ID]*overlay
}

// overlay tracks the in-memory layer over one variable that runs have written.
type overlay struct {
	writers   map[*job]struct{}
	expiresAt time.Time // zero before the node has become synced
}

func newScheduler(h *Host) *scheduler {
	s := &scheduler{
		host: h, node: h.config.Node, byFamily: map[string][]*process{}, woken: make(chan struct{}, 1), keys: map[wire.ID]*wire.Tail{},
		keysToCheck: map[wire.ID]struct{}{}, runIfUnsynced: map[*job]struct{}{}, backingOff: map[*job]struct{}{},
		readers: map[dependency]map[*job]struct{}{}, overlays: map[wire.ID]*overlay{},
	}

	for _, name := range slices.Sorted(maps.Keys(h.config.Kinds)) {
		kind := h.config.Kinds[name].Process()
		// Processes with effects outside of variables (Acts), and those whose run never ends (Stays), run only on silos.
		if kind == nil || kind.Acts || kind.Stays {
			continue
		}

		p := &process{name: name, kind: kind, jobs: map[string]*job{}, dirty: map[*job]struct{}{}, shared: map[string]*sharedValue{}}
		s.processes = append(s.processes, p)
		if kind.Of != "" {
			s.byFamily[kind.Of] = append(s.byFamily[kind.Of], p)
		}
	}

	return s
}

func (s *scheduler) start() {
	if len(s.processes) > 0 {
		s.processes[0].kind.StartScheduler(s)
	}
}

// RunProcesses implements wire.ProcessScheduler. A direct call would link the scheduler into programs without processes.
func (s *scheduler) RunProcesses() {
	s.syncedChangedAt = time.Now()
	for _, p := range s.processes {
		if p.kind.Of == "" {
			s.addJob(p, "")
		}
	}

	s.work.Go(s.serve)
}

func (s *scheduler) wake() {
	select {
	case s.woken <- struct{}{}:
	default:
	}
}

func (s *scheduler) syncedChanged() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.syncedNotified = true
	s.wake()
}

func (s *scheduler) serve() {
	for family := range s.byFamily {
		for _, key := range s.node.Held(family) {
			s.syncJobs(wire.NewID(family, key))
		}
	}

	for s.host.lifetime.Err() == nil {
		s.mu.Lock()
		keysToCheck := s.keysToCheck
		s.keysToCheck = map[wire.ID]struct{}{}
		s.mu.Unlock()

		for id := range keysToCheck {
			s.syncJobs(id)
		}

		t, expired, wakeAt := s.next()
		for _, id := range expired {
			s.node.DropOverlay(id)
		}

		if t != nil {
			s.run(t)
			continue
		}

		var timer <-chan time.Time
		if !wakeAt.IsZero() {
			timer = time.After(time.Until(wakeAt))
		}

		select {
		case <-s.host.lifetime.Done():
		case <-s.woken:
		case <-timer:
		}
	}
}

// syncJobs creates the jobs for a key if it is held, and removes them otherwise.
func (s *scheduler) syncJobs(id wire.ID) {
	tail, known := s.keys[id]
	if !known {
		tail = &wire.Tail{}
	}

	_, held := s.node.Pull(id, tail)
	tail.Novelties = nil
	tail.Reset = false
	s.keys[id] = tail

	if !held {
		delete(s.keys, id)
	}

	var orphans []wire.ID
	s.mu.Lock()
	for _, p := range s.byFamily[id.Kind()] {
		j := p.jobs[id.Key()]
		switch {
		case held && j == nil:
			s.addJob(p, id.Key())
		case !held && j != nil:
			orphans = append(orphans, s.remove(j)...)
		}
	}
	s.mu.Unlock()

	for _, id := range orphans {
		s.node.DropOverlay(id)
	}
}

func (s *scheduler) addJob(p *process, key string) {
	j := &job{p: p, key: key, reads: map[dependency]bool{}, output: map[wire.ID]map[string]bool{}}
	p.jobs[key] = j
	s.enqueue(j, 0)
}

// remove ends a job, and returns the overlays to drop. Other jobs that have written to those overlays run again.
func (s *scheduler) remove(j *job) (drop []wire.ID) {
	for id := range j.output {
		for writer := range s.overlays[id].writers {
			writer.addTo(s.runIfUnsynced, 0)
		}
		s.forgetOverlay(id)
		drop = append(drop, id)
	}

	s.forgetReads(j)
	delete(j.p.jobs, j.key)
	delete(j.p.dirty, j)
	delete(s.runIfUnsynced, j)
	delete(s.backingOff, j)

	return drop
}

func (s *scheduler) forgetOverlay(id wire.ID) {
	for j := range s.overlays[id].writers {
		delete(j.output, id)
		delete(j.writeHashes, id)
		j.stale = true
	}

	delete(s.overlays, id)
}

func (s *scheduler) enqueue(j *job, depth int) {
	j.noteTrigger(depth)
	if !j.queued {
		j.queued = true
		s.queue = append(s.queue, j)
		s.wake()
	}
}

// next returns the next run, and the overlays to drop before it. If there is no run, wakeAt is when to call next again, or zero
// if no timer is needed.
func (s *scheduler) next() (t *runEngine, expired []wire.ID, wakeAt time.Time) {
	s.mu.Lock()
	notified := s.syncedNotified
	s.syncedNotified = false
	s.mu.Unlock()

	synced := s.node.Settled()
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.keysToCheck) > 0 { // a run for a key that was released would make the node hold it again
		s.syncedNotified = s.syncedNotified || notified
		s.wake()
		return nil, nil, wakeAt
	}

	// due reports whether a time has come. If not, it ensures that wakeAt is no later than that time.
	due := func(at time.Time) bool {
		if at.After(now) && (wakeAt.IsZero() || at.Before(wakeAt)) {
			wakeAt = at
		}
		return !at.After(now)
	}

	// If notified is set, the node may have become unsynced and synced again since the last check.
	if synced != s.synced || synced && notified {
		s.setSynced(synced, now)
	}

	if synced {
		expired = s.expire(now, due)
	} else if due(s.syncedChangedAt.Add(roundsDelay)) {
		s.startRounds(now, due)
	}

	for j := range s.runIfUnsynced {
		j.stale = true
		if !synced {
			s.enqueue(j, j.depth)
		}
	}

	clear(s.runIfUnsynced)
	for j := range s.backingOff {
		if due(j.retryAt) {
			delete(s.backingOff, j)
			s.enqueue(j, j.depth)
		}
	}

	for t == nil && len(s.queue) > 0 {
		j := s.queue[0]
		s.queue[0], s.queue, j.queued = nil, s.queue[1:], false

		// The job was removed while it was queued.
		if j.p.jobs[j.key] != j {
			continue
		}

		if j.missingInput && !due(j.retryAt) {
			s.backingOff[j] = struct{}{}
			continue
		}

		t = s.begin(j, synced)
	}

	return t, expired, wakeAt
}

// setSynced handles a change of Node.Settled.
func (s *scheduler) setSynced(synced bool, now time.Time) {
	wasLongUnsynced := !s.synced && now.Sub(s.syncedChangedAt) >= roundsDelay
	s.synced = synced
	s.syncedChangedAt = now
	s.staleScheduled = false

	for _, p := range s.processes {
		if !synced && now.Sub(p.sharedDroppedAt) >= p.kind.Round {
			p.dropStaleShared(now) // dry runs have used old values
		}

		for _, j := range p.jobs {
			if synced && j.missingInput {
				s.enqueue(j, 0)
			}
		}
	}

	// After the node was unsynced for a long time, each overlay gets its full grace period again. The brief unsynced periods
	// that online writes cause do not extend it.
	if wasLongUnsynced {
		for _, o := range s.overlays {
			o.expiresAt = time.Time{}
		}
	}
}

// expire returns the overlays whose grace period is over. It is called only while the node is synced.
func (s *scheduler) expire(now time.Time, due func(time.Time) bool) (expired []wire.ID) {
	for id, o := range s.overlays {
		if o.expiresAt.IsZero() {
			o.expiresAt = now.Add(overlayGracePeriod)
		}

		if due(o.expiresAt) {
			s.forgetOverlay(id)
			expired = append(expired, id)
		}
	}

	return expired
}

// startRounds queues the jobs whose views have changed, for each process whose next round is due. It is called only while the
// node is not synced.
func (s *scheduler) startRounds(now time.Time, due func(time.Time) bool) {
	for _, p := range s.processes {
		if !s.staleScheduled { // the silos' result for the last dry run may never have arrived
			for _, j := range p.jobs {
				if j.stale && !j.missingInput {
					j.addTo(p.dirty, 0)
				}
			}
		}

		if len(p.dirty) == 0 || !due(p.lastRound.Add(p.kind.Round)) {
			continue
		}

		p.dropStaleShared(now)
		for j := range p.dirty {
			j.inRound = true
			s.enqueue(j, j.depth)
		}

		p.lastRound = now
		clear(p.dirty)
	}

	s.staleScheduled = true
}

// begin returns the engine of the next run of j.
func (s *scheduler) begin(j *job, dry bool) *runEngine {
	t := &runEngine{s: s, job: j, dry: dry, depth: j.depth, writeHashes: map[wire.ID]uint64{}, changedVariables: map[wire.ID][]string{}}
	t.refusingEngine = refusingEngine{s.host.config.Kinds, "process " + j.p.name, "a process reads variables and views, and writes variables"}
	delete(s.backingOff, j)
	delete(j.p.dirty, j) // if the run uses an outdated shared value, runEngine.Shared marks the job dirty again
	s.forgetReads(j)

	if j.p.kind.Of != "" {
		s.depend(j, dependency{wire.NewID(j.p.kind.Of, j.key), onVariable}, true)
	}

	j.stale = dry
	if !dry {
		for id := range j.output {
			s.overlays[id].expiresAt = time.Time{}
		}
	}

	s.running = t
	return t
}

func (s *scheduler) run(t *runEngine) {
	j := t.job
	ctx, cancel := context.WithTimeout(s.host.lifetime, runTimeout)
	err := catchPanic(func() error { return j.p.kind.Run(ctx, t, j.key) })
	cancel()
	err = s.finishRun(t, err)
	if err != nil && s.host.lifetime.Err() == nil {
		s.host.config.Failed(j.p.name, j.key, err)
	}
}

// finishRun handles the result of a run, and returns the error to report.
func (s *scheduler) finishRun(t *runEngine, err error) error {
	s.writing.Lock() // a goroutine of the run may still write
	defer s.writing.Unlock()

	s.mu.Lock()
	defer s.mu.Unlock()

	j := t.job
	now := time.Now()
	s.running = nil

	if j.inRound {
		j.inRound = false
		j.p.lastRound = now
	}

	denied := errors.Is(err, wire.ErrDenied)
	j.missingInput = denied || errors.Is(err, s.host.config.NotHeld) || errors.Is(err, session.ErrOffline)

	// A run that was missing a variable may run again as soon as the variable arrives. A run that was denied must back off first.
	if err == nil || j.missingInput && !denied {
		j.failures = 0
		j.retryAt = time.Time{}
	} else {
		j.retryAt = now.Add(backoff.Doubled(initialBackoff, j.failures, maxBackoff))
		j.failures++
	}

	if j.missingInput {
		err = nil
		if _, dirty := j.p.dirty[j]; dirty { // the view may have arrived during the run
			s.enqueue(j, j.depth)
		}
	} else if err != nil {
		s.backingOff[j] = struct{}{}
	}

	if !s.propagateWrites(t) && err == nil {
		err = fmt.Errorf("process %s: %w", j.p.name, ErrRestless)
	}

	return err
}

// propagateWrites schedules the runs that the writes of a finished run require. It returns false if the chain of runs has reached
// maxDepth.
//
// Adding an element again, or setting a register to its current value, also counts as a change, so processes could trigger each
// other forever. To prevent that, a write triggers no run if this run was itself triggered by a process, and has made the same
// operations on the variable as the job's previous run.
func (s *scheduler) propagateWrites(t *runEngine) (ok bool) {
	ok = true
	for id, views := range t.changedVariables {
		switch lastHash, wroteBefore := t.job.writeHashes[id]; {
		case t.depth > 0 && wroteBefore && lastHash == t.writeHashes[id]: // the same write again
		case t.depth >= maxDepth:
			ok = false
		default:
			s.triggerReaders(id, views, t.depth+1)
		}
	}

	t.job.writeHashes = t.writeHashes
	return ok
}
