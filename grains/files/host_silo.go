//go:build !js

package files

import (
	"github.com/martinelli-go/martinelli/grains/files/internal/host"
	"github.com/martinelli-go/martinelli/grains/files/seam"
)

func newHost() func(seam.Silo) seam.Host { return host.New }
