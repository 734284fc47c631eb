// Package wasm builds a program for browsers so that it compresses well. The command wasmc is its command-line
// interface.
//
// Each of these steps makes the compressed program smaller: inlining is off outside syscall/js, data segments are joined,
// forward jumps become direct and return addresses relative, callers return directly when a goroutine pauses, offsets are
// folded into loads and stores, and the build tag martinelli_page is set.
//
// The tag changes the type of the loggers in grains/wire, and leaves out parts of txn/commit and cluster/device. Only
// silos use these, but the loggers are part of the released API, so the tag is not the default. It also gives package
// crdt a SHA-256 of its own, because Go's implementation links in much of package crypto.
package wasm

// For maintainers: Build (build.go) takes the code that only silos run out of the sources (strip.go), runs go build, and gives
// the result to Optimize (module.go). That rewrites the code section in four passes (jumps.go, returns.go, pauses.go and
// offsets.go, which all use the decoder in code.go), and the data section in one (data.go). BuildWorker (worker.go) generates a main first.
//
// # Terms
//
//   - module: a binary of WebAssembly, except in "Go's cache of modules" and "main module".
//   - part: a stretch of a function that a jump or a resuming goroutine can enter. Local 0 chooses it: see jumps.go.
//   - immediate: an operand that is encoded in the instruction itself.
//   - rule: a rules.Rule is a permission. A dataflow.Rule declares a process, a trigger or an invariant.
//   - overlay: files that the go command reads in place of those on the disk (go build -overlay).
//   - worker, offline node: the edge node that the TypeScript client runs in a web worker.
//   - friends: other users' browsers, with which such a node exchanges changes directly.
//   - grainc: the code generator. Of its functions, Grains returns all kinds of a package, and Shared its variables and operators.
