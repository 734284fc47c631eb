//go:build !race && linux

package actor

const raceDetector = false
