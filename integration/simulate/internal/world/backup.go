package world

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// backup is one that says that it is complete.
type backup struct {
	dir   string
	began int64 // a tick; it must have all that was acknowledged before
}

func (w *world) backUp() {
	b := backup{began: w.tick()}
	b.dir = fmt.Sprint("backup-", b.began)
	options := cluster.BackupOptions{Partial: oneIn(2)}
	if earlier := w.backups.all(); len(earlier) > 0 && oneIn(2) {
		options.Base = pick(earlier...).dir
	}

	err := w.within(b.dir, 40*time.Second, func(ctx context.Context) error {
		taken, err := w.main.admin.Backup(ctx, b.dir, options)
		if err == nil && len(taken.Missing) > 0 {
			return fmt.Errorf("it lacks %v", taken.Missing)
		}
		return err
	})

	w.note("* %s with the base %q has ended: %v", b.dir, options.Base, err)
	if err == nil {
		w.backups.add(b)
	}
}

// checkBackup restores one of the backups on a single silo, and has the workloads check it.
func (w *world) checkBackup(running []workload) {
	all := w.backups.all()
	if len(all) == 0 {
		return
	}

	b := pick(all[len(all)-1], pick(all...))
	w.note("=== %s is restored", b.dir)
	w.count("a backup is restored")
	_, err := cluster.RestoreBackup(b.dir, "restored")
	w.verify("backups", err)
	config := silo.Config{
		Grains: w.kinds(nil, w.plan.On("upgrade"), w.clientBuild()), DataDir: "restored", Network: silo.NewNetwork(), MemoryLimit: -1,
		Files: bucketClient{w, &place{}}, Streams: w.main.events, Accounts: w.accounts(), Logger: w.logger("restored"),
	}

	var restored *silo.Silo
	w.verify("backups", w.within("the restore", time.Minute, func(ctx context.Context) error {
		restored, err = silo.Start(ctx, config)
		return err
	}))

	w.eventually("backups", func(ctx context.Context) error { return w.probe(ctx, restored) })
	for _, load := range running {
		if load.checkRestored != nil {
			w.eventually("backups", func(ctx context.Context) error { return load.checkRestored(ctx, restored, b.began) })
		}
	}

	w.verify("shutdown", w.within("the shutdown", shutdownTimeout, restored.Stop))
}
