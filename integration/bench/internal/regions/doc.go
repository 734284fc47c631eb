// Package regions measures linked regions on real processes, 80 ms apart: what global writes cost, when they show elsewhere, and what
// a long cut costs. It also checks one history with faults.
//
// Each region is a cluster of its own, which runs the application of package tallies. A cut breaks the links between
// regions, and healing restores them. world.go starts the regions, regions.go has the measurements, and history.go has the
// check.
package regions
