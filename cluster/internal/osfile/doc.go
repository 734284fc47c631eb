// Package osfile has what operating systems do differently with files: locks, and syncs of directories. It imports little,
// so that every change is compiled for Windows.
//
// On Linux it can also prove that a process has died: see [DiedHolding]. Only a free lock in /dev/shm is such a proof.
// The lock of a directory is free in each copy of it, network file systems lose locks, and a refused connection may come
// from a firewall.
package osfile
