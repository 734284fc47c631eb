//go:build !js

package remote

const inBrowser = false

// onOnline would call f when the system says that the network is back. Only browsers say so.
func onOnline(func()) (stop func()) { return func() {} }
