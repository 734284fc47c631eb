//go:build !linux

package dev

import "errors"

func adoptOrphans() error { return errors.New("this benchmark reads /proc: run it on Linux") }

func descendants() tree { return tree{} }
