// Package wasm builds a program for browsers so that it compresses well. The command wasmc is its command-line
// interface.
//
// Each of these steps makes the compressed program smaller: inlining is off outside syscall/js, data segments are joined, forward
// jumps become direct and return addresses relative, callers return directly when a goroutine is suspended, offsets are folded
// into loads and stores, and the build tag martinelli_page is set.
//
// The tag changes the type of the loggers in grains/wire, and leaves out parts of txn/commit and cluster/device. Only
// silos use these, but the loggers are part of the released API, so the tag is not the default. It also gives package
// crdt a SHA-256 of its own, because Go's implementation links in much of package crypto.
package wasm

// For maintainers: Build (build.go) removes the code that only silos run from the sources (strip.go), runs go build, and passes
// the result to Optimize (module.go). Optimize rewrites the code section in four passes (jumps.go, returns.go, suspend.go and
// offsets.go, which all use the decoder in code.go), and the data section in one (data.go). BuildWorker (worker.go) generates a
// main package first.
//
// # Terms
//
//   - module: a WebAssembly binary, except in "Go's module cache" and "main module".
//   - basic block: a section of a function's code that a jump or a resuming goroutine can enter. Local 0 selects it: see
//     jumps.go. A plain "block" is WebAssembly's control instruction.
//   - immediate: an operand that is encoded in the instruction itself.
//   - rule: a rules.Rule is a permission. A dataflow.Rule declares a process, a trigger or an invariant.
//   - overlay: files that the go command reads in place of those on the disk (go build -overlay).
//   - worker: the edge node that the TypeScript client runs in a web worker.
//   - friends: other users' browsers, with which such a node exchanges changes directly.
//   - grainc: the code generator. Of its functions, Grains returns all kinds of a package, and Shared its variables and
//     operators.
