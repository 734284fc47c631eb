//go:build martinelli_page

package wire

// siloLogger avoids importing package slog, whose handlers and JSON encoder are linked into every program that imports it.
type siloLogger interface {
	Debug(message string, attributes ...any)
	Info(message string, attributes ...any)
	Warn(message string, attributes ...any)
	Error(message string, attributes ...any)
}
