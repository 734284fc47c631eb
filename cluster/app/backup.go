package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/app/internal/backups"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/internal/findings"
	"github.com/martinelli-go/martinelli/cluster/internal/osfile"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

// This file has the commands backup, verify and restore, and adds scheduled backups to a serving silo. Both the command
// backup and the schedule connect to the running silo over its own port, as an administrator. Package backups manages the
// directory.

// connectAsAdmin connects the schedule to the silo.
func (s *settings) connectAsAdmin(ctx context.Context) (backups.Operator, error) {
	return s.connect(ctx)
}

func (s *settings) directory() backups.Directory {
	return backups.Directory{Path: s.backups, Space: backups.DiskSpace}
}

// withSchedule returns the Config of a silo that runs the schedule as a service. The silo also gets a label, by which the
// silos that have a schedule find each other and choose one to take the backups.
func withSchedule(c silo.Config, schedule *backups.Schedule) silo.Config {
	labels := map[string]string{backups.Label: schedule.Every.String()}
	maps.Copy(labels, c.Labels)
	c.Labels = labels

	c.Services = append(slices.Clip(c.Services), silo.Service{Name: backups.Label, Run: func(ctx context.Context, own grains.Caller) error {
		findings.Report(ctx, schedule.Examine) // registers the source of the schedule's health warnings
		schedule.Run(ctx, own.(*silo.Silo).Addr())
		return nil
	}})

	return c
}

// backUp implements the backup command.
func (s *settings) backUp(ctx context.Context, out io.Writer) error {
	if s.backups == "" {
		return settingError("BACKUPS", "it is not set, and says where the backup goes")
	}

	return s.administer(ctx, func(ctx context.Context, admin *cluster.Operator) error {
		path, err := s.directory().TakeManual(ctx, admin) // After a signal, TakeManual removes what it has written.
		if path == "" {
			return err
		}

		_, printErr := fmt.Fprintln(out, path)
		return errors.Join(err, printErr)
	})
}

// verify implements the verify command.
func verify(dir string, out io.Writer) error {
	b, err := cluster.VerifyBackup(dir)
	if err != nil {
		return err
	}

	_, err = fmt.Fprintf(out, "%s is intact: %s\n", dir, describe(b))
	return err
}

// restore implements the restore command.
func (s *settings) restore(dir string, out io.Writer) error {
	data := s.Silo.DataDir
	b, err := cluster.RestoreBackup(dir, data)
	if errors.Is(err, backup.ErrNotEmpty) { // The advice in that error is meant for siloctl.
		return fmt.Errorf("%s is not empty, and a restore overwrites nothing. Stop the server, move that directory away, and restore again", data)
	}

	if err == nil {
		err = osfile.SyncDir(filepath.Join(data, ".."))
	}

	if err != nil {
		return err
	}

	_, err = fmt.Fprintf(out, "%s has %s. Start the server: it bootstraps a new cluster, which other silos join with empty directories\n", data, describe(b))
	return err
}

func describe(b *cluster.Backup) string {
	text := fmt.Sprintf("a backup of cluster %s, taken %s", b.Cluster, b.Taken.Format(time.RFC3339))
	switch s := b.Stored; {
	case s != nil && s.LeftOut:
		text += ", without the bytes of files"
	case s != nil && len(s.Lost) > 0:
		text += fmt.Sprintf(", without the lost bytes of %d of its files", len(s.Lost))
	}

	return text
}
