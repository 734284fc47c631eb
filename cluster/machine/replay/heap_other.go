//go:build !linux || !(amd64 || arm64)

package replay

import (
	"errors"
	"fmt"
	"os"
)

type heapFile struct{ *os.File }

func newHeapFile() (*heapFile, error) {
	return nil, fmt.Errorf("a file of %d bytes in memory: %w", heapFileSize, errors.ErrUnsupported)
}

func (*heapFile) mergePages() {}
