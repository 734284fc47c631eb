package silos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/erasure/profiles"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

const (
	issuer, audience = "https://login.example", "app"
	// stopTimeout is the time that a silo usually gets after SIGTERM.
	stopTimeout = 15 * time.Second
)

// node is a machine with a disk, and a supervisor that restarts its silo.
type node struct {
	w      *world
	region *region
	addr   string
	join   string // for Config.Join: the bootstrap silos, or all earlier nodes, because the bootstrap silos may be removed
	dir    string

	disk    atomic.Pointer[silo.Disk] // nil for a restored silo, because a restore writes to the real file system
	process atomic.Pointer[process]   // the latest, which may have ended
	power   sync.Mutex                // orders a crash and the start of the next process

	keptDown  atomic.Int64 // counts the faults that delay the next start
	removed   atomic.Bool  // the administrator has destroyed its directory
	hasServed atomic.Bool  // before that, it may have no directory
	// cutOffUntil is the tick at which its last partition has ended: 0 if it has had none, and never during one.
	cutOffUntil atomic.Int64
}

// process is one run of a silo.
type process struct {
	node  *node
	silo  *silo.Silo
	login *login.Login

	life    context.Context // ends with the process; nobody hears what its goroutines do afterwards
	kill    context.CancelFunc
	wanted  context.Context // ends when the process is told to stop
	stop    context.CancelFunc
	started atomic.Bool

	done chan struct{}
	err  error // why it has not stopped gracefully; set before done is closed
}

func newNode(r *region, index int) *node {
	n := &node{w: r.w, region: r, addr: r.addr(index), join: r.addrs(max(r.bootstrapSilos, index)), dir: "data"}
	if r.backup != nil && index == 0 {
		n.dir = restoredDir
	} else {
		n.mount(silo.NewDisk())
	}

	return n
}

// supervise runs the processes of the node.
func (n *node) supervise() {
	mayStart := func() bool { return n.keptDown.Load() == 0 }

	for n.region.changed.Await(n.region.life, mayStart) && !n.removed.Load() {
		p, config := n.newProcess()
		p.err = p.run(config)
		p.kill()
		n.w.Note("* %s has ended: %v", n.addr, p.err)
		close(p.done)

		time.Sleep(model.UpTo(100 * time.Millisecond))
	}
}

// keepDown delays the node's next start until release is called.
func (n *node) keepDown() (release func()) {
	n.keptDown.Add(1)

	return func() {
		n.keptDown.Add(-1)
		n.region.changed.Raise()
	}
}

func (n *node) newProcess() (*process, silo.Config) {
	n.power.Lock()
	defer n.power.Unlock()

	p := &process{node: n, done: make(chan struct{})}
	p.life, p.kill = context.WithCancel(n.region.life)
	p.wanted, p.stop = context.WithCancel(p.life)
	n.process.Store(p)
	n.w.Note("* %s starts", n.addr)

	config := silo.Config{
		Grains: slices.Concat(profiles.Grains(), login.Grains()), Logger: n.w.Logger(n.addr), MemoryLimit: -1,
		Network: n.region.network, Advertise: n.addr, Join: n.join, Disk: n.disk.Load(), DataDir: n.dir,
		Ledgers: n.w.plan.Value("ledgers"), Region: p.regionSettings(),
	}
	if n.w.plan.On("delete-account") {
		config.Accounts = silo.Accounts{Kinds: dataKinds, Every: time.Second}
	}

	return p, config
}

// run starts the silo, and returns when it has stopped.
func (p *process) run(config silo.Config) error {
	n := p.node

	var err error
	p.silo, err = silo.Start(p.wanted, config)
	if err != nil {
		p.checkFailure(err)
		return err
	}

	p.login, err = login.New(p.silo, login.Config{Issuer: issuer, Audience: audience, Client: n.w.provider.Client()})
	if err != nil {
		n.w.Fail("silos", "%s has no logins: %v", n.addr, err)
	}
	p.started.Store(true)
	n.hasServed.Store(true)
	n.w.Note("* %s serves", n.addr)
	n.region.changed.Raise()

	select {
	case <-p.wanted.Done():
	case err := <-p.silo.Failed():
		p.checkFailure(err)
		p.stop()
	}

	ctx, cancel := context.WithTimeout(p.life, stopTimeout)
	defer cancel()

	return errors.Join(p.silo.Stop(ctx), p.life.Err())
}

// checkFailure fails the simulation if a silo has ended without a reason.
func (p *process) checkFailure(err error) {
	if p.wanted.Err() == nil && !errors.Is(err, silo.ErrLeft) {
		p.node.w.Fail("silos", "%s has failed: %v", p.node.addr, err)
	}
}

func (p *process) serves() bool { return p.started.Load() && p.wanted.Err() == nil }

// do runs an operation of the application. Its outcome is unknown if the process ends meanwhile.
func (p *process) do(operation func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(p.life, requestTimeout)
	defer cancel()

	err := operation(ctx)
	if p.life.Err() != nil {
		return fmt.Errorf("%s: %w", p.node.addr, errCallerEnded)
	}

	return err
}

var errCallerEnded = errors.New("the caller's process has ended")

// crash cuts the node's power, so that its disk loses some unsynced changes.
func (n *node) crash() {
	n.power.Lock()
	defer n.power.Unlock()

	n.w.Note("* %s crashes", n.addr)
	if p := n.process.Load(); p != nil {
		p.kill()
	}
	n.region.network.Kill(n.addr)

	if d := n.disk.Load(); d != nil {
		n.mount(d.CutPower(model.Pick(0, 0, 50, 100), rand.Uint64()))
	}
}

// shutDown stops the node's process gracefully, and waits for that.
func (n *node) shutDown() {
	if p := n.process.Load(); p != nil {
		n.w.Note("* %s is told to stop", n.addr)
		p.stop()
		<-p.done
	}
}
