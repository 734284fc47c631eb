//go:build !linux

package baddisk

func (d *Image) Cut() error { return ErrNoImage }
