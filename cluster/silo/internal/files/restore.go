package files

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/grains/files/seam"
)

// restoreAttempts is how many times a restore tries to send one file. The delays between the attempts add up to half a minute.
const restoreAttempts = 10

// Restore gives the cluster its own copy of the files of the backup in a directory. It can be repeated.
func (s *Storage) Restore(ctx context.Context, dir string) error {
	ctx = withCreateFolder(ctx)
	err := backup.EachFile(dir, func(r seam.Record, path string) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		name := s.cluster + "/" + r.Name
		if d, ok := s.provider.(*Directory); ok && d.link(ctx, path, name) == nil {
			return nil
		}

		return retry(ctx, restoreAttempts, func() (outcome, error) {
			f, err := os.Open(path)
			if err != nil {
				return final, err
			}

			err = s.timeouts.run(ctx, idleTimeout, func(w *watchdog) error {
				return s.provider.Put(w, name, watchedReader{newUpload(f), w, w}, int64(r.Size))
			})

			return failed, errors.Join(err, f.Close())
		})
	})
	if err != nil {
		return fmt.Errorf("silo: bootstrapping a cluster from a backup: its files: %w", err)
	}

	return nil
}
