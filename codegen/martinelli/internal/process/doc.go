// Package process starts programs that do not outlive this one, even if it is killed.
//
// "martinelli dev" runs Vite, the application's server and the go command through it, so that none is left holding a port or the
// data directory. It creates one [Group], and starts each program with [Group.Start]. Group and [Lock] have one implementation
// for Unix, with a process group, and one for Windows, with a job object.
package process
