//go:build martinelli_worker

package device

// PeersLinked is false in the worker of a web page.
const PeersLinked = false
