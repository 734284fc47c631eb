// Package osfile wraps the file operations that differ between operating systems: locks, and syncing directories. It has few
// imports, so that every change can be compiled for Windows.
//
// On Linux it can also prove that a process has died: see [DiedHolding]. Only a released lock in /dev/shm is such a proof. A lock
// in a directory appears free in every copy of that directory, network file systems lose locks, and a refused connection may be
// caused by a firewall.
package osfile
