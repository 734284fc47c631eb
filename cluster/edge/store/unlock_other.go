//go:build !unix && !js

package store

import "os"

// unlock has nothing to do: closing the file releases its lock.
func unlock(*os.File) {}
