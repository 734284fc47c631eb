package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// deleteFile deletes a file of package grains/files, with all contents that were ever stored under its key. It reports in
// e.Remains what it cannot erase.
func (e *erasure) deleteFile(ctx context.Context, id wire.ID, onlyCheck bool) error {
	if e.Files.Host == nil {
		return errors.New("its build has no store of files: start a silo that has one")
	}

	keepsVersions, err := e.Files.Storage.KeepsDeleted(ctx)
	if err != nil {
		return fmt.Errorf("cannot determine whether the storage of files keeps versions: %w", err)
	}
	if onlyCheck {
		return nil
	}

	existed, err := e.Files.Host.Erase(ctx, id)
	if existed {
		e.Deleted++
	}
	if keepsVersions {
		e.Remains = append(e.Remains,
			fmt.Sprintf("the files of %s are deleted, but their storage keeps versions: remove the deleted versions with its tools", id.Kind()))
	}

	return err
}
