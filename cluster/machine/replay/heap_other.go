//go:build !linux || !(amd64 || arm64)

package replay

import (
	"errors"
	"fmt"
	"os"
)

func newHeapFile() (*os.File, error) {
	return nil, fmt.Errorf("a file of %d bytes in memory: %w", heapFileSize, errors.ErrUnsupported)
}
