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

// This file has the goroutine that runs a device's processes (serve). It gives each held key of a family its jobs, picks the
// next job (next), runs it with a turn (turn.go), and takes the result (ended). While the node is settled, runs are dry and
// overlays expire. While it is not, runs write to overlays, and rounds rerun the jobs whose views have changed. job.go
// queues jobs after changes.

const (
	// grace is for how long an overlay outlives the changes that it was computed from. The silos' result arrives meanwhile.
	grace = 2 * time.Second
	// roundsAfter is for how long a node must be unsettled before rounds begin. Online, each write unsettles it for a moment.
	roundsAfter = time.Second
	// runTime bounds the context of a run.
	runTime = time.Minute
	// The pauses after failures.
	firstPause, longestPause = 10 * time.Millisecond, 30 * time.Second
)

// scheduler runs the processes of a device, one run at a time.
type scheduler struct {
	host      *Host
	node      Node
	processes []*process
	of        map[string][]*process // by family
	work      sync.WaitGroup
	woken     chan struct{} // one: that there is something to do is enough
	writing   sync.Mutex    // held during Node.Overlay

	keys map[wire.ID]*wire.Tail // that have jobs; only the goroutine uses them

	mu       sync.Mutex
	settled  bool                 // as the goroutine has last seen it
	since    time.Time            // when that began
	caughtUp bool                 // stale jobs have been put into a round since
	flipped  bool                 // SettledChanged was called
	unsure   map[wire.ID]struct{} // keys that may have come or gone
	queue    []*job
	optional map[*job]struct{} // run only if the node is not settled: what has changed is their own output
	paused   map[*job]struct{} // run when their rest is over
	running  *turn
	readers  map[dependency]map[*job]struct{}
	overlays map[wire.ID]*overlay
}

// overlay is a variable that runs have written.
type overlay struct {
	writers map[*job]struct{}
	until   time.Time // zero before the node has settled
}

func newScheduler(h *Host) *scheduler {
	s := &scheduler{
		host: h, node: h.config.Node, of: map[string][]*process{}, woken: make(chan struct{}, 1), keys: map[wire.ID]*wire.Tail{},
		unsure: map[wire.ID]struct{}{}, optional: map[*job]struct{}{}, paused: map[*job]struct{}{},
		readers: map[dependency]map[*job]struct{}{}, overlays: map[wire.ID]*overlay{},
	}

	for _, name := range slices.Sorted(maps.Keys(h.config.Kinds)) {
		kind := h.config.Kinds[name].Process()
		// Processes with effects outside of variables (Acts), and those whose run never ends (Stays), run only on silos.
		if kind == nil || kind.Acts || kind.Stays {
			continue
		}

		p := &process{name: name, kind: kind, jobs: map[string]*job{}, dirty: map[*job]struct{}{}, shared: map[string]*shared{}}
		s.processes = append(s.processes, p)
		if kind.Of != "" {
			s.of[kind.Of] = append(s.of[kind.Of], p)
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
	s.since = time.Now()
	for _, p := range s.processes {
		if p.kind.Of == "" {
			s.runFor(p, "")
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

func (s *scheduler) settledChanged() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flipped = true
	s.wake()
}

func (s *scheduler) serve() {
	for family := range s.of {
		for _, key := range s.node.Held(family) {
			s.lookAt(wire.NewID(family, key))
		}
	}

	for s.host.life.Err() == nil {
		s.mu.Lock()
		unsure := s.unsure
		s.unsure = map[wire.ID]struct{}{}
		s.mu.Unlock()

		for id := range unsure {
			s.lookAt(id)
		}

		t, expired, alarm := s.next()
		for _, id := range expired {
			s.node.DropOverlay(id)
		}

		if t != nil {
			s.run(t)
			continue
		}

		var rings <-chan time.Time
		if !alarm.IsZero() {
			rings = time.After(time.Until(alarm))
		}

		select {
		case <-s.host.life.Done():
		case <-s.woken:
		case <-rings:
		}
	}
}

// lookAt gives a key jobs if it is held, and takes them away if not.
func (s *scheduler) lookAt(id wire.ID) {
	at, known := s.keys[id]
	if !known {
		at = &wire.Tail{}
	}

	_, held := s.node.Pull(id, at)
	at.Novelties = nil
	at.Reset = false
	s.keys[id] = at

	if !held {
		delete(s.keys, id)
	}

	var orphans []wire.ID
	s.mu.Lock()
	for _, p := range s.of[id.Kind()] {
		j := p.jobs[id.Key()]
		switch {
		case held && j == nil:
			s.runFor(p, id.Key())
		case !held && j != nil:
			orphans = append(orphans, s.remove(j)...)
		}
	}
	s.mu.Unlock()

	for _, id := range orphans {
		s.node.DropOverlay(id)
	}
}

func (s *scheduler) runFor(p *process, key string) {
	j := &job{p: p, key: key, reads: map[dependency]bool{}, output: map[wire.ID]map[string]bool{}}
	p.jobs[key] = j
	s.enqueue(j, 0)
}

// remove ends a job, and returns the overlays to drop. Other jobs that have written there run again.
func (s *scheduler) remove(j *job) (drop []wire.ID) {
	for id := range j.output {
		for writer := range s.overlays[id].writers {
			writer.add(s.optional, 0)
		}
		s.forgetOverlay(id)
		drop = append(drop, id)
	}

	s.forgetReads(j)
	delete(j.p.jobs, j.key)
	delete(j.p.dirty, j)
	delete(s.optional, j)
	delete(s.paused, j)

	return drop
}

func (s *scheduler) forgetOverlay(id wire.ID) {
	for j := range s.overlays[id].writers {
		delete(j.output, id)
		delete(j.wrote, id)
		j.stale = true
	}

	delete(s.overlays, id)
}

func (s *scheduler) enqueue(j *job, depth int) {
	j.caused(depth)
	if !j.queued {
		j.queued = true
		s.queue = append(s.queue, j)
		s.wake()
	}
}

// next returns the next run and the overlays to drop before it. If there is no run, alarm says when to ask again; zero: never.
func (s *scheduler) next() (t *turn, expired []wire.ID, alarm time.Time) {
	s.mu.Lock()
	flipped := s.flipped
	s.flipped = false
	s.mu.Unlock()

	settled := s.node.Settled()
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.unsure) > 0 { // a run for a key that was released would hold it again
		s.flipped = s.flipped || flipped
		s.wake()
		return nil, nil, alarm
	}

	// due says whether a time has come. If not, it sets the alarm to that time at the latest.
	due := func(at time.Time) bool {
		if at.After(now) && (alarm.IsZero() || at.Before(alarm)) {
			alarm = at
		}
		return !at.After(now)
	}

	// With flipped, the node may have been unsettled since the last look, and have settled again.
	if settled != s.settled || settled && flipped {
		s.settle(settled, now)
	}

	if settled {
		expired = s.expire(now, due)
	} else if due(s.since.Add(roundsAfter)) {
		s.startRounds(now, due)
	}

	for j := range s.optional {
		j.stale = true
		if !settled {
			s.enqueue(j, j.depth)
		}
	}

	clear(s.optional)
	for j := range s.paused {
		if due(j.resting) {
			delete(s.paused, j)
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

		if j.lacking && !due(j.resting) {
			s.paused[j] = struct{}{}
			continue
		}

		t = s.begin(j, settled)
	}

	return t, expired, alarm
}

// settle takes a change of Node.Settled.
func (s *scheduler) settle(settled bool, now time.Time) {
	wasAway := !s.settled && now.Sub(s.since) >= roundsAfter
	s.settled = settled
	s.since = now
	s.caughtUp = false

	for _, p := range s.processes {
		if !settled && now.Sub(p.renewed) >= p.kind.Round {
			p.renew(now) // dry runs have used old values
		}

		for _, j := range p.jobs {
			if settled && j.lacking {
				s.enqueue(j, 0)
			}
		}
	}

	// After a long time unsettled, each overlay gets its whole grace again. The short times of online writes do not prolong
	// it.
	if wasAway {
		for _, o := range s.overlays {
			o.until = time.Time{}
		}
	}
}

// expire returns the overlays whose grace is over. The node is settled.
func (s *scheduler) expire(now time.Time, due func(time.Time) bool) (expired []wire.ID) {
	for id, o := range s.overlays {
		if o.until.IsZero() {
			o.until = now.Add(grace)
		}

		if due(o.until) {
			s.forgetOverlay(id)
			expired = append(expired, id)
		}
	}

	return expired
}

// startRounds queues the jobs whose views have changed, of each process whose time has come. The node is not settled.
func (s *scheduler) startRounds(now time.Time, due func(time.Time) bool) {
	for _, p := range s.processes {
		if !s.caughtUp { // the silos' result for the last dry run may never have arrived
			for _, j := range p.jobs {
				if j.stale && !j.lacking {
					j.add(p.dirty, 0)
				}
			}
		}

		if len(p.dirty) == 0 || !due(p.lastRound.Add(p.kind.Round)) {
			continue
		}

		p.renew(now)
		for j := range p.dirty {
			j.inRound = true
			s.enqueue(j, j.depth)
		}

		p.lastRound = now
		clear(p.dirty)
	}

	s.caughtUp = true
}

// begin returns the turn of the next run of j.
func (s *scheduler) begin(j *job, dry bool) *turn {
	t := &turn{s: s, job: j, dry: dry, depth: j.depth, wrote: map[wire.ID]uint64{}, echoes: map[wire.ID][]string{}}
	t.refusing = refusing{s.host.config.Kinds, "process " + j.p.name, "a process reads variables and views, and writes variables"}
	delete(s.paused, j)
	delete(j.p.dirty, j) // a shared value that is out of date puts it back
	s.forgetReads(j)

	if j.p.kind.Of != "" {
		s.depend(j, dependency{wire.NewID(j.p.kind.Of, j.key), onVariable}, true)
	}

	j.stale = dry
	if !dry {
		for id := range j.output {
			s.overlays[id].until = time.Time{}
		}
	}

	s.running = t
	return t
}

func (s *scheduler) run(t *turn) {
	j := t.job
	ctx, cancel := context.WithTimeout(s.host.life, runTime)
	err := guarded(func() error { return j.p.kind.Run(ctx, t, j.key) })
	cancel()
	err = s.ended(t, err)
	if err != nil && s.host.life.Err() == nil {
		s.host.config.Failed(j.p.name, j.key, err)
	}
}

// ended takes what became of a run, and returns the error to report.
func (s *scheduler) ended(t *turn, err error) error {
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
	j.lacking = denied || errors.Is(err, s.host.config.NotHeld) || errors.Is(err, session.ErrOffline)

	// A run that has lacked a variable may run again as soon as that arrives. One that was denied must rest first.
	if err == nil || j.lacking && !denied {
		j.failures = 0
		j.resting = time.Time{}
	} else {
		j.resting = now.Add(backoff.Doubled(firstPause, j.failures, longestPause))
		j.failures++
	}

	if j.lacking {
		err = nil
		if _, dirty := j.p.dirty[j]; dirty { // the view may have arrived during the run
			s.enqueue(j, j.depth)
		}
	} else if err != nil {
		s.paused[j] = struct{}{}
	}

	if !s.echo(t) && err == nil {
		err = fmt.Errorf("process %s: %w", j.p.name, ErrRestless)
	}

	return err
}

// echo starts the runs that the writes of a finished run call for. It returns false if the chain of runs has reached
// maxDepth.
//
// Adding an element again, or setting a register to its value, is a change too, so processes could keep starting each other.
// To stop that, a write starts nobody if a process has caused this run, and the run has made the same operations on the
// variable as its last one.
func (s *scheduler) echo(t *turn) (ok bool) {
	ok = true
	for id, views := range t.echoes {
		switch last, again := t.job.wrote[id]; {
		case t.depth > 0 && again && last == t.wrote[id]: // the same write again
		case t.depth >= maxDepth:
			ok = false
		default:
			s.changed(id, views, t.depth+1)
		}
	}

	t.job.wrote = t.wrote
	return ok
}
