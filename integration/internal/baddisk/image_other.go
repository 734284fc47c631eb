//go:build !linux

package baddisk

// Cut requires Linux.
func (d *Image) Cut() error { return ErrNoImage }
