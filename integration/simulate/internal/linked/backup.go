package linked

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo/partial"
)

// Backup is a backup of a cluster.
type Backup struct {
	*partial.Backup
	Of *Cluster
}

// backupTime bounds how long a backup holds the ledger.
const backupTime = 3 * time.Second

// Backup holds all silos at one position of the ledger, and captures them. While one silo is down, the backup is partial. It fails
// if a variable with two replicas may be missing. It stands for package cluster/backup.
func (c *Cluster) Backup() (*Backup, error) {
	silos := c.Serving()
	missing := slices.DeleteFunc(slices.Clone(c.allMachines()), func(m *machine) bool {
		return m.removedIn.Load() > 0 || slices.Contains(silos, m.process.Load())
	})
	if len(silos) == 0 || len(missing) > 1 || len(missing) == 1 && !c.canSpare(missing[0]) {
		return nil, errors.New("too many silos are down")
	}

	b, err := c.hold()
	if err != nil {
		return nil, err
	}
	defer c.beginFault()()
	defer c.changed.Raise()
	defer c.ledger.heldAt.Store(0)

	ctx, cancel := context.WithTimeout(c.life, backupTime)
	defer cancel()

	for _, p := range silos {
		err := p.capture(ctx, b)
		if err != nil {
			return nil, err
		}
	}

	for _, m := range missing {
		b.Missing = append(b.Missing, string(m.id))
	}
	c.n.Note("* %s is backed up at %d, without %v", c.ID, b.Position, b.Missing)

	return b, nil
}

// hold captures the ledger, and keeps the silos from going beyond it.
func (c *Cluster) hold() (*Backup, error) {
	l := &c.ledger
	l.committing.Lock()
	defer l.committing.Unlock()

	if l.end() == 0 || !l.heldAt.CompareAndSwap(0, l.end()) {
		return nil, errors.New("the ledger is empty, or another backup holds it")
	}

	captured, err := partial.NewBackup(c.ID, l.reference)
	if err != nil {
		c.n.Fail("silos", "%s cannot back its ledger up: %v", c.ID, err)
	}

	return &Backup{Backup: captured, Of: c}, nil
}

// capture adds the variables of this process to a backup.
func (p *Process) capture(ctx context.Context, b *Backup) error {
	err := p.Log.WaitApplied(ctx, b.Position)
	if err != nil {
		return err
	}

	p.capturing.Lock()
	defer p.capturing.Unlock()

	if !p.Runs() || p.Ledger.Pos() != b.Position {
		return errors.New("a silo has not stayed at the position of the backup")
	}

	return b.Capture(ctx, p.Silo)
}

// Restore starts a cluster from a backup at the region's address, and waits for nothing. One silo loads the backup, and then the
// others join. An earlier cluster runs on until it is killed.
func (r *Region) Restore(b *Backup, silos int) *Cluster {
	c := r.newCluster()
	c.membership.first = uint64(time.Now().UnixMilli())

	ledger, err := b.Ledger(r.n.kinds, c.ID, c.membership.first)
	if err != nil {
		r.n.Fail("silos", "%s cannot restore its ledger: %v", c.ID, err)
	}
	c.ledger.reference = ledger
	c.ledger.first = ledger.Pos()
	c.ledger.seed = c.snapshot()

	r.n.Note("* %s is restored from the backup of %s at %d", c.ID, b.Cluster, b.Position)
	c.addMachine().pending.Store(b)
	c.start(b)

	go func() {
		if !c.changed.Await(c.life, func() bool { return len(c.Serving()) > 0 }) {
			return
		}
		for range silos - 1 {
			go c.addMachine().supervise()
		}
	}()

	return c
}

// loadBackup loads the backup of the machine, if it has one. It returns false after a crash.
func (p *Process) loadBackup() bool {
	b := p.machine.pending.Load()
	if b == nil {
		return true
	}

	err := b.Load(p.life, p.Silo)
	if !p.Runs() {
		return false
	}
	if err != nil {
		p.n.Fail("silos", "%v cannot load a backup: %v", p.Run, err)
	}

	p.machine.pending.Store(nil)

	return true
}
