package engine

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

const (
	// stopTimeout is the time that a silo usually gets after SIGTERM.
	stopTimeout = 15 * time.Second
	// maxMachines bounds the joins.
	maxMachines = 8
)

// faultKinds has a function for each name in plan.EngineFaults. It returns when the membership has taken note of the fault.
var faultKinds = map[string]func(*world){
	"join": (*world).join,
	"drain": func(w *world) {
		w.stop(order{drain: model.UpTo(model.Pick(time.Second, time.Hour, time.Hour)), timeout: stopTimeout, forGood: true})
	},
	"terminate": func(w *world) { w.stop(order{timeout: stopTimeout, forGood: true}) },
	"stop":      func(w *world) { w.stop(order{timeout: stopTimeout}) },
	"hurry":     func(w *world) { w.stop(order{timeout: model.UpTo(time.Second), forGood: true}) },
	"crash":     func(w *world) { w.crash(false) },
	"lose-disk": func(w *world) { w.crash(true) },
	"partition": (*world).partition,
	"replace":   (*world).replace,
}

// causeFaults starts the faults of the plan at random times, without waiting for earlier ones.
func (w *world) causeFaults() {
	time.Sleep(500 * time.Millisecond)

	chosen := w.plan.Chosen(plan.EngineFaults)
	if len(chosen) == 0 {
		return
	}

	for range w.plan.Value("events") {
		kind := model.Pick(chosen...)
		w.Count("fault " + kind)
		w.changes.Go(func() { faultKinds[kind](w) })

		time.Sleep(model.UpTo(w.millis("gap-ms")))
		if serving := w.serving(); len(serving) > 0 && model.OneIn(2) {
			model.Pick(serving...).drawLags()
		}
	}
}

// join starts a silo with a new store.
func (w *world) join() {
	if len(w.allMachines()) >= maxMachines {
		return
	}

	go w.addMachine().supervise()
	time.Sleep(model.UpTo(w.millis("view-lag-ms")))
}

// stop has a process leave. The last one that stays leaves seldom, and never for good.
func (w *world) stop(o order) {
	staying := w.staying()
	if len(staying) == 0 || len(staying) == 1 && (o.forGood || !model.OneIn(4)) {
		return
	}

	p := model.Pick(staying...)
	if p.leaving.Swap(true) {
		return
	}

	w.Note("* %v is told to leave: %+v", p.Run, o)
	p.orders <- o
	<-p.done
}

// crash ends a process, which may be starting or leaving. With forGood its disk is lost, once in a simulation, if another
// machine stays.
func (w *world) crash(forGood bool) {
	m := model.Pick(w.allMachines()...)
	p := m.process.Load()
	if p == nil || !p.runs() {
		return
	}

	othersStay := slices.ContainsFunc(w.staying(), func(other *process) bool { return other != p })
	w.mu.Lock()
	if forGood && othersStay && w.lost == nil && p.joined.Load() {
		w.lost = m
	}
	w.mu.Unlock()

	w.Note("* %v crashes; its disk is lost: %v", p.Run, w.isLost(m))
	p.crash()
	<-p.done
}

// replace crashes a silo that stays down until the faults end. Another one joins when the membership has replaced it.
func (w *world) replace() {
	staying := w.staying()
	if len(staying) < 2 {
		return
	}

	p := model.Pick(staying...)
	p.machine.staysDown.Store(true)
	w.Note("* %v crashes, and stays down", p.Run)
	p.crash()
	<-p.done

	w.membership.setVoter(p.ID, false)
	time.Sleep(model.UpTo(time.Second))
	w.join()
	time.Sleep(model.UpTo(2 * time.Second))
}

// partition cuts one machine or two off from the others and from the logs. If it lasts, the membership ends their processes.
func (w *world) partition() {
	if w.partitioned.Swap(true) {
		return
	}
	defer w.partitioned.Store(false)

	all := w.allMachines()
	side := []*machine{model.Pick(all...), model.Pick(all...)}[:model.Pick(1, 2)]
	w.disturbed.Store(true)
	w.cut(side, true)
	defer w.cut(side, false)

	duration := model.UpTo(model.Pick(500*time.Millisecond, 3*time.Second))
	silence := detectionTime()
	time.Sleep(min(duration, silence))
	if duration < silence {
		return
	}

	for _, m := range side {
		if p := m.process.Load(); p != nil && p.joined.Load() {
			p.leaseLost.Store(true)
			w.membership.advance(p.Run, view.Dead)
		}
		if model.OneIn(2) { // A voter stays a replica while it is down.
			w.membership.setVoter(m.id, false)
		}
	}
	time.Sleep(duration - silence)
}

// cut begins or ends a partition.
func (w *world) cut(side []*machine, cutOff bool) {
	w.partitions.Add(1)
	for _, m := range side {
		w.Note("* %s is cut off: %v", m.id, cutOff)
		m.cutOff.Store(cutOff)
		m.noteConnection()
	}

	w.healed.Raise()
}
