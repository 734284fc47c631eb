package files

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/grains/files/seam"
)

// Restore gives the cluster its own copy of the files of the backup in a directory. It can be repeated.
func (s *Storage) Restore(ctx context.Context, dir string) error {
	err := backup.EachFile(dir, func(r seam.Record, path string) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		name := s.cluster + "/" + r.Name
		if d, is := s.provider.(*Directory); is && d.Delete(ctx, name) == nil && d.link(path, name) == nil {
			return nil
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return errors.Join(s.provider.Put(ctx, name, f, int64(r.Size)), f.Close())
	})
	if err != nil {
		return fmt.Errorf("silo: founding a cluster from a backup: its files: %w", err)
	}
	return nil
}
