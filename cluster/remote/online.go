//go:build !js

package remote

const inBrowser = false

// onOnline does nothing here, because only browsers report that the network is back.
func onOnline(func()) (stop func()) { return func() {} }
