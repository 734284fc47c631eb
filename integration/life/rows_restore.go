package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

// This file has the row "restore". After the restore, the application expects only the rounds that the backup has, except
// for the features whose devices hand their changes back. Clients, session tokens and feed positions of the old cluster must
// be refused.

// restore takes a full and an incremental backup, makes a round that they lack, and loses all silos.
// The restored cluster has their addresses.
func (t *trial) restore(ctx context.Context) error {
	var dir string
	var session variable.Session
	inBackup := t.written.clone()
	return inOrder(
		func() (err error) {
			dir, err = t.backUp(ctx, "")
			return err
		},
		func() (err error) {
			dir, err = t.backUp(ctx, dir)
			return err
		},
		func() error { return t.after(ctx, "a backup was taken") },
		func() error {
			return t.expect(ctx, "writing in a session", func(ctx context.Context, c grains.Caller) error {
				return shop.Ever.At(c, "session").Add(variable.WithSession(ctx, &session), 1)
			})
		},
		func() error {
			for _, m := range t.silos.members {
				m.kill()
				m.Dir = t.silos.newDir("silo")
			}

			_, err := cluster.RestoreBackup(dir, t.silos.members[0].Dir)
			return err
		},
		func() error { return t.silos.start(ctx) },
		func() error { return t.expect(ctx, "a client of the old cluster must say what to do", outlived) },
		func() error {
			t.silos.hangUp()
			return t.expect(ctx, "a session of the old cluster must be refused", func(ctx context.Context, c grains.Caller) error {
				return refusesSession(ctx, c, session.Token())
			})
		},
		func() error { return t.expect(ctx, "a feed of the old cluster must be refused", t.refusesPosition) },
		func() error { return t.resubmit(ctx) },
		func() error {
			for _, f := range t.features() {
				if f.Write != nil && !f.OnDevice {
					t.written[f.Name] = inBackup[f.Name]
				}
			}

			return t.after(ctx, "the backup was restored")
		},
		func() error { return t.expect(ctx, "what was erased must stay so", isErased) },
		func() error { return t.expect(ctx, "dropped data must be restored", t.keepsDropped) })
}

// backupFiles are those that a backup can have. The application must fill each.
var backupFiles = []string{backup.Ledger, backup.Variables, backup.Streams}

// backUp takes a backup, on a base unless that is empty, and reads it.
func (t *trial) backUp(ctx context.Context, base string) (dir string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, patience) // a backup may outlast oneTry, so all tries share this deadline
	defer cancel()

	err := insist(ctx, "taking a backup", func(context.Context) error {
		dir = t.silos.newDir("backup")
		_, err := t.silos.Backup(ctx, dir, cluster.BackupOptions{Base: base})
		return err
	})
	if err != nil {
		return "", err
	}

	manifest, err := cluster.VerifyBackup(dir)
	if err != nil {
		return "", err
	}
	if manifest.Stored == nil || manifest.Stored.Count == 0 {
		return "", errors.New("the backup has no stored file")
	}

	manifest.Files[backup.Streams] = manifest.Streams
	for _, name := range backupFiles {
		if manifest.Files[name].Size == 0 {
			return "", fmt.Errorf("the file %s of the backup is empty", name)
		}
	}

	return dir, nil
}

func outlived(ctx context.Context, c grains.Caller) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()

	if _, err := shop.GetAccount(c, "anybody").Rounds(ctx); !errors.Is(err, cluster.ErrOtherCluster) {
		return fmt.Errorf("its error is %v", err)
	}

	return nil
}

func refusesSession(ctx context.Context, c grains.Caller, token string) error {
	session, err := variable.ResumeSession(token)
	if err != nil {
		return final{err}
	}

	_, err = shop.Ever.At(c, "session").Contains(variable.WithSession(ctx, session), 1)
	switch {
	case err == nil:
		return final{errors.New("it has read")}
	case errors.Is(err, variable.ErrSessionLost):
		return nil
	}

	return err
}

// resubmit has each device notice the restored cluster, and resubmit the changes that the cluster lacks.
func (t *trial) resubmit(ctx context.Context) error {
	again := func(n *edge.Node) error {
		return inOrder(
			func() error {
				return insist(ctx, "a device must notice the restore", func(context.Context) error {
					if why := n.Status().Offline; !errors.As(why, new(*edge.Mismatch)) {
						return fmt.Errorf("its reason for being offline is %v", why)
					}
					return nil
				})
			},
			func() error { return insist(ctx, "handing back", n.HandBack) },
			func() error { return insist(ctx, "handing in", n.Flush) })
	}

	phone, err := t.Phone(ctx)
	if err != nil {
		return err
	}

	err = again(phone)
	for name := range t.devices {
		err = errors.Join(err, t.OnDevice(ctx, name, true, again))
	}

	return err
}
