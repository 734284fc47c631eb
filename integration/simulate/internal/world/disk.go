package world

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// mount gives the next process of a node its disk.
func (n *node) mount(d *silo.Disk) {
	longestSync := n.w.micros("sync-us")
	crashes := n.w.plan.On("crash-at-file")
	damaged := n.damaged
	d.Intercept(func(op disk.Ops, name string) error {
		switch {
		case op == disk.Syncs:
			time.Sleep(upTo(longestSync))
		case op == disk.Names && crashes && n.disk.Load() == d:
			n.mayCrashAt(name)
		case op == disk.Everything && (damaged || n.disk.Load() != d) && path.Ext(name) == ".sst" && replay.Exact():
			// Pebble repeats a failed read of a table until the silo has closed it. Without a delay, time would stand still.
			time.Sleep(time.Millisecond)
		case op == disk.Writes && n.full.Load() > 0:
			n.writeFailed.Store(true)
			return &fs.PathError{Op: "write", Path: name, Err: syscall.ENOSPC}
		}

		return nil
	})

	n.disk.Store(d)
}

// mostFileCrashes lets a bootstrap finish in the end.
const mostFileCrashes = 3

// mayCrashAt sometimes cuts the power just as a file is created, renamed or removed. Random times rarely hit those moments.
func (n *node) mayCrashAt(name string) {
	odds := 150
	if n.serving.Load() != nil { // A silo that serves makes far fewer files than one that starts.
		odds = 10
	}

	if !oneIn(odds) || n.w.faulty.Err() != nil || n.fileCrashes.Add(1) > mostFileCrashes {
		return
	}

	if n.tell(order{how: byCrash, downtime: upTo(time.Second)}) {
		n.w.note("* %s loses power at the file %s", n.addr, name)
		n.w.count("fault crash-at-file")
		time.Sleep(time.Microsecond)
	}
}

func (n *node) damageDisk() {
	d := n.disk.Load().CutPower(100, 0) // This copy is neither slow nor full.
	where, err := d.Damage(dataDir, rand.Uint64())
	if err != nil {
		panic(err)
	}

	n.w.note("* %s has a flipped bit in %s", n.addr, where)

	// The manual says that the silo may discard the last writes before a power failure if they are corrupted.
	if path.Ext(where) == ".log" && strings.Contains(where, path.Join(dataDir, "variables")) {
		noteDiskLoss(n.w)
	}

	n.damaged = true
	n.mount(d)
}

// replaceDisk follows the manual for a lost DataDir: the administrator removes the silo, and starts it with an empty one.
func (n *node) replaceDisk(delay time.Duration) {
	noteDiskLoss(n.w)
	n.w.count("a disk is replaced")
	n.damaged = false
	n.mount(silo.NewDisk())
	n.w.hold(delay)
	n.remove()

	n.w.eventually("removal", func(ctx context.Context) error {
		err := n.site.admin.ReturnRights(ctx, n.store)
		if n.joining && errors.Is(err, cluster.ErrUnknownSilo) { // it never had any
			return nil
		}
		return err
	})
}

// remove removes the silo of a node that is down.
func (n *node) remove() {
	n.w.eventually("removal", n.tryRemove)
	n.w.note("* %s is removed", n.addr)
}

func (n *node) tryRemove(ctx context.Context) error {
	err := n.site.admin.Remove(ctx, n.addr, false, nil)
	if errors.Is(err, cluster.ErrUnknownSilo) {
		return nil
	}

	return err
}

// stall is a time in which the disk of a silo does not answer.
type stall struct {
	addr        string
	from, until time.Time
}

// stalledWithin returns for how long the disk of a place has stalled since a time. A client has no disk.
func stalledWithin(stalls []stall, place string, since time.Time) (total time.Duration) {
	for _, s := range stalls {
		if s.addr == place && s.until.After(since) {
			total += min(s.until.Sub(s.from), s.until.Sub(since))
		}
	}

	return total
}

func (f fault) stallDisk() {
	duration := min(f.duration, 10*time.Second) // After Config.DiskTimeout the silo would end, which fail-disk covers.
	f.stalls.add(stall{f.a.addr, time.Now(), time.Now().Add(duration)})

	resume := f.a.disk.Load().Stall(dataDir, pick(disk.Syncs, disk.Writes, disk.Everything))
	defer resume()
	f.hold(duration)
}

func (f fault) fillDisk() {
	f.a.full.Add(1)
	defer f.a.full.Add(-1)
	f.hold(f.duration)
}

// endangerDisk loses or damages one disk of a simulation. It requires three voters, because fewer survive no loss. It waits for
// the end of a scale-down, in which all other replicas of a variable may hand it over to one silo.
func (f fault) endangerDisk(how ending) {
	if f.site != f.main || f.diskAtRisk.Load() || f.site.scalesDown.Load() {
		return
	}

	status := f.status()
	voters := 0
	store := ""
	for _, s := range status.Silos {
		if s.Log == "voter" {
			voters++
		}
		if s.Addr == f.a.addr {
			store = fmt.Sprint(s.ID)
		}
	}

	if status.Healthy() && voters >= 3 && store != "" && f.faulty.Err() == nil && !f.diskAtRisk.Swap(true) {
		f.a.store, f.a.joining = store, f.a.serving.Load() == nil
		f.diskAtRisk.Store(f.a.tell(order{how: how, downtime: f.duration}))
	}
}
