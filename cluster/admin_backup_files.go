package cluster

import (
	"context"
	"errors"
	"io"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// chooseForFiles notes the silo that sends the bytes of files, if the cluster has any. One whose build has a store is preferred:
// only that is sure to have the provider.
func (b *backingUp) chooseForFiles(captured []*link.BackupReply) {
	b.filesAt = ""
	for i, r := range captured {
		if r.Files && (b.filesAt == "" || r.Stores) {
			b.filesAt = b.addrs[i]
		}
	}
}

// files writes the bytes of the files of package grains/files. It returns nil if the cluster has never had one.
func (b *backingUp) files(ctx context.Context, w *backup.Writer) (*backup.Stored, error) {
	switch {
	case b.filesAt == "":
		return nil, nil
	case b.options.WithoutFiles:
		return &backup.Stored{LeftOut: true}, nil
	}
	stored, err := w.WriteFiles(b.options.Partial, func(name string, to io.Writer) error {
		_, err := io.Copy(to, &pull{b: b, ctx: ctx, addr: b.filesAt, request: link.BackupRequest{Op: link.BackupFile, File: name}})
		return err
	})
	if errors.Is(err, backup.ErrLostFile) {
		err = b.refused(b.filesAt, err, "check Config.Files, upload the file again, delete it, or take a partial backup, without it")
	}
	return stored, err
}
