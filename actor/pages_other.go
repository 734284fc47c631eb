//go:build !linux

package actor

func askForHugePages() {}
