// Package wasm builds a program for browsers so that it compresses well. The command wasmc is its front.
//
// Each of these steps makes the compressed program smaller: inlining is off outside syscall/js, data segments are joined,
// forward jumps become direct and return addresses relative, offsets are folded into loads and stores, and the build tag
// martinelli_page is set.
//
// The tag changes the type of the loggers in grains/wire, and leaves out parts of txn/commit and cluster/device. Only
// silos use these, but the loggers are released, so the tag is not the default. It also gives package crdt a SHA-256 of
// its own, because Go's links much of package crypto.
package wasm
