//go:build !martinelli_worker

package device

// PeersLinked reports whether the program has the code for peers. The build tag martinelli_worker leaves it out, for a smaller
// download: the worker of a web page has no WebRTC.
const PeersLinked = true
