package linked

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// machine is a store, with a supervisor that starts its silo again and again.
type machine struct {
	c               *Cluster
	id              view.SiloID
	isInitialMember bool // it is in the first view

	disk      atomic.Pointer[vfs.MemFS]
	process   atomic.Pointer[Process] // the latest, which may have ended; nil before the first
	pending   atomic.Pointer[Backup]  // is yet to be loaded
	lost      atomic.Bool
	removedIn atomic.Uint64 // the view from which silos know that the store is removed, or 0
}

// addMachine makes a machine with an empty disk. It starts no process.
func (c *Cluster) addMachine() *machine {
	c.mu.Lock()
	defer c.mu.Unlock()

	m := &machine{c: c, id: view.SiloID(fmt.Sprintf("%s.%d", c.ID, len(c.machines)))}
	m.disk.Store(vfs.NewCrashableMem())
	c.machines = append(c.machines, m)

	return m
}

func (c *Cluster) machine(id view.SiloID) *machine {
	all := c.allMachines()

	return all[slices.IndexFunc(all, func(m *machine) bool { return m.id == id })]
}

// member returns an incarnation as it asks to join.
func (m *machine) member(incarnation uint64) view.Member {
	return view.Member{Run: view.Run{ID: m.id, Incarnation: incarnation}, State: view.Joining, Addr: string(m.id), Versions: m.c.n.versions}
}

// supervise runs the processes of the machine, until its disk is lost or its cluster is killed.
func (m *machine) supervise() {
	c := m.c
	endFault := func() {}
	if !m.isInitialMember {
		endFault = c.beginFault()
	}

	for incarnation := uint64(1); c.Alive(); incarnation++ {
		p := m.open(incarnation)
		if p.join() {
			endFault()
			p.serve()
		}

		endLast := endFault
		endFault = c.beginFault()
		endLast()

		c.depose(p)
		p.close()
		if !backoff.Sleep(c.life, 200*time.Millisecond+model.UpTo(time.Second)) {
			return
		}

		c.advance(p.Run, view.Dead)
		if m.lost.Load() {
			m.replace()
			endFault()
			return
		}

		if model.OneIn(2) {
			c.takeVote(m.id, false)
		}
		c.n.Hold(model.UpTo(model.Pick(10*time.Millisecond, time.Second, 5*time.Second)))
	}
}

// replace removes a lost store, as siloctl remove does, and often starts an empty one.
func (m *machine) replace() {
	c := m.c
	c.n.Hold(model.UpTo(time.Second))
	c.n.Note("* %s is removed", m.id)
	m.removedIn.Store(c.takeVote(m.id, true))

	backoff.Sleep(c.life, model.UpTo(300*time.Millisecond))
	c.Order(commit.Left{Silo: string(m.id)})

	if c.Alive() && !model.OneIn(3) {
		go c.addMachine().supervise()
	}
}

// Order has a command applied, as an administrator does who repeats it until that succeeds or the cluster is killed.
func (c *Cluster) Order(command commit.Command) {
	for c.Alive() {
		if serving := c.Serving(); len(serving) > 0 {
			p := model.Pick(serving...)

			_, err := p.Propose(p.life, command)
			if err == nil {
				return
			}
		}

		time.Sleep(100 * time.Millisecond)
	}
}

// Crash ends the process at once, as a power cut does. Its machine starts another later.
func (p *Process) Crash() {
	if !p.Runs() {
		return
	}

	p.n.Note("* %v crashes", p.Run)
	p.end()

	m := p.machine
	random := rand.New(rand.NewPCG(rand.Uint64(), 0))
	m.disk.Store(m.disk.Load().CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: model.Pick(0, 0, 100), RNG: random}))
}

// LoseDisk crashes the process for good, if each variable with two replicas survives that. It reports whether it has.
func (p *Process) LoseDisk() bool {
	c := p.Cluster
	if c.down() > 0 || !p.Runs() || !c.canSpare(p.machine) {
		return false
	}

	c.mu.Lock()
	wasDamaged := c.damaged
	c.damaged = true
	c.mu.Unlock()
	if wasDamaged {
		return false
	}

	p.n.Note("* %v loses its disk", p.Run)
	p.machine.lost.Store(true)
	p.end()

	return true
}

// canSpare reports whether each variable with two replicas is on another machine too.
func (c *Cluster) canSpare(m *machine) bool {
	isOtherInitialMember := func(other *machine) bool { return other != m && other.isInitialMember }

	return !c.Damaged() && slices.ContainsFunc(c.allMachines(), isOtherInitialMember)
}
