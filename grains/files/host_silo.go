//go:build !js

package files

import (
	filehost "github.com/martinelli-go/martinelli/grains/files/internal/host"
	"github.com/martinelli-go/martinelli/grains/files/seam"
)

// newHost returns the constructor of the code that serves files. Only the kind of a declared store refers to it, so a
// program without a store does not link that code.
func newHost() func(seam.Silo) seam.Host { return filehost.New }
