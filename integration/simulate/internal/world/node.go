package world

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/silo"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
)

// node is a machine with a disk, and a supervisor that restarts its silo.
type node struct {
	w      *world
	site   *site
	index  int
	addr   string
	orders chan order // closed for the final shutdown

	disk     atomic.Pointer[silo.Disk]
	serving  atomic.Pointer[process] // nil while the silo starts, stops or is down
	upgraded atomic.Bool             // the next process has the application's second build
	leaving  atomic.Bool             // the silo does not restart after a drain
	retired  atomic.Bool
	// departure is set while a scale-down waits for the process to end. It gets nil if the silo has stopped gracefully.
	departure atomic.Pointer[chan error]

	full        atomic.Int64 // while any fault fills the disk, writes fail with ENOSPC
	writeFailed atomic.Bool  // one did, in the present process
	fileCrashes atomic.Int64 // how often crash-at-file has struck
	damaged     bool         // a bit of the disk was flipped; only the supervisor uses it
	servedWith  *build       // the build of the last process that has served; only the supervisor uses it
	store       string       // the id of the silo's store, set before the order to lose or damage its disk
	joining     bool         // set with store: the silo did not serve, so it may never have become a member
}

// process is one run of a silo.
type process struct {
	place
	silo  *silo.Silo
	build *build       // nil unless the plan has region-builds
	login *login.Login // nil unless the plan has logins
	// connected ends with the process, and with it the connections of devices and regions.
	connected  context.Context
	disconnect context.CancelFunc

	warnedOfHandover atomic.Bool // see logWatcher
}

// ending is a way in which a process ends.
type ending string

const (
	gracefully   ending = "shuts down"
	byCrash      ending = "crashes"
	byDiskError  ending = "gets disk errors" // the process goes on for a moment
	withDiskLoss ending = "loses its disk"
	withDamage   ending = "crashes with a damaged disk"
)

// order tells a supervisor to end the process.
type order struct {
	how      ending
	timeout  time.Duration // of a graceful shutdown
	downtime time.Duration
}

const shutdownTimeout = 15 * time.Second

func newNode(s *site, index int) *node {
	n := &node{w: s.w, site: s, index: index, addr: s.addr(index), orders: make(chan order)}
	n.mount(silo.NewDisk())
	return n
}

// tell reports false if the process is ending or down already.
func (n *node) tell(o order) bool {
	select {
	case n.orders <- o:
		return true
	default:
		return false
	}
}

func (n *node) supervise() {
	for !n.retired.Load() {
		o, problem := n.runProcess()
		if n.retired.Load() || n.departs(problem) {
			return
		}

		switch o.how {
		case withDiskLoss:
			n.replaceDisk(o.downtime)
		case withDamage:
			n.damageDisk()
		default:
			n.w.hold(o.downtime)
		}
	}
}

// runProcess starts a silo, and ends it when it fails or an order arrives. That may be in the middle of its start. It
// returns how the process has ended, and why its disk is still needed.
func (n *node) runProcess() (order, error) {
	p := &process{place: place{name: n.addr}, build: n.site.build.Load()}
	p.connected, p.disconnect = context.WithCancel(context.Background())
	defer p.disconnect()
	starting, cancelStart := context.WithCancel(context.Background())
	defer cancelStart()
	n.writeFailed.Store(false)
	n.w.note("* %s starts", n.addr)
	config := n.config(p)
	started := make(chan error, 1)
	go func() {
		defer close(started)
		var err error
		p.silo, err = silo.Start(starting, config)
		started <- err
	}()

	o := n.awaitEnd(p, started)
	n.w.note("* %s %s", n.addr, o.how)
	if o.how != gracefully {
		n.w.failures.note()
	}
	n.serving.Store(nil)
	n.site.network.noteBreak(n.addr)
	err := n.w.within("the end of "+n.addr, o.timeout, func(ctx context.Context) error {
		n.strike(p, o.how)
		cancelStart()
		if err := <-started; p.silo == nil {
			return err
		}
		return p.silo.Stop(ctx)
	})
	n.w.note("* %s has ended: %v", n.addr, err)
	if errors.Is(err, silo.ErrNotHandedOver) {
		n.w.failures.note()
	}

	return o, p.reasonToReturn(o.how, err)
}

func (n *node) awaitEnd(p *process, started <-chan error) order {
	var failure <-chan error
	for {
		select {
		case o, open := <-n.orders:
			if !open {
				return order{how: gracefully, timeout: shutdownTimeout}
			}
			return o
		case err := <-failure:
			return n.afterFailure(p, err)
		case err := <-started:
			if err != nil {
				return n.afterFailure(p, err)
			}

			started, failure, p.Caller = nil, p.silo.Failed(), p.silo
			p.login = n.w.newLogin(p.silo)
			n.w.builds.Store(p.Caller, p.build)
			n.servedWith = p.build
			n.site.network.noteBreak(n.addr)
			n.serving.Store(p)
			n.w.note("* %s serves", n.addr)
		}
	}
}

// afterFailure does what the manual advises when a silo ends by itself, and fails the simulation if it had no reason to.
func (n *node) afterFailure(p *process, err error) order {
	n.w.note("* %s fails: %v", n.addr, err)
	o := order{how: gracefully, timeout: shutdownTimeout, downtime: time.Second + upTo(time.Second)}
	if !errors.Is(err, silo.ErrLeft) {
		n.w.failures.note()
	}

	ofVariables := errors.As(err, new(*variablehost.StoreError))
	switch {
	case errors.Is(err, silo.ErrLeft):
		if n.leaving.Load() {
			n.retired.Store(true)
		}
	case n.writeFailed.Load() && (ofVariables || errors.As(err, new(*consensus.DiskFailed))):
		n.w.count("a silo ends on a full disk")
	case n.refusesDeployment(p, err):
		n.w.count("a deployment is refused")
	// Damage to the last writes before a power cut shows only in comparison with the other silos.
	case n.damaged && (ofVariables || errors.As(err, new(*consensus.Damaged)) || errors.As(err, new(*consensus.MixedCopies))):
		n.w.count("a silo finds damage")
		return order{how: withDiskLoss}
	default:
		n.w.fail("silos", "%s has failed: %v", n.addr, err)
	}

	return o
}

// strike takes the network and the disk away from a process, unless it ends gracefully.
func (n *node) strike(p *process, how ending) {
	if how == gracefully {
		return
	}

	if how != byDiskError {
		p.dead.Store(true)
		p.disconnect()
		n.site.network.Kill(n.addr)
	}

	n.mount(n.disk.Load().CutPower(pick(0, 0, 50, 100), rand.Uint64()))
	if how == byDiskError {
		time.Sleep(upTo(time.Second))
	}
}
