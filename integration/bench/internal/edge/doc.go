// Package edge measures edge nodes against three silo processes, and ends with a table of bars.
//
//	go run ./integration/bench edge [--only page,device,back,away,crowd,lost,friends] [--short] [--json]
//
// Each part starts silos of its own, with data directories. They serve devices over TLS on the loopback interface.
//
//	page    the size of the WebAssembly; its first output and its writes in Chromium
//	device  writes and reads of a native node
//	back    how soon changes that were made offline are at all silos
//	away    the bytes for a device that has missed a few changes of much data
//	crowd   what many devices cost one silo
//	lost    offline increments whose answers are lost
//	friends signed changes between friends, beside unsigned ones between peers
//
// The heap of the silo with many devices is written to integration/results/edge-heap.pprof.
//
// A bar is a measured figure with the limit that it must meet: see package report. The silos, and the many devices of the
// part crowd, are child processes that answer requests of this one: see serve_silo.go and serve_devices.go. Package things
// is the application.
package edge
