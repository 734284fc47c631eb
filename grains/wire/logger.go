//go:build !martinelli_page

package wire

import "log/slog"

// siloLogger is what silos log to. The build tag martinelli_page keeps package slog out of a program for browsers.
type siloLogger = *slog.Logger
