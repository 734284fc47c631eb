//go:build martinelli_page

package wire

// siloLogger does without package slog, whose handlers and JSON encoder stay in every program that imports it.
type siloLogger interface {
	Debug(message string, attributes ...any)
	Info(message string, attributes ...any)
	Warn(message string, attributes ...any)
	Error(message string, attributes ...any)
}
