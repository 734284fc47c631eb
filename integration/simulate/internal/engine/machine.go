package engine

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// machine is a store, with a supervisor that starts its silo again and again.
type machine struct {
	w     *world
	index int
	id    view.SiloID
	actor crdt.Actor

	disk    atomic.Pointer[vfs.MemFS]
	process atomic.Pointer[process] // the latest, which may have ended; nil before the first
	cutOff  atomic.Bool             // it is on the side of a partition that cannot reach the logs

	silentSince atomic.Pointer[time.Time] // nil while its process runs and reaches the logs

	handover  atomic.Pointer[handover] // the latest that was recorded
	removedIn atomic.Uint64            // the view from which silos know that the store is removed, or 0
	staysDown atomic.Bool              // after its process, until the machines must return
	gone      atomic.Bool              // the silo never starts again
}

// handover is the record of a successful handover.
type handover struct {
	run view.Run
	pos uint64 // in the ledger
}

// addMachine makes a machine with an empty disk. It starts no process.
func (w *world) addMachine() *machine {
	w.mu.Lock()
	defer w.mu.Unlock()

	index := len(w.machines)
	m := &machine{w: w, index: index, id: view.SiloID(fmt.Sprint("s", index)), actor: crdt.Actor(100 + index)}
	m.disk.Store(vfs.NewCrashableMem())
	w.machines = append(w.machines, m)

	return m
}

// member returns an incarnation as it asks to join.
func (m *machine) member(incarnation uint64) view.Member {
	member := view.Member{
		Run: view.Run{ID: m.id, Incarnation: incarnation}, State: view.Joining, Addr: string(m.id), Versions: []view.Pair{view.FormatVersion()},
	}
	if zones := m.w.plan.Value("zones"); zones > 0 {
		member.Versions = append(member.Versions, view.ZoneVersion(fmt.Sprint("zone-", m.index%zones), ""))
	}

	return member
}

// files returns the disk for a new process. Its syncs take time.
func (m *machine) files() vfs.FS {
	longest := m.w.micros("sync-us")
	if longest == 0 {
		return m.disk.Load()
	}

	return errorfs.Wrap(m.disk.Load(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData {
			time.Sleep(model.UpTo(longest))
		}
		return nil
	}))
}

// cutPower gives the machine a copy of its disk that lacks some unsynced writes. The old process keeps the original.
func (m *machine) cutPower() {
	random := rand.New(rand.NewPCG(rand.Uint64(), 0))
	m.disk.Store(m.disk.Load().CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: model.Pick(0, 0, 100), RNG: random}))
}

// noteConnection updates silentSince, after a process has started or ended, or a partition has.
func (m *machine) noteConnection() {
	if p := m.process.Load(); p != nil && p.runs() && !m.cutOff.Load() {
		m.silentSince.Store(nil)
	} else {
		m.silentSince.CompareAndSwap(nil, new(time.Now()))
	}
}

// silence returns for how long the leaders of the logs have not heard from the machine.
func (m *machine) silence() time.Duration {
	if since := m.silentSince.Load(); since != nil {
		return time.Since(*since)
	}

	return 0
}

// handedOverAt returns the position at which the ledger has recorded the handover of an incarnation, or 0.
func (m *machine) handedOverAt(run view.Run) uint64 {
	if h := m.handover.Load(); h != nil && h.run == run {
		return h.pos
	}

	return 0
}

// hasHandedOver reports whether the store's latest member has recorded a handover, so that nobody may rely on its disk.
func (m *machine) hasHandedOver() bool {
	member, known := m.w.membership.newest().Member(m.id)

	return known && m.handedOverAt(member.Run) > 0
}

// supervise runs the processes of the machine. One that was to leave for good returns only if its handover was not recorded.
func (m *machine) supervise() {
	for incarnation := uint64(1); ; incarnation++ {
		p := m.open(incarnation)
		o := p.run()
		p.close()

		if _, alive := m.w.membership.newest().Has(p.Run); alive {
			time.Sleep(detectionTime())
			m.w.membership.advance(p.Run, view.Dead)
		}

		m.gone.Store(m.w.isLost(m) || o.forGood && m.hasHandedOver())
		close(p.done)
		if m.gone.Load() {
			m.remove()
			return
		}

		if m.staysDown.Load() {
			<-m.w.healing.Done()
		}
		m.w.hold(model.UpTo(model.Pick(10*time.Millisecond, time.Second, 5*time.Second, time.Minute)))
	}
}

// detectionTime returns how long the membership takes to end a silo that is silent.
func detectionTime() time.Duration { return 200*time.Millisecond + model.UpTo(time.Second) }

// remove removes a store from the logs, as siloctl remove does. A store that has handed over may also stay a member.
func (m *machine) remove() {
	w := m.w
	lost := w.isLost(m)
	if !lost && model.OneIn(3) {
		return
	}

	w.hold(model.UpTo(time.Second))
	w.Note("* %s is removed", m.id)
	w.Count("a store is removed")
	m.removedIn.Store(w.membership.setVoter(m.id, false))

	if staying := w.staying(); !lost && len(staying) > 0 {
		w.mu.Lock()
		w.heirs[m.actor] = model.Pick(staying...).machine.actor
		w.mu.Unlock()
	}
	w.ledger.propose(commit.Left{Silo: string(m.id)})
}

// lostMachine returns the machine whose disk is lost, or nil.
func (w *world) lostMachine() *machine {
	w.mu.Lock()
	defer w.mu.Unlock()

	return w.lost
}

func (w *world) isLost(m *machine) bool { return w.lostMachine() == m }
