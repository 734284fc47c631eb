package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/files/seam"
)

// The last step of Operator.Backup (admin_backup.go). The backup's ledger has a record of each stored file. The bytes of the
// files are pulled from one silo, which is chosen at the capture.

// errNoFiles is the Cause of a [*Refused] if the ledger has records of files, and no silo offers their bytes.
var errNoFiles = errors.New("the cluster has stored files, which the silos' release cannot back up")

// chooseFilesSilo chooses the silo that sends the bytes of files, if the cluster has any. It prefers a silo whose build declares a
// file store, because only such a silo is sure to have the provider.
func (b *backupRun) chooseFilesSilo(captured []*link.BackupReply) {
	b.filesSilo = ""
	for i, r := range captured {
		// Files reports that the cluster has stored files, and Stores that the silo's build declares a file store.
		if r.Files && (b.filesSilo == "" || r.Stores) {
			b.filesSilo = b.addrs[i]
		}
	}
}

// writeFiles writes the bytes of the files of package grains/files. It returns nil if the cluster has never had one.
func (b *backupRun) writeFiles(ctx context.Context, w *backup.Writer) (*backup.Stored, error) {
	if b.filesSilo == "" { // After a rollback to a release without files, the ledger may still have their records.
		if hasFiles, err := w.HasFiles(); err != nil || !hasFiles {
			return nil, err
		}
	}

	switch {
	case b.options.WithoutFiles:
		return &backup.Stored{LeftOut: true}, nil
	case b.filesSilo == "":
		return nil, b.refused(b.addrs[0], errNoFiles, "upgrade the silos again, or set BackupOptions.WithoutFiles")
	}

	stored, err := w.WriteFiles(b.options.Partial, func(name string, dest io.Writer) error {
		_, err := io.Copy(dest, &partReader{b: b, ctx: ctx, addr: b.filesSilo, request: link.BackupRequest{Op: link.BackupFile, File: name}})
		return err
	})
	if errors.Is(err, ErrLostFile) {
		err = b.refused(b.filesSilo, err,
			"the backup has everything else, and can be restored. Upload those files again, delete them, or copy their bytes from an earlier backup")
	} else if refused, ok := errors.AsType[*Refused](err); ok {
		if detail, ok := strings.CutPrefix(refused.Detail, seam.ErrStorage.Error()+": "); ok {
			refused.Cause = fmt.Errorf("%w: %w", refused.Cause, seam.ErrStorage)
			refused.Detail = detail
		}
	}

	return stored, err
}
