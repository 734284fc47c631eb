package files

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var errStillInUse = errors.New("a backup, a download or an upload still uses one of its files")

// DeleteOwned deletes all files of some owners in one file store. It reads the records of the whole store once. remaining has, for
// each owner, the reason why some contents remain, including those of files that were deleted or replaced earlier.
func (s *Files) DeleteOwned(ctx context.Context, store string, owners []string) (remaining map[string]error, _ error) {
	remaining = map[string]error{}
	isOwner := map[string]bool{}
	for _, owner := range owners {
		used, err := s.Host.Used(ctx, store, owner)
		if err != nil {
			return nil, err
		}

		if used > 0 {
			isOwner[owner] = true
		}
	}

	if len(isOwner) == 0 {
		return remaining, nil
	}

	objectNames := map[string]string{}
	var decodeErr error
	err := s.scan(ctx, store, func(key string, value []byte) {
		r, err := seam.DecodeRecord(value)
		decodeErr = cmp.Or(decodeErr, err)
		if isOwner[r.Owner] {
			objectNames[key] = r.Name
		}
	})
	if err := cmp.Or(err, decodeErr); err != nil {
		return nil, err
	}

	for key, objectName := range objectNames {
		// Another user may have replaced the file since the scan.
		err := s.Host.Delete(ctx, wire.NewID(store, key), func(currentName string) bool { return currentName == objectName })
		if err != nil && !errors.Is(err, seam.ErrChanged) {
			return nil, err
		}
	}

	// Sweep removes the contents that no longer belong to any file.
	if err := s.Host.Sweep(ctx); err != nil {
		return nil, err
	}

	// Bytes count towards their owner's quota until they are removed. So this also finds files that the scan has missed.
	for owner := range isOwner {
		used, err := s.Host.Used(ctx, store, owner)
		if err != nil {
			return nil, err
		}

		if used > 0 {
			remaining[owner] = fmt.Errorf("%s: %w", store, errStillInUse)
		}
	}

	if keeps, err := s.Storage.KeepsDeleted(ctx); err != nil || keeps {
		s.Self.Log.Warn("the files of deleted accounts are deleted, but their storage may keep versions. Remove those with its tools",
			"store", store, "error", err)
	}

	return remaining, nil
}
