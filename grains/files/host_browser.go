//go:build js

package files

import "github.com/martinelli-go/martinelli/grains/files/seam"

// newHost returns nil, because no silo runs in a browser.
func newHost() func(seam.Silo) seam.Host { return nil }
